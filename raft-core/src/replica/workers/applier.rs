//! Applies committed entries to the state machine: on the apply thread, or in place for machines that never
//! block.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;

use super::jobs::{Frozen, Job, OpenRestore, Progress, Replaced};
use super::load_progress::SnapshotLoad;
use super::replacing::make_snapshot;
use super::spooling::Spooling;
use super::trial::{SharedLog, Staged, Trial, TrialRequest};
use crate::checkpoint::store::NodeSnapshots;
use crate::checkpoint::stub::{Spooled, store_error};
use crate::consensus::{Backup, Fault, Gathered, Gathering};
use crate::entry::build_id::BuildId;
use crate::entry::kind::EntryKind;
use crate::entry::{Entry, Payload};
use crate::id::{ChainLink, GroupId, LogId, LogIndex};
use crate::membership::Membership;
use crate::replica::api::error::{StopReason, panic_message};
use crate::restoration::{Restoration, Unfinished};
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::state_machine::ownership::Ownership;
use crate::state_machine::{
    CommandVersions, Committed, Fuse, RestoreCheck, SnapshotView, StateMachine, StateMachineError,
};
use crate::store::{LogReader, SnapshotStore, StoreError};
use crate::time::ClusterTime;

/// The state machine, with its position in the log.
pub struct Applier {
    machine: Box<dyn StateMachine>,
    /// Names the machine in the log of a host.
    pub(crate) group: GroupId,
    /// How far the machine is.
    pub position: Position,
    pub(crate) snapshots: Arc<dyn SnapshotStore>,
    /// The log, from which the chunks of a backup are read.
    log: SharedLog,
    pub(super) gathering: Gathering,
    /// Whether the machine has a directory for checkpoints.
    has_directory: bool,
    /// The trial that one of the current jobs has requested.
    trial: Option<Box<TrialRequest>>,
    /// Set if a backup that is a checkpoint is moved out of the log while it arrives.
    spools: Option<Arc<NodeSnapshots>>,
    spooling: Option<Box<Spooling>>,
    /// Whether a requested snapshot has to wait for the end of a restoration.
    pub(crate) is_delayed: bool,
    /// Whether a placeholder is enough for that snapshot.
    pub(super) is_for_purge: bool,
    /// That snapshot also waits until this index is applied.
    pub(super) first_snapshot: LogIndex,
    /// Set until a machine in memory has the first state of its group.
    pub(super) beginning: Option<Box<Beginning>>,
    /// Set if the machine's database may be older than the replica.
    pub(crate) ownership: Option<Arc<Ownership>>,
    /// Whether a later state has replaced a backup in the log. Nothing is applied until that state is
    /// restored.
    pub(crate) is_overtaken: bool,
    /// Commands for the next call of the machine.
    batch: Vec<Committed>,
    /// No entry after this index has changed the state.
    changed_at: LogIndex,
    /// The last command that the machine has stored itself, if the log that contained it is lost. Earlier
    /// commands are skipped when they come again.
    pub(crate) kept: Option<LogId>,
    /// The last entry that the log had when the replica started.
    pub(crate) log_end_at_start: LogId,
    /// The latest version of commands that the machine knows.
    pub(crate) command_version: u16,
    /// The build of this process, if it is known.
    pub(crate) build: Option<BuildId>,
    /// Whether an entry that the machine cannot understand only halts the applier (`outdated`).
    pub(super) may_wait: bool,
    /// The entry at which it has halted, and the reason, for people.
    pub(crate) unknown_entry: Option<Box<str>>,
}

/// The time before a machine has the first state of its group.
#[derive(Debug, Default)]
pub(super) struct Beginning {
    /// The parts so far of a state that has several.
    pub(super) gathered: Vec<u8>,
    /// The entry with the last of those parts, or zero.
    pub(super) gathered_through: LogIndex,
}

/// The position of the state machine's state. The header of its next snapshot says the same.
#[derive(Clone, Debug, Default)]
pub struct Position {
    /// The last applied entry, which may be a command or one of Raft's own entries.
    pub last: ChainLink,
    /// The time of that entry.
    pub time: ClusterTime,
    /// The version of commands that a machine must know to continue from there.
    pub command_version: u16,
    /// The membership in force at that entry, with its own entry.
    pub membership: Option<(LogId, Arc<Membership>)>,
}

