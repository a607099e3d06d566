//! The test suite for state machines, in memory or on disk.
//!
//! Implement [`TestedMachine`] in a test file, and call
//! [`state_machine_conformance!`](crate::state_machine_conformance). One instance of your machine applies a fixed
//! log of your commands, one at a time. The others are compared with it while they apply batches, restore its
//! snapshots, restart and are killed. If the machine has a [digest](StateMachine::digest_view), that is compared too.
//!
//! ```
//! use std::io::Read;
//! use std::path::Path;
//!
//! use raft_conformance::TestedMachine;
//! use raft_core::sessions::Sessions;
//! use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedAdapter, TypedStateMachine, codec};
//! # struct Sum(u64);
//! # impl TypedStateMachine for Sum {
//! #     type Command = u64;
//! #     type Response = ();
//! #     fn apply(&mut self, _: EntryMeta, number: u64) { self.0 += number }
//! #     fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
//! #         Ok(SnapshotView::of_bytes(self.0.to_string()))
//! #     }
//! #     fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
//! #         Ok(self.0 = std::io::read_to_string(from)?.parse().map_err(StateMachineError::new)?)
//! #     }
//! # }
//!
//! struct Sums;
//!
//! impl TestedMachine for Sums {
//!     type Machine = Sessions<TypedAdapter<Sum>>;
//!
//!     fn open(&self, _: &Path) -> Self::Machine {
//!         Sessions::new(TypedAdapter(Sum(0)))
//!     }
//!
//!     fn command(&self, number: u64) -> Vec<u8> {
//!         codec::encode("command", &number).expect("a number")
//!     }
//! }
//!
//! raft_conformance::state_machine_conformance!(Sums);
//! # fn main() {
//! #     raft_conformance::state_machine::sessions_outlive_restarts_and_restores(&Sums);
//! # }
//! ```
//!
//! A kill loses only what the process has not passed to the system. `raft_sim::run_durable` also loses committed
//! transactions, as a power failure does.

mod kill;
mod reference;
mod script;
mod tested;

#[doc(hidden)]
pub use kill::{
    last_applied_matches_the_state_after_a_kill, sessions_match_the_state_after_a_kill,
};
pub use tested::TestedMachine;

use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::sim::Reply;
use raft_core::state_machine::StateMachine;

use self::reference::{Reference, SNAPSHOT_EVERY, restore};
use self::script::{ENTRIES, Script};
use self::tested::written;
use crate::store::directory;

/// Generates the tests of a state machine. `$tested` is a [`TestedMachine`]. The tests check that:
///
/// - responses and states depend neither on the instance nor on the batch boundaries;
/// - a snapshot replaces the whole state, and sets the position of a machine on disk;
/// - snapshot and digest views stay frozen while the machine continues;
/// - a digest changes whenever the state does;
/// - after a kill, the state is exactly that at `last_applied`;
/// - sessions survive restarts, restores and kills, so a retry is not applied again.
///
/// The machine must be in [`Sessions`](raft_core::sessions::Sessions). If it is not, write
/// `state_machine_conformance!(tested, without_sessions)`. Call the macro in a test binary with the usual harness.
#[macro_export]
macro_rules! state_machine_conformance {
    ($tested:expr) => {
        $crate::state_machine_conformance!($tested, without_sessions);
        $crate::conformance_tests! { state_machine, $tested, [
            sessions_outlive_restarts_and_restores,
        ] }
        $crate::state_machine_conformance!(@kill $tested, sessions_match_the_state_after_a_kill);
    };
    ($tested:expr, without_sessions) => {
        $crate::conformance_tests! { state_machine, $tested, [
            equal_commands_have_equal_effects_in_any_batches,
            a_restored_machine_continues_like_the_original,
            a_restored_machine_has_the_position_of_the_snapshot,
            a_view_stays_frozen_while_the_machine_continues,
            a_digest_changes_with_the_state,
            a_digest_stays_frozen_while_the_machine_continues,
        ] }
        $crate::state_machine_conformance!(@kill $tested, last_applied_matches_the_state_after_a_kill);
    };
    (@kill $tested:expr, $property:ident) => {
        #[test]
        fn $property() {
            let test = concat!(module_path!(), "::", stringify!($property));
            $crate::state_machine::$property(test, &$tested);
        }
    };
}

/// Responses and states depend neither on the instance nor on where the batches end.
#[doc(hidden)]
pub fn equal_commands_have_equal_effects_in_any_batches(tested: &impl TestedMachine) {
    let reference = Reference::new(tested, Script::plain(tested));
    for size in [1, 2, 7, ENTRIES] {
        let place = directory();
        let mut machine = tested.open(place.path());
        reference.check(&mut machine, 0, "a second instance");
        let who = format!("a second instance with batches of {size}");
        reference.follow(&mut machine, 0..ENTRIES, size, &who);
    }
}

/// A snapshot replaces the whole state: that of a new machine, an earlier one, and a later one, as a backup does.
#[doc(hidden)]
pub fn a_restored_machine_continues_like_the_original(tested: &impl TestedMachine) {
    let reference = Reference::new(tested, Script::plain(tested));
    for (before, at) in [(0, 2), (3, 4), (ENTRIES, 1)] {
        let (place, at) = (directory(), at * SNAPSHOT_EVERY);
        let mut machine = tested.open(place.path());
        reference.follow(&mut machine, 0..before, ENTRIES, "a second instance");
        reference.restore(&mut machine, at);
        let who = format!("a machine that had {before} entries and restored a snapshot of {at}");
        reference.check(&mut machine, at, &who);
        reference.follow(&mut machine, at..ENTRIES, 3, &who);
    }
}

