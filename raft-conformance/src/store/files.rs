//! Tests of logs and stable records in files, which the suite copies, corrupts and truncates. Run
//! them with [`file_conformance!`](crate::file_conformance).
//!
//! [`read_files`] and [`write_files`] help to implement a [`FileBackend`].

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use memchr::memmem;
use raft_core::store::{StoreError, Stores};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;

use super::Backend;
use super::history::{Call, History, Step, StoreContents, run, vote};
use super::medium::Files;
use crate::contract::{engine, opening};
use crate::transport::Verdict;

/// A backend on files that can be copied, changed, and opened in another place.
pub trait FileBackend: Backend {
    /// Returns all files, by names that the backend chooses. For open stores, these are the files that
    /// would be left if the process were killed now.
    fn files(&mut self) -> Files;

    /// Opens the stores that consist of these files. They must lie in another place than those of
    /// [`Backend::open`], which may be open at the same time. The stores of an earlier call are dropped.
    ///
    /// # Errors
    /// [`StoreError`] if the stores cannot be opened. These properties test that error.
    fn open_copy(&mut self, files: &Files) -> Result<Stores, StoreError>;

    /// As [`FileBackend::files`], for the latest copy, also if that did not open. Returns `None`, the default, if the
    /// backend cannot list them. The suites then do not check what an opening leaves behind.
    fn files_of_copy(&mut self) -> Option<Files> {
        None
    }

    /// Tries to open the stores of [`Backend::open`] while they are open. Returns `None`, the default, if the backend
    /// cannot try that.
    fn open_twice(&mut self) -> Option<Result<Stores, StoreError>> {
        None
    }
}

/// A [`FileBackend`] whose stores have a directory for themselves. Copies are opened in another directory.
///
/// ```
/// use raft_conformance::OnDirectory;
/// use raft_core::memory::MemoryStores;
/// use raft_core::store::{FileSnapshotStore, StoreError, Stores};
/// use std::path::Path;
/// use std::sync::Arc;
/// use tempfile::TempDir;
///
/// /// Opens your stores. These have only their snapshots in the directory.
/// fn open(directory: &Path) -> Result<Stores, StoreError> {
///     let snapshots = Arc::new(FileSnapshotStore::open(directory)?);
///     Ok(Stores { snapshots, ..MemoryStores::new().open() })
/// }
///
/// fn backend() -> OnDirectory<TempDir> {
///     OnDirectory::new(|| TempDir::new().expect("a directory"), open)
/// }
///
/// raft_conformance::snapshot_conformance!(backend());
/// raft_conformance::snapshot_file_conformance!(backend());
/// # fn main() {
/// #     use raft_conformance::snapshot;
/// #     snapshot::a_finished_snapshot_is_read_back_and_outlives_reopening(&mut backend());
/// # }
/// ```
pub struct OnDirectory<D> {
    make: Box<dyn Fn() -> D>,
    open: Open,
    directory: D,
    /// The directory of the copy. Dropping the value removes the directory.
    copy: D,
}

type Open = Box<dyn Fn(&Path) -> Result<Stores, StoreError>>;

impl<D: AsRef<Path>> OnDirectory<D> {
    /// `make` makes an empty directory that exists as long as the value does, such as `tempfile::TempDir`.
    /// `open` opens the stores below a directory, and creates them if it is empty.
    pub fn new(
        make: impl Fn() -> D + 'static,
        open: impl Fn(&Path) -> Result<Stores, StoreError> + 'static,
    ) -> Self {
        Self {
            directory: make(),
            copy: make(),
            make: Box::new(make),
            open: Box::new(open),
        }
    }
}

impl<D: AsRef<Path>> fmt::Debug for OnDirectory<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnDirectory")
            .field("directory", &self.directory.as_ref())
            .finish_non_exhaustive()
    }
}

impl<D: AsRef<Path>> Backend for OnDirectory<D> {
    fn open(&mut self) -> Stores {
        let opened = (self.open)(self.directory.as_ref());
        engine::look_in(self.directory.as_ref());
        opening::expect(opened)
    }
}

impl<D: AsRef<Path>> FileBackend for OnDirectory<D> {
    fn files(&mut self) -> Files {
        read_files(self.directory.as_ref()).expect("the directory is read")
    }

    fn open_copy(&mut self, files: &Files) -> Result<Stores, StoreError> {
        self.copy = (self.make)();
        write_files(self.copy.as_ref(), files).expect("the copy is written");
        (self.open)(self.copy.as_ref())
    }

    fn files_of_copy(&mut self) -> Option<Files> {
        Some(read_files(self.copy.as_ref()).expect("the directory is read"))
    }