impl Position {
    /// The position right after a snapshot.
    pub fn after(header: &SnapshotHeader) -> Self {
        Self {
            last: header.last,
            time: header.time,
            command_version: header.command_version,
            membership: Some((header.membership_at, Arc::clone(&header.membership))),
        }
    }

    /// Advances to the next entry.
    pub(crate) fn advance(&mut self, entry: &Entry) {
        self.last = entry.link();
        self.time = entry.time();
        self.command_version = entry.command_version();
        if let Payload::Membership { membership, .. } = entry.payload() {
            self.membership = Some((entry.id(), Arc::clone(membership)));
        }
    }

    pub(crate) fn header(&self) -> Option<SnapshotHeader> {
        let (membership_at, membership) = self.membership.clone()?;
        Some(SnapshotHeader {
            last: self.last,
            time: self.time,
            membership,
            membership_at,
            command_version: self.command_version,
        })
    }
}

impl Applier {
    /// `gathering` has seen the entries between the machine's last snapshot and `position`.
    pub fn new(
        machine: Box<dyn StateMachine>,
        (position, gathering): (Position, Gathering),
        snapshots: Arc<dyn SnapshotStore>,
        log: Box<dyn LogReader>,
    ) -> Self {
        Self {
            machine,
            group: GroupId::default(),
            changed_at: position.last.id.index,
            position,
            snapshots,
            log: SharedLog::new(log),
            gathering,
            has_directory: false,
            trial: None,
            spools: None,
            spooling: None,
            is_delayed: false,
            is_for_purge: false,
            first_snapshot: LogIndex::ZERO,
            beginning: None,
            ownership: None,
            is_overtaken: false,
            batch: Vec::new(),
            kept: None,
            log_end_at_start: LogId::ORIGIN,
            build: None,
            may_wait: false,
            unknown_entry: None,
            command_version: 0,
        }
    }

    /// Skips entries that the machine has applied already. Used if the stores were rebuilt under a machine
    /// that has applied everything through `kept`.
    pub(crate) fn pass_over(&mut self, kept: Option<LogId>) {
        self.kept = kept;
    }

    /// Spools backups, if the machine has a directory and a thread for that. `resumed` is the restore within which
    /// the node's snapshot ends, with the index of that end.
    pub(crate) fn spool_into(
        &mut self,
        snapshots: &Arc<NodeSnapshots>,
        resumed: Option<(Spooled, LogIndex)>,
    ) {
        self.has_directory = snapshots.has_directory();
        let spools = self.has_directory && self.may_block();
        self.spools = spools.then(|| Arc::clone(snapshots));
        let resume = |(it, last)| Box::new(Spooling::resume(Arc::clone(snapshots), &it, last));
        // If the machine is past the restore's end, the spool may have become a snapshot.
        self.spooling = resumed.map(resume).filter(|it| it.is_open(&self.gathering));
    }

    /// Whether a backup of a checkpoint leaves the log while it is restored, and so needs room only once.
    pub(crate) fn spools(&self) -> bool {
        self.spools.is_some()
    }

    /// Whether the machine needs a thread of its own.
    pub(crate) fn may_block(&self) -> bool {
        self.machine.may_block()
    }

    /// The machine's check of a backup.
    pub(crate) fn restore_check(&mut self) -> Result<Option<RestoreCheck>, StopReason> {
        self.call(|machine| Ok(machine.restore_check()))
    }

    /// Whether the last applied entry is part of a restoration that has not ended.
    pub fn is_within_restoration(&self) -> bool {
        self.gathering.is_open()
    }

    /// Whether no snapshot may be taken at the moment.
    pub fn holds_snapshots_up(&self) -> bool {
        self.is_overtaken || self.gathering.is_open() || self.is_within_first_state()
    }

