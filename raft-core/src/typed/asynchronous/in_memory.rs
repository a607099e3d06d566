//! An async state machine whose state is rebuilt from snapshots at each start.

use std::io::Read;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::adapter::Async;
use crate::id::LogId;
use crate::membership::Membership;
use crate::state_machine::{
    Committed, DigestView, RestoreCheck, SnapshotView, StateMachineError, default_kind,
};
use crate::typed::panic::naming_async_command;
use crate::typed::response::encode_response;
use crate::typed::{EntryMeta, TypedStateMachine, decode_committed};

/// A [`TypedStateMachine`] with `async fn`, for a state in memory behind an async lock or in a
/// task. The contract of that trait holds, and [`Async`] says how the futures run.
///
/// **The machine must be empty at each start,** because the node then restores its snapshot and
/// applies its log again. A state that outlives the process needs
/// [`AsyncDurableStateMachine`](crate::AsyncDurableStateMachine).
///
/// A service takes it in `Group::of_async_machine`, and a node as `TypedAdapter(Async::new(..))`:
///
/// ```
/// use std::io::Read;
/// use std::sync::Arc;
///
/// use raft_core::{Async, AsyncStateMachine, EntryMeta, SnapshotView, StateMachineError, TypedAdapter};
/// # use raft_core::{Membership, MemoryStores, Network, TypedNode};
/// use tokio::runtime::Handle;
/// use tokio::sync::RwLock;
///
/// #[derive(Default)]
/// struct Sum(Arc<RwLock<u64>>);
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum Command {
///     Add(u64),
/// }
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum Response {
///     Total(u64),
/// }
///
/// impl AsyncStateMachine for Sum {
///     type Command = Command;
///     type Response = Response;
///
///     async fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
///         let mut sum = self.0.write().await;
///         match command {
///             Command::Add(number) => *sum = sum.wrapping_add(number),
///         }
///         Response::Total(*sum)
///     }
///
///     async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
///         Ok(SnapshotView::of_bytes(self.0.read().await.to_string()))
///     }
///
///     async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
///         *self.0.write().await = std::io::read_to_string(from)?.parse().map_err(StateMachineError::new)?;
///         Ok(())
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let machine = TypedAdapter(Async::new(Sum::default(), &Handle::current()));
/// # let node = TypedNode::builder(1, MemoryStores::new().open(), Network::new().transport(1), machine)
/// #     .initial_membership(Membership::of_voters([(1, "here")])?)
/// #     .start()
/// #     .await?;
/// # node.found().await?;
/// # assert!(matches!(node.propose(&Command::Add(7)).await?.1, Response::Total(7)));
/// # Ok(node.shutdown().await?)
/// # }
/// ```
#[expect(async_fn_in_trait, reason = "the futures stay on one thread")]
#[doc(alias = "AsyncTypedStateMachine")]
pub trait AsyncStateMachine: Send + 'static {
    /// The type of the commands. An encoded command may be as large as an entry.
    type Command: Serialize + DeserializeOwned;
    /// The type of the responses, which the proposer gets.
    type Response: Serialize + DeserializeOwned;

    /// See [`TypedStateMachine::COMMAND_VERSION`].
    const COMMAND_VERSION: u16 = 0;

    /// The version in which `command` was added.
    fn version_of(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// Applies one command, and returns when its effect is visible to reads. If the command is
    /// invalid, say so in the response.
    ///
    /// The result must not depend on timing, so use no timeout and no `select!`. If something fails
    /// only on this replica, such as a task that owns the state, panic: that stops the replica,
    /// whereas a response would let it diverge.
    async fn apply(&mut self, at: EntryMeta, command: Self::Command) -> Self::Response;

    /// A frozen view of the state; see [`TypedStateMachine::snapshot`]. The view can await with
    /// [`block_on`](crate::typed::block_on).
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError>;

    /// Replaces the whole state by a snapshot. Reading `from` blocks no task of the runtime.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError>;

    /// See [`TypedStateMachine::digest_view`].
    ///
    /// # Errors
    /// [`StateMachineError`] is reported in place of the digest.
    async fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        Ok(None)
    }

    /// See [`TypedStateMachine::membership_changed`].
    async fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        let _ = (at, membership);
    }

    /// See [`TypedStateMachine::backup_kind`].
    fn backup_kind(&self) -> String {
        default_kind(std::any::type_name::<Self>())
    }

    /// See [`TypedStateMachine::restore_check`].
    fn restore_check(&self) -> Option<RestoreCheck> {
        None
    }
}

impl<M: AsyncStateMachine> Async<M> {
    /// Wraps a machine whose futures use `runtime`. A machine on disk needs
    /// [`Durable::open_async`](crate::typed::Durable::open_async) instead.
    pub fn new(machine: M, runtime: &Handle) -> Self {
        Self::within(runtime, machine)
    }
}

impl<M: AsyncStateMachine> TypedStateMachine for Async<M> {
    type Command = M::Command;
    type Response = M::Response;

    const COMMAND_VERSION: u16 = M::COMMAND_VERSION;

    fn version_of(command: &M::Command) -> u16 {
        M::version_of(command)
    }

    /// Only a user's wrapper around `Async` calls this. It cannot return an error, so it panics if
    /// the runtime is shut down.
    fn apply(&mut self, at: EntryMeta, command: M::Command) -> M::Response {
        self.run_mut(async |machine| machine.apply(at, command).await)
            .expect("the runtime of a wrapped machine outlives its node")
    }

    fn apply_encoded_batch(
        &mut self,
        batch: &[Committed],
    ) -> Result<Vec<Bytes>, StateMachineError> {
        self.run_mut(async |machine| {
            let mut responses = Vec::with_capacity(batch.len());
            for committed in batch {
                let (at, command) = decode_committed(committed)?;
                let applying = machine.apply(at, command);
                let response = naming_async_command::<M::Command, _>(committed, applying).await;
                responses.push(encode_response(committed.id, &response));
            }
            Ok(responses)
        })?
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.run_mut(async |machine| machine.snapshot().await)?
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.run_mut(async |machine| machine.restore(from).await)?
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        self.run_mut(async |machine| machine.digest_view().await)?
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        // Ignore the error: after the runtime's shutdown, the next command or snapshot fails too,
        // and stops the node.
        let _ = self.run_mut(async |machine| machine.membership_changed(at, membership).await);
    }

    fn backup_kind(&self) -> String {
        self.call(M::backup_kind)
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.call(M::restore_check)
    }
}
