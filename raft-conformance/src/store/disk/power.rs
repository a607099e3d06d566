//! Checks a store against a power failure at any system call. The script runs once under the shim,
//! and the store is then reopened on each disk image that a power failure could have left.

use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;

use raft_core::store::StoreError;

use super::child::{ChildRun, ChildRunner};
use super::failing::examine;
use super::image::Disk;
use super::{EVERY_CALL, Open};
use crate::store::history::{History, StoreContents};
use crate::store::kill::ChildTask;
use crate::store::medium::Crash;

/// Bytes and names that were not synced are lost, kept, torn, or kept in part.
pub fn a_loss_of_power_at_any_call_leaves_what_was_acknowledged<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    examine(test, directory, open, &|runner, run| {
        lose_power(runner, run, open, runs);
    });
}

fn lose_power(runner: &ChildRunner, run: &ChildRun, open: Open<'_>, runs: usize) {
    run.disk
        .assert_complete(&runner.base.join("stores"), &|seen| {
            let image = runner.lay_out("image", &run.disk, seen);
            let found = open(&image).and_then(|stores| StoreContents::read(&stores));
            found.is_ok_and(|found| found == runner.script.history(run.told).now())
        });

    let crashes: Vec<Crash> = run.disk.crashes(runs).collect();
    let corrupted = runner.in_lanes(&crashes, &|runner, crash| {
        let history = runner.script.history(run.disk.progress_at(crash));
        reports_corruption(runner, (&run.disk, crash), open, &history, crash)
    });
    let wanted = if runs == EVERY_CALL {
        CRASHES_MIN
    } else {
        runs / 2
    };
    assert!(corrupted.len() > wanted, "{} crashes", corrupted.len());
    assert_few(&corrupted);
}

/// The power returns, and fails again while the store is opened.
pub fn a_loss_of_power_while_opening_after_one_leaves_what_was_acknowledged<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    examine(test, directory, open, &|runner, run| {
        lose_power_twice(runner, run, open, runs);
    });
}

fn lose_power_twice(runner: &ChildRunner, run: &ChildRun, open: Open<'_>, runs: usize) {
    // Trying all pairs of power failures would take too long.
    let first_losses = if runs == EVERY_CALL {
        CRASHES_MIN / 2
    } else {
        runs / AGAIN
    };
    let crashes: Vec<Crash> = run.disk.crashes(first_losses).collect();
    let again = runner.in_lanes(&crashes, &|runner, crash| {
        let history = runner.script.history(run.disk.progress_at(crash));
        // Corruption from the first power failure remains after the second, even if the second
        // keeps the order of writes.
        if !crash.is_in_order
            && reports_corruption(runner, (&run.disk, crash), open, &history, crash)
        {
            return vec![true];
        }
        let opening = runner.run_opening(&run.disk, crash);
        let second = opening.crashes(AGAIN).map(|second| {
            let moment = format!("{crash}; {second}");
            reports_corruption(runner, (&opening, &second), open, &history, &moment)
        });
        second.collect::<Vec<bool>>()
    });
    let corrupted = again.concat();
    let writes = "the store writes nothing while it is opened";
    assert!(corrupted.len() > crashes.len(), "{writes}");
    assert_few(&corrupted);
}

/// The power fails while a physical sector of 4 KiB is written, and leaves none of its bytes. This happens during the
/// script, and again while the store is opened afterwards.
pub fn a_torn_sector_of_4_kib_leaves_what_was_acknowledged<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    examine(test, directory, open, &|runner, run| {
        tear_sectors(runner, run, open, runs);
    });
}

fn tear_sectors(runner: &ChildRunner, run: &ChildRun, open: Open<'_>, runs: usize) {
    let crashes = run.disk.torn_sectors(runs);
    assert!(!crashes.is_empty(), "the store syncs nothing");
    runner.in_lanes(&crashes, &|runner, crash| {
        let history = runner.script.history(run.disk.progress_at(crash));
        let judge = |disk: &Disk, left: &Crash, moment: &dyn fmt::Display| {
            let image = runner.lay_out("image", disk, &left.files);
            runner.judge(&image, open, &history, moment);
        };
        judge(&run.disk, crash, crash);
        let opening = runner.run_opening(&run.disk, crash);
        for second in opening.torn_sectors(AGAIN) {
            judge(&opening, &second, &format!("{crash}; {second}"));
        }
    });
}