    /// Does the jobs in order. Adjacent commands are applied in one call.
    ///
    /// # Errors
    /// The reason to stop: the machine or a store has failed.
    pub fn perform(&mut self, jobs: impl IntoIterator<Item = Job>) -> Result<Progress, StopReason> {
        let mut progress = Progress::default();
        for job in jobs {
            if self.is_outdated() {
                Self::decline(job, &mut progress);
            } else if let Err(reason) = self.do_job(job, &mut progress) {
                self.halt_or_fail(reason, &mut progress)?;
            }
        }

        if let Err(reason) = self.flush(&mut progress) {
            self.halt_or_fail(reason, &mut progress)?;
        }
        progress.time = self.position.time;

        if let Some(restore) = self.gathering.open {
            progress.open_restore = Some(Box::new(OpenRestore {
                restore,
                trial: self.prepare_trial(restore)?,
                needed_bytes: self.restore_needs(restore),
            }));
        }
        Ok(progress)
    }

    #[inline]
    fn do_job(&mut self, job: Job, progress: &mut Progress) -> Result<(), StopReason> {
        match job {
            Job::Apply(entries) => self.take(&entries, progress)?,
            Job::End(entry) => self.take(&[entry], progress)?,
            Job::Restore(meta) => {
                self.flush(progress)?;
                progress.through = Some(self.restore(&meta)?);
                progress.restored += 1;
                self.freeze_delayed(progress)?;
            }
            Job::LocateState => progress.is_on_disk = Some(self.is_on_disk()?),
            Job::PrepareTrial(request) => self.trial = Some(request),
            Job::FreezeForMember(to) => self.freeze_for_member(*to, progress)?,
            Job::Measure(founding) => self.measure(founding, progress)?,
            Job::Adopt => self.adopt()?,
            Job::ProbeDigest => self.probe_digest(progress)?,
            Job::FreezeCopy => self.freeze_copy(progress)?,
            Job::DigestSnapshot => self.digest_snapshot(progress)?,
            Job::TakeSnapshot | Job::SnapshotForPurge => {
                self.is_for_purge = matches!(job, Job::SnapshotForPurge);
                self.is_delayed = true;
                self.freeze_delayed(progress)?;
                progress.is_delayed = self.is_delayed;
            }
        }
        Ok(())
    }

    #[cold]
    pub(crate) fn is_on_disk(&mut self) -> Result<bool, StopReason> {
        Ok(self.has_directory
            || self
                .restore_check()?
                .is_some_and(|check| check.capabilities.is_on_disk)
            || self.call(|machine| Ok(machine.last_applied()))?.is_some())
    }

    /// The trial of `restore`, if one was requested. Blocks only if the machine may.
    fn prepare_trial(&mut self, restore: Unfinished) -> Result<Option<Box<Trial>>, StopReason> {
        let Some(request) = self.trial.take().filter(|it| it.begin == restore.begin) else {
            return Ok(None);
        };

        let check = self.restore_check()?;
        // Besides the snapshot: a new database, which may pass through the journal of the old one.
        let copies = match (self.has_directory, self.is_on_disk()?) {
            (true, _) => 2,
            (false, true) => 3,
            (false, false) => 1,
        };

        let last = self.position.last.id.index;
        let spooled = match &mut self.spooling {
            Some(spooling) => spooling.staged(&mut self.log, last.next()),
            None => Ok(None),
        };
        let in_log = || Staged {
            data: self.log.chunks(restore, last),
            switch_bytes: restore.expected.size.saturating_mul(copies),
        };

        Ok(Some(Box::new(Trial {
            request: *request,
            staged: spooled.map(|spooled| spooled.unwrap_or_else(in_log)),
            check,
            snapshots: Arc::clone(&self.snapshots),
        })))
    }

    /// The rest of a checkpoint goes to its spool. Any other backup is completed in the log, and then copied.
    fn restore_needs(&self, restore: Unfinished) -> u64 {
        let whole = restore.expected.size;
        let spooled = match &self.spooling {
            Some(spooling) => spooling.lacks(),
            None => self.spools.as_ref().map(|_| whole),
        };
        let rest = whole.saturating_sub(restore.gathered.size);
        spooled.unwrap_or(rest.saturating_add(whole))
    }

