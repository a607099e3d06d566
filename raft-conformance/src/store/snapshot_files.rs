//! Checks that a snapshot store on files never returns wrong bytes. The tests copy its files, as a
//! kill would leave them, or corrupt and truncate them, and then open the copy.

use memchr::memmem;
use raft_core::snapshot::{ContentDigest, SnapshotMeta};
use raft_core::store::{StoreError, Stores};

use super::files::{CorruptFiles, FileBackend, cuts, flips, flips_within};
use super::medium::Files;
use super::snapshot::{
    announced, complete, create, list, part, pattern, read, rest, retain, write,
};

/// Generates the tests of snapshots in files. `$backend` creates a new, empty [`FileBackend`].
///
/// The tests check that a flipped byte or a truncated file is reported before the data is used,
/// that a corrupt snapshot is kept for inspection, and that an unfinished snapshot is not listed
/// and leaves no files.
#[macro_export]
macro_rules! snapshot_file_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { snapshot_files, $backend, [
            a_copy_taken_while_a_snapshot_is_written_does_not_show_it,
            a_copy_taken_while_a_snapshot_is_received_goes_on_with_it,
            a_flipped_byte_of_a_snapshot_is_noticed_before_it_is_used,
            a_snapshot_cut_short_is_noticed_before_it_is_used,
            a_corrupt_kept_part_is_not_continued,
            a_resumed_read_notices_corruption,
            a_corrupt_snapshot_stays_for_inspection,
            unfinished_snapshots_leave_no_files,
        ] }
    };
}

/// The files are copied at every step, as if the process had been killed there. The copy shows the new
/// snapshot only after it was finished, and always the earlier ones.
pub fn a_copy_taken_while_a_snapshot_is_written_does_not_show_it(backend: &mut dyn FileBackend) {
    let stores = backend.open();
    let old = write(&stores, 3, b"older");
    let mut sink = create(&stores, 8);
    for _ in 0..6 {
        assert_shows(backend, &[(&old, b"older")]);
        sink.write_all(&[7; 100_000]).expect("write");
    }
    sink.flush().expect("flush");
    assert_shows(backend, &[(&old, b"older")]);
    let new = sink.finish().expect("finish");
    assert_shows(backend, &[(&new, &[7; 600_000]), (&old, b"older")]);
    let again = write(&stores, 8, b"again");
    assert_shows(backend, &[(&again, b"again"), (&old, b"older")]);
}

/// The copy does not list the incomplete snapshot. The next transfer continues it and completes it.
pub fn a_copy_taken_while_a_snapshot_is_received_goes_on_with_it(backend: &mut dyn FileBackend) {
    let stores = backend.open();
    let data = pattern(3_000_000);
    let meta = announced(8, &data);
    let mut sink = stores.snapshots.receive(&meta).expect("receive");
    let mut copies = vec![backend.files()];
    for part in data.chunks(700_000) {
        sink.write_all(part).expect("write");
        copies.push(backend.files());
    }
    for copy in &copies {
        let stores = open(backend, copy);
        assert_eq!(list(&stores), [], "a part is not a snapshot");
        complete(&stores, &meta, &data);
        assert_eq!(read(&stores, &meta), data);
    }
    sink.finish().expect("finish");
    assert_shows(backend, &[(&meta, &data)]);
}

/// Tries flipped bytes in the description and in the data. The corruption must be reported, or do no harm. The
/// store must never return other bytes or fewer bytes, and never lose a snapshot silently.
pub fn a_flipped_byte_of_a_snapshot_is_noticed_before_it_is_used(backend: &mut dyn FileBackend) {
    let two = TwoSnapshots::written(backend);
    two.examine_all(
        backend,
        flips(&two.files, 300).chain(flips_within(&two.files, &DATA)),
    );
}

/// Tries files of any length.
pub fn a_snapshot_cut_short_is_noticed_before_it_is_used(backend: &mut dyn FileBackend) {
    let two = TwoSnapshots::written(backend);
    two.examine_all(backend, cuts(&two.files, 300));
}

