//! The databases that lack a migration, because it has failed or was edited.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::id::GroupId;
use serde::{Deserialize, Serialize};

/// The number of reasons in a report, and of the groups that are named for each.
pub(crate) const LISTED_MAX: usize = 8;

/// The groups of one host whose migration fails for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MigrationFailure {
    /// The migration and its error, as the rejected commands have them.
    pub reason: String,
    /// The number of those groups.
    pub groups: usize,
    /// The lowest 8 of their ids.
    pub first_groups: Vec<u64>,
}

/// The current failures of a process. The databases write them, so that a report visits no database. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct MigrationFailures {
    reasons: Arc<Mutex<BTreeMap<GroupId, String>>>,
}

impl MigrationFailures {
    /// Replaces the reason why a group cannot be migrated. `None` ends its failure.
    pub fn set(&self, group: GroupId, reason: Option<String>) {
        match reason {
            Some(reason) => self.reasons().insert(group, reason),
            None => self.reasons().remove(&group),
        };
    }

    /// The reason why this group cannot be migrated, if one is known.
    pub fn of(&self, group: GroupId) -> Option<String> {
        self.reasons().get(&group).cloned()
    }

    /// The groups by reason, for at most 8 reasons.
    pub fn report(&self) -> Vec<MigrationFailure> {
        let reasons = self.reasons();
        let mut groups: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (group, reason) in reasons.iter() {
            groups.entry(reason).or_default().push(group.get());
        }

        groups
            .into_iter()
            .take(LISTED_MAX)
            .map(|(reason, ids)| MigrationFailure {
                reason: reason.to_owned(),
                groups: ids.len(),
                first_groups: ids.iter().copied().take(LISTED_MAX).collect(),
            })
            .collect()
    }

    fn reasons(&self) -> MutexGuard<'_, BTreeMap<GroupId, String>> {
        self.reasons.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
