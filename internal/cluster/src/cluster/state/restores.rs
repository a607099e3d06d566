//! The directory's records of restores, and the rules for changing them. The order of fields and
//! variants is part of the stored format.
//!
//! A restore must survive the death of the operator's command without exposing half-restored
//! groups. So it reserves all its groups before it creates or changes any, and no client gets a
//! reserved group. A reservation ends when the group's leader reports that it has loaded the
//! backup. The remaining reservations are therefore the restore's remaining work.
//!
//! A reservation is for a *subject*: a group's name or, if it has none, its id.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::FoundingId;
use serde::{Deserialize, Serialize};

use crate::api::restore::{LastRestore, Subject};

const RESTORES_MAX: usize = 100;
/// The same limit as for the directory's group records.
const RESERVATIONS_MAX: usize = 4_000_000;
/// How long a finished restore is remembered. Its command may be killed after the last group, and
/// repeating it within this time does not restore every group again.
const FINISHED_LASTS_SECONDS: u64 = 3_600;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RestoreTable {
    /// Incremented with each change. It numbers the restores, and identifies the latest among the
    /// copies of former directories.
    pub(crate) revision: u64,
    pub(crate) restores: BTreeMap<u64, RestoreEntry>,
    pub(crate) reservations: BTreeMap<Subject, Reservation>,
    /// The last restore of each group that has been restored.
    restored: BTreeMap<Lineage, LastRestore>,
    /// The subjects that are reserved in any copy of a former directory. They stay reserved until
    /// every host has reported its copies, because only then is the latest copy known.
    doubted: BTreeSet<Subject>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreEntry {
    /// Identifies the restore, so that a repeated command resumes it.
    pub(crate) key: String,
    /// The command that resumes the restore, for messages.
    pub(crate) command: String,
    /// Whether it restores the whole cluster. Only one such restore may be unfinished.
    pub(crate) is_whole: bool,
    /// Whether all its groups are reserved. Only then may it create and load groups.
    pub(crate) is_sealed: bool,
    /// The number of groups that it has loaded.
    pub(crate) done: u64,
    /// When it was last begun or resumed, or last finished a group, in seconds since 1970.
    pub(crate) active_at: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) restore: u64,
    pub(crate) backup_time: u64,
    /// The group that clients used before the restore. Any other group with this subject is empty
    /// until it is restored.
    pub(crate) former: Option<Lineage>,
    pub(crate) stage: ReservationStage,
    /// The number of the latest upload. Only that upload may end the reservation, because it may
    /// still overwrite what an earlier one has loaded.
    pub(crate) upload: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReservationStage {
    Reserved,
    /// The backup was rejected, and the former group serves again.
    Released,
    /// The restore was cancelled, and its empty group still exists.
    Cancelled,
}

/// Identifies a group, and distinguishes it from a later one with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Lineage {
    pub(crate) id: u64,
    pub(crate) bootstrap: Option<FoundingId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RestoreChange {
    /// Adds a restore, unless one has the same key.
    Begin(RestoreEntry),
    /// Records that the restore has reserved all its groups.
    Seal(u64),
    /// Removes a restore that has no reservations left.
    End(u64),
    Group {
        restore: u64,
        subject: Subject,
        change: ReservationChange,
    },
    /// A group was restored from a single file, without a reservation.
    Restored(Lineage, LastRestore),
    /// During a census: a copy of a former directory has this row.
    Inherit { revision: u64, row: RestoreRow },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReservationChange {
    /// Reserves the group. Takes it over if a different restore has reserved it.
    Reserve { backup_time: u64 },
    /// The group's leader is about to load a backup. Of two uploads with the same number, only the
    /// first is accepted.
    Load { upload: u64 },
    /// The upload has loaded the backup into `group` at the log index `index`. Ends the
    /// reservation.
    Finish {
        upload: u64,
        group: Lineage,
        index: u64,
        date: u64,
    },
    /// The backup was rejected, so the former group may serve again.
    Release,
    /// Ends the reservation. If the restore has created a group, only marks it as cancelled.
    Cancel,
}

/// One row of the table. Snapshots and commands carry the table row by row, so that each record has
/// a bounded size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RestoreRow {
    Revision(u64),
    Restore(u64, RestoreEntry),
    Reservation(Subject, Reservation),
    Restored(Lineage, LastRestore),
    Doubted(Subject),
}

/// The group that has a subject's name or id.
#[derive(Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) lineage: Lineage,
    /// `false` while it is being created.
    pub(crate) is_live: bool,
}

impl RestoreTable {
    /// Whether any group may be reserved. A cheap check that saves most requests a look-up.
    pub(crate) fn has_reservations(&self) -> bool {
        !self.reservations.is_empty() || !self.doubted.is_empty()
    }

    pub(crate) fn is_reserved(&self, subject: &Subject) -> bool {
        let reservation = self.reservations.get(subject);
        reservation.is_some_and(|it| it.stage != ReservationStage::Released)
            || self.doubted.contains(subject)
    }

