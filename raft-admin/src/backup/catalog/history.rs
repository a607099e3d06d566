//! Chooses which backup of a name to restore.
//!
//! A name that was deleted or lost and then created again has belonged to several groups. The
//! backups of each are one *history*. The newest backup is not always the right one: a client may
//! have re-created a lost name as an empty group.

use std::collections::BTreeMap;

use super::store::FileLocation;
use crate::backup::manifest::SavedGroup;
use crate::cluster::Subject;
use crate::erased::sort_by_key;

/// The histories of each name.
pub(crate) type Histories = BTreeMap<Subject, Vec<History>>;

/// The backups of one group, which its id and its bootstrap id identify.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// Identifies the group's cluster, by the id of its first cluster directory. `None` if no
    /// manifest lists the group.
    pub(crate) cluster: Option<u64>,
    pub(crate) group: SavedGroup,
    pub(crate) is_destroyed: bool,
    pub(crate) backups: Vec<Backup>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backup {
    pub(crate) location: FileLocation,
    /// The time of its state by its host's clock, in seconds since 1970.
    pub(crate) time: u64,
    pub(crate) epoch: u64,
    pub(crate) index: u64,
    /// The size of the state. `None` if the file's first line cannot be read.
    pub(crate) bytes: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Choice<'a> {
    Backup(&'a History, &'a Backup),
    /// The name was deleted at that time, and the operator has not asked for it explicitly.
    Deleted(&'a History),
    /// No backup is early enough, or there is none at all.
    Nothing,
    /// The newest backup is of a group that began empty after this one was lost or deleted. Only the operator knows which is meant.
    Ambiguous(&'a History, &'a Backup),
}

impl History {
    /// The last backup at or before a time. Backups are ordered by their log position, because the
    /// hosts' clocks may differ.
    pub(crate) fn latest(&self, at: Option<u64>) -> Option<&Backup> {
        self.backups
            .iter()
            .filter(|it| at.is_none_or(|at| it.time <= at))
            .max_by_key(|it| (it.epoch, it.index, it.time))
    }

    /// Whether the backup was taken after a restore, and so continues the name's earlier histories
    /// instead of starting empty.
    pub(super) fn continues(&self, backup: &Backup) -> bool {
        self.group
            .restored_at
            .is_some_and(|index| backup.index >= index)
    }

    fn existed_at(&self, at: Option<u64>) -> bool {
        let was_destroyed_later = |at| {
            self.group.destroyed_at.is_some_and(|it| at < it)
                || self.backups.iter().any(|it| at <= it.time)
        };
        !self.is_destroyed || at.is_some_and(was_destroyed_later)
    }
}

/// Chooses a name's backup among its `histories` in one cluster: the last one at or before `at`, or
/// else the newest. With `is_asked_for`, a name is restored even if it was deleted.
pub(crate) fn choose(histories: &[History], at: Option<u64>, is_asked_for: bool) -> Choice<'_> {
    let mut candidates: Vec<_> = histories
        .iter()
        .filter_map(|it| Some((it, it.latest(at)?)))
        .collect();
    sort_by_key(&mut candidates, |(history, backup)| {
        (backup.time, history.group.id)
    });

    let Some((history, backup)) = candidates.pop() else {
        return Choice::Nothing;
    };

    if at.is_none() && !history.continues(backup) {
        for (earlier, last) in candidates.into_iter().rev() {
            if is_asked_for || !earlier.is_destroyed {
                return Choice::Ambiguous(earlier, last);
            }
            if earlier.continues(last) {
                break;
            }
        }
    }

    if is_asked_for || history.existed_at(at) {
        Choice::Backup(history, backup)
    } else {
        Choice::Deleted(history)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each backup has its time as its index.
    fn live(times: &[u64]) -> History {
        let backup = |time: &u64| Backup {
            time: *time,
            index: *time,
            ..Backup::default()
        };
        History {
            backups: times.iter().map(backup).collect(),
            ..History::default()
        }
    }

    fn deleted(times: &[u64], at: Option<u64>) -> History {
        let mut history = live(times);
        history.is_destroyed = true;
        history.group.destroyed_at = at;
        history
    }

    fn restored(mut history: History, index: u64) -> History {
        history.group.restored_at = Some(index);
        history
    }

    fn chosen(histories: &[History], at: Option<u64>, is_asked_for: bool) -> String {
        match choose(histories, at, is_asked_for) {
            Choice::Backup(_, backup) => backup.time.to_string(),
            Choice::Ambiguous(_, backup) => format!("or {}?", backup.time),
            Choice::Deleted(_) => "deleted".to_owned(),
            Choice::Nothing => "nothing".to_owned(),
        }
    }

    #[test]
    fn a_time_chooses_among_all_groups_that_have_had_the_name() {
        let histories = [live(&[50]), deleted(&[10, 20], Some(30))];
        let found = [9, 10, 19, 29, 30, 50].map(|at| chosen(&histories, Some(at), false));
        assert_eq!(found, ["nothing", "10", "10", "20", "deleted", "50"]);
        assert_eq!(chosen(&histories, Some(30), true), "20");
    }

    #[test]
    fn a_deletion_without_a_time_counts_from_the_last_backup() {
        let histories = [deleted(&[10, 20], None)];
        let found = [Some(20), Some(21), None].map(|at| chosen(&histories, at, false));
        assert_eq!(found, ["20", "deleted", "deleted"]);
    }

    #[test]
    fn the_successor_of_a_deleted_group_is_taken_for_granted_only_among_many() {
        let histories = [deleted(&[10], None), live(&[50])];
        assert_eq!(chosen(&histories, None, false), "50");
        assert_eq!(chosen(&histories, None, true), "or 10?");
    }

    #[test]
    fn only_a_restored_state_supersedes_that_of_a_lost_group() {
        let after_loss = |later: &[History]| chosen(&[&[live(&[10])], later].concat(), None, false);

        assert_eq!(after_loss(&[live(&[50])]), "or 10?");
        assert_eq!(after_loss(&[deleted(&[50], None), live(&[60])]), "or 10?");
        assert_eq!(after_loss(&[restored(live(&[50]), 51)]), "or 10?");
        assert_eq!(after_loss(&[restored(live(&[50]), 50)]), "50");
        assert_eq!(
            after_loss(&[restored(deleted(&[50], None), 50), live(&[60])]),
            "60"
        );
    }
}
