//! Properties of stores when the power fails at any system call.

use std::fmt;
use std::path::Path;

use super::child::{Bench, work};
use super::failing::assert_healthy;
use super::image::Disk;
use super::{EVERY_CALL, Open};
use crate::store::history::History;
use crate::store::kill::Order;
use crate::store::medium::Crash;

/// Bytes and names that were not synced are lost, kept, torn, or kept in part.
pub fn a_loss_of_power_at_any_call_leaves_what_was_acknowledged<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    if let Some(order) = Order::given() {
        return work(&order, open);
    }
    let directory = directory();
    let bench = Bench::new(test, directory.as_ref());
    let stores = bench.directory("stores");
    let run = bench.run(&stores, None);
    assert_healthy(&bench, &run);
    run.disk.assert_complete(&stores);
    let crashes: Vec<Crash> = run.disk.crashes(runs).collect();
    let damaged = bench.in_lanes(&crashes, &|bench, crash| {
        let history = bench.script.history(run.disk.told_at(crash));
        is_damaged(bench, (&run.disk, crash), open, &history, crash)
    });
    let wanted = if runs == EVERY_CALL {
        CRASHES_MIN
    } else {
        runs / 2
    };
    assert!(damaged.len() > wanted, "{} crashes", damaged.len());
    assert_few(&damaged);
}

/// The power returns, and fails again while the store is opened.
pub fn a_loss_of_power_while_opening_after_one_leaves_what_was_acknowledged<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    if let Some(order) = Order::given() {
        return work(&order, open);
    }
    let directory = directory();
    let bench = Bench::new(test, directory.as_ref());
    let run = bench.run(&bench.directory("stores"), None);
    assert_healthy(&bench, &run);
    // All pairs of losses would take too long.
    let first_losses = if runs == EVERY_CALL {
        CRASHES_MIN / 2
    } else {
        runs / AGAIN
    };
    let crashes: Vec<Crash> = run.disk.crashes(first_losses).collect();
    let again = bench.in_lanes(&crashes, &|bench, crash| {
        let history = bench.script.history(run.disk.told_at(crash));
        // Corruption that the first loss has left outlasts the second, even if that one is in order.
        if !crash.is_in_order && is_damaged(bench, (&run.disk, crash), open, &history, crash) {
            return vec![true];
        }
        let stores = bench.directory("stores");
        run.disk.lay_out(&crash.files, &stores);
        let opening = bench.run_opening(&stores);
        assert!(opening.died.is_none(), "{crash}");
        let second = opening.disk.crashes(AGAIN).map(|second| {
            let moment = format!("{crash}; {second}");
            is_damaged(bench, (&opening.disk, &second), open, &history, &moment)
        });
        second.collect::<Vec<bool>>()
    });
    let damaged = again.concat();
    let writes = "the store writes nothing while it is opened";
    assert!(damaged.len() > crashes.len(), "{writes}");
    assert_few(&damaged);
}

/// The power fails while a physical sector of 4 KiB is written, and leaves none of its bytes. This happens during the
/// script, and again while the store is opened afterwards.
pub fn a_torn_sector_of_4_kib_leaves_what_was_acknowledged<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    if let Some(order) = Order::given() {
        return work(&order, open);
    }
    let directory = directory();
    let bench = Bench::new(test, directory.as_ref());
    let run = bench.run(&bench.directory("stores"), None);
    assert_healthy(&bench, &run);
    let crashes = run.disk.torn_sectors(runs);
    assert!(!crashes.is_empty(), "the store syncs nothing");
    bench.in_lanes(&crashes, &|bench, crash| {
        let history = bench.script.history(run.disk.told_at(crash));
        let judge = |disk: &Disk, left: &Crash, moment: &dyn fmt::Display| {
            let image = bench.directory("image");
            disk.lay_out(&left.files, &image);
            bench.judge(&image, open, &history, moment);
        };
        judge(&run.disk, crash, crash);
        let stores = bench.directory("stores");
        run.disk.lay_out(&crash.files, &stores);
        let opening = bench.run_opening(&stores);
        assert!(opening.died.is_none(), "{crash}");
        for second in opening.disk.torn_sectors(AGAIN) {
            judge(&opening.disk, &second, &format!("{crash}; {second}"));
        }
    });
}

/// Whether the store reports damage in what this crash has left. It must not do so if bytes and names have
/// reached the disk in order.
#[track_caller]
fn is_damaged(
    bench: &Bench,
    (disk, crash): (&Disk, &Crash),
    open: Open<'_>,
    history: &History,
    moment: &dyn fmt::Display,
) -> bool {
    let image = bench.directory("image");
    disk.lay_out(&crash.files, &image);
    if crash.is_in_order {
        bench.judge(&image, open, history, moment);
        return false;
    }
    bench.judge_if_whole(&image, open, history, moment).is_err()
}

/// If a disk stores the parts of one sync in another order, an engine may not be able to distinguish the
/// result from damage. Reporting damage is safe then, but must be rare: at most 5 in 100. A smaller sample may have
/// five too, because it differs from run to run if the store has background threads.
#[track_caller]
fn assert_few(damaged: &[bool]) {
    let (count, all) = (damaged.iter().filter(|is| **is).count(), damaged.len());
    assert!(
        count * 20 <= all.max(100),
        "{count} of {all} crashes are reported as corruption"
    );
}

/// The number of losses of power in each opening.
const AGAIN: usize = 8;
/// A script with fewer possible losses of power proves too little.
const CRASHES_MIN: usize = 200;
