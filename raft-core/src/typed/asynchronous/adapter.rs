//! The adapter that both async traits share.

use tokio::runtime::Handle;

use super::driver::Driver;
use crate::state_machine::StateMachineError;

/// Makes an [`AsyncStateMachine`](crate::AsyncStateMachine) a
/// [`TypedStateMachine`](crate::TypedStateMachine), and an
/// [`AsyncDurableStateMachine`](crate::AsyncDurableStateMachine) a
/// [`DurableStateMachine`](crate::DurableStateMachine). It stores nothing of its own, so a program
/// can change between the blocking trait and the async one in a rolling upgrade.
///
/// **Thread.** The machine's futures are polled one at a time, on the thread that applies the
/// replica's commands. They need not be `Send`, and may block. Their timers, sockets and spawned
/// tasks belong to your Tokio runtime, which may be single-threaded. A single-threaded runtime
/// makes progress only while it is within `block_on`, as it is during `#[tokio::main]`.
///
/// **Waiting.** A long wait delays only this replica's commands and reads: heartbeats and the other
/// groups of a host continue. Each waiting replica occupies one of the host's
/// [threads](crate::host#threads), so the other groups are delayed if hundreds wait at once. A
/// leader whose machine completes nothing for 30 election timeouts transfers its leadership if a
/// follower's machine is ahead. Never await a command or a read of the same group, because that
/// waits for the machine.
///
/// **Cost.** Each wait for a task wakes two threads, and the next command waits for that. A free
/// lock costs neither, so a state behind a lock has more throughput than one in a task.
///
/// **Cancellation.** Each future runs to its end, also if the command's caller has gone, and a
/// shutdown of the node waits for it. Only the end of the runtime drops it. The call, or the next
/// one, then stops the replica with an error that says so, and the command is applied again at the
/// next start.
///
/// **Tests.** The simulator and the conformance suite call a machine from a plain `#[test]`, so
/// create a multi-thread `Runtime` there. Its waits take real time, while the simulated time stands
/// still.
#[derive(Debug)]
pub struct Async<M> {
    /// `None` only during the drop.
    machine: Option<M>,
    driver: Driver,
}

const PRESENT: &str = "only the drop takes the machine";

impl<M> Async<M> {
    /// The wrapped machine.
    pub fn machine(&self) -> &M {
        self.machine.as_ref().expect(PRESENT)
    }

    pub(super) fn within(runtime: &Handle, machine: M) -> Self {
        Self {
            machine: Some(machine),
            driver: Driver::new(runtime),
        }
    }

    /// Calls a synchronous method of the machine within the runtime's context, so that it may use
    /// `Handle::current`.
    pub(super) fn call<T>(&self, call: impl FnOnce(&M) -> T) -> T {
        let _entered = self.driver.runtime.enter();
        call(self.machine())
    }

    pub(super) fn run<T>(&self, call: impl AsyncFnOnce(&M) -> T) -> Result<T, StateMachineError> {
        self.driver.block_on(call(self.machine()))
    }

    pub(super) fn run_mut<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut M) -> T,
    ) -> Result<T, StateMachineError> {
        let machine = self.machine.as_mut().expect(PRESENT);
        self.driver.block_on(call(machine))
    }
}

impl<M> Drop for Async<M> {
    fn drop(&mut self) {
        // Drop the machine within the runtime's context, because a pooled connection, for example,
        // spawns a task when it is dropped.
        let _entered = self.driver.runtime.enter();
        self.machine = None;
    }
}
