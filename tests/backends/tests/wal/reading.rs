//! Readers: how much they read, and what they see while the log changes.

use std::thread;

use raft_core::id::LogIndex;
use raft_core::store::StoreError;

use crate::used::Used;

/// A lagging follower is served by one reader, which reads forward, a few entries at a time.
#[cfg(target_os = "linux")]
#[test]
fn a_reader_that_goes_on_reads_every_byte_about_once() {
    crate::io::run_alone("reading::child");
}

/// Runs in a process of its own, because nothing else may read meanwhile.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "the child of the other test, which starts it"]
fn child() {
    let mut used = Used::new(1);
    let config = raft_store_wal::WalConfig::default();
    let mut stores = raft_store_wal::open_with(used.path(), &config).expect("open");
    for _ in 0..64 {
        used.append(&mut stores, 1, 32, 1 << 10);
    }
    let range = stores.log.bounds().expect("the bounds").range();
    let log_bytes = 64 * 32 * 1_024;
    for bytes_max in [1, 10_000, 100_000, usize::MAX] {
        let mut reader = stores.log.reader().expect("a reader");
        let before = crate::io::read_bytes();
        let mut next = range.start;
        while next < range.end {
            let found = reader.read(next..range.end, bytes_max).expect("read");
            next = found.last().expect("at least one").index().next();
        }
        let read = crate::io::read_bytes() - before;
        assert!(
            (log_bytes..log_bytes * 5 / 4).contains(&read),
            "{read} bytes read of {log_bytes}, at most {bytes_max} at a time"
        );
    }
}

/// Entries are truncated, purged and appended while another thread reads. The reader gets
/// consecutive entries, or an error that they were purged or are not there. None of this is
/// corruption.
#[test]
fn a_log_that_changes_under_a_reader_is_not_corrupt() {
    let mut used = Used::new(30);
    let mut stores = used.open();
    let mut reader = stores.log.reader().expect("a reader");

    let (stop, stopped) = std::sync::mpsc::channel::<()>();
    let read = move || {
        let (mut whole, mut first) = (0, LogIndex::new(1));
        while stopped.try_recv() != Err(std::sync::mpsc::TryRecvError::Disconnected) {
            match reader.read(first..first.plus(20), usize::MAX) {
                Ok(found) => {
                    let mut pairs = found.windows(2);
                    assert!(pairs.all(|pair| pair[1].follows(pair[0].link())));
                    whole += 1;
                }
                Err(StoreError::Purged { purged, .. }) => first = purged.next(),
                Err(StoreError::Misuse { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
        whole
    };
    let reading = thread::Builder::new().spawn(read).expect("a thread");

    for term in 2..600 {
        used.truncate(&mut stores, used.entries.len() - 12);
        used.append(&mut stores, term, 20, 30);
        if used.entries.len() > 60 {
            used.purge(&mut stores, 30);
        }
    }

    drop(stop);
    let whole = reading.join().expect("the reader found no damage");
    assert!(whole > 10, "{whole} readings");
}

/// `tests/fixtures/wal/version-3` is the log of a `kv` node with one key, without the zeros after
/// it. Never change it.
#[test]
fn a_stored_log_of_version_3_opens_whole() {
    use raft_conformance::files::{read_files, write_files};
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/wal/version-3");
    let files = read_files(fixture.as_ref()).expect("the fixture");
    let copy = raft_conformance::directory();
    write_files(copy.path(), &files).expect("a copy");
    let log = raft_store_wal::open(copy.path()).expect("open").log;
    let all = log.bounds().expect("the bounds").range();
    let entries = log.reader().expect("a reader").read(all, usize::MAX);
    let entries = entries.expect("read");
    assert_eq!(entries.len(), 4);
    assert!(
        entries[3]
            .payload()
            .bytes()
            .ends_with(b"written in version 3")
    );
}
