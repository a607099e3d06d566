//! Two further properties of a `KeyValueEngine`: a large commit is atomic, and a failed read is not
//! mistaken for corruption. The other disk tests only make small commits and fail writes. Stores
//! without an engine skip both.

use std::path::{Path, PathBuf};

use raft_core::id::ChainLink;
use raft_core::store::{StoreError, Stores};

use super::Open;
use super::child::{ChildRunner, Errno, Fault, FaultMode, in_words, reporter};
use crate::contract::engine;
use crate::store::history::StoreContents;
use crate::store::kill::ChildTask;
use crate::store::{entries_after, sized};
use crate::transport::Verdict;

/// The power fails during one commit of this many `entries`.
pub fn a_large_commit_of_an_engine_is_atomic<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    entries: usize,
) -> Verdict {
    if let Some(task) = ChildTask::given() {
        return work(&task, open, &|stores| {
            stores
                .log
                .append(&entries_after(ChainLink::ORIGIN, 1, entries))?;
            stores.log.sync()
        });
    }
    interrupt_commit(test, directory().as_ref(), open)
}

/// Every file read fails for lack of memory while a log of `entries` entries, at most 4,096, is
/// read. The data is intact, so the store must not start a repair.
pub fn a_failed_read_of_an_engine_starts_no_repair<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    entries: usize,
) -> Verdict {
    if let Some(task) = ChildTask::given() {
        return work(&task, open, &|stores| StoreContents::read(stores).map(drop));
    }
    fail_reads(test, directory().as_ref(), open, entries.min(4_096))
}

fn interrupt_commit(test: &str, base: &Path, open: Open<'_>) -> Verdict {
    let Some((runner, directory)) = new_engine(test, base, open) else {
        return NO_ENGINE;
    };
    let run = runner.run(&directory, None);
    assert_eq!(run.died, None);
    assert_eq!(run.told.returned, 1, "{:?}", run.failure);

    // The parts of a split commit may have an fsync each, or one for all.
    let disk = &run.disk;
    let at_fsyncs = disk
        .bare_crashes()
        .filter(|crash| disk.progress_at(crash).begun == 1);
    let between_fsyncs = disk.crashes(2 * CRASHES).filter(|crash| crash.is_in_order);
    for crash in at_fsyncs.take(CRASHES).chain(between_fsyncs) {
        let image = runner.lay_out("image", disk, &crash.files);
        let found = open(&image).and_then(|stores| StoreContents::read(&stores));
        found.unwrap_or_else(|error| unreachable!("{crash}: {error}"));
    }
    Verdict::Held
}

fn fail_reads(test: &str, base: &Path, open: Open<'_>, entries: usize) -> Verdict {
    let Some((runner, directory)) = new_engine(test, base, open) else {
        return NO_ENGINE;
    };
    let filled = open(&directory).and_then(|stores| fill(stores, entries));
    filled.expect("the log is written");

    // An input/output error would mean that the disk has lost the bytes, which is corruption.
    let fault = Fault {
        call: 0,
        errno: Errno::NoMemory,
        mode: FaultMode::Reads,
    };
    let run = runner.run(&directory, Some(fault));
    assert_eq!(run.died, None);

    let Some(read) = run.faults.first() else {
        return Verdict::Skipped("system call in the engine's `get` that could fail");
    };
    if let Some(failure) = run.failure {
        assert!(
            failure.is_io,
            "`{read}` has failed for lack of memory, which was reported as `{}`",
            failure.text
        );
    }
    Verdict::Held
}

/// Creates an empty store, and returns its directory. `None` unless the store is built on an engine.
fn new_engine(test: &str, base: &Path, open: Open<'_>) -> Option<(ChildRunner, PathBuf)> {
    let runner = ChildRunner::new(test, base);
    let directory = runner.directory("stores");
    drop(open(&directory).expect("the store opens"));
    engine::is_in(&directory).then_some((runner, directory))
}

/// The entries are large, so that the next opening does not bring them all into a cache.
fn fill(mut stores: Stores, entries: usize) -> Result<(), StoreError> {
    for _ in 0..entries {
        let entry = sized(stores.log.bounds()?.last, 1, 1_024);
        stores.log.append(&[entry])?;
    }
    stores.log.sync()
}

/// The work of the child: one call between two reports.
fn work(
    task: &ChildTask,
    open: Open<'_>,
    call: &dyn Fn(&mut Stores) -> Result<(), StoreError>,
) -> Verdict {
    let mut tell = reporter();
    let mut stores = open(&task.directory).expect("the store opens");

    tell("begun");
    match call(&mut stores) {
        Ok(()) => tell("returned"),
        Err(error) => tell(&in_words(&error)),
    }
    Verdict::Held
}

const NO_ENGINE: Verdict = Verdict::Skipped("`KeyValueEngine` in this store");
/// Few, because the whole commit is read after each.
const CRASHES: usize = 6;