/// Cuts the power at about `runs` moments of `work`, on the files that `prepare` makes for each case. `judge` gets the
/// result of `prepare` and what is left. It returns the store's error, and panics if data is wrong.
///
/// Only for the tests of this workspace: it may change in any release.
#[doc(hidden)]
pub fn lose_power_during<Case: fmt::Debug, Before: Sync>(
    test: &str,
    cases: &[Case],
    prepare: impl Fn(&Case, &Path) -> Before,
    work: impl Fn(&Path),
    judge: impl Fn(&Before, &Path) -> Result<(), StoreError> + Sync,
    runs: usize,
) {
    if let Some(task) = ChildTask::given() {
        return work(&task.directory);
    }

    let base = crate::store::directory();
    let runner = ChildRunner::new(test, base.path());
    for case in cases {
        let directory = runner.directory("stores");
        let before = prepare(case, &directory);
        let ChildRun { died, disk, .. } = runner.run(&directory, None);
        assert!(died.is_none(), "{case:?}: {}", died.unwrap_or_default());
        disk.assert_complete(&directory, &|_| false);

        // The first crash leaves the files unchanged.
        let all = disk.crashes(EVERY_CALL).skip(1);
        // A small sample must not consist of crashes that may be reported as corruption.
        let all = all.filter(|crash| crash.is_in_order || runs == EVERY_CALL);
        let all: Vec<Crash> = all.collect();
        let step = (all.len() / runs.saturating_add(1)).max(1);
        let crashes: Vec<Crash> = all
            .into_iter()
            .step_by(step)
            .skip(usize::from(step > 1))
            .take(runs)
            .collect();
        assert!(!crashes.is_empty(), "{case:?}: nothing is written");

        let case = format!("{case:?}");
        assert_few(&runner.in_lanes(&crashes, &|runner, crash| {
            let image = runner.lay_out("image", &disk, &crash.files);
            match panic::catch_unwind(AssertUnwindSafe(|| judge(&before, &image))) {
                Ok(Ok(())) => false,
                Ok(Err(error)) if error.is_damage() && !crash.is_in_order => true,
                Ok(Err(error)) => unreachable!("{case}, {crash}: {error}"),
                Err(_) => unreachable!("{case}, {crash}: see the panic above"),
            }
        }));
    }
}

/// Whether the store reports corruption in the files that this crash left. It must not if bytes and
/// names reached the disk in order.
#[track_caller]
fn reports_corruption(
    runner: &ChildRunner,
    (disk, crash): (&Disk, &Crash),
    open: Open<'_>,
    history: &History,
    moment: &dyn fmt::Display,
) -> bool {
    let image = runner.lay_out("image", disk, &crash.files);
    if crash.is_in_order {
        runner.judge(&image, open, history, moment);
        return false;
    }
    runner
        .judge_if_whole(&image, open, history, moment)
        .is_err()
}

/// Checks that at most 5 % of the crashes are reported as corruption. If a disk reorders the writes
/// of one fsync, an engine may be unable to tell the result from corruption. Reporting it is safe,
/// but must be rare. A sample of fewer than 100 may also have five, because it varies between runs
/// if the store has background threads.
#[track_caller]
fn assert_few(corrupted: &[bool]) {
    let (count, all) = (corrupted.iter().filter(|is| **is).count(), corrupted.len());
    assert!(
        count * 20 <= all.max(100),
        "{count} of {all} crashes are reported as corruption"
    );
}

/// The number of losses of power in each opening.
const AGAIN: usize = 8;
/// A script with fewer possible losses of power proves too little.
const CRASHES_MIN: usize = 200;