    fn open_twice(&mut self) -> Option<Result<Stores, StoreError>> {
        Some((self.open)(self.directory.as_ref()))
    }
}

/// Generates the tests of logs and stable records in files. `$backend` creates a new, empty
/// [`FileBackend`]. The tests check that:
///
/// - a copy of an open store's files has all acknowledged data;
/// - a flipped byte, or a truncated, missing or outdated file, is reported or does no harm;
/// - a corrupt commit is not mistaken for a torn write;
/// - an error names the place of the corruption;
/// - an open store cannot be opened a second time.
#[macro_export]
macro_rules! file_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { files, $backend, [
            the_files_of_an_open_store_hold_what_was_acknowledged,
            a_flipped_byte_is_noticed_before_it_is_used,
            a_file_cut_short_is_noticed_before_it_is_used,
            damage_is_named_by_place_and_record,
            an_open_store_is_locked,
        ] }
        $crate::conformance_tests! { loss, $backend, [
            corruption_after_a_kill_is_not_taken_for_a_torn_write,
            a_corrupt_record_of_any_kind_is_noticed,
            a_lost_file_is_not_taken_for_a_new_store,
            an_older_copy_of_a_file_is_noticed,
        ] }
    };
}

/// Reads every file below `directory`, by its path relative to it. Use it to implement
/// [`FileBackend::files`].
///
/// If a file changes meanwhile, as in a background compaction, it starts over, at most 100 times. A copy that mixes two
/// moments is a state that no crash leaves.
///
/// # Errors
/// Returns the error of the file system. A file that is removed at the same time is left out without an
/// error.
pub fn read_files(directory: &Path) -> io::Result<Files> {
    read_files_with(directory, |path| fs::read(path))
}

fn read_files_with(
    directory: &Path,
    mut read: impl FnMut(&Path) -> io::Result<Vec<u8>>,
) -> io::Result<Files> {
    let (mut files, mut listed) = (Files::new(), list_files(directory)?);
    for _ in 0..100 {
        files.clear();
        for (path, ..) in &listed {
            let name = path.strip_prefix(directory).unwrap_or(path);
            let bytes = unless_removed(read(path))?;
            files.extend(bytes.map(|bytes| (name.to_string_lossy().into_owned(), bytes)));
        }
        if std::mem::replace(&mut listed, list_files(directory)?) == listed {
            break;
        }
    }
    Ok(files)
}

/// The path, the length and the time of the last change of every file below `directory`.
fn list_files(directory: &Path) -> io::Result<Vec<(PathBuf, u64, Option<SystemTime>)>> {
    let (mut files, mut folders) = (Vec::new(), vec![directory.to_path_buf()]);
    while let Some(folder) = folders.pop() {
        for item in fs::read_dir(folder)? {
            let path = item?.path();
            match unless_removed(fs::metadata(&path))? {
                Some(facts) if facts.is_dir() => folders.push(path),
                Some(facts) => files.push((path, facts.len(), facts.modified().ok())),
                None => {}
            }
        }
    }
    files.sort();
    Ok(files)
}

fn unless_removed<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Writes the files below `directory`. Use it to implement [`FileBackend::open_copy`].
///
/// # Errors
/// Returns the error of the file system.
pub fn write_files(directory: &Path, files: &Files) -> io::Result<()> {
    for (name, bytes) in files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(path, bytes)?;
    }
    Ok(())
}

/// Nothing that was acknowledged is lost when the process is killed.
#[doc(hidden)]
pub fn the_files_of_an_open_store_hold_what_was_acknowledged(backend: &mut dyn FileBackend) {
    let mut stores = backend.open();
    let mut history = History::default();
    for step in STEPS {
        for call in step.calls(&history.now()) {
            history.make(&call, &mut stores).expect("the call");
            if matches!(call, Call::Sync | Call::Set(..)) {
                let files = backend.files();
                let copy = backend.open_copy(&files).expect("a copy is opened");
                let found = StoreContents::read(&copy).expect("everything is readable");
                history.check(&found, &format!("killed after {call:?}"));
            }
        }
    }
}

/// The corruption must be reported, or do no harm. The store must never return a different entry or record, never
/// lose one silently, and never panic. Tries a sample of the bytes of each file, or all bytes of a small
/// one.
#[doc(hidden)]
pub fn a_flipped_byte_is_noticed_before_it_is_used(backend: &mut dyn FileBackend) {
    let (files, expected) = filled(backend);
    let mut noticed = 0;
    for corrupted in flips(&files, 150) {
        noticed += usize::from(examine(backend, &corrupted, &expected).is_some());
    }
    assert!(noticed > 0, "no flipped byte was noticed");
}

