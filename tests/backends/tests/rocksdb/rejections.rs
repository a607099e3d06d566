//! Files that RocksDB cannot open or create.

use std::fs;

use raft_conformance::{entries_after, sized};
use raft_core::store::{StableKey, StoreError};

use crate::databases::tampering::record;
use crate::shared::files::{contents, remove, restore};
use crate::shared::used::{Filled, append, assert_corrupt};
use crate::store::{database, open, open_small, set_record};

/// A store with some entries in table files, and some in the write-ahead log.
fn used_twice() -> Filled {
    let mut filled = Filled::new(12);
    for _ in 0..2 {
        let more = entries_after(filled.entries.last().expect("some").link(), 2, 3);
        append(&mut filled.open(), &more);
        filled.entries.extend(more);
    }
    filled
}

#[test]
fn a_file_of_the_database_that_is_cut_short_or_missing_is_corruption() {
    let filled = used_twice();
    let path = filled.main();
    let whole = contents(&path);
    let needed = |name: &str| {
        let tables = name.ends_with(".sst") || name.ends_with(".log");
        tables || name.ends_with("CURRENT") || name.contains("MANIFEST")
    };

    let mut tried = 0;
    for (name, bytes) in whole.iter().filter(|(name, _)| needed(name)) {
        for length in [
            None,
            Some(0),
            Some(1),
            Some(bytes.len() / 2),
            Some(bytes.len() - 1),
        ] {
            restore(&path, &whole);
            let file = filled.path().join(name);
            match length {
                Some(length) => fs::write(file, &bytes[..length]).expect("write"),
                None => fs::remove_file(file).expect("remove"),
            }
            match open(filled.path()) {
                Err(error) => assert!(error.is_damage(), "{name}, {length:?}: {error}"),
                // The last write to a file may not matter.
                Ok(stores) => {
                    assert!(name.contains("MANIFEST"), "{name}, {length:?}");
                    filled.verify_open(&stores).expect("it is intact");
                }
            }
            tried += 1;
        }
    }
    assert!(tried >= 5 * 5, "{tried} cuts");

    restore(&path, &whole);
    filled.verify().expect("it is intact");
}

/// A different format would prevent a rollback.
#[test]
fn table_files_have_the_format_that_every_release_reads() {
    const FOOTER_BYTES: usize = 53;
    const XXH3: u8 = 4;

    let mut tables = contents(&used_twice().main());
    tables.retain(|name, _| name.ends_with(".sst"));
    assert!(!tables.is_empty());

    for (name, bytes) in tables {
        let footer = bytes.last_chunk::<FOOTER_BYTES>().expect("a footer");
        assert_eq!(footer[0], XXH3, "{name}");
        assert_eq!(footer[41..45], 7_u32.to_le_bytes(), "{name}");
    }
}

/// RocksDB's own notes hold no data of the store.
#[test]
fn a_store_without_rocksdbs_notes_holds_everything() {
    let filled = used_twice();
    let path = filled.main();
    let mut removed = 0;
    for name in contents(&path).keys() {
        let notes = ["LOG", "LOCK", "OPTIONS", "IDENTITY"];
        if notes.iter().any(|note| name.contains(note)) {
            fs::remove_file(filled.path().join(name)).expect("remove");
            removed += 1;
        }
    }
    assert!(removed >= 4, "{removed} removed");
    filled.verify().expect("it is intact");
}

/// RocksDB's own file would get 55 KiB of options at each opening.
#[test]
fn an_opening_writes_no_log_of_events_and_starts_no_threads_to_open_files() {
    let files = contents(&used_twice().main());
    assert!(!files.keys().any(|name| name.contains("LOG")));

    let mut options = files.iter().filter(|(name, _)| name.contains("OPTIONS"));
    let (_, newest) = options.next_back().expect("RocksDB keeps its options");
    assert!(String::from_utf8_lossy(newest).contains("max_file_opening_threads=1\n"));
}

#[test]
fn a_directory_that_is_no_database_is_corruption() {
    let filled = Filled::new(12);
    let notes = [("raft.rocksdb/notes".to_owned(), b"mine".to_vec())];
    restore(&filled.main(), &notes.into());
    assert_corrupt(filled.path(), "raft.rocksdb: ");
    remove(&filled.main());
    fs::write(filled.main(), "my notes").expect("write");
    let error = open(filled.path()).expect_err("it is a file");
    assert!(error.to_string().contains("raft.rocksdb"), "{error}");
}

#[test]
fn a_record_behind_the_last_one_is_corruption() {
    let filled = Filled::new(12);
    set_record(&filled, 40, Some(&record(&filled.entries[11])));
    assert_corrupt(filled.path(), "entries past its end");
}

#[test]
fn a_family_of_columns_that_is_not_known_is_another_format() {
    let filled = Filled::new(12);
    let created = database(&filled).create_cf("of a later build", &rocksdb::Options::default());
    created.expect("create");
    let error = open(filled.path()).expect_err("it is not understood");
    assert!(matches!(error, StoreError::Format { .. }), "{error}");
    assert!(error.to_string().contains("of a later build"), "{error}");
}

/// RocksDB begins a new write-ahead log when the buffer is full, and here it cannot.
#[test]
fn a_file_that_cannot_be_created_ends_the_use_of_the_store_and_is_named() {
    let filled = Filled::new(12);
    let mut stores = open_small(filled.path()).expect("open");
    let path = filled.main();
    for number in 0..100 {
        let obstacle = path.join(format!("{number:06}.log"));
        if !obstacle.exists() {
            fs::create_dir(obstacle).expect("create");
        }
    }
    let error = loop {
        let last = stores.log.bounds().expect("the bounds").last;
        stores
            .log
            .append(&[sized(last, 1, 100_000)])
            .expect("append");
        if let Err(error) = stores.log.sync() {
            break error;
        }
    };
    assert!(matches!(error, StoreError::Io { .. }), "{error}");
    assert!(error.to_string().contains(".log"), "{error}");
    let again = stores.stable.set(StableKey::HardState, b"again");
    let again = again.expect_err("its use has ended").to_string();
    assert!(again.contains("an earlier commit failed"), "{again}");
}

/// RocksDB writes to open files, which would succeed.
#[cfg(unix)]
#[test]
fn nothing_is_acknowledged_once_the_directory_is_deleted() {
    let directory = raft_conformance::directory();
    let mut stores = open(directory.path().join("node")).expect("open");
    fs::remove_dir_all(directory.path().join("node")).expect("delete");
    let vote = stores.stable.set(StableKey::HardState, b"vote");
    assert!(vote.expect_err("it would be lost").is_damage());
}