    /// Replaces the machine's state by a snapshot from this node's store. May block.
    ///
    /// # Errors
    /// The reason to stop: the snapshot or the machine has failed.
    pub fn restore(&mut self, meta: &SnapshotMeta) -> Result<LogId, StopReason> {
        self.must_know(meta.header.command_version, meta.id())?;
        self.enter_group(&meta.header.membership)?;
        let store = Arc::clone(&self.snapshots);
        let unreadable = |error| StopReason::Store(Arc::new(error));
        // A machine on disk that ignored the corruption would keep a part of the state for good. A checkpoint verifies itself.
        if !self.has_directory && self.is_on_disk()? {
            open(store.as_ref(), meta, true).map_err(unreadable)?;
        }
        let (meta, data) = store.open(meta.id()).map_err(unreadable)?;

        let mut data = SnapshotLoad::begin(self.group, &meta, data);
        let restored =
            self.call(|machine| Fuse::new(&mut data).lend(|from| machine.restore(&meta, from)));
        // The machine may have failed because its snapshot is damaged.
        restored.map_err(|reason| match open(store.as_ref(), &meta, true) {
            Err(error) if error.is_damage() => StopReason::Store(Arc::new(error)),
            Ok(()) | Err(_) => reason,
        })?;
        data.end();

        self.kept = None;
        self.beginning = None;
        self.changed_at = meta.id().index;
        self.position = Position::after(&meta.header);
        // No snapshot with a state ends within a restoration.
        self.gathering = Gathering::default();
        self.drop_stale_spool();
        self.is_overtaken = false;
        self.tell_membership()?;
        Ok(meta.id())
    }

    /// Tells the machine the membership in force.
    pub(crate) fn tell_membership(&mut self) -> Result<(), StopReason> {
        let Some((at, membership)) = self.position.membership.clone() else {
            return Ok(());
        };
        self.enter_group(&membership)?;
        self.call(|machine| {
            machine.membership_changed(at, &membership);
            Ok(())
        })
    }

    /// Fails if the machine's database belongs to a different group than this membership.
    fn enter_group(&self, membership: &Membership) -> Result<(), StopReason> {
        match &self.ownership {
            Some(ownership) => ownership.enter(membership.founding()).map_err(failed),
            None => Ok(()),
        }
    }

    fn take(&mut self, entries: &[Entry], progress: &mut Progress) -> Result<(), StopReason> {
        for entry in entries {
            if self.is_overtaken {
                return Ok(());
            }
            if !entry.follows(self.position.last) {
                let (next, applied) = (entry.id(), self.position.last.id);
                return Err(StopReason::Fault(Fault::OutOfOrder { next, applied }));
            }
            self.must_know(entry.command_version(), entry.id())?;

            match self.gathering.take(entry) {
                Gathered::Other => self.take_one(entry, entries, progress)?,
                Gathered::Part => {
                    self.pass(entry, "", progress)?;
                    self.spool(entry, progress)?;
                }
                Gathered::Incomplete(reason) => self.pass(entry, reason, progress)?,
                // A jump needs its snapshot, whatever the machine has.
                Gathered::Whole(_) if entry.landing().is_none() && self.has_kept(entry)? => {
                    self.pass(entry, "", progress)?;
                }
                Gathered::Whole(backup) => {
                    self.flush(progress)?;
                    self.replace(entry, &backup, progress)?;
                }
            }

            self.drop_stale_spool();
            self.freeze_delayed(progress)?;
        }

        self.end_beginning_if_passed();
        Ok(())
    }

    /// Moves the chunk in `entry`, if it has one, to the spool. May block.
    fn spool(&mut self, entry: &Entry, progress: &mut Progress) -> Result<(), StopReason> {
        let (Some(restore), Some(Restoration::Chunk { offset, data, .. })) =
            (self.gathering.open, entry.payload().as_restoration())
        else {
            return Ok(());
        };

        let begin = |snapshots| Box::new(Spooling::begin(snapshots, restore));
        let spools = self.spools.clone().filter(|_| !self.is_ahead());
        let Some(mut spooling) = self.spooling.take().or_else(|| spools.map(begin)) else {
            return Ok(());
        };

        if let Err(error) = spooling.add(&mut self.log, entry.index(), *offset, data) {
            tracing::debug!(%error, "a chunk of the backup stays in the log for now");
        }

        if data.is_empty() && self.is_delayed && !spooling.has_no_placeholders {
            if let Some(frozen) = spooling.frozen.take() {
                self.is_delayed = false;
                progress.frozen.push(Some(frozen));
            } else if let Some(spooled) = spooling.persist(restore)
                && let Some(header) = self.prepare_snapshot()?
            {
                let view = self.view_for_purge(&header)?;
                let view = view.filter(SnapshotView::is_placeholder);
                spooling.has_no_placeholders = view.is_none();
                spooling.frozen = view.map(|view| (header, view.within(spooled)));
            }
        }

        self.spooling = Some(spooling);
        Ok(())
    }

