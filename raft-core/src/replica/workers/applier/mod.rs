//! The only caller of the state machine. It performs the replica's [jobs](super::jobs) in order: on
//! the apply thread, or on the event loop for a state machine that never blocks.
//!
//! `entries` is the path of an ordinary command. The other files have the rarer jobs. To *freeze*
//! the state is to take a point-in-time view of it, which is written out later.

mod backups;
mod beginning;
pub(crate) mod copying;
mod entries;
pub(crate) mod first_state;
mod outdated;
mod position;
mod snapshots;
#[cfg(test)]
mod tests;
mod unstored;
mod verifying;

pub use position::Position;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::{fmt, io};

use super::jobs::{Job, OpenRestore, Progress};
use super::spooling::Spooling;
use super::trial::{SharedLog, TrialRequest};
use crate::checkpoint::store::NodeSnapshots;
use crate::checkpoint::stub::store_error;
use crate::consensus::Gathering;
use crate::entry::build_id::BuildId;
use crate::id::{GroupId, LogId, LogIndex};
use crate::membership::Membership;
use crate::replica::api::error::{StopReason, panic_message};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::ownership::Ownership;
use crate::state_machine::{CommandVersions, Committed, StateMachine, StateMachineError};
use crate::store::{LogReader, SnapshotStore, StoreError};

/// The state machine, with its position in the log.
pub struct Applier {
    machine: Box<dyn StateMachine>,
    /// The group, for a host's log messages.
    pub(crate) group: GroupId,
    /// How far the state machine has applied the log.
    pub position: Position,
    pub(crate) snapshots: Arc<dyn SnapshotStore>,
    /// The log, from which the chunks of a backup are read.
    log: SharedLog,
    /// Tracks the backup that is being restored through the log, if there is one.
    pub(super) gathering: Gathering,
    /// Whether the machine has a directory for checkpoints.
    has_directory: bool,
    /// A pending request to check that a received backup loads, without changing the state (see
    /// `workers/trial.rs`).
    trial: Option<Box<TrialRequest>>,
    /// The store in which backups are spooled: moved out of the log while they arrive (see
    /// `workers/spooling.rs`). `None` if this state machine cannot spool.
    spools: Option<Arc<NodeSnapshots>>,
    /// The progress of spooling the backup that is being restored.
    spooling: Option<Box<Spooling>>,
    /// Whether a snapshot was requested and is not frozen yet. It waits until `first_snapshot` is
    /// applied, and while a backup restore is unfinished, `is_overtaken` is set, or the first state
    /// has arrived only in part.
    pub(crate) is_delayed: bool,
    /// Whether the requested snapshot only serves to purge the log, so that a durable state machine
    /// may record just its position (a *placeholder* snapshot).
    pub(super) is_for_purge: bool,
    /// No requested snapshot is frozen before this index is applied. Zero unless the state
    /// machine's database was adopted as the group's first state.
    pub(super) first_snapshot: LogIndex,
    /// The parts of the group's first state (its state before any command, see `beginning`) that
    /// were received so far, while that state arrives in several entries. Otherwise `None`.
    pub(super) beginning: Option<Box<Beginning>>,
    /// Checks that a user's database belongs to this replica and group, because the database may be
    /// older than the replica. `None` for any other state machine.
    pub(crate) ownership: Option<Arc<Ownership>>,
    /// Whether a later snapshot from the leader has replaced a backup's chunks in the log before
    /// they could be loaded. Nothing is applied until that snapshot is restored.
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
    /// Whether an entry that the state machine cannot understand makes the applier halt and wait
    /// for an upgrade, instead of stopping the node (see `outdated`).
    pub(super) may_wait: bool,
    /// Set once the applier has halted: a message that names the entry and the reason.
    pub(crate) unknown_entry: Option<Box<str>>,
}

/// The parts of the group's first state, while they arrive in the log.
#[derive(Debug, Default)]
pub(super) struct Beginning {
    /// The concatenated data of the parts so far.
    pub(super) gathered: Vec<u8>,
    /// The entry with the last of those parts, or zero.
    pub(super) gathered_through: LogIndex,
}

impl Applier {
    /// Creates an applier for a state machine at `position`. `gathering` must have seen the entries
    /// between the machine's last snapshot and `position`.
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

    /// Whether the machine needs a thread of its own.
    pub(crate) fn may_block(&self) -> bool {
        self.machine.may_block()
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

    /// Whether the state machine has already applied entries beyond `position`, because it has
    /// survived the loss of the log.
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

    /// Fails if `entry` needs a later command version than the state machine knows. Skipping it
    /// would make this member diverge.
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
