//! An async state machine that keeps its state in a database.

use std::io::Read;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::adapter::Async;
use crate::checkpoint::StateDirectory;
use crate::sessions::Sessions;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{
    DigestView, RestoreCheck, SnapshotView, StateMachineError, default_kind,
};
use crate::typed::durable::{Batch, Durable, DurableError, DurableStateMachine};
use crate::typed::records::Records;

/// A [`DurableStateMachine`] with `async fn`, for a database that has an async client. The contract
/// of that trait holds: **write the records in the same transaction as the state,** and let a
/// database server make each commit durable. Each replica needs a database of its own, which [may
/// have data already](DurableStateMachine#an-existing-database). [`Async`] says how the futures
/// run.
///
/// A service takes it in `Group::on_disk_async`, and a node from [`Durable::open_async`].
///
/// ```
/// use std::io::Read;
///
/// use raft_core::snapshot::SnapshotMeta;
/// use raft_core::typed::{AsyncBatch, DurableError, Records};
/// use raft_core::{AsyncDurableStateMachine, SnapshotView};
/// # use std::io;
/// # #[derive(Clone, Default)]
/// # struct Transaction { total: u64, records: std::collections::BTreeMap<u64, Vec<u8>> }
/// # impl Transaction {
/// #     async fn add(&mut self, amount: u64) -> io::Result<u64> { self.total += amount; Ok(self.total) }
/// #     async fn clear(&mut self) -> io::Result<()> { Ok(*self = Self::default()) }
/// #     async fn put_or_delete(&mut self, key: u64, value: Option<Vec<u8>>) -> io::Result<()> {
/// #         self.records.remove(&key);
/// #         Ok(self.records.extend(value.map(|value| (key, value))))
/// #     }
/// # }
/// # struct Database(Transaction);
/// # impl Database {
/// #     async fn begin(&self) -> io::Result<Transaction> { Ok(self.0.clone()) }
/// #     async fn commit(&mut self, new: Transaction) -> io::Result<()> { Ok(self.0 = new) }
/// # }
///
/// struct Till(Database);
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum Command {
///     PayIn(u64),
/// }
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum Response {
///     Total(u64),
/// }
///
/// impl AsyncDurableStateMachine for Till {
///     type Command = Command;
///     type Response = Response;
///
///     async fn apply(&mut self, batch: AsyncBatch<'_, Self>) -> Result<(), DurableError> {
///         let mut transaction = self.0.begin().await?;
///         let records = batch
///             .run_async(async |_, command| match command {
///                 Command::PayIn(amount) => Ok(Response::Total(transaction.add(amount).await?)),
///             })
///             .await?;
///         for (key, value) in records {
///             transaction.put_or_delete(key, value).await?;
///         }
///         Ok(self.0.commit(transaction).await?)
///     }
///
///     async fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
///         Ok(self.0.begin().await?.records.into_iter().collect())
///     }
///
///     async fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
///         Ok(SnapshotView::of_bytes(self.0.begin().await?.total.to_string()))
///     }
///
///     async fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read, records: Records) -> Result<(), DurableError> {
///         let mut transaction = self.0.begin().await?;
///         transaction.clear().await?;
///         transaction.add(std::io::read_to_string(from)?.parse()?).await?;
///         for (key, value) in records {
///             transaction.put_or_delete(key, value).await?;
///         }
///         Ok(self.0.commit(transaction).await?)
///     }
/// }
/// ```
#[expect(async_fn_in_trait, reason = "the futures stay on one thread")]
pub trait AsyncDurableStateMachine: Sized + Send + 'static {
    /// The type of the commands. An encoded command may be as large as an entry.
    type Command: Serialize + DeserializeOwned;
    /// The type of the responses, which the proposer gets.
    type Response: Serialize + DeserializeOwned;

    /// See [`DurableStateMachine::COMMAND_VERSION`].
    const COMMAND_VERSION: u16 = 0;

    /// Begins a transaction, [runs](Batch::run_async) the commands in it, writes the records that
    /// this returns, and commits. See [`DurableStateMachine::apply`].
    ///
    /// # Errors
    /// Any error stops the node. Return one if the database fails or times out, because a response
    /// would let this replica diverge. If a command is invalid, say so in its response.
    async fn apply(&mut self, batch: AsyncBatch<'_, Self>) -> Result<(), DurableError>;

    /// Every stored record, in any order. A new database has none. See
    /// [`DurableStateMachine::records`].
    ///
    /// # Errors
    /// Any error fails [`Durable::open_async`], or stops the node.
    async fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError>;

    /// A frozen view of the state; see [`DurableStateMachine::snapshot`]. To stream a large one,
    /// begin a read transaction here, and read it in the view with
    /// [`block_on`](crate::typed::block_on).
    ///
    /// # Errors
    /// Any error stops the node.
    async fn snapshot(&mut self) -> Result<SnapshotView, DurableError>;

    /// See [`DurableStateMachine::snapshot_for_purge`].
    ///
    /// # Errors
    /// Any error stops the node.
    async fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.snapshot().await
    }

    /// Replaces the whole state by a snapshot, and all records by `records`, atomically; see
    /// [`DurableStateMachine::restore`]. Reading `from` blocks no task of the runtime.
    ///
    /// # Errors
    /// Any error stops the node, and must leave the former state and records.
    async fn restore(
        &mut self,
        snapshot: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError>;

    /// See [`DurableStateMachine::digest_view`].
    ///
    /// # Errors
    /// Any error is reported in place of the digest.
    async fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        Ok(None)
    }

    /// The version in which `command` was added.
    fn version_of(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// See [`DurableStateMachine::state_directory`].
    fn state_directory(&self) -> Option<StateDirectory> {
        None
    }

    /// See [`DurableStateMachine::backup_kind`].
    fn backup_kind(&self) -> String {
        default_kind(std::any::type_name::<Self>())
    }

    /// See [`DurableStateMachine::restore_check`].
    fn restore_check(&self) -> Option<RestoreCheck> {
        None
    }
}

/// The commands of one transaction of an [`AsyncDurableStateMachine`].
pub type AsyncBatch<'a, M> = Batch<'a, Async<M>>;

impl<M: AsyncDurableStateMachine> Durable<Async<M>> {
    /// As [`Durable::open`], for a machine whose futures use the current runtime. In a host's
    /// [`open`](crate::host::StateMachines::open), run it with
    /// [`block_on`](crate::typed::block_on).
    ///
    /// # Errors
    /// As [`Durable::open`], and outside of a Tokio runtime.
    pub async fn open_async(machine: M) -> Result<Sessions<Self>, StateMachineError> {
        let runtime = Handle::try_current().map_err(StateMachineError::new)?;
        let records = machine.records().await.map_err(StateMachineError::new)?;

        Self::with_records(Async::within(&runtime, machine), records)
    }
}

impl<M: AsyncDurableStateMachine> DurableStateMachine for Async<M> {
    type Command = M::Command;
    type Response = M::Response;

    const COMMAND_VERSION: u16 = M::COMMAND_VERSION;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        self.run_mut(async |machine| machine.apply(batch).await)?
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        self.run(async |machine| machine.records().await)?
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        self.run_mut(async |machine| machine.snapshot().await)?
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.run_mut(async |machine| machine.snapshot_for_purge().await)?
    }

    fn restore(
        &mut self,
        snapshot: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        self.run_mut(async |machine| machine.restore(snapshot, from, records).await)?
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        self.run_mut(async |machine| machine.digest_view().await)?
    }

    fn version_of(command: &M::Command) -> u16 {
        M::version_of(command)
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.call(M::state_directory)
    }

    fn backup_kind(&self) -> String {
        self.call(M::backup_kind)
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.call(M::restore_check)
    }
}