    /// Removes the spool of a restore that is over, and has not become the state.
    fn drop_stale_spool(&mut self) {
        if let Some(stale) = self.spooling.take_if(|it| !it.is_open(&self.gathering)) {
            stale.give_up();
        }
    }

    /// Takes an entry that changes no state, and answers its proposer. For a part of a restore, a `response` that is not
    /// empty says why the restore cannot complete.
    fn pass(
        &mut self,
        entry: &Entry,
        response: &'static str,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        self.flush(progress)?;
        self.position.advance(entry);
        progress.through = Some(entry.id());
        let response = Bytes::from_static(response.as_bytes());
        progress.responses.push((entry.id(), response));
        Ok(())
    }

    /// Applies the entry `end`, from which on `backup` is the state. May block.
    fn replace(
        &mut self,
        end: &Entry,
        backup: &Backup,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        let mut position = self.position.clone();
        position.advance(end);
        position.last = end.landing().unwrap_or(position.last);
        let jumps_after = end.landing().map(|_| self.changed_at);
        let header = position.header().ok_or_else(|| {
            let text = format!("entry {} comes before every membership", end.id());
            failed(StateMachineError::new(text))
        })?;

        let log = &mut self.log;
        let snapshots = self.snapshots.as_ref();
        let spooling = self.spooling.as_mut();
        let spooled = spooling.map(|it| it.finish(log, &header, end.index()));
        let made = spooled.and_then(Result::transpose);

        match made.unwrap_or_else(|| make_snapshot(log, snapshots, &header, backup, end.index())) {
            Ok(meta) => {
                self.spooling = None;
                progress.through = Some(self.restore(&meta)?);
                progress.responses.push((end.id(), Bytes::new()));
                let ends_delay = std::mem::take(&mut self.is_delayed);
                progress.replaced.push(Replaced {
                    meta,
                    ends_delay,
                    jumps_after,
                });
                Ok(())
            }
            // A leader has sent a later state, which will be given to the machine. Until then the machine
            // lacks this backup, and must not apply further entries.
            Err(StoreError::Purged { .. }) => {
                self.is_overtaken = true;
                Ok(())
            }
            Err(error) => Err(StopReason::Store(Arc::new(error))),
        }
    }

    /// Takes `entry`, which is one of `entries` and belongs to no restore.
    fn take_one(
        &mut self,
        entry: &Entry,
        entries: &[Entry],
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        self.position.advance(entry);
        progress.through = Some(entry.id());
        match EntryKind::of(entry) {
            EntryKind::Blank | EntryKind::Restore(_) | EntryKind::Unknown => {}
            EntryKind::Command(_) | EntryKind::FirstState(_) if self.has_kept(entry)? => {
                self.changed_at = entry.index();
            }
            EntryKind::FirstState(part) => {
                self.changed_at = entry.index();
                self.take_first_state(&part, entry, progress)?;
            }
            EntryKind::Command(command) => {
                let (id, time, mut command) = (entry.id(), entry.time(), command.clone());
                if entry.is_of_first_format() {
                    command = self.call(|machine| Ok(machine.upgrade_first_format(command)))?;
                }
                if self.batch.is_empty() {
                    // The buffer stays, and most groups of a host apply one command at a time.
                    self.batch.reserve_exact(1);
                }
                self.batch.push(Committed { id, time, command });
            }
            EntryKind::Membership(_) => {
                self.flush(progress)?;
                self.tell_membership()?;
            }
            EntryKind::Verification(step) => {
                self.pass(entry, "", progress)?;
                self.take_verification(step, entry, entries, progress)?;
            }
        }
        Ok(())
    }

