//! The user's description of a state machine for the suite.

use std::path::Path;

use raft_core::state_machine::StateMachine;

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

    /// Returns equal bytes for equal states. The default is the snapshot. Implement this if equal states can have
    /// different snapshots, as the files of a database do.
    fn state(&self, machine: &mut Self::Machine) -> Vec<u8> {
        let mut bytes = Vec::new();
        let written = machine.snapshot().and_then(|view| view.write(&mut bytes));
        written.expect("a snapshot");
        bytes
    }

    /// The number of child processes that each test of kills starts. Default 20.
    fn kills(&self) -> u64 {
        20
    }
}
