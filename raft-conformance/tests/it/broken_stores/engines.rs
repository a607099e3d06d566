//! The suites find a key-value engine that breaks its contract, and name the cause.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Buf;
use parking_lot::Mutex;
use raft_backends::{Changes, KeyValueEngine, KeyValueStore, StoreProvider, register_store};
use raft_conformance::{RegisteredStore, explained, log, reading, stable};

use crate::quiet::quietly;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
enum Fault {
    CommitsEachChange,
    CommitsEvery1000Changes,
    FsyncsEvery1000Changes,
    SwallowsReadErrors,
    DeletesTheEndOfARange,
    KeepsTheOldValue,
    /// Not a fault. It stands for a mapped lock file.
    WritesItsLockUnseen,
    WritesItsDataUnseen,
    SkipsTheFsync,
    IgnoresDeletions,
    Takes32766Puts,
    Takes32MibAtOnce,
    Holds256Mib,
    /// Its file stays locked after the drop.
    StaysOpen,
}

/// Keeps everything in memory, and appends each commit to a file.
struct Journal {
    path: PathBuf,
    file: File,
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    fault: Option<Fault>,
}

static LEFT_OPEN: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// A key with its new value, or with `None` if it is deleted.
type Change = (Vec<u8>, Option<Vec<u8>>);

impl KeyValueEngine for Journal {
    const NAME: &'static str = "journal";
    type Settings = Option<Fault>;

    fn open(path: &Path, fault: &Option<Fault>) -> io::Result<Self> {
        if *fault == Some(Fault::WritesItsLockUnseen) {
            let lock = path.with_extension("lock");
            File::create(&lock)?;
            append_unseen(&lock, b"reader")?;
        }

        let mut options = File::options();
        let mut file = options.read(true).append(true).create(true).open(path)?;
        if *fault == Some(Fault::StaysOpen) {
            let is_taken = file.try_lock().is_err();
            if is_taken {
                return Err(io::Error::other("the journal is open already"));
            }
            LEFT_OPEN.lock().push(file.try_clone()?);
        }

        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;

        let mut journal = Self {
            path: path.to_owned(),
            file,
            values: BTreeMap::new(),
            fault: *fault,
        };
        let mut rest = bytes.as_slice();
        while let Some((mut frame, after)) = intact_frame(rest) {
            while let Some((key, value)) = take(&mut frame).zip(take(&mut frame)) {
                journal.apply((key.to_vec(), (!value.is_empty()).then(|| value.to_vec())));
            }
            rest = after;
        }

        journal.file.set_len((bytes.len() - rest.len()) as u64)?;
        Ok(journal)
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        // This stands for the read of the value.
        match (&self.file).read(&mut [0]) {
            Err(_) if self.fault == Some(Fault::SwallowsReadErrors) => Ok(None),
            read => read.map(|_| self.values.get(key).cloned()),
        }
    }

    fn commit(&mut self, changes: Changes) -> io::Result<()> {
        self.check_limits(&changes)?;

        let puts = changes.puts.into_iter();
        let mut all: Vec<Change> = puts.map(|(key, value)| (key, Some(value))).collect();
        if self.fault == Some(Fault::KeepsTheOldValue) {
            all.retain(|(key, _)| !self.values.contains_key(key));
        }
        if self.fault != Some(Fault::IgnoresDeletions) {
            for range in changes.deletions {
                if self.fault == Some(Fault::DeletesTheEndOfARange) {
                    all.push((range.end.clone(), None));
                }
                all.extend(self.values.range(range).map(|(key, _)| (key.clone(), None)));
            }
        }

        let changes_max = match self.fault {
            Some(Fault::CommitsEachChange) => 1,
            Some(Fault::CommitsEvery1000Changes | Fault::FsyncsEvery1000Changes) => 1000,
            _ => usize::MAX,
        };
        for part in all.chunks(changes_max) {
            self.append(part)?;
            if self.fault == Some(Fault::FsyncsEvery1000Changes) {
                self.file.sync_data()?;
            }
        }
        if self.fault != Some(Fault::SkipsTheFsync) {
            self.file.sync_data()?;
        }

        all.into_iter().for_each(|change| self.apply(change));
        Ok(())
    }
}