    /// Whether the machine has applied this command before the log was lost.
    fn has_kept(&mut self, entry: &Entry) -> Result<bool, StopReason> {
        let Some(kept) = self.kept else {
            return Ok(false);
        };
        if entry.index() == kept.index && entry.id() != kept {
            let text = format!("it has applied {kept}, and the group has {}", entry.id());
            return Err(failed(StateMachineError::new(text)));
        }
        Ok(entry.index() <= kept.index)
    }

    /// Applies the collected commands.
    pub(super) fn flush(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        let (Some(first), Some(last)) = (self.batch.first(), self.batch.last()) else {
            return Ok(());
        };
        self.changed_at = last.id.index;
        let first = progress
            .commands
            .as_ref()
            .map_or(first.id.index, |earlier| *earlier.start());
        progress.commands = Some(first..=last.id.index);

        let mut batch = std::mem::take(&mut self.batch);
        let responses = self
            .call(|machine| machine.apply(&batch))
            .inspect_err(|_| progress.through = batch.first().map(entry_before))?;
        if responses.len() != batch.len() {
            let text = format!(
                "apply returned {} responses to {} commands; it must return one for each",
                responses.len(),
                batch.len()
            );
            return Err(failed(StateMachineError::new(text)));
        }
        let ids = batch.drain(..).map(|committed| committed.id);
        progress.responses.extend(ids.zip(responses));
        self.batch = batch;
        Ok(())
    }

    /// Takes the requested snapshot, unless it would end within a restoration.
    fn freeze_delayed(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        if self.is_delayed
            && !self.holds_snapshots_up()
            && self.position.last.id.index >= self.first_snapshot
        {
            self.flush(progress)?;
            self.is_delayed = false;
            progress.frozen.push(self.freeze()?);
        }
        Ok(())
    }

    fn freeze(&mut self) -> Result<Option<Frozen>, StopReason> {
        let Some(header) = self.prepare_snapshot()? else {
            return Ok(None);
        };
        if self.is_for_purge
            && let Some(view) = self.view_for_purge(&header)?
        {
            return Ok(Some((header, view)));
        }
        let view = match self.call(StateMachine::snapshot)? {
            view if view.is_placeholder() => {
                SnapshotView::declined("only snapshot_for_purge may return a placeholder")
            }
            view => view,
        };
        Ok(Some((header, view)))
    }

    /// Tells the machine its position, and returns the header of a snapshot there, if it can take one.
    pub(super) fn prepare_snapshot(&mut self) -> Result<Option<SnapshotHeader>, StopReason> {
        let Some(header) = self.position.header().filter(|_| !self.is_ahead()) else {
            return Ok(None);
        };
        self.call(|machine| machine.advance_to(header.last.id))?;
        Ok(Some(header))
    }

    /// `None` if the machine reports an earlier entry, and so would not start from its own placeholder.
    fn view_for_purge(&mut self, at: &SnapshotHeader) -> Result<Option<SnapshotView>, StopReason> {
        let view = self.call(StateMachine::snapshot_for_purge)?;
        let is_usable = !view.is_placeholder()
            || self.call(|machine| Ok(machine.last_applied()))? == Some(at.last.id);
        Ok(is_usable.then_some(view))
    }

    /// Whether the machine's state is later than the position.
    pub(super) fn is_ahead(&self) -> bool {
        let position = self.position.last.id.index;
        self.kept.is_some_and(|kept| position < kept.index)
    }

    /// Calls the machine. A panic counts as a failure of the machine, so that the node's thread can still
    /// answer all callers.
    pub(crate) fn call<T>(
        &mut self,
        call: impl FnOnce(&mut dyn StateMachine) -> Result<T, StateMachineError>,
    ) -> Result<T, StopReason> {
        // The machine is never called again after a panic, so half-changed state is not used.
        let outcome = catch_unwind(AssertUnwindSafe(|| call(self.machine.as_mut())));
        outcome
            .unwrap_or_else(|panic| {
                let text = format!("it panicked: {}", panic_message(panic.as_ref()));
                Err(StateMachineError::new(text))
            })
            .map_err(failed)
    }

