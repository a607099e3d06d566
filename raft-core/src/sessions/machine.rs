//! [`Sessions`], the wrapper that keeps retried commands from reaching a state machine twice.
//!
//! It looks each command up in the session table, passes only new ones to the machine, and records
//! their responses. The table is replicated state, so the wrapper also adds it to snapshots and
//! digests.

use std::fmt;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;

use super::batch::Batch;
use super::durable::{DurableSessions, RecordsOf, SessionRecord};
use super::request::{Request, machine_command};
use super::table::Table;
use super::{saved, stamps};
use crate::checkpoint::StateDirectory;
use crate::id::LogId;
use crate::membership::Membership;
use crate::node::SessionMeter;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::ownership::Ownership;
use crate::state_machine::stamp::{Envelope, Stamps};
use crate::state_machine::{
    Capabilities, CommandVersions, Committed, DigestView, RestoreCheck, SnapshotView, StateMachine,
    StateMachineError,
};

/// Makes a machine apply each command of a session exactly once. See [`crate::sessions`].
///
/// A command from outside a [`super::SessionClient`] is a plain one: the machine applies it as
/// often as it is in the log, and its proposer gets the machine's own response. So a machine that
/// is in use can be wrapped later; [`crate::sessions`] has the steps.
///
/// In [`StateMachine::restore`] the wrapped machine reads only its own bytes, without the table.
/// Its [`SnapshotMeta`] has the size of these bytes, but the checksum of the whole snapshot.
#[doc(alias("idempotent", "exactly_once", "deduplication"))]
pub struct Sessions<M> {
    machine: M,
    table: Table,
    meter: SessionMeter,
    storage: TableStorage<M>,
    /// The last entry that this replica has applied. If the database is further ahead, a second
    /// replica is writing to it.
    left_at: Option<LogId>,
}

/// Where the session table is stored: only in snapshots, or also in the machine's database. The
/// constructor picks the functions, because only it knows whether `M` implements
/// [`DurableSessions`].
struct TableStorage<M> {
    is_on_disk: bool,
    /// Which replica owns the machine's database. `None` if the machine always begins empty.
    ownership: Option<Arc<Ownership>>,
    /// Whether the group replicates the initial state of its first leader.
    stores_first_state: bool,
    /// Passes the next batch's stamps to the machine: values such as the date, which the proposer
    /// has fixed. `None` for a machine in memory, which gets no stamps.
    set_stamps: Option<fn(&mut M, Stamps)>,
    apply: Apply<M>,
    restore: Restore<M>,
    advance_to: fn(&mut M, LogId) -> Result<(), StateMachineError>,
}

type Apply<M> = fn(&mut M, &Batch, LogId, &mut Table) -> Result<Vec<Bytes>, StateMachineError>;
type Restore<M> = fn(&mut M, &SnapshotMeta, &mut dyn Read, &Table) -> Result<(), StateMachineError>;

impl<M: StateMachine> Sessions<M> {
    /// Wraps a machine in memory. The table is kept in memory too, and in the snapshots.
    pub fn new(machine: M) -> Self {
        Self {
            machine,
            table: Table::default(),
            meter: SessionMeter::default(),
            left_at: None,
            storage: TableStorage {
                is_on_disk: false,
                ownership: None,
                stores_first_state: false,
                set_stamps: None,
                apply: apply_in_memory,
                restore: |machine, meta, from, _| machine.restore(meta, from),
                advance_to: M::advance_to,
            },
        }
    }

    /// Makes the group replicate the initial state of its first leader, for a machine in memory
    /// whose members might each compute a different one.
    pub(crate) fn storing_first_state(mut self) -> Self {
        self.storage.stores_first_state = true;
        self
    }

    /// The wrapped machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The number of open sessions and remembered [named requests](super::execute_named).
    pub fn count(&self) -> usize {
        self.table.len()
    }

    /// Returns a handle that reads the size of the tables, also after this machine has been given
    /// to a node.
    pub fn meter(&self) -> SessionMeter {
        self.meter.clone()
    }

