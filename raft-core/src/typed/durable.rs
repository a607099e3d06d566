//! [`DurableStateMachine`], for a state in a database. After a crash, the node must know exactly
//! which commands the database contains. So the library hands the machine its applied index and its
//! sessions as opaque records, which the machine commits with the state.

use std::io::Read;
use std::sync::Arc;
use std::{fmt, mem};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::node::TypedCommands;
use super::panic::{naming_async_command, naming_command};
use super::records::{Position, Records, StoredKeys, owner_in};
use super::response::encode_response;
use super::{EntryMeta, command_versions, decode_committed};
use crate::checkpoint::StateDirectory;
use crate::id::LogId;
use crate::sessions::{DurableSessions, RecordsOf, SessionRecord, Sessions};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::ownership::Ownership;
use crate::state_machine::stamp::{Stamper, Stamping, Stamps};
use crate::state_machine::{
    CommandVersions, Committed, DigestView, Fuse, RestoreCheck, SnapshotView, StateMachine,
    StateMachineError, default_kind,
};

/// A deterministic machine that keeps its state in a database, and applies typed commands exactly
/// once.
///
/// Besides its own state it stores the library's [`Records`]: opaque bytes under integer keys,
/// which hold the applied index and the [sessions](crate::sessions). There is one rule: **the
/// records are written in the same transaction as the state.** A crash then leaves a state that the
/// node can continue.
///
/// A commit must be atomic. **A database server must also make it durable before it answers,** as
/// PostgreSQL does unless `synchronous_commit` is off. A server can crash and return while its node
/// runs on, and the node would not notice the lost transactions. A database within the node's
/// process needs no fsync: it loses transactions only in a crash of the node, which applies their
/// commands again at its next start.
///
/// A batch has one record for the applied index, and one for each session or named request that it
/// changes or ends. A session's record holds the responses that its client has not acknowledged.
/// The library reads all records at each start. From then on it keeps the sessions in memory too,
/// and adds them to snapshots.
///
/// [`StateMachine`] has the rules for determinism. One thread at a time calls the machine, and
/// every call may block. [`Durable::open`] prepares the machine for a node.
/// `examples/state-on-disk.md` has a complete service.
///
/// ```
/// use std::io::Read;
///
/// use raft_core::snapshot::SnapshotMeta;
/// use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
/// use raft_core::SnapshotView;
/// # use std::collections::BTreeMap;
/// # #[derive(Clone, Default)]
/// # struct Transaction { total: u64, records: BTreeMap<u64, Vec<u8>> }
/// # struct Database(Transaction);
/// # impl Database {
/// #     fn begin(&self) -> std::io::Result<Transaction> { Ok(self.0.clone()) }
/// #     fn commit(&mut self, new: Transaction) -> std::io::Result<()> { Ok(self.0 = new) }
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
/// impl DurableStateMachine for Till {
///     type Command = Command;
///     type Response = Response;
///
///     fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
///         let mut transaction = self.0.begin()?;
///         let records = batch.run(|_, command| {
///             match command {
///                 Command::PayIn(amount) => transaction.total += amount,
///             }
///             Ok(Response::Total(transaction.total))
///         })?;
///         for (key, value) in records {
///             match value {
///                 Some(value) => transaction.records.insert(key, value),
///                 None => transaction.records.remove(&key),
///             };
///         }
///         Ok(self.0.commit(transaction)?)
///     }
///
///     fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
///         Ok(self.0.begin()?.records.into_iter().collect())
///     }
///
///     fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
///         Ok(SnapshotView::of_bytes(self.0.begin()?.total.to_string()))
///     }
///
///     fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read, records: Records) -> Result<(), DurableError> {
///         let mut transaction = self.0.begin()?;
///         transaction.total = std::io::read_to_string(from)?.parse()?;
///         transaction.records = records.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
///         Ok(self.0.commit(transaction)?)
///     }
/// }
/// # raft_core::typed::Durable::open(Till(Database(Transaction::default()))).unwrap();
/// ```
///
/// # An existing database
///
/// A database without the library's records may already have rows, so replaying the log into it
/// could give a different state. Instead, a new replica waits for a snapshot from its leader, which
/// replaces its database. The node first saves a durable copy of that database in the folder
/// `replaced` of the data directory, and stops if that fails. So [`snapshot`](Self::snapshot) must
/// work on a database without records. Stores that keep their snapshots in memory, or in a
/// [`SnapshotStore`](crate::store::SnapshotStore) of your own, have no such folder.
///
/// A new group starts from the database of its initial voters, which must all have the same data.
/// The group does not start if their [digests](Self::digest_view) differ or, without digests, the
/// sizes of their snapshots. Calls wait meanwhile, and the leader logs the reason. Copy the right
/// database to the other nodes, or restart its node with an initial membership that names only that
/// node. If all voters decline their snapshots and have no digest, nothing can be compared, and
/// each keeps its database.
///
/// The records name the cluster, group and node that own the database. If an earlier replica of the
/// same node and group has left the database behind, the new replica replaces it. If it has any
/// other owner, the replica stops and changes nothing. It also stops if a different replica writes
/// to its new database first, as when several nodes are given the same database address.
#[doc(alias("IOnDiskStateMachine", "BatchingFSM", "persistent"))]
pub trait DurableStateMachine: Sized + Send + 'static {
    /// The type of the commands. An encoded command may be as large as an entry.
    type Command: Serialize + DeserializeOwned;
    /// The type of the responses, which the proposer gets.
    type Response: Serialize + DeserializeOwned;

    /// See [`TypedStateMachine::COMMAND_VERSION`](super::TypedStateMachine::COMMAND_VERSION).
    const COMMAND_VERSION: u16 = 0;

    /// Only for `raft-sqlite`, whose database has no rows without records, and ends with its
    /// replica.
    #[doc(hidden)]
    const BEGINS_EMPTY: bool = false;

    /// Begins a transaction, [runs](Batch::run) the commands in it, writes the records that this
    /// returns, and commits. A batch may have no commands, and still changes records.
    ///
    /// Replicas split the log into different batches. So each command must see the effects of the
    /// earlier ones in its batch, and a command that is rejected must not undo them.
    ///
    /// # Errors
    /// Any error stops the node, and must leave the transaction uncommitted. Return one if the disk
    /// fails. If a command is invalid, say so in its response: an error would stop every member, at
    /// every start.
    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError>;

    /// Every stored record, in any order. A new database has none. Called by [`Durable::open`], and
    /// again until a new database has applied its first commands. Read them from the database each
    /// time: they show whether a different replica uses it too.
    ///
    /// # Errors
    /// Any error fails [`Durable::open`], or stops the node.
    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError>;

    /// A frozen view of the state, such as a read transaction; see [`StateMachine::snapshot`]. It
    /// need not contain the records.
    ///
    /// # Errors
    /// Any error stops the node. To continue without a snapshot, return [`SnapshotView::declined`].
    fn snapshot(&mut self) -> Result<SnapshotView, DurableError>;

    /// As [`DurableStateMachine::snapshot`], when the node only wants to purge its log. Fsync every
    /// committed transaction here and return [`SnapshotView::placeholder`]. Then no byte of the
    /// state is written again.
    ///
    /// # Errors
    /// Any error stops the node.
    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.snapshot()
    }

    /// A frozen view by which the members compare their states; see [`StateMachine::digest_view`].
    /// It must not contain the [`Records`], which differ between members.
    ///
    /// # Errors
    /// Any error is reported in place of the digest.
    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        Ok(None)
    }

    /// See [`StateMachine::state_directory`].
    fn state_directory(&self) -> Option<StateDirectory> {
        None
    }

    /// Replaces the whole state by a snapshot, and all records by `records`, atomically. If the
    /// snapshot itself contains records, delete those too. `snapshot` names the entry from which
    /// the state continues; `records` has that position already.
    ///
    /// # Errors
    /// Any error stops the node, and must leave the former state and records.
    fn restore(
        &mut self,
        snapshot: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError>;

    /// The version in which `command` was added.
    fn version_of(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// See [`StateMachine::backup_kind`].
    fn backup_kind(&self) -> String {
        default_kind(std::any::type_name::<Self>())
    }

    /// See [`StateMachine::restore_check`].
    fn restore_check(&self) -> Option<RestoreCheck> {
        None
    }

    /// Only for `raft-sqlite`. With a stamper, `COMMAND_VERSION` must include the version of
    /// stamps.
    #[doc(hidden)]
    fn stamper(&self) -> Option<Arc<dyn Stamper>> {
        None
    }
}

/// The reason why a [`DurableStateMachine`] cannot continue. `?` converts any error into it.
pub type DurableError = Box<dyn std::error::Error + Send + Sync>;

/// The commands of one transaction, in log order. Retries of commands that were applied before are
/// not among them.
pub struct Batch<'a, M: DurableStateMachine> {
    commands: Vec<(EntryMeta, M::Command)>,
    /// The same commands, still encoded.
    entries: &'a [Committed],
    stamps: Stamps,
    /// Takes the encoded responses, and returns the records to write.
    finish: &'a mut dyn FnMut(Vec<Bytes>) -> Result<Records, StateMachineError>,
}

