//! Every byte of every file that RocksDB reads is flipped. `rejections` shows that it does not need
//! the other files.

use std::path::Path;

use raft_conformance::{directory, entries_after, sized};
use raft_core::id::ChainLink;
use raft_core::store::{StableRecord, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_rocksdb::{RocksdbConfig, compact};
use raft_test_support::sampled;

use crate::databases::flips::Flips;
use crate::shared::used::{Filled, append, identity, vote};

/// A small store. It has entries of two terms after a purge, one of them large, and both records.
/// Some are in table files, and some in the write-ahead log.
fn small() -> Flips {
    let directory = directory();
    let mut stores = open(directory.path()).expect("open");
    let old = entries_after(ChainLink::ORIGIN, 1, 12);
    let mut entries = entries_after(old[7].link(), 2, 6);
    identity().save(&mut *stores.stable).expect("save");
    append(&mut stores, &old);

    // Writes to table files that RocksDB has no reason to merge. A merge that finds a flipped byte
    // waits for a second, and closing the database waits for the merge.
    drop(stores);
    compact(directory.path(), &config()).expect("compact");
    let mut stores = open(directory.path()).expect("open");

    vote().save(&mut *stores.stable).expect("save");
    let (from, purged) = (entries[0].index(), old[3].link());
    stores.log.truncate_suffix(from).expect("truncate");
    stores.log.purge_prefix(purged).expect("purge");
    append(&mut stores, &entries);
    entries.push(sized(entries[5].link(), 2, 900));
    append(&mut stores, &entries[6..]);
    entries.splice(..0, old[4..8].iter().cloned());
    drop(stores);

    Flips::of(
        Filled {
            directory,
            purged,
            entries,
        },
        open,
    )
}

/// A small buffer makes small files.
fn open(directory: &Path) -> Result<Stores, StoreError> {
    raft_store_rocksdb::open_with(directory, &config())
}

fn config() -> RocksdbConfig {
    RocksdbConfig {
        write_buffer: ByteSize(256 << 10),
        block_cache: ByteSize(64 << 10),
        ..RocksdbConfig::default()
    }
}

/// Flips bytes of the files with `part` in their names. Returns the number of flips, and how many
/// of them were noticed.
fn flip_while_closed(part: &str, stride: usize) -> (usize, usize) {
    let flips = small();
    let places = flips.places(part, (0..).step_by(stride));
    (places.len(), flips.while_closed(&places))
}

/// The sample has one of so many bytes. It is a prime, so the sample meets every alignment.
fn stride() -> usize {
    sampled(17, 1)
}

#[test]
fn a_flipped_byte_of_the_log_of_writes_is_noticed() {
    let (tried, noticed) = flip_while_closed(".log", stride());
    assert!(tried > 1_500 / stride(), "{tried} tried");
    assert_eq!(noticed, tried);
}

#[test]
fn a_flipped_byte_of_a_table_is_noticed_or_harmless() {
    let (tried, noticed) = flip_while_closed(".sst", stride());
    assert!(
        tried > 2_000 / stride() && noticed > tried / 2,
        "{noticed} of {tried}"
    );
}

#[test]
fn a_flipped_byte_of_the_manifest_is_noticed_or_harmless() {
    let (tried, noticed) = flip_while_closed("MANIFEST", stride());
    assert!(
        tried > 300 / stride() && noticed > tried / 2,
        "{noticed} of {tried}"
    );
}

#[test]
fn a_flipped_byte_of_the_name_of_the_manifest_is_noticed() {
    let (tried, noticed) = flip_while_closed("CURRENT", 1);
    assert!(tried > 10);
    assert_eq!(noticed, tried);
}

/// The medium changes while RocksDB has the database open.
#[test]
fn a_byte_that_flips_while_the_store_is_open_is_noticed_or_harmless() {
    let flips = small();
    let places = [".sst", ".log"].map(|part| flips.places(part, (0..).step_by(23)));
    let (at_once, later) = flips.while_open(&places.concat());
    assert!(at_once + later > 20, "{at_once} and {later} noticed");
}

/// The effect of a corrupt write-ahead log in each of RocksDB's modes, and why none is sufficient
/// by itself. The crate's documentation has the table.
mod modes {
    use std::fs;
    use std::path::{Path, PathBuf};

    use raft_conformance::files::{read_files, write_files};
    use rocksdb::{DB, DBRecoveryMode, Options, WriteOptions};
    use tempfile::TempDir;

    const RECORDS: usize = 300;

    /// Corrupts a write-ahead log whose last record begins at `last`.
    type Corrupt = fn(log: &mut Vec<u8>, last: usize);

    #[test]
    fn no_mode_of_replay_tells_a_torn_end_from_a_flipped_bit() {
        let corruptions: [(&str, Corrupt); 6] = [
            ("cut", |log, last| log.truncate(last + 30)),
            ("zeros", |log, last| log[last + 30..].fill(0)),
            ("garbage", |log, last| log[last + 30..].fill(0xa5)),
            ("flip in the last", |log, last| log[last + 50] ^= 4),
            ("flip in the middle", |log, last| log[last / 2] ^= 4),
            // Some forty records before the last one. The record then seems to extend beyond the
            // end.
            ("flip in a length", |log, last| {
                let at = records(log).find(|at| *at >= last - 8_000);
                log[at.expect("a record") + 5] ^= 0x40;
            }),
        ];
        let modes = [
            DBRecoveryMode::AbsoluteConsistency,
            DBRecoveryMode::TolerateCorruptedTailRecords,
            DBRecoveryMode::PointInTime,
        ];

        let (directory, log) = written();
        let bytes = fs::read(&log).expect("read");
        let last = records(&bytes).last().expect("a record");

        let mut table = Vec::new();
        for (name, corrupt) in corruptions {
            let mut damaged = bytes.clone();
            corrupt(&mut damaged, last);
            let found = modes.map(|mode| {
                let copy = TempDir::new().expect("a directory");
                write_files(copy.path(), &read_files(directory.path()).expect("read"))
                    .expect("copy");
                fs::write(copy.path().join(log.file_name().expect("a name")), &damaged)
                    .expect("write");
                count(copy.path(), mode)
            });
            table.push(format!("{name}: {}", found.join(", ")));
        }

        let expected = [
            "cut: refused, 299, 299",
            "zeros: refused, refused, 299",
            "garbage: refused, refused, 299",
            "flip in the last: refused, refused, 299",
            "flip in the middle: refused, refused, 149",
            "flip in a length: refused, 255, 255",
        ];
        assert_eq!(table, expected);
    }

    /// A closed database with `count` records, each synced, and its write-ahead log.
    fn written() -> (TempDir, PathBuf) {
        let directory = TempDir::new().expect("a directory");
        let mut options = Options::default();
        options.create_if_missing(true);
        let database = DB::open(&options, directory.path()).expect("open");
        let mut write = WriteOptions::default();
        write.set_sync(true);
        for number in 0..RECORDS {
            let done = database.put_opt(number.to_be_bytes(), [7; 150], &write);
            done.expect("put");
        }
        drop(database);
        let listed = fs::read_dir(directory.path()).expect("a directory");
        let mut paths = listed.map(|item| item.expect("an item").path());
        let log = paths.find(|path| path.extension().is_some_and(|end| end == "log"));
        (directory, log.expect("a log"))
    }

    /// The positions of the records.
    fn records(log: &[u8]) -> impl Iterator<Item = usize> {
        let next = |at: &usize| Some(next_record(log, *at)).filter(|next| *next < log.len());
        std::iter::successors(Some(0), next)
    }

    /// The first four bytes of a record are its checksum, the next two its length, and one its
    /// kind.
    fn next_record(log: &[u8], at: usize) -> usize {
        let length = usize::from(log[at + 4]) + 256 * usize::from(log[at + 5]);
        let (next, block) = (at + 7 + length, 32 << 10);
        let room = block - next % block;
        if room < 7 { next + room } else { next }
    }

    /// The number of records that are found, if the database opens.
    fn count(path: &Path, mode: DBRecoveryMode) -> String {
        let mut options = Options::default();
        options.set_wal_recovery_mode(mode);
        let Ok(database) = DB::open(&options, path) else {
            return "refused".to_owned();
        };
        let found = (0..RECORDS).filter(|number| {
            let got = database.get(number.to_be_bytes());
            got.expect("get").is_some()
        });
        found.count().to_string()
    }
}
