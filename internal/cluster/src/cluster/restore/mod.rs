//! The cluster's side of restoring many groups from backups.
//!
//! No client may see a group that is empty or half restored, even if the operator's command dies.
//! So the directory records the progress. The command has the backups, and drives these steps:
//!
//! 1. It begins the restore, reserves every group, and seals the list.
//! 2. For each group, `prepare` makes sure that it exists and can commit. Its leader then takes the
//!    backup in `load`, which ends the reservation.
//! 3. It ends the restore.
//!
//! A later command finds an interrupted restore by its key, and continues with the remaining
//! groups.

mod commit;
mod load;
mod peers;
mod prepare;
mod set_aside;

use futures_util::future::BoxFuture;
use raft_base::erased::join_all;
use raft_core::Node;
use raft_core::id::{GroupId, LogId};

use self::commit::{commit, ready};
pub(super) use self::peers::answer;
use self::set_aside::set_aside;
use super::creation::check_label;
use super::errors::{invalid, rejected};
use super::local::LocalContext;
use super::reserved;
use super::state::{
    Command, DirectoryData, Lineage, ReservationChange, ReservationStage, RestoreChange,
    RestoreEntry,
};
use crate::api::Problem;
use crate::api::directory::GroupRecord;
use crate::api::restore::{
    NewRestore, PendingGroup, RESERVATIONS_PER_REQUEST_MAX, RestoreReport, RestoreStep,
    RestoreTarget, Subject,
};

const TEXT_BYTES_MAX: usize = 4_096;

/// The restores in a cluster directory. Each call makes one attempt, and may be repeated after the status 503.
#[derive(Clone, Copy)]
pub struct Restores<'a> {
    local: &'a LocalContext,
}

impl<'a> Restores<'a> {
    pub(super) fn new(local: &'a LocalContext) -> Self {
        Self { local }
    }

    /// Whether the name is reserved, according to this host's copy.
    pub fn has_name(self, name: &str) -> bool {
        reserved::check_name(self.local, name).is_err()
    }

    /// The group of a reserved name, if it exists already. For operators only: clients must not get
    /// it.
    pub fn group_of(self, name: &str) -> Option<GroupRecord> {
        let copy = self.local.copy()?;
        let state = copy.read();
        let (id, _) = state.claims(name).next_back()?;
        state.record(id).filter(|it| it.is_restoring)
    }

    /// A page of the reserved groups in this host's copy, including those that do not exist yet. Empty after the last one.
    pub fn reserved_after(self, after: Option<&Subject>) -> Vec<(Subject, GroupRecord)> {
        reserved::page(self.local, after)
    }

    /// Checks that a group may serve clients. This needs no I/O.
    ///
    /// # Errors
    /// Status 503 if this host's copy has the group as reserved.
    pub fn check(self, group: GroupId) -> Result<(), Problem> {
        reserved::check_group(self.local, group.get())
    }

    /// Whether a restore has created the group and no client has used it yet, according to this
    /// host's copy.
    pub fn awaits_first_state(self, group: GroupId) -> bool {
        reserved::awaits_first_state(self.local, group.get()) == Some(true)
    }

    /// The log index of a group's last restore, in this host's copy.
    pub fn restored_at(self, group: GroupId) -> Option<u64> {
        let copy = self.local.copy()?;
        let state = copy.read();
        let holder = state.holder(&Subject::Id(group.get()))?;
        Some(state.restores.last_restore(holder.lineage)?.index)
    }

    /// A number that changes with each step of any restore.
    pub fn revision(self) -> u64 {
        self.local
            .copy()
            .map_or(0, |it| it.read().restores.revision)
    }

    /// All restores that have not ended.
    ///
    /// # Errors
    /// Status 503 if the directory is not ready.
    pub async fn list(self) -> Result<Vec<RestoreReport>, Problem> {
        ready(self.local).await?;
        Ok(reserved::reports(self.local))
    }

    /// Begins a restore, or returns the one that has the same key.
    ///
    /// # Errors
    /// Status 409 if a different restore is in the way, or a host has not reported its version.
    pub async fn begin(self, new: NewRestore) -> Result<RestoreReport, Problem> {
        let is_valid =
            |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
        if !is_valid(&new.key) || !is_valid(&new.command) {
            return Err(invalid(&format!(
                "the key and the command of a restore must have at most {TEXT_BYTES_MAX} bytes, and no control characters"
            )));
        }

        let entry = RestoreEntry {
            key: new.key.clone(),
            command: new.command,
            is_whole: new.is_whole,
            is_sealed: false,
            done: 0,
            active_at: self.local.environment.date(),
        };
        commit(self.local, vec![RestoreChange::Begin(entry)]).await?;

        reserved::reports(self.local)
            .into_iter()
            .find(|it| it.key == new.key)
            .ok_or_else(|| rejected(&"a different command has ended the restore meanwhile"))
    }