    /// Asks the machine for its kind, and which commands it knows. From then on it gets no entry that needs
    /// a later version.
    pub(crate) fn learn_versions(&mut self) -> Result<CommandVersions, StopReason> {
        let versions =
            self.call(|machine| Ok(machine.command_versions().of_kind(machine.backup_kind())))?;
        self.command_version = versions.latest();
        Ok(versions)
    }

    /// Stops the node at such an entry. If the machine skipped it, its state would differ from that of the
    /// others.
    pub(crate) fn must_know(&self, needed: u16, entry: LogId) -> Result<(), StopReason> {
        let known = self.command_version;
        match needed > known && !self.machine.is_stand_in() {
            true => Err(StopReason::ProgramTooOld {
                entry,
                needed,
                known,
            }),
            false => Ok(()),
        }
    }
}

/// Opens a snapshot. If `data` is true, also reads it to its end, to know that it is intact.
pub(crate) fn open(
    snapshots: &dyn SnapshotStore,
    meta: &SnapshotMeta,
    data: bool,
) -> Result<(), StoreError> {
    let (_, mut reader) = snapshots.open(meta.id())?;
    if !data {
        return Ok(());
    }
    let read = io::copy(&mut reader, &mut io::sink()).map(drop);
    read.map_err(|error| store_error(meta, "read", error))
}

/// The position before a command. It has the command's term, which is committed and so supersedes every earlier one too.
fn entry_before(command: &Committed) -> LogId {
    LogId::new(command.id.term, command.id.index.previous())
}

pub(super) fn failed(error: StateMachineError) -> StopReason {
    StopReason::StateMachine(Arc::new(error))
}