/// Turns a [`DurableStateMachine`] into a [`StateMachine`]. [`Durable::open`] returns it wrapped in
/// [`Sessions`].
#[derive(Debug)]
pub struct Durable<M> {
    machine: M,
    stored: StoredKeys,
    applied: Option<LogId>,
    /// Which replica owns the database. `None` if the machine always begins empty.
    ownership: Option<Arc<Ownership>>,
    /// The stamps of the next batch.
    stamps: Stamps,
    /// The number of further command batches during which the stored owner is checked before each
    /// use of the database.
    checked_batches: u8,
}

/// The number of command batches during which the owner of a new database is checked. Replicas that
/// opened the same empty database may all write their first records at the same moment, so one
/// check is not enough. A replica that opens the database later sees its owner at startup.
const CHECKED_BATCHES: u8 = 4;

impl<M: DurableStateMachine> Batch<'_, M> {
    /// Calls `apply` for each command. Returns the records to write in the same transaction: the
    /// applied index, and those of the sessions that have changed.
    ///
    /// # Errors
    /// The first error of `apply`. Do not commit, and return the error.
    pub fn run(
        self,
        mut apply: impl FnMut(EntryMeta, M::Command) -> Result<M::Response, DurableError>,
    ) -> Result<Records, DurableError> {
        let mut responses = Vec::with_capacity(self.commands.len());
        for ((at, command), entry) in self.commands.into_iter().zip(self.entries) {
            let response = naming_command::<M::Command, _>(entry, || apply(at, command))?;
            responses.push(encode_response(entry.id, &response));
        }
        Ok((self.finish)(responses)?)
    }

    /// As [`Batch::run`], with an async closure. Each command is complete before the next one
    /// begins.
    ///
    /// # Errors
    /// As [`Batch::run`].
    pub async fn run_async(
        self,
        mut apply: impl AsyncFnMut(EntryMeta, M::Command) -> Result<M::Response, DurableError>,
    ) -> Result<Records, DurableError> {
        let mut responses = Vec::with_capacity(self.commands.len());
        for ((at, command), entry) in self.commands.into_iter().zip(self.entries) {
            let response = naming_async_command::<M::Command, _>(entry, apply(at, command)).await?;
            responses.push(encode_response(entry.id, &response));
        }
        Ok((self.finish)(responses)?)
    }

    /// Whether the batch has no commands, and so changes only records.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    #[doc(hidden)]
    pub fn take_stamps(&mut self) -> Stamps {
        mem::take(&mut self.stamps)
    }
}