    /// Filters the batch through the session table, and applies the new commands in one call of the
    /// machine.
    fn apply_together(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let Some(through) = batch.last().map(|committed| committed.id) else {
            return Ok(Vec::new());
        };
        self.check_sole_writer()?;

        let mut taken = Batch::with_capacity(batch.len());
        for committed in batch {
            taken.take(&mut self.table, committed)?;
        }
        let apply = self.storage.apply;
        let responses = apply(&mut self.machine, &taken, through, &mut self.table)?;
        self.left_at = Some(through);
        self.meter.set(self.table.reading());
        Ok(taken.replies(&responses))
    }

    /// Fails if the database has advanced without this replica. If the library's records in the
    /// database name no owner, that is the only sign that a second replica writes to it.
    fn check_sole_writer(&self) -> Result<(), StateMachineError> {
        if self.storage.ownership.is_none() {
            return Ok(());
        }

        let left_at = self.left_at.unwrap_or_default();
        match self.machine.last_applied() {
            Some(found) if found.index > left_at.index => Err(StateMachineError::new(format!(
                "its database has advanced to entry {found} without this replica, so a different one uses it too. Each replica needs \
                 a database of its own: give this one an empty database"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    #[cfg(test)]
    pub(super) fn machine_for_tests(&mut self) -> &mut M {
        &mut self.machine
    }

    #[cfg(test)]
    pub(super) fn table_for_tests(&self) -> &Table {
        &self.table
    }
}

impl<M: DurableSessions> Sessions<M> {
    /// Wraps a machine that keeps its state, and the table with it, on disk.
    ///
    /// # Errors
    /// [`StateMachineError`] if the table cannot be read, or is corrupt.
    #[doc(hidden)]
    pub fn durable(machine: M) -> Result<Self, StateMachineError> {
        let records = machine.sessions()?;
        Self::with_records(machine, records)
    }

    /// As [`Sessions::durable`], if the records were read already.
    pub(crate) fn with_records(
        machine: M,
        records: Vec<SessionRecord>,
    ) -> Result<Self, StateMachineError> {
        let table = saved::from_records(records)?;
        let meter = SessionMeter::default();
        meter.set(table.reading());
        let ownership = machine.ownership();

        Ok(Self {
            table,
            meter,
            left_at: machine.last_applied(),
            machine,
            storage: TableStorage {
                is_on_disk: true,
                ownership,
                stores_first_state: false,
                set_stamps: Some(M::set_stamps),
                apply: apply_durably,
                restore: restore_durably,
                advance_to: advance_durably,
            },
        })
    }
}

impl<M: StateMachine> StateMachine for Sessions<M> {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let Some(set_stamps) = self.storage.set_stamps else {
            return self.apply_together(batch);
        };

        let mut replies = Vec::with_capacity(batch.len());
        for (part, stamps) in stamps::split(batch) {
            set_stamps(&mut self.machine, stamps);
            replies.extend(self.apply_together(part)?);
        }
        Ok(replies)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let machine = self.machine.snapshot()?;
        Ok(saved::with_table(self.table.frozen(), machine))
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        let machine = self.machine.snapshot_for_purge()?;
        Ok(saved::with_table(self.table.frozen(), machine))
    }

    /// The digest of the wrapped machine and the table. `None` if that machine has none.
    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let Some(machine) = self.machine.digest_view()? else {
            return Ok(None);
        };
        let table = self.table.frozen();
        Ok(Some(machine.and(move |hasher| table.add_to(hasher))))
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.machine.state_directory()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let (mut table, own) = saved::read_snapshot(from)?;
        table.end_after(meta.id().index);
        self.check_sole_writer()?;
        if let Some(ownership) = &self.storage.ownership {
            ownership.keep_copy(&mut self.machine, meta.id().index)?;
        }

        let mut from = own.bytes(from);
        (self.storage.restore)(&mut self.machine, &own.meta(meta), &mut from, &table)?;
        self.left_at = self.machine.last_applied();
        self.meter.set(table.reading());
        self.table = table;
        Ok(())
    }

    /// Checks the snapshot's session table, and then runs the wrapped machine's check. It is never
    /// `None`. The check also carries the hook that ends the sessions in a different group's
    /// backup, so a machine that wraps this one must return it.
    fn restore_check(&self) -> Option<RestoreCheck> {
        let machine = self.machine.restore_check();
        let convert_backup = machine
            .as_ref()
            .and_then(|check| check.capabilities.convert_backup.clone());
        let rewrite_import = machine
            .as_ref()
            .and_then(|check| check.capabilities.rewrite_import.clone());

        let mut check = RestoreCheck::new(move |meta, from| {
            let (_, own) = saved::read_snapshot(from)?;
            match &machine {
                Some(check) => check.check(&own.meta(meta), &mut own.bytes(from)),
                None => Ok(()),
            }
        });
        check.capabilities = Capabilities {
            is_on_disk: self.storage.is_on_disk,
            ownership: self.storage.ownership.clone(),
            stores_first_state: self.storage.stores_first_state,
            replay: Some(super::replay::begin),
            session_meter: Some(self.meter()),
            rewrite_head: saved::without_client_sessions,
            convert_backup,
            rewrite_import,
            upgrade_first_format,
        };
        Some(check)
    }

    /// The kind of the wrapped machine.
    fn backup_kind(&self) -> String {
        self.machine.backup_kind()
    }

    /// The versions of the wrapped machine.
    fn command_versions(&self) -> CommandVersions {
        let machine = self.machine.command_versions();
        let shapes = machine.shapes;
        let stamping = machine.stamping.clone();

        CommandVersions::new(machine.latest(), move |command| {
            let version = match machine_command(command).ok()? {
                Some(command) => machine.of(&command)?,
                None => 0,
            };
            match Envelope::decode(command) {
                Envelope::Bare(_) => Some(version),
                layer if machine.stamping.is_some() => version.checked_add(layer.added_version()),
                _ => None,
            }
        })
        .with_shapes(shapes)
        .with_stamping(stamping)
    }

    fn upgrade_first_format(&self, command: Bytes) -> Bytes {
        upgrade_first_format(command)
    }

    fn last_applied(&self) -> Option<LogId> {
        self.machine.last_applied()
    }

    fn advance_to(&mut self, through: LogId) -> Result<(), StateMachineError> {
        self.check_sole_writer()?;
        (self.storage.advance_to)(&mut self.machine, through)?;
        self.left_at = Some(through);
        Ok(())
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        self.machine.membership_changed(at, membership);
    }

    fn may_block(&self) -> bool {
        self.machine.may_block()
    }
}

impl<M: fmt::Debug> fmt::Debug for Sessions<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions")
            .field("machine", &self.machine)
            .field("sessions", &self.table.len())
            .finish_non_exhaustive()
    }
}

fn upgrade_first_format(command: Bytes) -> Bytes {
    Request::decode_first_format(command).encode()
}

fn apply_in_memory<M: StateMachine>(
    machine: &mut M,
    batch: &Batch,
    _: LogId,
    table: &mut Table,
) -> Result<Vec<Bytes>, StateMachineError> {
    let kept = machine.last_applied();
    let responses = match batch.commands.as_slice() {
        [] => Vec::new(),
        commands => machine.apply(commands)?,
    };
    if let Some(kept) = kept.or_else(|| machine.last_applied()) {
        return Err(StateMachineError::new(format!(
            "the machine keeps its state itself (through entry {kept}) and would forget its sessions: \
             implement DurableStateMachine and use Durable::open"
        )));
    }
    batch.settle(table, &responses)?;
    table.take_changed();
    Ok(responses)
}

fn apply_durably<M: DurableSessions>(
    machine: &mut M,
    batch: &Batch,
    through: LogId,
    table: &mut Table,
) -> Result<Vec<Bytes>, StateMachineError> {
    let mut records = |responses: &[Bytes]| {
        batch.settle(table, responses)?;
        let changed = table.take_changed();
        changed
            .into_iter()
            .map(|id| saved::record(table, id))
            .collect()
    };
    let records: &mut RecordsOf<'_> = &mut records;
    machine.apply_with_sessions(&batch.commands, through, records)
}

fn advance_durably<M: DurableSessions>(
    machine: &mut M,
    through: LogId,
) -> Result<(), StateMachineError> {
    if machine.last_applied() != Some(through) {
        machine.apply_with_sessions(&[], through, &mut |_| Ok(Vec::new()))?;
    }
    Ok(())
}

fn restore_durably<M: DurableSessions>(
    machine: &mut M,
    meta: &SnapshotMeta,
    from: &mut dyn Read,
    table: &Table,
) -> Result<(), StateMachineError> {
    machine.restore_with_sessions(meta, from, &saved::records(table)?)
}