impl fmt::Debug for Applier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applier")
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    use parking_lot::Mutex;

    use crate::entry::Proposal;
    use crate::id::{LogIndex, Term};
    use crate::memory::MemoryStores;
    use crate::restoration::Restoration;
    use crate::state_machine::SnapshotView;
    use crate::store::Stores;

    /// Records every call.
    #[derive(Clone, Default)]
    struct Recorder {
        calls: Arc<Mutex<Vec<String>>>,
    }

    impl Recorder {
        fn note(&self, text: String) {
            self.calls.lock().push(text);
        }
    }

    impl StateMachine for Recorder {
        fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
            let ids: Vec<String> = batch.iter().map(|one| one.id.to_string()).collect();
            self.note(format!("apply {}", ids.join(" ")));
            match batch[0].command.as_ref() {
                b"panic" => panic!("no such thing"),
                b"short" => Ok(Vec::new()),
                _ => Ok(batch.iter().map(|one| one.command.clone()).collect()),
            }
        }

        fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
            self.note("snapshot".into());
            Ok(SnapshotView::of_bytes("state"))
        }

        fn restore(
            &mut self,
            meta: &SnapshotMeta,
            from: &mut dyn Read,
        ) -> Result<(), StateMachineError> {
            let mut state = String::new();
            from.read_to_string(&mut state)?;
            self.note(format!("restore {} {state}", meta.id()));
            Ok(())
        }

        fn membership_changed(&mut self, at: LogId, membership: &Membership) {
            self.note(format!("membership {at} {membership}"));
        }
    }

    fn log(payloads: Vec<Payload>) -> Vec<Entry> {
        let mut last = ChainLink::ORIGIN;
        let place = |payload| {
            let proposal = Proposal::new(payload);
            let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, proposal);
            last = entry.link();
            entry
        };
        payloads.into_iter().map(place).collect()
    }

    fn membership() -> Payload {
        Payload::membership(Membership::of_voters([(1, "a")]).unwrap()).unwrap()
    }

    fn command(text: &'static str) -> Payload {
        Payload::Command(Bytes::from_static(text.as_bytes()))
    }

    fn applier() -> (Applier, Recorder, Arc<dyn SnapshotStore>) {
        applier_on(MemoryStores::new().open())
    }

    fn applier_on(stores: Stores) -> (Applier, Recorder, Arc<dyn SnapshotStore>) {
        let recorder = Recorder::default();
        let snapshots = stores.snapshots;
        let machine = Box::new(recorder.clone());
        let begin = (Position::default(), Gathering::default());
        let log = stores.log.reader().unwrap();
        let applier = Applier::new(machine, begin, Arc::clone(&snapshots), log);
        (applier, recorder, snapshots)
    }

    #[test]
    fn neighbouring_commands_are_one_call_and_memberships_come_between() {
        let (mut applier, recorder, _) = applier();
        let log = log(vec![
            command("a"),
            Payload::Blank,
            command("b"),
            membership(),
            command("c"),
        ]);
        let (first, rest) = log.split_at(1);
        let jobs = [first, rest].map(|part| Job::Apply(part.to_vec().into()));
        let progress = applier.perform(jobs).unwrap();
        assert_eq!(progress.through, Some(log[4].id()));
        let responses: Vec<Bytes> = progress
            .responses
            .into_iter()
            .map(|(_, text)| text)
            .collect();
        assert_eq!(responses, ["a", "b", "c"]);
        let calls = recorder.calls.lock().join("; ");
        assert_eq!(calls, "apply 1.1 3.1; membership 4.1 voters 1; apply 5.1");
    }

    #[test]
    fn a_snapshot_stands_for_exactly_what_was_applied_before_it() {
        let (mut applier, recorder, snapshots) = applier();
        let log = log(vec![membership(), command("a"), command("b")]);
        let jobs = [
            Job::TakeSnapshot,
            Job::Apply(log[..2].to_vec().into()),
            Job::TakeSnapshot,
            Job::Apply(log[2..].to_vec().into()),
        ];
        let mut frozen = applier.perform(jobs).unwrap().frozen;
        let (header, view) = frozen.pop().flatten().unwrap();
        assert!(frozen.pop().unwrap().is_none(), "nothing was applied yet");
        assert_eq!(
            (header.last, header.membership_at),
            (log[1].link(), log[0].id())
        );
        let mut sink = snapshots.create(&header).unwrap();
        view.write(&mut sink).unwrap();
        sink.flush().unwrap();
        let meta = sink.finish().unwrap();
        let progress = applier.perform([Job::Restore(meta)]).unwrap();
        assert_eq!(progress.through, Some(log[1].id()));
        let calls = recorder.calls.lock();
        assert_eq!(calls[calls.len() - 2], "restore 2.1 state");
        assert_eq!(calls[calls.len() - 1], "membership 1.1 voters 1");
    }

    /// The leader has sent a later snapshot meanwhile, and the log was purged.
    #[test]
    fn no_command_is_applied_after_a_backup_whose_pieces_were_purged() {
        let (text, begin) = (Bytes::from_static(b"state"), LogIndex::new(2));
        let parts = [
            Restoration::Begin {
                size: text.len() as u64,
                checksum: crc32c::crc32c(&text),
            },
            Restoration::Chunk {
                begin,
                offset: 0,
                data: text,
            },
            Restoration::End {
                begin,
                time: ClusterTime::ZERO,
            },
        ];
        let mut payloads = vec![membership()];
        payloads.extend(parts.iter().map(Payload::restoration));
        payloads.push(command("after"));
        let log = log(payloads);
        let mut stores = MemoryStores::new().open();
        stores.log.append(&log).unwrap();
        stores.log.purge_prefix(log[3].link()).unwrap();
        let (mut applier, recorder, _) = applier_on(stores);
        let progress = applier.perform([Job::Apply(log.clone().into())]).unwrap();
        assert_eq!(progress.through, Some(log[2].id()));
        let calls = recorder.calls.lock();
        assert_eq!(*calls, ["membership 1.1 voters 1"]);
    }

    #[test]
    fn a_panic_and_a_missing_response_are_failures_of_the_machine() {
        for text in ["panic", "short"] {
            let (mut applier, _, _) = applier();
            let jobs = [Job::Apply(log(vec![command(text)]).into())];
            let reason = applier.perform(jobs).unwrap_err();
            assert!(matches!(reason, StopReason::StateMachine(_)), "{reason}");
        }
    }
}
