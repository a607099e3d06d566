//! Tracks the databases whose migration has failed, or was edited after they had applied it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use raft_core::id::GroupId;
use serde::{Deserialize, Serialize};

/// The maximum number of reasons in a report, and of group ids listed for each reason.
pub(crate) const LISTED_MAX: usize = 8;

/// The groups of one host whose migration fails for the same reason, or was edited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MigrationFailure {
    /// The migration and its error, as in the error of a rejected command.
    pub reason: String,
    /// The number of those groups.
    pub groups: usize,
    /// The lowest 8 of their ids.
    pub first_groups: Vec<u64>,
}

/// The current migration failures of a process. Each database records its own here, so that a
/// report does not have to visit every database. Clones share the same records.
#[derive(Clone, Debug, Default)]
pub struct MigrationFailures {
    reasons: Reasons,
    edits: Reasons,
    has_succeeded: Arc<AtomicBool>,
}

#[derive(Clone, Debug, Default)]
struct Reasons(Arc<Mutex<BTreeMap<GroupId, String>>>);

impl MigrationFailures {
    /// Sets the reason why a group cannot be migrated. `None` clears it.
    pub fn set(&self, group: GroupId, reason: Option<String>) {
        self.reasons.set(group, reason);
    }

    /// The reason why this group cannot be migrated, if one is known.
    pub fn of(&self, group: GroupId) -> Option<String> {
        self.reasons.lock().get(&group).cloned()
    }

    /// The groups by reason, for at most 8 reasons.
    pub fn report(&self) -> Vec<MigrationFailure> {
        self.reasons.report()
    }

    /// Records that a database has applied all of this program's migrations.
    pub fn note_success(&self) {
        self.has_succeeded.store(true, Ordering::Relaxed);
    }

    /// Whether migrations have failed for several databases and succeeded for none. A single
    /// failure may be caused by that database's data.
    pub fn fails_for_all(&self) -> bool {
        !self.has_succeeded.load(Ordering::Relaxed) && self.reasons.lock().len() > 1
    }

    /// Records a migration that was edited after this group had applied it. `None` clears the
    /// record.
    pub fn set_edit(&self, group: GroupId, migration: Option<String>) {
        self.edits.set(group, migration);
    }

    /// The edited migration of this group, if one is known.
    pub fn edit_of(&self, group: GroupId) -> Option<String> {
        self.edits.lock().get(&group).cloned()
    }

    /// The groups by edited migration, for at most 8 migrations.
    pub fn report_edits(&self) -> Vec<MigrationFailure> {
        self.edits.report()
    }
}

impl Reasons {
    fn set(&self, group: GroupId, reason: Option<String>) {
        match reason {
            Some(reason) => self.lock().insert(group, reason),
            None => self.lock().remove(&group),
        };
    }

    fn report(&self) -> Vec<MigrationFailure> {
        let reasons = self.lock();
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

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, String>> {
        self.0.lock()
    }
}
