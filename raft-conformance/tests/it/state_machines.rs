//! The suite for state machines passes correct ones, and each of its properties catches a broken one.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use raft_conformance::TestedMachine;
use raft_conformance::state_machine::*;
use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{
    EntryMeta, SnapshotView, StateMachineError, TypedAdapter, TypedStateMachine, codec,
};
use raft_test_support::sampled;

use crate::quiet::quietly;

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    CountsOutsideOfItsState,
    ReadsTheStateBeforeItsBatch,
    SnapshotForgetsANumber,
    RestoreKeepsLaterNumbers,
    RestoreKeepsTheSnapshotsRecords,
    ViewIsNotFrozen,
    DigestIsNotFrozen,
    DigestHasTheFileName,
    DigestForgetsNumbers,
    KeepsEndedSessions,
    WritesRecordsWhenClosed,
    WritesSessionsWhenClosed,
}

/// The numbers, and the library's records.
type Contents = (Vec<u64>, BTreeMap<u64, Vec<u8>>);

/// A list of numbers in a file that each transaction replaces.
struct List {
    bug: Bug,
    file: PathBuf,
    contents: Arc<Mutex<Contents>>,
}

impl List {
    fn contents(&self) -> Contents {
        self.contents.lock().clone()
    }

    fn commit(&self, mut contents: Contents, records: Records) {
        for (key, value) in records {
            match value {
                Some(value) => contents.1.insert(key, value),
                None if self.bug == Bug::KeepsEndedSessions => None,
                None => contents.1.remove(&key),
            };
        }
        *self.contents.lock() = contents.clone();
        match self.bug {
            Bug::WritesRecordsWhenClosed => contents.1.clear(),
            Bug::WritesSessionsWhenClosed => contents.1.retain(|key, _| *key == 0),
            _ => {}
        }
        self.write(&contents);
    }

    fn write(&self, contents: &Contents) {
        let new = self.file.with_extension("new");
        fs::write(&new, codec::encode("list", contents).unwrap()).unwrap();
        fs::rename(new, &self.file).unwrap();
    }
}

impl Drop for List {
    fn drop(&mut self) {
        self.write(&self.contents());
    }
}

impl DurableStateMachine for List {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        static COUNTER: AtomicU64 = AtomicU64::new(0);
        let mut new = self.contents();
        let records = batch.run(|_, number| {
            let count = match self.bug {
                Bug::CountsOutsideOfItsState => COUNTER.fetch_add(1, Ordering::Relaxed),
                Bug::ReadsTheStateBeforeItsBatch => self.contents().0.len() as u64,
                _ => new.0.len() as u64,
            };
            new.0.push(number);
            Ok(count)
        })?;
        self.commit(new, records);
        Ok(())
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.contents().1.into_iter().collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let (bug, mut frozen, live) = (self.bug, self.contents(), Arc::clone(&self.contents));
        Ok(SnapshotView::new(move |out| {
            match bug {
                Bug::ViewIsNotFrozen => frozen = live.lock().clone(),
                Bug::SnapshotForgetsANumber => drop(frozen.0.pop()),
                _ => {}
            }
            Ok(out.write_all(&codec::encode("list", &frozen).unwrap())?)
        }))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let bug = self.bug;
        let mut numbers = self.contents().0;
        let live = Arc::clone(&self.contents);
        let file = self.file.display().to_string();
        Ok(Some(DigestView::new(move |hasher| {
            match bug {
                Bug::DigestIsNotFrozen => numbers.clone_from(&live.lock().0),
                Bug::DigestHasTheFileName => hasher.add(&[file.as_bytes()])?,
                Bug::DigestForgetsNumbers => numbers.truncate(9),
                _ => {}
            }
            hasher.add(&[&codec::encode("list", &numbers).unwrap()])
        })))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let (mut numbers, of_snapshot): Contents = codec::decode("list", &bytes)?;
        if self.bug == Bug::RestoreKeepsLaterNumbers {
            numbers.extend(self.contents().0.into_iter().skip(numbers.len()));
        }
        match self.bug {
            Bug::RestoreKeepsTheSnapshotsRecords => {
                *self.contents.lock() = (numbers, of_snapshot);
            }
            _ => self.commit((numbers, BTreeMap::new()), records),
        }
        Ok(())
    }
}

impl TestedMachine for Bug {
    type Machine = Sessions<Durable<List>>;

    fn open(&self, directory: &Path) -> Self::Machine {
        let file = directory.join("list");
        let stored = fs::read(&file).map(|bytes| codec::decode("list", &bytes).unwrap());
        let contents = Arc::new(Mutex::new(stored.unwrap_or_default()));
        let bug = *self;
        Durable::open(List {
            bug,
            file,
            contents,
        })
        .unwrap()
    }

    fn command(&self, number: u64) -> Vec<u8> {
        codec::encode("command", &number).unwrap()
    }

    fn state(&self, machine: &mut Self::Machine) -> Vec<u8> {
        format!("{:?}", machine.machine().machine().contents().0).into()
    }