/// A file system may have lost the end of a file, or never stored it.
#[doc(hidden)]
pub fn a_file_cut_short_is_noticed_before_it_is_used(backend: &mut dyn FileBackend) {
    let (files, expected) = filled(backend);
    let mut noticed = 0;
    for corrupted in cuts(&files, 40) {
        noticed += usize::from(examine(backend, &corrupted, &expected).is_some());
    }
    assert!(noticed > 0, "no truncation was noticed");
}

/// The error names the place and the cause, and a corrupt entry by its index, because an operator has no
/// other information.
#[doc(hidden)]
pub fn damage_is_named_by_place_and_record(backend: &mut dyn FileBackend) {
    let (files, expected) = filled(backend);
    let mut named = 0;
    for corrupted in flips(&files, 60).chain(cuts(&files, 10)) {
        let Some(noticed) = examine(backend, &corrupted, &expected) else {
            continue;
        };
        let StoreError::Damaged {
            place,
            what,
            detail,
        } = &noticed.error
        else {
            continue;
        };

        let text = &noticed.error;
        assert!(!place.is_empty(), "{corrupted}: no place in `{text}`");
        assert!(!what.is_empty(), "{corrupted}: no record in `{text}`");
        assert!(!detail.is_empty(), "{corrupted}: no reason in `{text}`");
        if let Some(index) = noticed.entry {
            let index = index.to_string();
            assert!(
                what.contains(&index),
                "{corrupted}: entry {index} in `{text}`"
            );
        }
        named += 1;
    }

    assert!(named > 0, "no corruption was reported as such");
}

/// Two nodes on the same files could vote twice. A rejected opening neither releases the lock nor changes the data.
#[doc(hidden)]
pub fn an_open_store_is_locked(backend: &mut dyn FileBackend) -> Verdict {
    let mut stores = backend.open();
    let mut history = History::default();
    for term in 1..=2 {
        let Some(second) = backend.open_twice() else {
            return Verdict::Skipped("FileBackend::open_twice");
        };
        assert!(
            matches!(second, Err(StoreError::InUse { .. })),
            "a second opening returns {second:?}"
        );
        run(
            &mut stores,
            &mut history,
            &[Step::Append { term, count: 2 }],
        );
    }

    drop(stores);
    assert_eq!(
        StoreContents::read(&backend.open()).expect("read"),
        history.now()
    );
    Verdict::Held
}

pub(super) const STEPS: [Step; 8] = [
    Step::Append { term: 1, count: 20 },
    vote(1, 24),
    Step::Replace {
        keep: 12,
        term: 2,
        count: 9,
    },
    Step::Purge { count: 4 },
    Step::Large {
        term: 2,
        bytes: 9_000,
    },
    vote(2, 300),
    Step::Burst { term: 3, count: 4 },
    Step::Append { term: 3, count: 1 },
];

/// The files of a closed store, and their contents.
pub(super) fn filled(backend: &mut dyn FileBackend) -> (Files, StoreContents) {
    let mut stores = backend.open();
    let mut history = History::default();
    run(&mut stores, &mut history, &STEPS);
    drop(stores);
    (backend.files(), history.now())
}

/// Corruption that the store has reported.
pub(super) struct ReportedCorruption {
    error: StoreError,
    /// The entry that could not be read.
    entry: Option<u64>,
}

/// Opens the stores and reads everything. Returns `None` if the corruption did no harm.
#[track_caller]
pub(super) fn examine(
    backend: &mut dyn FileBackend,
    corrupted: &CorruptFiles,
    expected: &StoreContents,
) -> Option<ReportedCorruption> {
    let stores = match backend.open_copy(&corrupted.files) {
        Ok(stores) => stores,
        Err(error) => return Some(noticed(corrupted, error, None)),
    };
    match StoreContents::read(&stores) {
        Ok(found) => {
            assert_eq!(found, *expected, "{corrupted}");
            None
        }
        Err(error) => Some(noticed(
            corrupted,
            error,
            first_unreadable(&stores, expected),
        )),
    }
}

#[track_caller]
fn noticed(corrupted: &CorruptFiles, error: StoreError, entry: Option<u64>) -> ReportedCorruption {
    let is_honest = matches!(
        error,
        StoreError::Damaged { .. } | StoreError::Format { .. }
    );
    assert!(
        is_honest,
        "{corrupted}: `{error}` does not report corruption"
    );
    assert!(
        !error.to_string().contains("panicked"),
        "{corrupted}: {error}"
    );
    ReportedCorruption { error, entry }
}

