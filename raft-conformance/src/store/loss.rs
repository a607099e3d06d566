//! Checks that a store notices lost data that no checksum reveals: a missing file, an outdated
//! file, or a corrupt last commit that looks like a torn write.

use raft_core::store::StableKey;

use super::files::{
    CorruptFiles, FileBackend, STEPS, cuts, examine, filled, flips, flips_within, losses,
};
use super::history::{History, Step, StoreContents, run, vote};
use super::host_store::CATALOG_RECORD;

/// A killed database replays its own log, and may mistake a corrupt commit for the log's end. The
/// last commit before the kill has entries, or only a vote.
pub fn corruption_after_a_kill_is_not_taken_for_a_torn_write(backend: &mut dyn FileBackend) {
    let mut stores = backend.open();
    let mut history = History::default();
    let mut noticed = 0;
    for steps in [&STEPS[..], &[vote(0x5eed_f00d, 16)]] {
        run(&mut stores, &mut history, steps);
        let files = backend.files();
        let expected = history.now();

        let last_entry = expected.log.entries.last().expect("an entry");
        let vote = expected.records.get(&StableKey::HardState).expect("a vote");
        let newest = [last_entry.payload().bytes(), vote];
        let corruptions = flips_within(&files, &newest)
            .chain(flips(&files, 12))
            .chain(cuts(&files, 6));
        for corrupted in corruptions {
            noticed += usize::from(examine(backend, &corrupted, &expected).is_some());
        }
    }

    assert!(noticed > 0, "no corruption was noticed");
}

/// Searches the files for entries, stable records, the log's bounds and a host's catalog, and corrupts each. A random
/// sample of bytes misses such small records.
pub fn a_corrupt_record_of_any_kind_is_noticed(backend: &mut dyn FileBackend) {
    let (files, expected) = filled(backend);
    let bounds = [expected.log.purged, expected.log.last()]
        .map(|link| [link.checksum.to_le_bytes(), link.checksum.to_be_bytes()]);

    let mut records = vec![CATALOG_RECORD];
    records.extend(bounds.iter().flatten().map(<[u8; 4]>::as_slice));
    records.extend(expected.records.values().map(Vec::as_slice));
    records.extend(
        expected
            .log
            .entries
            .iter()
            .map(|entry| entry.payload().bytes()),
    );

    for corrupted in flips_within(&files, &records) {
        examine(backend, &corrupted, &expected);
    }
}

/// Each file is removed, emptied, and filled with zeros.
pub fn a_lost_file_is_not_taken_for_a_new_store(backend: &mut dyn FileBackend) {
    let (files, expected) = filled(backend);
    for corrupted in losses(&files) {
        assert_rejected_or_intact(backend, &corrupted, &expected);
    }
}

/// Each file is set back by one commit, as by a disk that has dropped a write.
pub fn an_older_copy_of_a_file_is_noticed(backend: &mut dyn FileBackend) {
    let (mut older, state) = filled(backend);
    let mut history = History::of(state);
    for step in [Step::Append { term: 4, count: 1 }, vote(5, 24)] {
        run(&mut backend.open(), &mut history, &[step]);
        let newer = backend.files();

        for (name, bytes) in older {
            let mut files = newer.clone();
            let what = format!("{name} is a copy from before {step:?}");
            files.insert(name, bytes);
            assert_rejected_or_intact(backend, &CorruptFiles { files, what }, &history.now());
        }
        older = newer;
    }
}

/// A supervisor restarts a node that has failed, so the opening is tried again on whatever the first one has left.
#[track_caller]
fn assert_rejected_or_intact(
    backend: &mut dyn FileBackend,
    corrupted: &CorruptFiles,
    expected: &StoreContents,
) {
    let read = |stores| StoreContents::read(&stores);
    if let Ok(found) = backend.open_copy(&corrupted.files).and_then(read) {
        assert_eq!(found, *expected, "{corrupted}, and there is no error");
    } else if let Some(left) = backend.files_of_copy()
        && let Ok(found) = backend.open_copy(&left).and_then(read)
    {
        assert_eq!(
            found, *expected,
            "{corrupted}, and only the first opening fails"
        );
    }
}