    fn kills(&self) -> u64 {
        sampled(5, 200)
    }
}

/// A sum in memory, without sessions.
struct Sum(u64);

impl TypedStateMachine for Sum {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, number: u64) {
        self.0 += number;
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.to_string()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.0 = std::io::read_to_string(from)?.parse().unwrap();
        Ok(())
    }
}

impl TestedMachine for Sum {
    type Machine = TypedAdapter<Self>;

    fn open(&self, _: &Path) -> Self::Machine {
        TypedAdapter(Self(0))
    }

    /// The numbers are multiples of this sum.
    fn command(&self, number: u64) -> Vec<u8> {
        codec::encode("command", &(self.0 * number)).unwrap()
    }

    fn kills(&self) -> u64 {
        2
    }
}

/// A sum whose digest misses small changes. It leaves `TestedMachine::state` to the suite.
struct RoundedDigest(Sum);

impl TypedStateMachine for RoundedDigest {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, at: EntryMeta, number: u64) {
        self.0.apply(at, number);
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.0.snapshot()
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let Sum(sum) = self.0;
        let tens = (sum / 10).to_le_bytes();
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&tens]))))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.0.restore(from)
    }
}

impl TestedMachine for RoundedDigest {
    type Machine = TypedAdapter<Self>;

    fn open(&self, _: &Path) -> Self::Machine {
        TypedAdapter(Self(Sum(0)))
    }

    fn command(&self, number: u64) -> Vec<u8> {
        self.0.command(number)
    }
}

mod on_disk {
    raft_conformance::state_machine_conformance!(super::Bug::None);
}

mod in_memory {
    raft_conformance::state_machine_conformance!(super::Sum(1), without_sessions);
}

fn catches(property: impl FnOnce(), expected: &str) {
    let failure = quietly(property).expect_err(expected);
    assert!(failure.contains(expected), "{failure}");
}

#[test]
fn effects_that_depend_on_the_instance_or_the_batches_are_caught() {
    let property = equal_commands_have_equal_effects_in_any_batches;
    catches(
        || property(&Bug::CountsOutsideOfItsState),
        "batches of 1 responds differently",
    );
    catches(
        || property(&Bug::ReadsTheStateBeforeItsBatch),
        "batches of 2 responds differently",
    );
}

#[test]
fn a_snapshot_or_a_restore_that_is_not_the_whole_state_is_caught() {
    let property = a_restored_machine_continues_like_the_original;
    catches(
        || property(&Bug::SnapshotForgetsANumber),
        "had 0 entries and restored",
    );
    catches(
        || property(&Bug::RestoreKeepsLaterNumbers),
        "had 60 entries and restored",
    );
}

#[test]
fn a_position_from_inside_the_snapshot_is_caught() {
    let property = a_restored_machine_has_the_position_of_the_snapshot;
    catches(
        || property(&Bug::RestoreKeepsTheSnapshotsRecords),
        "not the entry that restore was given",
    );
}

#[test]
fn a_view_that_changes_is_caught() {
    let property = a_view_stays_frozen_while_the_machine_continues;
    catches(
        || property(&Bug::ViewIsNotFrozen),
        "a view that was written late",
    );
}

#[test]
fn a_digest_that_is_not_that_of_the_state_is_caught() {
    catches(
        || equal_commands_have_equal_effects_in_any_batches(&Bug::DigestHasTheFileName),
        "a different digest",
    );
    catches(
        || a_digest_changes_with_the_state(&Bug::DigestForgetsNumbers),
        "entry 9 changes the state",
    );
    catches(
        || a_digest_changes_with_the_state(&RoundedDigest(Sum(1))),
        "entry 1 changes the state",
    );
    catches(
        || a_digest_stays_frozen_while_the_machine_continues(&Bug::DigestIsNotFrozen),
        "computed late",
    );
}

#[test]
fn a_session_that_is_not_deleted_is_caught() {
    let property = sessions_outlive_restarts_and_restores;
    catches(|| property(&Bug::KeepsEndedSessions), "records of sessions");
}

#[test]
fn a_position_outside_of_the_transaction_is_caught() {
    let test = concat!(
        module_path!(),
        "::a_position_outside_of_the_transaction_is_caught"
    );
    let property = last_applied_matches_the_state_after_a_kill;
    catches(
        || property(test, &Bug::WritesRecordsWhenClosed),
        "with last_applied None",
    );
}

/// From the first entry on, the script always has a session or a named request.
#[test]
fn sessions_outside_of_the_transaction_are_caught() {
    let test = concat!(
        module_path!(),
        "::sessions_outside_of_the_transaction_are_caught"
    );
    let property = sessions_match_the_state_after_a_kill;
    catches(
        || property(test, &Bug::WritesSessionsWhenClosed),
        "records of sessions",
    );
}

#[test]
fn commands_that_change_nothing_are_rejected() {
    let property = equal_commands_have_equal_effects_in_any_batches;
    catches(|| property(&Sum(0)), "do not change the state");
}
