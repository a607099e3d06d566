//! The interface through which the cluster reaches a user's state machines and workload. It hides
//! their types, so that the rest of the simulator is not generic. `Trial` implements it.

use std::fmt;

use bytes::Bytes;
use raft_core::entry::Entry;
use raft_core::id::{LogId, NodeId};
use raft_core::state_machine::StateMachine;

use super::directories::Directories;
use super::workload::{Asked, Ending};
use crate::check::{Broken, CheckResult};
use crate::node::machine::Machine;

/// All replicas of a user's state machine, and the user's workload.
pub(crate) trait UserMachines: fmt::Debug {
    /// The next operation of a client.
    fn next(&mut self, client: u64) -> Asked;

    /// Creates the state machine for a new process of a node.
    fn machine(&mut self, node: NodeId) -> Result<Box<dyn StateMachine>, Broken>;

    /// The directories of the machines. `None` if they are in memory.
    fn directories(&mut self) -> Option<&mut Directories>;

    /// These entries are committed, and follow those that were applied or announced before.
    fn committed(&mut self, entries: &[Entry]) -> CheckResult;

    /// Checks that this snapshot of a node has the state after its last entry.
    fn judge_backup(&mut self, node: NodeId, backup: &Machine) -> CheckResult;

    /// A replica was restored from this snapshot. `None` if it starts without one.
    fn restored(&mut self, node: NodeId, from: Option<LogId>);

    /// A replica has applied these committed entries, with these responses to the commands.
    fn applied(
        &mut self,
        node: NodeId,
        entries: &[Entry],
        responses: &[(LogId, Bytes)],
    ) -> CheckResult;

    /// Answers the read of a client from a replica.
    fn read(&mut self, node: NodeId, client: u64) -> Result<Bytes, Broken>;

    /// The client's operation has ended.
    fn ended(&mut self, client: u64, ending: &Ending<'_>);

    /// How often a snapshot was restored only to test it.
    fn round_trips(&self) -> u64;
}
