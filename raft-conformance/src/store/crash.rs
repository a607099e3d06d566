//! Checks a store against a power failure at every write. The store runs once on a [`Medium`],
//! which records its writes, and is then reopened on each set of files that a crash could have
//! left.

use raft_core::store::{StoreError, Stores};

use super::history::{History, Step, StoreContents, run, vote};
use super::medium::{Crash, Medium};

/// A backend that can store its files on a [`Medium`].
pub trait CrashBackend {
    /// Opens the stores on `disk`. If the medium has no files, the stores are new; otherwise they are what
    /// a crash has left. All stores that were opened before are dropped, and nothing that they did after
    /// the crash may be visible here.
    ///
    /// # Errors
    /// [`StoreError`] if the stores cannot be opened. After a crash this fails the test.
    fn open_on(&mut self, disk: &Medium) -> Result<Stores, StoreError>;
}

/// Generates the tests that cut the power at every write to a simulated [`Medium`]. `$backend`
/// creates a new [`CrashBackend`].
///
/// After each power failure, the store must have everything that was synced. A truncated suffix
/// must not return, and a purge or a new stable record must have taken effect completely or not at
/// all. The power also fails while the store recovers.
#[macro_export]
macro_rules! crash_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { crash, $backend, [
            a_crash_at_any_write_leaves_what_was_synced,
            a_crash_at_any_write_brings_no_replaced_suffix_back,
            a_crash_at_any_write_leaves_a_purge_done_or_undone,
            a_crash_at_any_write_leaves_the_old_record_or_the_new_one,
            a_crash_while_opening_after_a_crash_leaves_what_was_synced,
        ] }
    };
}

/// Appends entries, some of them large, and stores votes in between.
pub fn a_crash_at_any_write_leaves_what_was_synced(backend: &mut dyn CrashBackend) {
    let steps = [
        vote(1, 8),
        Step::Append { term: 1, count: 5 },
        Step::Burst { term: 1, count: 12 },
        vote(2, 8),
        Step::Large {
            term: 2,
            bytes: 9_000,
        },
        Step::Append { term: 2, count: 1 },
    ];
    crash_everywhere(backend, &steps);
}

/// Replaces suffixes of the log by shorter and longer ones of other terms, synced or not.
pub fn a_crash_at_any_write_brings_no_replaced_suffix_back(backend: &mut dyn CrashBackend) {
    let replace = |keep, term, count| Step::Replace { keep, term, count };
    let steps = [
        Step::Append { term: 1, count: 30 },
        replace(20, 2, 3),
        replace(21, 3, 0),
        replace(5, 4, 40),
        replace(0, 5, 1),
        Step::Append { term: 5, count: 2 },
    ];
    crash_everywhere(backend, &steps);
}

/// Purges in the middle of the log, at its end, and beyond it.
pub fn a_crash_at_any_write_leaves_a_purge_done_or_undone(backend: &mut dyn CrashBackend) {
    let beyond = |distance, term| Step::PurgeBeyond { distance, term };
    let steps = [
        Step::Append { term: 1, count: 20 },
        Step::Purge { count: 7 },
        Step::Purge { count: 13 },
        Step::Append { term: 2, count: 3 },
        beyond(10, 3),
        beyond(1, 4),
        Step::Append { term: 4, count: 2 },
    ];
    crash_everywhere(backend, &steps);
}

/// Replaces records by shorter and longer ones, while the log is in use.
pub fn a_crash_at_any_write_leaves_the_old_record_or_the_new_one(backend: &mut dyn CrashBackend) {
    let mut steps = vec![Step::Append { term: 1, count: 2 }];
    steps.extend(
        [8, 3_000, 1, 0, 700]
            .into_iter()
            .zip(1..)
            .map(|(bytes, number)| vote(number, bytes)),
    );
    crash_everywhere(backend, &steps);
}