/// A restored backup is a snapshot at a different entry than the one at which it was taken. A machine on disk must
/// continue from the new entry, or its node cannot restart.
#[doc(hidden)]
pub fn a_restored_machine_has_the_position_of_the_snapshot(tested: &impl TestedMachine) {
    let (reference, place) = (Reference::new(tested, Script::plain(tested)), directory());
    let moved = LogId::new(Term::new(9), LogIndex::new(1_000));
    let snapshot = reference.snapshot(SNAPSHOT_EVERY);
    restore(&mut tested.open(place.path()), moved, snapshot);
    let mut machine = tested.open(place.path());
    let at = machine.last_applied().map_or(0, |applied| {
        assert_eq!(
            applied, moved,
            "last_applied is not the entry that restore was given"
        );
        SNAPSHOT_EVERY
    });
    reference.check(&mut machine, at, "a machine that restarted after a restore");
}

/// A node writes a view on a different thread, while the machine applies commands or restores a snapshot.
#[doc(hidden)]
pub fn a_view_stays_frozen_while_the_machine_continues(tested: &impl TestedMachine) {
    let reference = Reference::new(tested, Script::plain(tested));
    let (place, frozen_at) = (directory(), ENTRIES / 4);
    let mut machine = tested.open(place.path());
    reference.follow(&mut machine, 0..frozen_at, ENTRIES, "a second instance");
    let view = machine.snapshot().expect("snapshot");
    // No state is read meanwhile, because a node has one view at a time.
    reference.apply(
        &mut machine,
        frozen_at..ENTRIES / 2,
        "a machine with a view",
    );
    reference.restore(&mut machine, ENTRIES);
    let snapshot = std::thread::scope(|scope| scope.spawn(|| written(view)).join());
    let snapshot = snapshot.expect("the view is written");
    reference.check(&mut machine, ENTRIES, "a machine whose view was written");
    let other_place = directory();
    let mut other = tested.open(other_place.path());
    restore(&mut other, reference.script.id(frozen_at), &snapshot);
    reference.check(&mut other, frozen_at, "a view that was written late");
}

/// A digest that misses a part of the state would hide a divergence. A machine without a digest passes.
#[doc(hidden)]
pub fn a_digest_changes_with_the_state(tested: &impl TestedMachine) {
    let reference = Reference::new(tested, Script::plain(tested));
    let contents = reference.contents();
    let has_changed = |position: &usize| contents.get(position - 1) != contents.get(*position);

    for position in (1..=ENTRIES).filter(has_changed) {
        let digest = reference.digest(position);
        assert!(
            digest.is_none() || digest != reference.digest(position - 1),
            "entry {} changes the state, and not the digest",
            position - 1
        );
    }
}

/// A node computes a digest on a different thread, while the machine applies commands, takes a snapshot or restores
/// one. A second view may wait meanwhile. A machine without a digest passes.
#[doc(hidden)]
pub fn a_digest_stays_frozen_while_the_machine_continues(tested: &impl TestedMachine) {
    let reference = Reference::new(tested, Script::plain(tested));
    let place = directory();
    let mut machine = tested.open(place.path());
    let mut views = Vec::new();
    for position in (0..ENTRIES).step_by(ENTRIES / 2) {
        let view = machine.digest_view().expect("digest_view");
        views.extend(view.map(|view| (position, view)));
        reference.apply(
            &mut machine,
            position..position + ENTRIES / 2,
            "a machine with a view",
        );
    }
    written(machine.snapshot().expect("snapshot"));
    reference.restore(&mut machine, SNAPSHOT_EVERY);
    for (position, view) in views {
        let digest = std::thread::scope(|scope| scope.spawn(|| view.compute()).join());
        let digest = digest.expect("no panic").expect("the digest is computed");
        assert_eq!(
            Some(digest),
            reference.digest(position),
            "a digest that was computed late is not that of its view"
        );
    }
}

/// A retry gets the first response and is not applied again, and a session that has ended stays so, wherever a
/// restart or a restore comes between.
#[doc(hidden)]
pub fn sessions_outlive_restarts_and_restores(tested: &impl TestedMachine) {
    let (reference, place) = (
        Reference::new(tested, Script::with_sessions(tested)),
        directory(),
    );
    for (first, retry) in Script::retries() {
        let [first, retry] = [first, retry].map(|at| Reply::decode(reference.reply(at)));
        let is_applied = matches!(first, Some(Reply::Applied(_)));
        assert!(
            is_applied,
            "the machine is not in Sessions: it replies {first:?}"
        );
        assert_eq!(first, retry, "a retry gets a different reply");
    }
    let mut next = 0;
    while next < ENTRIES {
        let who = format!("a machine that restarted after {next} entries");
        let (mut machine, at) = reference.reopen(place.path(), &who);
        next += 1;
        reference.follow(&mut machine, at..next, ENTRIES, &who);
        // The snapshot lacks sessions that the machine has at this point.
        if next % (3 * SNAPSHOT_EVERY) == SNAPSHOT_EVERY / 2 {
            next = (next + SNAPSHOT_EVERY)
                .next_multiple_of(SNAPSHOT_EVERY)
                .min(ENTRIES);
            reference.restore(&mut machine, next);
        }
    }
}
