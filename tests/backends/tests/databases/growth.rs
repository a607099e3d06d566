//! The disk space and the memory that a store takes while its log is appended to and purged, and
//! the space that compaction gives back.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use raft_conformance::{directory, sized};
use raft_core::entry::Entry;
use raft_core::id::ChainLink;
use raft_core::store::{StableKey, Stores};
use raft_test_support::sampled;

use crate::shared::used::assert_in_use;
use crate::store::{SAMPLED_ROUNDS, STORED_ROUNDS_MAX, compact, open, open_small};

#[test]
fn a_log_that_is_purged_takes_bounded_disk_space_and_memory_for_ever() {
    let program = std::env::current_exe().expect("this program");
    let mut child = std::process::Command::new(program);
    child.args([
        "databases::growth::child",
        "--exact",
        "--ignored",
        "--nocapture",
    ]);
    let output = child.output().expect("the child is started");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ok. 1 passed"), "{output:?}");
}

/// Runs in a process of its own, because the memory of other tests must not count.
#[test]
#[ignore = "the child of the other test, which starts it"]
fn child() {
    let directory = directory();
    let mut stores = open_small(directory.path()).expect("open");
    let mut last = ChainLink::ORIGIN;
    let (mut most, mut resident) = (0, 0);
    let rounds = sampled(SAMPLED_ROUNDS, 24);
    for round in 0..rounds {
        last = append(&mut stores, last);
        most = most.max(stored_bytes(directory.path()));
        stores.log.purge_prefix(last).expect("purge");
        stores.log.sync().expect("sync");
        if round == rounds / 2 {
            resident = resident_bytes();
        }
    }
    assert!(
        most < STORED_ROUNDS_MAX * ROUND_BYTES,
        "{most} bytes for {ROUND_BYTES} at a time"
    );
    let grown = resident_bytes().saturating_sub(resident);
    assert!(grown < ROUND_BYTES, "{grown} bytes more than half way");
    assert!(stores.log.bounds().expect("the bounds").is_empty());
}

#[test]
fn compaction_shrinks_the_database_and_changes_nothing() {
    let directory = directory();
    let mut stores = open(directory.path()).expect("open");
    let vote = b"term 1";
    stores.stable.set(StableKey::HardState, vote).expect("set");
    let purged = append(&mut stores, ChainLink::ORIGIN);
    let kept = entries_of(purged, 20);
    stores.log.append(&kept).expect("append");
    stores.log.sync().expect("sync");
    // With the default buffers, RocksDB's next start writes all entries into one table. So neither
    // the purge nor a merge in the background frees anything.
    drop(stores);
    let mut stores = open(directory.path()).expect("open");
    stores.log.purge_prefix(purged).expect("purge");
    stores.log.sync().expect("sync");
    assert_in_use(compact(directory.path()));
    drop(stores);
    let before = stored_bytes(directory.path());
    assert!(compact(directory.path()).expect("compact"));
    let after = stored_bytes(directory.path());
    assert!(after * 4 < before, "{before} to {after} bytes");
    let stores = open_small(directory.path()).expect("open");
    let range = stores.log.bounds().expect("the bounds").range();
    let mut reader = stores.log.reader().expect("a reader");
    let found = reader.read(range, usize::MAX).expect("all is there");
    assert_eq!(found, kept);
    let found = stores.stable.get(StableKey::HardState).expect("get");
    assert_eq!(found.as_deref(), Some(&vote[..]));
}

/// Appends [`ROUND_BYTES`] of entries, in commits of 64 KiB.
fn append(stores: &mut Stores, mut last: ChainLink) -> ChainLink {
    for _ in 0..ROUND_BYTES / COMMIT_BYTES {
        let entries = entries_of(last, COMMIT_BYTES / ENTRY_BYTES);
        last = entries[entries.len() - 1].link();
        stores.log.append(&entries).expect("append");
        stores.log.sync().expect("sync");
    }
    last
}

fn entries_of(mut last: ChainLink, count: usize) -> Vec<Entry> {
    let next = |_| {
        let entry = sized(last, 1, ENTRY_BYTES);
        last = entry.link();
        entry
    };
    (0..count).map(next).collect()
}

fn stored_bytes(path: &Path) -> usize {
    let metadata = match fs::metadata(path) {
        // The database's own threads may remove merged files while this reads the directory.
        Err(error) if error.kind() == ErrorKind::NotFound => return 0,
        metadata => metadata.expect("what is there can be looked at"),
    };
    if !metadata.is_dir() {
        return usize::try_from(metadata.len()).expect("a small file");
    }
    let items = fs::read_dir(path).expect("a directory");
    items
        .map(|item| stored_bytes(&item.expect("an item").path()))
        .sum()
}

/// The memory of this process; zero if the system does not tell.
fn resident_bytes() -> usize {
    let text = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = text.split(' ').nth(1).and_then(|pages| pages.parse().ok());
    pages.map_or(0, |pages: usize| pages * 4096)
}

const ROUND_BYTES: usize = 4 << 20;
const COMMIT_BYTES: usize = 64 << 10;
const ENTRY_BYTES: usize = 1 << 10;
