//! [`TestedMachine`], through which the suite opens a user's state machine and creates its
//! commands.

use std::path::Path;

use raft_core::state_machine::{SnapshotView, StateMachine};

/// The state machine to test, and its commands. See the [module](crate::state_machine).
pub trait TestedMachine {
    /// The machine as a node gets it, including its adapters.
    type Machine: StateMachine;

    /// Opens the machine whose files are in `directory`. At first the directory is empty. A machine in memory
    /// ignores it, and is new at each call. An earlier machine of the same directory has been dropped or killed.
    fn open(&self, directory: &Path) -> Self::Machine;

    /// An encoded command. The suite applies about 60, in the order of their numbers from zero. The same number
    /// must give the same bytes in every process.
    ///
    /// The suite finds only the bugs that these commands reach. So use every kind of command, and some that are
    /// rejected. Most should change the state in a way that shows if they are applied twice.
    fn command(&self, number: u64) -> Vec<u8>;

    /// Returns equal bytes for equal states. The default is the machine's [digest](StateMachine::digest_view), or its snapshot if
    /// it has none.
    ///
    /// Implement this if a machine without a digest can have different snapshots of equal states, as the files of a database do.
    /// Also implement it if you have written the digest of a machine on disk, so that the suite can tell whether that misses a
    /// change.
    fn state(&self, machine: &mut Self::Machine) -> Vec<u8> {
        match digest(machine) {
            Some(digest) => state_of_digest(digest),
            None => written(machine.snapshot().expect("snapshot")),
        }
    }

    /// The number of child processes that each kill test starts. The default is 20.
    fn kills(&self) -> u64 {
        20
    }
}

pub(super) fn digest(machine: &mut impl StateMachine) -> Option<u128> {
    let view = machine.digest_view().expect("digest_view")?;
    Some(view.compute().expect("the digest is computed"))
}

pub(super) fn written(view: SnapshotView) -> Vec<u8> {
    let mut bytes = Vec::new();
    view.write(&mut bytes).expect("the view is written");
    bytes
}

/// The default state of a machine with this digest.
pub(super) fn state_of_digest(digest: u128) -> Vec<u8> {
    format!("digest {digest:032x}").into_bytes()
}