/// The power returns, and fails again while the store repairs itself.
pub fn a_crash_while_opening_after_a_crash_leaves_what_was_synced(backend: &mut dyn CrashBackend) {
    let steps = [
        Step::Append { term: 1, count: 9 },
        vote(1, 20),
        Step::Replace {
            keep: 4,
            term: 2,
            count: 6,
        },
    ];
    let recording = Recording::new(backend, &steps);
    let mut again = 0;
    for crash in recording.crashes.iter().step_by(5) {
        let disk = Medium::holding(crash.files.clone());
        disk.start_recording();
        drop(open(backend, &disk, crash));
        for second in disk.crashes(crash.operations as u64).step_by(3) {
            let found = found_on(backend, &Medium::holding(second.files.clone()), &second);
            recording
                .at(crash)
                .check(&found, &format!("{crash}; {second}"));
            again += 1;
        }
    }
    assert!(
        again > 0,
        "the store wrote nothing to the medium during recovery"
    );
}

/// The operations on the medium, and the files that a crash at each moment would have left.
struct Recording {
    /// The history of the store after each number of operations.
    timeline: Vec<(usize, History)>,
    crashes: Vec<Crash>,
}

impl Recording {
    fn new(backend: &mut dyn CrashBackend, steps: &[Step]) -> Self {
        let disk = Medium::new();
        let mut stores = backend.open_on(&disk).expect("a new store is opened");
        disk.start_recording();
        let mut history = History::default();
        let mut timeline = vec![(disk.operations(), history.clone())];
        for step in steps {
            for call in step.calls(&history.now()) {
                history.begun(&call);
                timeline.push((disk.operations(), history.clone()));
                call.make(&mut stores).expect("the call");
                history.returned(&call);
                timeline.push((disk.operations(), history.clone()));
            }
        }
        let crashes: Vec<Crash> = disk.crashes(steps.len() as u64).collect();
        let operations = disk.operations();
        assert!(
            crashes.len() > steps.len(),
            "{operations} operations in {} steps: the store does not use the medium",
            steps.len()
        );
        Self { timeline, crashes }
    }

    /// The history at the latest moment at which this crash could have happened.
    fn at(&self, crash: &Crash) -> &History {
        let before = self
            .timeline
            .iter()
            .rev()
            .find(|(operations, _)| *operations <= crash.operations);
        &before.expect("it begins before every crash").1
    }
}

fn crash_everywhere(backend: &mut dyn CrashBackend, steps: &[Step]) {
    let recording = Recording::new(backend, steps);
    for (number, crash) in recording.crashes.iter().enumerate() {
        let disk = Medium::holding(crash.files.clone());
        let found = found_on(backend, &disk, crash);
        recording.at(crash).check(&found, crash);
        if number.is_multiple_of(9) {
            goes_on(backend, &disk, crash, found);
        }
    }
}

/// Checks that more entries can be appended to what was found after a crash, and that everything is there
/// afterwards.
fn goes_on(backend: &mut dyn CrashBackend, disk: &Medium, crash: &Crash, found: StoreContents) {
    let term = found.log.last().id.term.get() + 1;
    let mut history = History::of(found);
    let mut stores = open(backend, disk, crash);
    let steps = [vote(99, 30), Step::Append { term, count: 3 }];
    run(&mut stores, &mut history, &steps);
    drop(stores);
    let found = found_on(backend, &Medium::holding(disk.synced_files()), crash);
    assert_eq!(found, history.now(), "{crash}, and then some more");
}

#[track_caller]
fn open(backend: &mut dyn CrashBackend, disk: &Medium, crash: &Crash) -> Stores {
    let opened = backend.open_on(disk);
    opened.unwrap_or_else(|error| unreachable!("{crash}: {error}"))
}

#[track_caller]
fn found_on(backend: &mut dyn CrashBackend, disk: &Medium, crash: &Crash) -> StoreContents {
    let found = StoreContents::read(&open(backend, disk, crash));
    found.unwrap_or_else(|error| unreachable!("{crash}: {error}"))
}
