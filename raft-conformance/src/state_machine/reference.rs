//! The oracle of the state machine tests. One undisturbed instance applies the script entry by
//! entry, and its responses, states and snapshots are recorded. The tests compare other instances
//! with that record.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::{ChainLink, LogId};
use raft_core::membership::Membership;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::state_machine::StateMachine;
use raft_core::time::ClusterTime;

use super::script::{ENTRIES, Script};
use super::tested::{TestedMachine, digest, state_of_digest, written};
use crate::store::directory;

/// The results of applying a script one entry at a time. Its methods panic if a different machine deviates.
pub(super) struct Reference<'a, T> {
    tested: &'a T,
    pub(super) script: Script,
    replies: Vec<Bytes>,
    /// The state at each position.
    states: Vec<Vec<u8>>,
    /// The digest at each position, if the machine has digests.
    digests: Vec<Option<u128>>,
    snapshots: Vec<Vec<u8>>,
}

/// The number of entries between two snapshots.
pub(super) const SNAPSHOT_EVERY: usize = 6;

impl<'a, T: TestedMachine> Reference<'a, T> {
    pub(super) fn new(tested: &'a T, script: Script) -> Self {
        let place = directory();
        let mut machine = tested.open(place.path());
        let (mut replies, mut snapshots) = (Vec::new(), Vec::new());
        let mut states = vec![tested.state(&mut machine)];
        let mut digests = vec![digest(&mut machine)];

        for position in 1..=ENTRIES {
            let entry = script.entries(position - 1..position);
            replies.extend(machine.apply(entry).expect("apply"));
            assert_eq!(replies.len(), position, "one response for each command");
            states.push(tested.state(&mut machine));
            digests.push(digest(&mut machine));
            if position.is_multiple_of(SNAPSHOT_EVERY) {
                snapshots.push(written(machine.snapshot().expect("snapshot")));
            }
        }

        let changes = states.get(ENTRIES / 4) != states.last();
        assert!(
            changes,
            "the commands do not change the state, so nothing can be tested"
        );

        Self {
            tested,
            script,
            replies,
            states,
            digests,
            snapshots,
        }
    }

    pub(super) fn reply(&self, offset: usize) -> &Bytes {
        self.replies.get(offset).expect("a reply to each entry")
    }

    /// The snapshot at a multiple of [`SNAPSHOT_EVERY`].
    pub(super) fn snapshot(&self, position: usize) -> &[u8] {
        let snapshot = self.snapshots.get(position / SNAPSHOT_EVERY - 1);
        snapshot.expect("a snapshot was taken there")
    }

    pub(super) fn restore(&self, machine: &mut T::Machine, position: usize) {
        restore(machine, self.script.id(position), self.snapshot(position));
    }

    /// Checks that `machine` has the state at `position`. `who` describes it in the failure.
    pub(super) fn check(&self, machine: &mut T::Machine, position: usize, who: &str) {
        let state = self.tested.state(machine);
        let expected = self.states.get(position).expect("a state at each position");
        assert!(
            state == *expected,
            "{who} does not have the state after {position} entries:\n   found: {}\nexpected: {}",
            shown(&state),
            shown(expected)
        );
        assert_eq!(
            digest(machine),
            self.digest(position),
            "{who} has the state after {position} entries, and a different digest"
        );
    }

    pub(super) fn digest(&self, position: usize) -> Option<u128> {
        *self
            .digests
            .get(position)
            .expect("a digest at each position")
    }

    /// A fingerprint of the state at each position, for testing the digest. Where possible it is
    /// not derived from the digest.
    pub(super) fn contents(&self) -> Vec<Vec<u8>> {
        let has_own_states = self.states.first() != self.digest(0).map(state_of_digest).as_ref();
        if has_own_states {
            return self.states.clone();
        }

        let place = directory();
        let mut machine = self.tested.open(place.path());
        let mut contents = vec![sorted_snapshot(&mut machine)];
        for position in 1..=ENTRIES {
            self.apply(&mut machine, position - 1..position, "a second machine");
            // A database's files also change on a command that changes no content, so its snapshots
            // are no fingerprint.
            if machine.last_applied().is_some() {
                return self.states.clone();
            }
            contents.push(sorted_snapshot(&mut machine));
        }
        contents
    }

    /// Applies one batch, and checks the responses.
    pub(super) fn apply(&self, machine: &mut T::Machine, range: Range<usize>, who: &str) {
        let replies = machine
            .apply(self.script.entries(range.clone()))
            .expect("apply");
        assert_eq!(replies.len(), range.len(), "one response for each command");
        for (offset, reply) in range.zip(&replies) {
            assert_eq!(
                reply,
                self.reply(offset),
                "{who} responds differently to entry {offset}"
            );
        }
    }

    /// Applies entries in batches of `size`, and checks the responses and the states.
    pub(super) fn follow(
        &self,
        machine: &mut T::Machine,
        range: Range<usize>,
        size: usize,
        who: &str,
    ) {
        for start in range.clone().step_by(size) {
            let end = range.end.min(start + size);
            self.apply(machine, start..end, who);
            self.check(machine, end, who);
        }
    }

    /// Opens a machine again, and checks that it has the state of its `last_applied`. Returns that position.
    pub(super) fn reopen(&self, directory: &Path, who: &str) -> (T::Machine, usize) {
        let mut machine = self.tested.open(directory);
        let applied = machine.last_applied();
        let position = self.script.position(applied);
        let position =
            position.unwrap_or_else(|| unreachable!("{who} was never given {applied:?}"));
        self.check(
            &mut machine,
            position,
            &format!("{who}, with last_applied {applied:?},"),
        );
        (machine, position)
    }
}

/// The bytes of a snapshot, sorted so that the order in a hash collection does not count.
fn sorted_snapshot(machine: &mut impl StateMachine) -> Vec<u8> {
    let mut bytes = written(machine.snapshot().expect("snapshot"));
    bytes.sort_unstable();
    bytes
}

/// Restores a snapshot as one that ends with the entry `id`. It must pass the machine's own check.
pub(super) fn restore(machine: &mut impl StateMachine, id: LogId, snapshot: &[u8]) {
    let meta = SnapshotMeta {
        header: SnapshotHeader {
            last: ChainLink { id, checksum: 0 },
            time: ClusterTime::ZERO,
            membership: Arc::new(Membership::of_voters([(1, "a:1")]).expect("a voter")),
            membership_at: id,
            command_version: machine.command_versions().latest(),
        },
        size: snapshot.len() as u64,
        checksum: crc32c::crc32c(snapshot),
    };
    if let Some(check) = machine.restore_check() {
        let checked = check.check(&meta, &mut &*snapshot);
        checked.expect("restore_check accepts the machine's own snapshot");
    }
    machine.restore(&meta, &mut &*snapshot).expect("restore");
}

fn shown(state: &[u8]) -> String {
    let head = state.get(..400).unwrap_or(state);
    format!("{} bytes, \"{}\"", state.len(), head.escape_ascii())
}