    pub(crate) fn last_restore(&self, group: Lineage) -> Option<LastRestore> {
        self.restored.get(&group).copied()
    }

    /// The reservation that allows `restore` to create and load a group. The error is a
    /// human-readable message.
    pub(crate) fn held(&self, restore: u64, subject: &Subject) -> Result<&Reservation, String> {
        let is_sealed = self.restores.get(&restore).is_some_and(|it| it.is_sealed);
        self.reservations
            .get(subject)
            .filter(|it| {
                is_sealed && it.restore == restore && it.stage == ReservationStage::Reserved
            })
            .ok_or_else(|| NOT_HELD.to_owned())
    }

    /// Applies one change. `holder` is the group that currently has the change's subject. The error
    /// is a human-readable reason for rejecting the change.
    pub(super) fn apply(
        &mut self,
        change: &RestoreChange,
        holder: Option<Holder>,
    ) -> Result<(), String> {
        match change {
            RestoreChange::Begin(new) => self.begin(new)?,
            RestoreChange::Seal(id) => self.restores.get_mut(id).ok_or(ENDED)?.is_sealed = true,
            RestoreChange::End(id) => {
                if self.unfinished().contains(id) {
                    return Err("the restore has groups left: repeat it, or cancel it".into());
                }
                self.restores.remove(id);
            }
            RestoreChange::Group {
                restore,
                subject,
                change,
            } => self.change_reservation(*restore, subject, *change, holder)?,
            RestoreChange::Restored(group, last) => {
                self.restored.insert(*group, *last);
            }
            RestoreChange::Inherit { revision, row } => {
                self.inherit(*revision, row);
                return Ok(());
            }
        }

        self.revision += 1;
        Ok(())
    }

    /// The restores that still have reservations.
    fn unfinished(&self) -> BTreeSet<u64> {
        self.reservations.values().map(|it| it.restore).collect()
    }

    fn begin(&mut self, new: &RestoreEntry) -> Result<(), String> {
        let unfinished = self.unfinished();
        self.restores
            .retain(|id, it| unfinished.contains(id) || !it.is_outdated(new.active_at));

        if let Some(known) = self.restores.values_mut().find(|it| it.key == new.key) {
            known.active_at = new.active_at;
            return Ok(());
        }

        // Allow only one restore of the whole cluster. If the operator mistypes the command to
        // resume, a second restore would discard the writes to the groups that are done.
        let rival = self
            .restores
            .iter()
            .find(|(id, it)| new.is_whole && it.is_whole && unfinished.contains(id));
        if let Some((_, rival)) = rival {
            return Err(format!(
                "a different restore of the cluster is unfinished: continue it with `{}`, or give it up with `raftctl restore --cancel`",
                rival.command
            ));
        }
        if self.restores.len() >= RESTORES_MAX {
            return Err(format!(
                "the cluster has its limit of {RESTORES_MAX} unfinished restores: continue them, or use `raftctl restore --cancel`"
            ));
        }

        self.restores.insert(self.revision + 1, new.clone());
        Ok(())
    }

    fn change_reservation(
        &mut self,
        restore: u64,
        subject: &Subject,
        change: ReservationChange,
        holder: Option<Holder>,
    ) -> Result<(), String> {
        let current = holder.map(|it| it.lineage);
        let own = self
            .reservations
            .get_mut(subject)
            .filter(|it| it.restore == restore);

        match (change, own) {
            (ReservationChange::Reserve { backup_time }, _) => {
                self.reserve(restore, subject, backup_time, holder)?;
            }
            (ReservationChange::Load { upload }, Some(own))
                if own.stage == ReservationStage::Reserved && upload > own.upload =>
            {
                own.upload = upload;
            }
            (
                ReservationChange::Finish {
                    upload,
                    group,
                    index,
                    date,
                },
                Some(own),
            ) if own.stage == ReservationStage::Reserved
                && own.upload == upload
                && current == Some(group) =>
            {
                let entry = self.restores.get_mut(&restore).ok_or(ENDED)?;
                entry.done += 1;
                entry.active_at = date;

                let last = LastRestore {
                    restore,
                    index,
                    backup_time: own.backup_time,
                    is_whole: entry.is_whole,
                };
                self.restored.insert(group, last);
                self.reservations.remove(subject);
            }
            (ReservationChange::Load { .. } | ReservationChange::Finish { .. }, _) => {
                return Err("a different upload or a cancellation came first".into());
            }
            (ReservationChange::Release, Some(own)) => {
                if current.is_some() && current == own.former {
                    own.stage = ReservationStage::Released;
                }
            }
            (ReservationChange::Cancel, Some(own)) => {
                let is_empty = own.stage != ReservationStage::Released
                    && current.is_some()
                    && current != own.former;
                if is_empty {
                    own.stage = ReservationStage::Cancelled;
                } else {
                    self.reservations.remove(subject);
                }
            }
            // The group is done, or a different restore has taken it over.
            (ReservationChange::Release | ReservationChange::Cancel, None) => {}
        }

        Ok(())
    }

