//! Checks a store with extreme numbers, sizes and byte values. They expose a column that is too
//! narrow, a signed or floating-point type, and keys or values that are treated as text.

#![expect(clippy::indexing_slicing, reason = "a property that fails panics")]

use std::sync::Arc;

use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::membership::Membership;
use raft_core::snapshot::SnapshotHeader;
use raft_core::store::{StableKey, Stores};
use raft_core::time::ClusterTime;

use super::calls::{assert_log, commit, last_link, link, purge, reopen, sync, truncate};
use super::snapshot::{list, read, retain};
use super::{Backend, entries_after, sized};

/// The numbers that need one more byte, bit or digit than their predecessors, or that a float cannot hold.
const BOUNDARIES: [u64; 11] = [
    1 << 8,
    1 << 16,
    1 << 24,
    1 << 31,
    1 << 32,
    10_000_000_000,
    1 << 48,
    1 << 53,
    1 << 56,
    1 << 62,
    (1 << 63) - 16,
];

/// The log jumps, as in a restore, and is then appended to, truncated and purged across a power of two or ten.
pub fn indexes_of_every_width_are_kept(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    for boundary in BOUNDARIES {
        let start = link(boundary - 4, 1);
        let old = entries_after(start, 1, 9);
        purge(&mut stores, start);
        commit(&mut stores, &old);
        assert_log(&stores, start, &old);

        let new = entries_after(old[1].link(), 2, 5);
        truncate(&mut stores, old[2].index().get());
        commit(&mut stores, &new);
        stores = reopen(backend, stores);
        assert_log(&stores, start, &[&old[..2], &new].concat());

        purge(&mut stores, new[2].link());
        sync(&mut stores);
        assert_log(&stores, new[2].link(), &new[3..]);
    }
}

/// The bounds of the log keep every bit of a term and of a checksum.
pub fn terms_and_checksums_of_every_width_are_kept(backend: &mut dyn Backend) {
    let terms = [1 << 31, 1 << 32, (1 << 53) + 1, 1 << 63, u64::MAX];
    let checksums = [0, 1, 1 << 16, 1 << 31, u32::MAX];

    let mut stores = backend.open();
    for (round, (term, checksum)) in (1..).zip(terms.into_iter().zip(checksums)) {
        let id = LogId::new(Term::new(term - 1), LogIndex::new(10 * round));
        let purged = ChainLink { id, checksum };
        let entries = entries_after(purged, term, 2);
        purge(&mut stores, purged);
        commit(&mut stores, &entries);

        stores = reopen(backend, stores);
        assert_log(&stores, purged, &entries);
    }
}

/// An entry also has a kind, a time, a commit index and a command version, and its payload is not text.
pub fn every_field_of_an_entry_is_kept(backend: &mut dyn Backend) {
    let membership = Payload::membership(large_membership()).expect("a membership");
    let mut proposals = Vec::from(binary_values().map(Proposal::command));
    proposals.push(Proposal::new(membership));
    proposals.push(Proposal::command("of a late version").needing(u16::MAX));

    let time = ClusterTime::from_micros((1 << 62) + 1);
    let mut entries = Vec::new();
    for proposal in proposals {
        let last = last_link(&entries);
        entries.push(Entry::after_commit(
            last,
            Term::new(1),
            time,
            last.id.index,
            proposal,
        ));
    }

    let mut stores = backend.open();
    commit(&mut stores, &entries);
    assert_log(&reopen(backend, stores), ChainLink::ORIGIN, &entries);
}

/// The payloads and the records end just before, at and just after the end of a sector, a page or a buffer.
pub fn entries_of_every_size_are_kept(backend: &mut dyn Backend) {
    let header_bytes = sized(ChainLink::ORIGIN, 1, 0).record_bytes();
    let mut stores = backend.open();
    let mut entries = Vec::new();
    for power in 7..=17 {
        let stored = entries.len();
        for size in [(1 << power) - header_bytes, 1 << power] {
            for bytes in size - 1..=size + 1 {
                entries.push(sized(last_link(&entries), 1, bytes));
            }
        }
        commit(&mut stores, &entries[stored..]);
    }

    assert_log(&reopen(backend, stores), ChainLink::ORIGIN, &entries);
}

/// Every key has its own record, which is not text, and may be longer than 64 KiB.
pub fn every_key_keeps_any_bytes(backend: &mut dyn Backend) {
    let mut values = binary_values();
    let mut stores = backend.open();
    for _ in 0..values.len() {
        values.rotate_left(1);
        for (key, value) in StableKey::ALL.into_iter().zip(&values) {
            stores.stable.set(key, value).expect("set");
        }

        stores = reopen(backend, stores);
        for (key, value) in StableKey::ALL.into_iter().zip(&values) {
            let found = stores.stable.get(key).expect("get");
            assert!(
                found.as_ref() == Some(value),
                "the record {key:?} of {} bytes has changed",
                value.len()
            );
        }
    }
}

/// Snapshots are named, ordered and retained by their whole index, and keep their whole description.
pub fn snapshots_with_numbers_of_every_width_are_kept(backend: &mut dyn Backend) {
    let stores = backend.open();
    let mut expected = Vec::new();
    for index in BOUNDARIES.into_iter().flat_map(|at| [at - 1, at + 1]) {
        let id = LogId::new(Term::new(2 * index), LogIndex::new(index));
        let header = SnapshotHeader {
            last: ChainLink {
                id,
                checksum: u32::MAX,
            },
            time: ClusterTime::from_micros(index),
            membership: Arc::new(large_membership()),
            membership_at: LogId::new(id.term, id.index.previous()),
            command_version: u16::MAX,
        };
        let mut sink = stores.snapshots.create(&header).expect("create");
        sink.write_all(&index.to_le_bytes()).expect("write");
        sink.finish().expect("finish");
        expected.insert(0, header);
    }

    let stores = reopen(backend, stores);
    assert_snapshots(&stores, &expected);

    let through = (1 << 32) + 1;
    retain(&stores, 1, through);
    expected.retain(|header| header.last.id.index.get() >= through);
    assert_snapshots(&stores, &expected);
}

#[track_caller]
fn assert_snapshots(stores: &Stores, expected: &[SnapshotHeader]) {
    let listed = list(stores);
    assert_eq!(listed.len(), expected.len(), "the number of snapshots");
    for (meta, header) in listed.iter().zip(expected) {
        assert_eq!(meta.header, *header);
        assert_eq!(read(stores, meta), meta.id().index.get().to_le_bytes());
    }
}

/// Values that look like padding, like a number, or like invalid text.
fn binary_values() -> [Vec<u8>; 5] {
    [
        vec![0; 600],
        vec![0xff; 9],
        b" 007\r\n".to_vec(),
        b"'\0\"\\\0".to_vec(),
        (0..=255).cycle().take(66_000).collect(),
    ]
}

fn large_membership() -> Membership {
    let voters = [1, 1 << 32, u64::MAX].map(|id| (id, format!("{id:0>200}:7000")));
    Membership::of_voters(voters).expect("three voters")
}
