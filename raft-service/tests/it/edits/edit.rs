//! A row of the table of edits.

use raft_service::{Replicated, Service};

use super::rollout::Outcome;
use super::shop::{Layout, Shop, service};

#[derive(Clone, Copy)]
pub(super) struct Edit {
    /// Its name in the manual.
    pub(super) name: &'static str,
    pub(super) before: fn(Layout) -> Service,
    pub(super) after: fn(Layout) -> Service,
    pub(super) outcome: Outcome,
}

impl Edit {
    /// `S` is the shop after the edit.
    pub(super) fn new<S: Replicated<Response: Send> + Default>(
        name: &'static str,
        outcome: Outcome,
    ) -> Self {
        Self::between::<Shop, S>(name, outcome)
    }

    /// An edit that needs a different shop to begin with.
    pub(super) fn between<Old, New>(name: &'static str, outcome: Outcome) -> Self
    where
        Old: Replicated<Response: Send> + Default,
        New: Replicated<Response: Send> + Default,
    {
        Self {
            name,
            before: service::<Old>,
            after: service::<New>,
            outcome,
        }
    }

    /// The first two cells of its row in the manual.
    pub(super) fn row(&self) -> String {
        let result = match self.outcome {
            Outcome::Works => "works",
            Outcome::Rejected(_) => "rejected",
            Outcome::NoRollback(_) => "no rollback",
            Outcome::RollbackAsks(_) => "a rollback asks",
            Outcome::Waits { .. } | Outcome::FieldWaits { .. } => "waits",
            Outcome::OldMembersWait { .. } => "old members wait",
            Outcome::FailsItsRequest(_) => "the request fails",
            Outcome::KeepsTheLog(_) => "snapshots fail",
            Outcome::Stops(_) => "the replica stops",
            Outcome::Reported => "healed afterwards",
        };
        format!("| {} | {result} |", self.name)
    }
}
