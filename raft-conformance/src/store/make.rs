//! Makes entries, snapshots and directories for the tests.

use std::io::Write;
use std::sync::Arc;

use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::internal::sim::make_scratch;
use raft_core::membership::Membership;
use raft_core::snapshot::SnapshotHeader;
use raft_core::store::Stores;
use raft_core::time::ClusterTime;
use tempfile::TempDir;

use crate::environment::unsuitable;

/// An empty directory below `TMPDIR`. If that is not set, the directory is in `/dev/shm` if 2 GiB are free there, because an
/// fsync in memory takes no time, and otherwise in the system's temporary directory.
///
/// # Panics
/// If it cannot be created.
pub fn directory() -> TempDir {
    make_scratch(TempDir::new_in).unwrap_or_else(|error| {
        unsuitable(&format!(
            "cannot create a temporary directory: {error}. Set TMPDIR to a directory that this user may write"
        ))
    })
}

/// Stores a snapshot that ends with `last`.
///
/// # Panics
/// If the store fails.
pub fn store_snapshot(stores: &Stores, last: ChainLink) {
    let header = SnapshotHeader {
        command_version: 0,
        last,
        time: ClusterTime::ZERO,
        membership: Arc::new(Membership::of_voters([(1, "a:1")]).expect("a voter")),
        membership_at: LogId::new(Term::new(1), LogIndex::new(1)),
    };
    let mut sink = stores.snapshots.create(&header).expect("create");
    sink.write_all(b"state").expect("write");
    sink.finish().expect("finish");
}

/// The entry after `previous`, in `term`, with a payload that no other entry has.
pub fn command(previous: ChainLink, term: u64) -> Entry {
    let text = format!("entry {} of term {term}", previous.id.index.next());
    entry(previous, term, Proposal::command(text))
}

/// The entry after `previous`, in `term`, with a payload of `bytes` bytes.
pub fn sized(previous: ChainLink, term: u64, bytes: usize) -> Entry {
    let seed = previous.id.index.get().wrapping_mul(0x9e37_79b9) ^ term;
    let [first, second, ..] = seed.to_le_bytes();
    let mut payload = [first, second, 3].repeat(bytes.div_ceil(3));
    payload.truncate(bytes);
    entry(previous, term, Proposal::command(payload))
}

/// `count` entries after `previous`, all in `term`.
pub fn entries_after(previous: ChainLink, term: u64, count: usize) -> Vec<Entry> {
    let mut last = previous;
    let next = |_| {
        let entry = command(last, term);
        last = entry.link();
        entry
    };
    (0..count).map(next).collect()
}

fn entry(previous: ChainLink, term: u64, proposal: Proposal) -> Entry {
    let time = ClusterTime::from_micros(previous.id.index.get());
    Entry::new(previous, Term::new(term), time, proposal)
}