    fn reserve(
        &mut self,
        restore: u64,
        subject: &Subject,
        backup_time: u64,
        holder: Option<Holder>,
    ) -> Result<(), String> {
        let is_sealed = self.restores.get(&restore).ok_or(ENDED)?.is_sealed;
        let known = self.reservations.get(subject);
        if is_sealed && known.is_none_or(|it| it.restore != restore) {
            // The group may already be restored and have new writes, so do not reserve it again.
            return Ok(());
        }
        if known.is_none() && self.reservations.len() >= RESERVATIONS_MAX {
            return Err(format!(
                "the cluster has its limit of {RESERVATIONS_MAX} reserved groups: restore fewer at a time"
            ));
        }

        let former = match known.filter(|it| it.stage != ReservationStage::Released) {
            Some(known) => known.former,
            None => holder.filter(|it| it.is_live).map(|it| it.lineage),
        };
        // A group that a cancelled restore has created is about to be destroyed. It must not get a
        // backup, and then client writes, so its reservation stays cancelled.
        let is_doomed = known.is_some_and(|it| it.stage == ReservationStage::Cancelled)
            && holder.is_some()
            && matches!(subject, Subject::Name(_));
        let reservation = Reservation {
            restore,
            backup_time,
            former,
            stage: if is_doomed {
                ReservationStage::Cancelled
            } else {
                ReservationStage::Reserved
            },
            upload: known.map_or(0, |it| it.upload),
        };

        self.reservations.insert(subject.clone(), reservation);
        Ok(())
    }

    /// Takes a row from a former directory. The latest copy replaces all others instead of being
    /// merged with them, because a row that it lacks may be a reservation that has ended.
    fn inherit(&mut self, revision: u64, row: &RestoreRow) {
        if let RestoreRow::Reservation(subject, reservation) = row
            && reservation.stage != ReservationStage::Released
        {
            self.doubted.insert(subject.clone());
        }

        if revision > self.revision {
            *self = Self {
                revision,
                doubted: std::mem::take(&mut self.doubted),
                ..Self::default()
            };
        }
        if revision == self.revision {
            self.insert(row.clone());
        }
    }

    /// Drops a released reservation. An operator has restored a file in place of the rejected
    /// backup, so a resumed restore must not overwrite the group.
    pub(super) fn drop_released(&mut self, subject: &Subject) {
        if !self.is_reserved(subject) {
            self.reservations.remove(subject);
        }
    }

    /// Records that clients have used this group, if its subject is reserved.
    pub(super) fn set_former(&mut self, subject: &Subject, group: Lineage) {
        if let Some(reservation) = self.reservations.get_mut(subject) {
            reservation.former = Some(group);
        }
    }

    pub(super) fn end_census(&mut self) {
        self.doubted.clear();
    }

    /// The whole table. It has no rows if the cluster has never restored a group.
    pub(crate) fn rows(&self) -> impl Iterator<Item = RestoreRow> {
        let revision = (self.revision > 0).then_some(RestoreRow::Revision(self.revision));
        let restores = self
            .restores
            .iter()
            .map(|(id, it)| RestoreRow::Restore(*id, it.clone()));
        let reservations = self
            .reservations
            .iter()
            .map(|(subject, it)| RestoreRow::Reservation(subject.clone(), it.clone()));
        let restored = self
            .restored
            .iter()
            .map(|(group, it)| RestoreRow::Restored(*group, *it));

        revision
            .into_iter()
            .chain(restores)
            .chain(reservations)
            .chain(restored)
            .chain(self.doubted.iter().cloned().map(RestoreRow::Doubted))
    }

    pub(super) fn insert(&mut self, row: RestoreRow) {
        match row {
            RestoreRow::Revision(revision) => self.revision = revision,
            RestoreRow::Restore(id, entry) => {
                self.restores.insert(id, entry);
            }
            RestoreRow::Reservation(subject, reservation) => {
                self.reservations.insert(subject, reservation);
            }
            RestoreRow::Restored(group, last) => {
                self.restored.insert(group, last);
            }
            RestoreRow::Doubted(subject) => {
                self.doubted.insert(subject);
            }
        }
    }
}

impl RestoreEntry {
    /// Whether the restore's entry may be dropped at `date`, in seconds since 1970, provided that
    /// it has no reservations left.
    pub(crate) fn is_outdated(&self, date: u64) -> bool {
        let was_taken_over = self.is_sealed && self.done == 0;
        was_taken_over || date.abs_diff(self.active_at) >= FINISHED_LASTS_SECONDS
    }
}

const ENDED: &str = "the restore has ended, or was cancelled";
const NOT_HELD: &str =
    "its restore was cancelled, or a different one has taken it over: see `raftctl status`";
