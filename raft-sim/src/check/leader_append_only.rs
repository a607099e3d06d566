//! Checks the leader append-only property: a leader never overwrites or deletes entries in its log
//! (thesis figure 3.2).

use raft_core::consensus::Effect;

use super::step::Step;
use super::{CheckResult, broken};

impl Step<'_> {
    /// A leader keeps all entries of its log during its term, except those that a snapshot has replaced.
    pub(crate) fn only_appends_as_leader(&self) -> CheckResult {
        let (before, after) = (&self.moment.before, self.after);
        if !after.is_leader {
            return Ok(());
        }
        let truncates = self.effects.iter().any(
            |effect| matches!(effect, Effect::Persist(write) if write.truncate_from.is_some()),
        );
        let last = before.last;
        let kept = self.raft.link_at(last.index).map(|link| link.id);
        let is_kept = last.index <= self.raft.purged() || kept == Some(last);
        if is_kept && !truncates {
            return Ok(());
        }
        let (node, term) = (self.node, after.term);
        let detail =
            format!("leader {node} of term {term} had entry {last}, and has {kept:?} there");
        broken("leader append-only", detail)
    }
}