/// The bytes of an interrupted transfer are verified before the next one relies on them.
pub fn a_corrupt_kept_part_is_not_continued(backend: &mut dyn FileBackend) {
    let data = pattern(3_000_000);
    let meta = announced(8, &data);
    let stores = backend.open();
    let mut sink = stores.snapshots.receive(&meta).expect("receive");
    sink.write_all(part(&data, 0..2_500_000)).expect("write");
    drop(sink);
    drop(stores);

    for corrupted in flips_within(&backend.files(), &[rest(&data, 500_000)]) {
        let stores = open(backend, &corrupted.files);
        complete(&stores, &meta, &data);
        assert!(
            read(&stores, &meta) == data,
            "{corrupted}: the bytes differ"
        );
    }
}

/// A reader that starts in the middle still verifies the rest.
pub fn a_resumed_read_notices_corruption(backend: &mut dyn FileBackend) {
    let data = pattern(300_000);
    let meta = write(&backend.open(), 8, &data);
    let mut kept = ContentDigest::NOTHING;
    kept.add(part(&data, 0..100_000));

    for corrupted in flips_within(&backend.files(), &[rest(&data, 200_000)]) {
        let mut found = Vec::new();
        let outcome = backend.open_copy(&corrupted.files).and_then(|stores| {
            let (_, mut reader) = stores.snapshots.open(meta.id())?;
            reader
                .start_after(kept)
                .and_then(|_| reader.read_to_end(&mut found))
                .map_err(StoreError::reading("the snapshot"))
        });
        assert!(
            outcome.is_err() || data.ends_with(&found),
            "{corrupted}: altered bytes were read"
        );
    }
}

/// Retention neither removes a corrupt snapshot, nor counts it among those to keep.
pub fn a_corrupt_snapshot_stays_for_inspection(backend: &mut dyn FileBackend) {
    let two = TwoSnapshots::written(backend);
    for mut corrupted in flips(&two.files, 12) {
        corrupted.files.extend(two.others.clone());
        let Ok(stores) = backend.open_copy(&corrupted.files) else {
            continue;
        };

        let corrupt = || stores.snapshots.damaged().map_or(0, |errors| errors.len());
        if corrupt() == 1 {
            retain(&stores, 1, u64::MAX);
            assert_eq!(
                corrupt(),
                1,
                "{corrupted}: the corrupt snapshot was removed"
            );
            assert_eq!(
                list(&stores).len(),
                1,
                "{corrupted}: the intact snapshot was removed"
            );
        }
    }
}

/// The file of a dropped sink is removed at once, and that of a killed process at the next opening.
pub fn unfinished_snapshots_leave_no_files(backend: &mut dyn FileBackend) {
    const SINKS: usize = 8;
    let data = pattern(300_000);
    // A database may keep the bytes in its own few files.
    let remains = |files: Files| {
        files
            .values()
            .filter(|bytes| memmem::find(bytes, part(&data, 800..832)).is_some())
            .count()
    };

    let stores = backend.open();
    let mut sinks: Vec<_> = (1..)
        .take(SINKS)
        .map(|index| create(&stores, index))
        .collect();
    for sink in &mut sinks {
        sink.write_all(&data).expect("write");
        sink.flush().expect("flush");
    }
    let killed = backend.files();

    drop(sinks);
    assert!(
        remains(backend.files()) < SINKS,
        "each dropped sink has left a file"
    );

    let copy = open(backend, &killed);
    assert_eq!(list(&copy), []);
    if let Some(files) = backend.files_of_copy() {
        assert!(
            remains(files) < SINKS,
            "each sink of a killed process has left a file"
        );
    }
}

const DATA: [&[u8]; 2] = [b"the state of the machine", b"and of another day"];

