//! Checks a store against failing system calls. A first run without faults counts the calls. Each
//! further run fails one of them, and the reopened store must have all acknowledged data, also
//! after a power failure.

use std::path::Path;

use rand_core::SeedableRng;
use rand_pcg::Pcg64;

use super::Open;
use super::child::{ChildRun, ChildRunner, Errno, Failure, Fault, FaultMode, work};
use crate::store::history::below;
use crate::store::kill::ChildTask;

/// One call fails with an input/output error, and all others succeed.
pub fn a_disk_that_fails_once_loses_nothing<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    examine(test, directory, open, &|runner, whole| {
        fail_everywhere(
            runner,
            whole,
            open,
            runs,
            Errno::InputOutput,
            FaultMode::Once,
        );
    });
}

/// From one call on, the disk is full: nothing can be created or written.
pub fn a_disk_that_fills_up_loses_nothing<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    examine(test, directory, open, &|runner, whole| {
        fail_everywhere(
            runner,
            whole,
            open,
            runs,
            Errno::NoSpace,
            FaultMode::Lasting,
        );
    });
}

/// A write stores half of its bytes, and the attempt to write the rest fails.
pub fn a_write_that_is_cut_short_loses_nothing<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    examine(test, directory, open, &|runner, whole| {
        fail_everywhere(
            runner,
            whole,
            open,
            runs,
            Errno::InputOutput,
            FaultMode::Short,
        );
    });
}

/// Runs the whole script in a child without a fault, and passes the result to `property`. When
/// called in the child, it runs the script instead. `property` is a trait object so that it is
/// compiled once, not for each store.
pub(super) fn examine<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    property: &dyn Fn(&ChildRunner, &ChildRun),
) {
    if let Some(task) = ChildTask::given() {
        return work(&task, open);
    }
    let directory = directory();
    let runner = ChildRunner::new(test, directory.as_ref());
    let whole = runner.run(&runner.directory("stores"), None);
    assert_healthy(&runner, &whole);
    property(&runner, &whole);
}

fn fail_everywhere(
    runner: &ChildRunner,
    whole: &ChildRun,
    open: Open<'_>,
    runs: usize,
    errno: Errno,
    mode: FaultMode,
) {
    // A small sample may miss the few calls of the opening.
    let mut calls = vec![1];
    calls.extend(sample(whole.calls, runs));
    calls.dedup();

    let seen = runner.in_lanes(&calls, &|runner, &call| {
        fail_at(runner, open, Fault { call, errno, mode })
    });
    Coverage::all(&seen).assert_enough();
}

fn fail_at(runner: &ChildRunner, open: Open<'_>, fault: Fault) -> Coverage {
    let stores = runner.directory("stores");
    let run = runner.run(&stores, Some(fault));
    let moment = format!("{fault:?} in {:?}", run.faults.first());
    let died = run.died.as_deref();
    assert!(died.is_none(), "{moment}: {}", died.unwrap_or_default());
    if let Some(failure) = &run.failure {
        assert_honest(failure, &moment);
    }
    // The process has ended, and the system has what it wrote.
    let history = runner.script.history(run.told);
    runner.judge(&stores, open, &history, &moment);
    // Now the power fails too. Bytes that a failed fsync discarded were never durable.
    let image = runner.lay_out("image", &run.disk, &run.disk.synced_files());
    let moment = format!("{moment}, and a loss of power");
    runner.judge(&image, open, &history, &moment);
    Coverage::of(&run)
}

/// About `runs` of the calls, evenly spread from the first to the last.
pub(super) fn sample(calls: u64, runs: usize) -> Vec<u64> {
    let chance = &mut Pcg64::seed_from_u64(calls);
    let runs = (runs as u64).min(calls);
    let stride =
        |run: u64| (run * calls + below(chance, usize::try_from(calls).unwrap_or(1)) as u64) / runs;
    (0..runs).map(stride).map(|at| at + 1).collect()
}

#[track_caller]
fn assert_healthy(runner: &ChildRunner, run: &ChildRun) {
    let died = run.died.as_deref();
    assert!(died.is_none(), "{}", died.unwrap_or_default());
    assert!(run.failure.is_none(), "nothing fails: {:?}", run.failure);
    assert_eq!(run.told.returned, runner.script.calls.len(), "all was done");
}

#[track_caller]
pub(super) fn assert_honest(failure: &Failure, moment: &str) {
    let Failure {
        is_io,
        is_final,
        place,
        operation,
        text,
    } = failure;
    assert!(is_io, "{moment}: `{text}` is not an I/O error");
    assert!(!place.is_empty(), "{moment}: no place in `{text}`");
    assert!(!operation.is_empty(), "{moment}: no operation in `{text}`");
    assert!(
        is_final,
        "{moment}: after `{text}` another call was accepted"
    );
}

/// Counts the situations that occurred, because a suite that never reaches a situation proves nothing about
/// it.
#[derive(Debug, Default)]
struct Coverage {
    hit: usize,
    syncs: usize,
    in_opening: usize,
    in_calls: usize,
}

impl Coverage {
    fn of(run: &ChildRun) -> Self {
        let is_sync = |fault: &String| fault.starts_with("sync ");
        let has_failed = run.failure.is_some();
        Self {
            hit: usize::from(!run.faults.is_empty()),
            syncs: usize::from(run.faults.iter().any(is_sync)),
            in_opening: usize::from(has_failed && run.told.begun == 0),
            in_calls: usize::from(has_failed && run.told.begun > 0),
        }
    }

    fn all(seen: &[Self]) -> Self {
        let sum = |count: fn(&Self) -> usize| seen.iter().map(count).sum();
        Self {
            hit: sum(|one| one.hit),
            syncs: sum(|one| one.syncs),
            in_opening: sum(|one| one.in_opening),
            in_calls: sum(|one| one.in_calls),
        }
    }

    #[track_caller]
    fn assert_enough(&self) {
        let all = [self.hit, self.syncs, self.in_opening, self.in_calls];
        assert!(all.iter().all(|count| *count > 0), "{self:?}");
    }
}