/// The first entry that cannot be read by itself. All entries that can be read must be right.
fn first_unreadable(stores: &Stores, expected: &StoreContents) -> Option<u64> {
    let mut reader = stores.log.reader().ok()?;
    let mut first = None;
    for entry in &expected.log.entries {
        let range = entry.index()..entry.index().next();
        match reader.read(range, usize::MAX) {
            Ok(found) => assert_eq!(found, std::slice::from_ref(entry)),
            Err(_) => first = first.or(Some(entry.index().get())),
        }
    }
    first
}

/// A copy of a store's files with one corruption, and its description.
pub(super) struct CorruptFiles {
    pub(super) files: Files,
    pub(super) what: String,
}

impl fmt::Display for CorruptFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

/// Copies of the files, each with one flipped byte. Chooses at most `most` places in each file.
pub(super) fn flips(files: &Files, most: usize) -> impl Iterator<Item = CorruptFiles> {
    at_some_places(files, most, |bytes, at, chance| {
        let flip = match chance % 3 {
            0 => 0xff,
            _ => 1 << (chance / 3 % 8),
        };
        if let Some(byte) = bytes.get_mut(at) {
            *byte ^= flip;
        }
        format!("byte {at} ^ {flip:#04x}")
    })
}

/// Copies of the files, each with one file cut short. Chooses at most `most` lengths for each file.
pub(super) fn cuts(files: &Files, most: usize) -> impl Iterator<Item = CorruptFiles> {
    at_some_places(files, most, |bytes, at, _| {
        bytes.truncate(at);
        format!("cut off at byte {at}")
    })
}

/// Copies of the files, each with one flipped bit in a place that holds one of the `records`.
pub(super) fn flips_within(files: &Files, records: &[&[u8]]) -> impl Iterator<Item = CorruptFiles> {
    let mut places = Vec::new();
    for (name, bytes) in files {
        for record in records {
            // A long record may be split between pages.
            let start = record.get(..32).unwrap_or(record);
            let mut next = 0;
            for at in memmem::find_iter(bytes, start) {
                if at >= next {
                    places.push((name, at + start.len() / 2));
                    next = at + record.len();
                }
            }
        }
    }

    places.into_iter().map(|(name, at)| {
        let mut files = files.clone();
        let byte = files.get_mut(name).and_then(|bytes| bytes.get_mut(at));
        *byte.expect("it was found there") ^= 1;
        let what = format!("{name}, byte {at} ^ 0x01");
        CorruptFiles { files, what }
    })
}

/// Copies of the files, each with one file that is missing, empty or all zeros.
pub(super) fn losses(files: &Files) -> impl Iterator<Item = CorruptFiles> {
    files.iter().flat_map(move |(name, bytes)| {
        let remains = [
            ("missing", None),
            ("empty", Some(0)),
            ("all zeros", Some(bytes.len())),
        ];
        remains.into_iter().map(move |(state, zeros)| {
            let mut files = files.clone();
            match zeros {
                Some(count) => files.insert(name.clone(), vec![0; count]),
                None => files.remove(name),
            };
            let what = format!("{name} is {state}");
            CorruptFiles { files, what }
        })
    })
}

fn at_some_places(
    files: &Files,
    most: usize,
    change: impl Fn(&mut Vec<u8>, usize, u64) -> String,
) -> impl Iterator<Item = CorruptFiles> {
    let chance = &mut Pcg64::seed_from_u64(11);
    let mut places = Vec::new();
    for (name, bytes) in files {
        if bytes.len() <= 2 * most {
            places.extend((0..bytes.len()).map(|at| (name, at, chance.next_u64())));
            continue;
        }
        for _ in 0..most {
            // Most of a large file is empty, and everything depends on its beginning.
            let end = match chance.next_u64() % 4 {
                0 => bytes.len().min(8_192),
                _ => bytes.len(),
            };
            let at = super::history::below(chance, end);
            places.push((name, at, chance.next_u64()));
        }
    }

    places.into_iter().map(move |(name, at, chance)| {
        let mut files = files.clone();
        let bytes = files.entry(name.clone()).or_default();
        let what = change(bytes, at, chance);
        let what = format!("{name}, {what}");
        CorruptFiles { files, what }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_during_the_reading_leaves_no_mix_of_old_and_new_files() {
        let files = |table: &str| {
            let manifest = ("manifest".to_owned(), table.as_bytes().to_vec());
            Files::from([manifest, (table.to_owned(), vec![1])])
        };
        let place = tempfile::tempdir().unwrap();
        write_files(place.path(), &files("table-1")).unwrap();
        let found = read_files_with(place.path(), |path| {
            let bytes = fs::read(path);
            if fs::remove_file(place.path().join("table-1")).is_ok() {
                write_files(place.path(), &files("table-2"))?;
            }
            bytes
        });
        assert_eq!(found.unwrap(), files("table-2"));
    }
}