    /// A page of the groups that a restore has yet to load, without the first `skip`. Empty after
    /// the last one.
    ///
    /// # Errors
    /// Status 503 if the directory is not ready.
    pub async fn pending(self, restore: u64, skip: usize) -> Result<Vec<PendingGroup>, Problem> {
        let current = ready(self.local).await?;
        let state = current.copy.read();

        Ok(state
            .restores
            .reservations
            .iter()
            .filter(|(_, it)| it.restore == restore)
            .skip(skip)
            .take(RESERVATIONS_PER_REQUEST_MAX)
            .map(|(subject, it)| PendingGroup {
                subject: subject.clone(),
                backup_time: it.backup_time,
            })
            .collect())
    }

    /// Returns the live group to load the backup into. Creates the group if there is none, and
    /// replaces it if its replicas have stopped. The record is not
    /// [restoring](GroupRecord::is_restoring) if an upload has already succeeded.
    ///
    /// # Errors
    /// Status 409 if the restore was cancelled, or a different one has reserved the group.
    pub fn prepare(
        self,
        restore: u64,
        target: RestoreTarget,
    ) -> BoxFuture<'a, Result<GroupRecord, Problem>> {
        Box::pin(prepare::prepare(self.local, restore, target))
    }

    /// On the group's leader: runs `work`, which makes a backup the state, and then ends the group's reservation. Without
    /// `restore`, the group need not be reserved.
    ///
    /// # Errors
    /// Those of `work`, the code `not_leader` after a change of leader, and status 503 if the group is not reserved for `restore` any more.
    pub fn load(
        self,
        restore: Option<u64>,
        node: &'a Node,
        work: BoxFuture<'a, Result<LogId, Problem>>,
    ) -> BoxFuture<'a, Result<LogId, Problem>> {
        Box::pin(load::load(self.local, restore, node, work))
    }

    pub(super) async fn step(self, restore: u64, step: RestoreStep) -> Result<(), Problem> {
        let of_group = |subject, change| RestoreChange::Group {
            restore,
            subject,
            change,
        };

        let (subjects, changes): (Vec<_>, Vec<_>) = match step {
            RestoreStep::Seal => {
                commit(self.local, vec![RestoreChange::Seal(restore)]).await?;
                peers::persist_everywhere(self.local).await;
                return Ok(());
            }
            RestoreStep::End => return commit(self.local, vec![RestoreChange::End(restore)]).await,
            RestoreStep::Reserve(groups) => groups
                .into_iter()
                .map(
                    |PendingGroup {
                         subject,
                         backup_time,
                     }| {
                        let change = ReservationChange::Reserve { backup_time };
                        (subject.clone(), of_group(subject, change))
                    },
                )
                .unzip(),
            RestoreStep::Release(subject) => {
                let change = of_group(subject.clone(), ReservationChange::Release);
                (vec![subject], vec![change])
            }
            RestoreStep::Cancel(subjects) => subjects
                .into_iter()
                .map(|it| (it.clone(), of_group(it, ReservationChange::Cancel)))
                .unzip(),
        };
        check_subjects(&subjects)?;
        commit(self.local, changes.clone()).await?;

        // A cancelled restore may have created groups. Take them out of service before their names
        // are freed or reserved again. Repeating the changes then completes the step.
        let current = self.local.current()?;
        let doomed = doomed(&current.copy.read(), &subjects);
        if doomed.is_empty() {
            return Ok(());
        }

        let end = |group| set_aside(self.local, &current, group);
        for ended in join_all(doomed.into_iter().map(end)).await {
            ended?;
        }
        commit(self.local, changes).await
    }
}

impl std::fmt::Debug for Restores<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Restores").field(&self.local.host).finish()
    }
}

/// The commands that copy the restores of a former directory into a new one.
pub(super) fn inheritance(former: &DirectoryData) -> Vec<Command> {
    let revision = former.restores.revision;
    former
        .restores
        .rows()
        .map(|row| Command::Restore(RestoreChange::Inherit { revision, row }))
        .collect()
}

/// The groups that a cancelled restore has created, and that must be taken out of service (see
/// `set_aside`). An unnamed group stays, because a backup could never be restored under its id
/// again.
fn doomed(state: &DirectoryData, subjects: &[Subject]) -> Vec<Lineage> {
    let is_cancelled = |subject| {
        let reservation = state.restores.reservations.get(subject);
        reservation.is_some_and(|it| it.stage == ReservationStage::Cancelled)
    };

    subjects
        .iter()
        .filter(|it| matches!(it, Subject::Name(_)) && is_cancelled(*it))
        .filter_map(|it| state.holder(it))
        .map(|it| it.lineage)
        .collect()
}

fn check_subjects(subjects: &[Subject]) -> Result<(), Problem> {
    if subjects.len() > RESERVATIONS_PER_REQUEST_MAX {
        return Err(invalid(&format!(
            "{} groups are too many: name at most {RESERVATIONS_PER_REQUEST_MAX} at a time",
            subjects.len()
        )));
    }

    subjects.iter().try_for_each(|subject| match subject {
        Subject::Name(name) => check_label(name),
        Subject::Id(_) => Ok(()),
    })
}