impl Journal {
    fn check_limits(&self, changes: &Changes) -> io::Result<()> {
        let bytes: usize = changes.puts.iter().map(|(_, value)| value.len()).sum();
        let is_beyond = match self.fault {
            Some(Fault::Takes32766Puts) => changes.puts.len() > 32_766,
            Some(Fault::Takes32MibAtOnce) => bytes > 32 << 20,
            Some(Fault::Holds256Mib) => {
                bytes + self.values.values().map(Vec::len).sum::<usize>() > 256 << 20
            }
            _ => false,
        };

        if is_beyond {
            return Err(io::Error::other("beyond the engine's limit"));
        }
        Ok(())
    }

    fn append(&mut self, changes: &[Change]) -> io::Result<()> {
        // This fault shows before the next opening, so its large values need not fill the disk.
        let is_large = |(_, value): &Change| value.as_ref().is_some_and(|it| it.len() >= 1 << 20);
        if self.fault == Some(Fault::Holds256Mib) && changes.iter().any(is_large) {
            return Ok(());
        }

        let mut frame = Vec::new();
        for (key, value) in changes {
            put(&mut frame, key);
            put(&mut frame, value.as_deref().unwrap_or_default());
        }

        let mut bytes = crc32c::crc32c(&frame).to_le_bytes().to_vec();
        put(&mut bytes, &frame);
        if self.fault == Some(Fault::WritesItsDataUnseen) {
            return append_unseen(&self.path, &bytes);
        }
        self.file.write_all(&bytes)
    }

    fn apply(&mut self, (key, value): Change) {
        match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
    }
}

/// Writes by a process without the shim, because mapped memory needs unsafe code.
fn append_unseen(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut source = tempfile::NamedTempFile::new()?;
    source.write_all(bytes)?;

    let target = File::options().append(true).open(path)?;
    let mut cat = Command::new("cat");
    cat.arg(source.path()).env_remove("LD_PRELOAD");
    cat.stdout(target).status().map(drop)
}

/// The first frame, and the bytes after it.
fn intact_frame(mut bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let checksum = bytes.try_get_u32_le().ok()?;
    let frame = take(&mut bytes)?;
    (!frame.is_empty() && crc32c::crc32c(frame) == checksum).then_some((frame, bytes))
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&bytes.len().to_le_bytes());
    out.extend_from_slice(bytes);
}

fn take<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    bytes.split_off(..usize::from_le_bytes(*length))
}

/// Each test has its own `name`, because the registry is global.
fn registered(name: &'static str, fault: Option<Fault>) -> RegisteredStore {
    RegisteredStore::new(register_store(name, KeyValueStore::<Journal>::new(fault)).unwrap())
}

#[test]
fn an_engine_that_ignores_a_range_deletion_is_found() {
    let name = "purging_in_the_middle_keeps_the_rest";
    let run = |fault| {
        let mut backend = registered("undeleting", fault).backend();
        quietly(|| {
            explained(name, &mut || {
                log::purging_in_the_middle_keeps_the_rest(&mut backend);
            });
        })
    };

    run(None).unwrap();
    let said = run(Some(Fault::IgnoresDeletions)).unwrap_err();

    assert!(
        said.contains("Usual cause: The engine ignores `Changes::deletions`"),
        "{said}"
    );
}

#[test]
fn the_mistake_of_an_engine_is_explained_by_its_own_contract() {
    let check = |fault, name, property: fn(&mut dyn raft_conformance::Backend), cause| {
        let mut backend = registered("mistaken", Some(fault)).backend();
        let said = quietly(|| explained(name, &mut || property(&mut backend))).unwrap_err();

        assert!(said.contains("KeyValueEngine::commit: "), "{said}");
        assert!(said.contains(cause) && !said.contains("Store:"), "{said}");
    };

    check(
        Fault::DeletesTheEndOfARange,
        "purging_in_the_middle_keeps_the_rest",
        log::purging_in_the_middle_keeps_the_rest,
        "Usual cause: A range deletion also removes the end",
    );
    check(
        Fault::KeepsTheOldValue,
        "a_record_is_replaced_as_a_whole",
        stable::a_record_is_replaced_as_a_whole,
        "Usual cause: A put does not overwrite",
    );
}

#[test]
fn an_engine_that_stays_open_is_named_first_whichever_property_fails() {
    let check = |name, property: &dyn Fn(RegisteredStore)| {
        let store = || registered("open", Some(Fault::StaysOpen)).under_test();
        let said = quietly(|| explained(name, &mut || property(store()))).unwrap_err();

        let (first, rest) = said.split_once('\n').unwrap();
        assert!(first.contains("the journal is open already"), "{said}");
        assert!(
            rest.starts_with("Usual cause: The store stays open"),
            "{said}"
        );
        assert_eq!(said.matches("Usual cause").count(), 1, "{said}");
    };

    check("a_record_is_replaced_as_a_whole", &|store| {
        stable::a_record_is_replaced_as_a_whole(&mut store.backend());
    });
    // The opening of such a property fails in a child process, whose error the parent does not get as a value.
    check("what_was_acknowledged_outlives_a_kill", &|_| {
        panic!("the child has ended early");
    });
}