/// A closed store with two snapshots.
struct TwoSnapshots {
    /// The descriptions of the snapshots, the newer one first.
    metas: [SnapshotMeta; 2],
    /// The files of the two snapshots.
    files: Files,
    /// All other files.
    others: Files,
}

impl TwoSnapshots {
    fn written(backend: &mut dyn FileBackend) -> Self {
        drop(backend.open());
        let others = backend.files();
        let stores = backend.open();
        let metas = [(9, DATA[0]), (5, DATA[1])].map(|(index, data)| write(&stores, index, data));
        drop(stores);

        // The snapshots may be in a file that existed before, such as a database.
        let (files, others) = backend.files().into_iter().partition(|(name, bytes)| {
            !others.contains_key(name) || memmem::find(bytes, DATA[0]).is_some()
        });
        Self {
            metas,
            files,
            others,
        }
    }

    fn examine_all(
        &self,
        backend: &mut dyn FileBackend,
        corrupted: impl Iterator<Item = CorruptFiles>,
    ) {
        let mut noticed = 0;
        for mut corrupted in corrupted {
            corrupted.files.extend(self.others.clone());
            noticed += usize::from(!is_harmless(backend, &corrupted, &self.metas));
        }
        assert!(noticed > 0, "no corruption was noticed");
    }
}

fn is_harmless(
    backend: &mut dyn FileBackend,
    corrupted: &CorruptFiles,
    metas: &[SnapshotMeta; 2],
) -> bool {
    let opened = backend
        .open_copy(&corrupted.files)
        .and_then(|stores| Ok((stores.snapshots.list()?, stores)));
    let (listed, stores) = match opened {
        Ok(opened) => opened,
        Err(error) => {
            assert_honest(corrupted, &error);
            return false;
        }
    };

    for meta in &listed {
        assert!(
            metas.contains(meta),
            "{corrupted}: an altered description is listed: {meta:?}"
        );
    }
    let spoilt = stores
        .snapshots
        .damaged()
        .expect("the list of corrupt snapshots");
    for error in &spoilt {
        assert_honest(corrupted, error);
    }
    assert_eq!(
        listed.len() + spoilt.len(),
        2,
        "{corrupted}: a snapshot is silently missing"
    );

    let mut is_harmless = spoilt.is_empty();
    for (meta, data) in metas.iter().zip(DATA) {
        if !listed.contains(meta) {
            continue;
        }
        let opened = stores.snapshots.open(meta.id());
        let Ok((_, mut reader)) = opened.map_err(|error| assert_honest(corrupted, &error)) else {
            is_harmless = false;
            continue;
        };

        let mut found = Vec::new();
        match reader.read_to_end(&mut found) {
            Ok(_) => assert_eq!(found, data, "{corrupted}"),
            Err(error) => {
                assert_eq!(
                    error.kind(),
                    std::io::ErrorKind::InvalidData,
                    "{corrupted}: {error}"
                );
                is_harmless = false;
            }
        }
    }
    is_harmless
}

#[track_caller]
fn assert_honest(corrupted: &CorruptFiles, error: &StoreError) {
    let is_honest = match error {
        StoreError::Damaged { place, what, .. } => !place.is_empty() && !what.is_empty(),
        StoreError::Format { place, .. } => !place.is_empty(),
        _ => false,
    };
    assert!(
        is_honest,
        "{corrupted}: `{error}` does not name the corrupt file"
    );
}

#[track_caller]
fn open(backend: &mut dyn FileBackend, files: &Files) -> Stores {
    backend.open_copy(files).expect("a copy is opened")
}

#[track_caller]
fn assert_shows(backend: &mut dyn FileBackend, expected: &[(&SnapshotMeta, &[u8])]) {
    let files = backend.files();
    let stores = open(backend, &files);
    let metas: Vec<SnapshotMeta> = expected.iter().map(|(meta, _)| (*meta).clone()).collect();
    assert_eq!(list(&stores), metas);
    for (meta, data) in expected {
        assert_eq!(read(&stores, meta), *data);
    }
}