impl<M: DurableStateMachine> Durable<M> {
    /// Reads the records of `machine`, and returns the state machine for
    /// [`TypedNode::builder`](super::TypedNode::builder) or
    /// [`Node::builder`](crate::node::Node::builder). Blocks while it reads.
    ///
    /// # Errors
    /// [`StateMachineError`] if the records cannot be read, are corrupt, or are not those of one
    /// transaction.
    pub fn open(machine: M) -> Result<Sessions<Self>, StateMachineError> {
        let records = machine.records().map_err(StateMachineError::new)?;
        Self::with_records(machine, records)
    }

    pub(super) fn with_records(
        machine: M,
        records: Vec<(u64, Vec<u8>)>,
    ) -> Result<Sessions<Self>, StateMachineError> {
        let (stored, position, sessions) = StoredKeys::read(records)?;
        let ownership = || match position {
            Some(Position { owner: None, .. }) => Ownership::default(),
            Some(Position { owner, through }) => Ownership::stored(owner, through),
            None => Ownership::stored(None, LogId::ORIGIN),
        };

        let durable = Self {
            machine,
            stored,
            applied: position.map(|position| position.through),
            ownership: (!M::BEGINS_EMPTY).then(|| Arc::new(ownership())),
            stamps: Stamps::Absent,
            checked_batches: position.map_or(CHECKED_BATCHES, |_| 0),
        };
        Sessions::with_records(durable, sessions)
    }