#[test]
fn an_engine_with_a_limit_that_a_default_node_exceeds_is_found() {
    for fault in [
        Fault::Takes32766Puts,
        Fault::Takes32MibAtOnce,
        Fault::Holds256Mib,
    ] {
        let mut store = registered("limited", Some(fault));
        if fault != Fault::Takes32766Puts {
            store = store.long_log_entries(10);
        }

        let said = quietly(|| reading::a_long_log_is_kept_and_found(&mut store.backend()));

        assert!(
            said.is_err_and(|said| said.contains("beyond the engine's limit")),
            "{fault:?}"
        );
    }
}

#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
mod losing_power {
    use raft_conformance::{directory, disk};

    use super::*;

    /// The child process runs the calling `test`, too.
    fn run(test: &str, fault: Option<Fault>) -> Result<(), String> {
        let test = format!("{}::{test}", module_path!());
        let store = KeyValueStore::<Journal>::new(fault);
        let open = |path: &Path| store.open(path);

        quietly(|| {
            explained("each_call_is_durable_by_itself", &mut || {
                disk::each_call_is_durable_by_itself(&test, directory, &open, 24);
            });
        })
    }

    fn assert_cause(test: &str, fault: Fault, cause: &str) {
        let outcome = run(test, Some(fault));
        if std::env::var_os("RAFT_CONFORMANCE_CHILD").is_none() {
            let said = outcome.unwrap_err();
            assert!(said.contains(cause), "{said}");
        }
    }

    /// Makes a test for each row: the outcome of the property, with this size, must have these words.
    macro_rules! outcomes {
        ($($test:ident: $fault:expr => $property:ident($size:literal), $words:literal;)*) => {$(
            #[test]
            fn $test() {
                let test = concat!(module_path!(), "::", stringify!($test));
                let store = KeyValueStore::<Journal>::new($fault);
                let outcome = quietly(|| disk::$property(test, directory, &|path| store.open(path), $size));

                if std::env::var_os("RAFT_CONFORMANCE_CHILD").is_none() {
                    assert!(format!("{outcome:?}").contains($words), "{outcome:?}");
                }
            }
        )*};
    }

    outcomes! {
        a_whole_large_commit_passes: None =>
            a_large_commit_of_an_engine_is_atomic(2_500), "Ok(Held)";
        a_split_commit_with_one_fsync_is_found: Some(Fault::CommitsEvery1000Changes) =>
            a_large_commit_of_an_engine_is_atomic(2_500), "only a part of a commit";
        a_split_commit_with_many_fsyncs_is_found: Some(Fault::FsyncsEvery1000Changes) =>
            a_large_commit_of_an_engine_is_atomic(2_500), "only a part of a commit";
        a_returned_read_error_passes: None =>
            a_failed_read_of_an_engine_starts_no_repair(10), "Ok(Held)";
        a_swallowed_read_error_is_found: Some(Fault::SwallowsReadErrors) =>
            a_failed_read_of_an_engine_starts_no_repair(10), "which was reported as";
        a_lock_file_that_the_shim_cannot_see_passes: Some(Fault::WritesItsLockUnseen) =>
            a_loss_of_power_at_any_call_leaves_what_was_acknowledged(16), "Ok(())";
        data_that_the_shim_cannot_see_is_named: Some(Fault::WritesItsDataUnseen) =>
            a_loss_of_power_at_any_call_leaves_what_was_acknowledged(16), "without the shim seeing it";
    }

    #[test]
    fn a_correct_engine_passes() {
        run("a_correct_engine_passes", None).unwrap();
    }

    #[test]
    fn an_engine_that_is_not_atomic_is_found() {
        assert_cause(
            "an_engine_that_is_not_atomic_is_found",
            Fault::CommitsEachChange,
            "Usual cause: The engine's `commit` is not atomic",
        );
    }

    #[test]
    fn an_engine_that_is_not_durable_is_found() {
        assert_cause(
            "an_engine_that_is_not_durable_is_found",
            Fault::SkipsTheFsync,
            "Usual cause: A commit is not durable",
        );
    }
}
