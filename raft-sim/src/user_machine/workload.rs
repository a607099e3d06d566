//! The public interface for simulating a user's state machine: [`Workload`], and the types that it
//! exchanges with the simulator.

use bytes::Bytes;
use raft_core::id::LogId;
use raft_core::state_machine::{StateMachine, StateMachineError};
use raft_core::time::ClusterTime;
use serde::Serialize;

use raft_core::codec;

use crate::rng::Chance;

/// The operations of the clients of a state machine `M`, and the checks of their results. See `docs/build/testing.md`
/// in the repository for an example. `cargo run --release -p raft-sim -- example` shows the failures of a larger one, whose source
/// is `raft-sim/src/bin/simulate/example`.
///
/// A workload is cloned for every run. Like the state machine, it must not use a clock or its own
/// random numbers, so that a seed always gives the same run.
pub trait Workload<M: StateMachine>: Clone + 'static {
    /// The next operation of a client. A client has one operation in progress at a time. There are at most
    /// six clients, numbered from zero.
    fn next(&mut self, client: u64, chance: &mut Chance) -> Operation;

    /// Answers a query from the state of a machine alone. Implement this if the workload
    /// [reads](Operation::read).
    fn read(&self, machine: &M, query: &[u8]) -> Bytes {
        let _ = (machine, query);
        Bytes::new()
    }

    /// Checks an observation. This is called once for each command, in log order. To check linearizability
    /// against a model of the state machine, update and compare the model here.
    ///
    /// # Errors
    /// A description of the problem. It ends the run as a violation.
    fn check(&mut self, observed: &Observed<'_>) -> Result<(), String> {
        let _ = observed;
        Ok(())
    }

    /// Checks the properties that always hold in the state of a machine. This is called for each replica
    /// after each batch of commands.
    ///
    /// # Errors
    /// A description of the violated property. It ends the run as a violation.
    fn check_state(&self, machine: &M) -> Result<(), String> {
        let _ = machine;
        Ok(())
    }

    /// Called when a client's operation has ended, with the result that the client sees. Implement
    /// this if the next operation depends on it, as a retry does.
    fn ended(&mut self, client: u64, ending: &Ending<'_>) {
        let _ = (client, ending);
    }

    /// Returns equal bytes for equal states. The default is the machine's [digest](StateMachine::digest_view), or its snapshot if
    /// it has none. Implement this if a machine without a digest can encode equal states in different ways, as a
    /// [checkpoint](raft_core::checkpoint) does, or to compare more than the digest covers.
    ///
    /// # Errors
    /// The [`StateMachineError`] of the machine.
    fn state(&self, machine: &mut M) -> Result<Bytes, StateMachineError> {
        if let Some(view) = machine.digest_view()? {
            return Ok(Bytes::copy_from_slice(&view.compute()?.to_le_bytes()));
        }

        let mut bytes = Vec::new();
        machine.snapshot()?.write(&mut bytes)?;
        Ok(bytes.into())
    }

    /// The number of times that a machine on disk has fsynced all its transactions since it was opened, for example
    /// from the statistics of its database. [`run_durable`](crate::run_durable) cannot see an fsync. With `None`, it
    /// assumes one for each [placeholder](raft_core::SnapshotView::placeholder), and so cannot find a missing one.
    fn fsyncs(&self, machine: &M) -> Option<u64> {
        let _ = machine;
        None
    }

    /// Whether [`run_durable`](crate::run_durable) also restores backups into the running cluster. The state then goes
    /// back to an earlier one, so a workload with a model must implement [`restored`](Self::restored).
    fn restores_backups(&self) -> bool {
        false
    }

    /// Called when a restored backup has replaced the state. `machine` has the new state. This is
    /// called once for each restore, in log order with [`check`](Self::check).
    fn restored(&mut self, machine: &M) {
        let _ = machine;
    }

    /// Describes a command in words, for the report of a violation.
    fn show_command(&self, command: &[u8]) -> String {
        shown(command)
    }

    /// Describes a response, or an answer to a query, in words, for the report of a violation.
    fn show_response(&self, response: &[u8]) -> String {
        shown(response)
    }
}

/// An operation of a client.
#[derive(Clone, Debug)]
pub struct Operation(pub(super) Asked);

/// The kind of the operation.
#[derive(Clone, Debug)]
pub(crate) enum Asked {
    Command(Bytes),
    Read(Bytes),
    Nothing,
    Unencodable(String),
}

/// An event that [`Workload::check`] gets to check.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Observed<'a> {
    /// A command was applied. Its client may have stopped waiting.
    Applied {
        /// The entry of the command.
        id: LogId,
        /// The group's time when the leader accepted the command.
        time: ClusterTime,
        /// The command.
        command: &'a Bytes,
        /// The machine's response.
        response: &'a Bytes,
    },
    /// A read was answered from the state after the last observed command. Reads that reflect an earlier
    /// state are not reported.
    Read {
        /// The query.
        query: &'a Bytes,
        /// The answer.
        answer: &'a Bytes,
    },
}

/// The result of an operation, as its client knows it.
#[derive(Clone, Copy, Debug)]
pub enum Ending<'a> {
    /// The command was applied.
    Applied {
        /// The entry of the command.
        id: LogId,
        /// The machine's response.
        response: &'a Bytes,
    },
    /// The answer to the read.
    Read(&'a Bytes),
    /// The operation was not carried out, and never will be.
    NotApplied,
    /// No answer came. A command may have been applied, or may still be.
    Unknown,
}

impl Operation {
    /// Proposes a command.
    pub fn command(bytes: impl Into<Bytes>) -> Self {
        Self(Asked::Command(bytes.into()))
    }

    /// Proposes a command of a [typed](raft_core::typed) state machine. If it cannot be encoded, the run
    /// ends as a violation.
    pub fn typed(command: &impl Serialize) -> Self {
        Self(match codec::encode("command", command) {
            Ok(bytes) => Asked::Command(bytes.into()),
            Err(error) => Asked::Unencodable(error.to_string()),
        })
    }

    /// Makes a linearizable read, which [`Workload::read`] answers.
    pub fn read(query: impl Into<Bytes>) -> Self {
        Self(Asked::Read(query.into()))
    }

    /// Does nothing until the client's next turn.
    pub fn nothing() -> Self {
        Self(Asked::Nothing)
    }
}

/// Bytes in readable form. Long ones are cut.
fn shown(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 120;
    let head = bytes.get(..BYTES_MAX).unwrap_or(bytes);
    let dots = if head.len() < bytes.len() { ".." } else { "" };
    format!("\"{}\"{dots}", head.escape_ascii())
}
