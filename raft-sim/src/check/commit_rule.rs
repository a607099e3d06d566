//! Checks that a leader commits by counting replicas only for entries of its own term. An older
//! entry on a majority can still be overwritten (thesis §3.6.2, figure 3.7).

use super::step::Step;
use super::{CheckResult, broken};

impl Step<'_> {
    pub(crate) fn commits_rightly(&self) -> CheckResult {
        let (before, after) = (&self.moment.before, self.after);
        if !after.is_leader || after.committed <= before.committed || self.completes_jump() {
            return Ok(());
        }
        let term = self.raft.term_at(after.committed);
        if term.is_some_and(|term| term != after.term) {
            let (node, committed, leads) = (self.node, after.committed, after.term);
            let detail =
                format!("leader {node} of term {leads} counts copies of {committed} of {term:?}");
            return broken("commit rule", detail);
        }
        Ok(())
    }
}