    /// The wrapped machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    fn position(&self, through: LogId) -> Position {
        let owner = self
            .ownership
            .as_ref()
            .and_then(|ownership| ownership.current());
        Position { through, owner }
    }

    /// Fails if a different replica has written to the database, which had no records when it was
    /// opened.
    fn check_owner(&self) -> Result<(), StateMachineError> {
        let Some(ownership) = self.ownership.as_ref().filter(|_| self.checked_batches > 0) else {
            return Ok(());
        };
        let records = self.machine.records().map_err(StateMachineError::new)?;
        ownership.check_stored(owner_in(&records)?)
    }

    /// Deletes all of the library's records, so that the next start does not mistake the database's
    /// content for the group's state.
    fn disown_state(&mut self) -> Result<(), StateMachineError> {
        self.applied = None;
        let batch = Batch {
            commands: Vec::new(),
            entries: &[],
            stamps: Stamps::Absent,
            finish: &mut |_| Ok(self.stored.clear()),
        };
        self.machine.apply(batch).map_err(StateMachineError::new)
    }
}

impl<M: DurableStateMachine> DurableSessions for Durable<M> {
    fn apply_with_sessions(
        &mut self,
        batch: &[Committed],
        through: LogId,
        sessions: &mut RecordsOf<'_>,
    ) -> Result<Vec<Bytes>, StateMachineError> {
        self.check_owner()?;
        if !batch.is_empty() {
            self.checked_batches = self.checked_batches.saturating_sub(1);
        }

        let commands = batch.iter().map(decode_committed);
        let position = self.position(through);
        let mut responses = None;
        let batch = Batch {
            commands: commands.collect::<Result<_, _>>()?,
            entries: batch,
            stamps: mem::take(&mut self.stamps),
            finish: &mut |encoded| {
                let records = self.stored.change(position, sessions(&encoded)?);
                responses = Some(encoded);
                Ok(records)
            },
        };

        self.machine.apply(batch).map_err(StateMachineError::new)?;
        let responses = responses.ok_or_else(|| {
            StateMachineError::new(format!(
                "apply returned Ok without running the batch through entry {through}: call Batch::run, \
                 and return its error"
            ))
        })?;

        self.applied = Some(through);
        Ok(responses)
    }

    fn restore_with_sessions(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
        sessions: &[SessionRecord],
    ) -> Result<(), StateMachineError> {
        self.check_owner()?;

        let position = self.position(meta.id());
        self.stored = StoredKeys::default();
        let records = self.stored.change(position, sessions.to_vec());
        let mut from = Fuse::new(from);
        let restored = self.machine.restore(meta, &mut from, records);
        restored.map_err(StateMachineError::new)?;
        if let Err(ignored) = from.check() {
            // The machine has ignored a read error. So it has committed only a part of the state,
            // together with the applied index of the whole snapshot.
            self.disown_state()?;
            return Err(ignored.into());
        }

        self.applied = Some(meta.id());
        if let Some(ownership) = &self.ownership {
            ownership.note_replaced();
        }
        Ok(())
    }

    fn sessions(&self) -> Result<Vec<SessionRecord>, StateMachineError> {
        let records = self.machine.records().map_err(StateMachineError::new)?;
        StoredKeys::read(records).map(|(_, _, sessions)| sessions)
    }

    fn set_stamps(&mut self, stamps: Stamps) {
        self.stamps = stamps;
    }

    fn ownership(&self) -> Option<Arc<Ownership>> {
        self.ownership.clone()
    }
}

impl<M: DurableStateMachine> StateMachine for Durable<M> {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        match batch.last() {
            Some(last) => self.apply_with_sessions(batch, last.id, &mut |_| Ok(Vec::new())),
            None => Ok(Vec::new()),
        }
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.check_owner()?;
        self.machine.snapshot().map_err(StateMachineError::new)
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        let view = self.machine.snapshot_for_purge();
        view.map_err(StateMachineError::new)
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        self.machine.digest_view().map_err(StateMachineError::new)
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.machine.state_directory()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.restore_with_sessions(meta, from, &[])
    }

    fn backup_kind(&self) -> String {
        self.machine.backup_kind()
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.machine.restore_check()
    }

    fn command_versions(&self) -> CommandVersions {
        let stamping = self.machine.stamper().map(Stamping::new).map(Arc::new);
        command_versions::<_, M::Response>(M::COMMAND_VERSION, M::version_of)
            .with_stamping(stamping)
    }

    fn last_applied(&self) -> Option<LogId> {
        let is_left_over = self
            .ownership
            .as_ref()
            .is_some_and(|ownership| ownership.is_left_over());
        self.applied.filter(|_| !is_left_over)
    }
}

impl<M: DurableStateMachine> TypedCommands for Durable<M> {
    type Command = M::Command;
    type Response = M::Response;
}

impl<M: DurableStateMachine> fmt::Debug for Batch<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch")
            .field("commands", &self.commands.len())
            .finish_non_exhaustive()
    }
}
