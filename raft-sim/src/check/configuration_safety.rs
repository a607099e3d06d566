//! Checks that membership changes cannot create two disjoint quorums. Only one change happens at a
//! time, each starts from a committed membership, and the quorums of successive memberships overlap
//! (thesis §4.1, §4.3; the 2015 correction).

use raft_core::consensus::Effect;
use raft_core::entry::Payload;
use raft_core::id::{LogId, LogIndex, NodeId};
use raft_core::membership::Membership;
use raft_core::time::Timestamp;

use super::step::Step;
use super::{CheckResult, Checks, Nodes, broken};

const PROPERTY: &str = "configuration safety";

impl Checks {
    /// Checks that a membership change which was reported as complete is committed.
    pub(crate) fn changed(&self, at: LogId) -> CheckResult {
        if self.committed_memberships.contains(&at) {
            return Ok(());
        }
        let detail =
            format!("a change is said to be settled by entry {at}, which is not committed");
        broken(PROPERTY, detail)
    }

    /// Records a membership that a node has started with, or that a leader has appended.
    pub(crate) fn has_membership(&mut self, at: LogId) {
        self.memberships.insert(at);
    }

    /// The newest committed membership. `None` during the bootstrap.
    pub(crate) fn newest_membership(&self) -> Option<LogId> {
        self.committed_memberships.last().copied()
    }

    /// The newest committed membership up to `index`.
    pub(crate) fn membership_through(&self, index: LogIndex) -> Option<LogId> {
        let mut committed = self.committed_memberships.iter().copied();
        committed.rfind(|at| at.index <= index)
    }

    /// A node that has committed a membership uses that one, or a later one in its own log.
    pub(crate) fn memberships_agree(&self, step: &Step<'_>) -> CheckResult {
        let (own, committed) = (step.raft.membership_at(), step.after.committed);
        let is_old = own == step.moment.membership_at && committed == step.moment.before.committed;
        if is_old || committed == LogIndex::ZERO {
            return Ok(());
        }
        let known = self.committed_memberships.iter().rev();
        let newest = known.into_iter().find(|at| at.index <= committed);
        let is_right = if own.index <= committed {
            newest.is_none_or(|newest| *newest == own)
        } else {
            step.raft.term_at(own.index) == Some(own.term)
        };
        if is_right {
            return Ok(());
        }
        let node = step.node;
        let detail = format!(
            "node {node} has committed {committed}, and uses the membership of {own}, not that of \
             {newest:?}"
        );
        broken(PROPERTY, detail)
    }

    /// A leader appends only a change that is allowed at this moment.
    pub(crate) fn changes_rightly(
        &self,
        step: &Step<'_>,
        now: Timestamp,
        nodes: Nodes<'_>,
    ) -> CheckResult {
        let Some(new) = appended(step) else {
            return Ok(());
        };
        let (old, old_at) = (&step.moment.membership, step.moment.membership_at);
        let committed = step.after.committed;
        if only_records(old, new) {
            return Ok(());
        }
        let has_own = step.raft.term_at(committed);
        let reason = if old_at.index > committed {
            format!("before {old_at} is committed")
        } else if has_own.is_some_and(|term| term != step.after.term) {
            "before it has committed anything of its own".to_owned()
        } else if !is_a_step(old, new) {
            format!("that leaves {old} too far behind")
        } else if let Some(lagging) = self.lagging(step, old, new, now, nodes) {
            format!("that gives {lagging} a vote before it has caught up")
        } else {
            return Ok(());
        };
        let detail = format!("leader {} changes to {new} {reason}", step.node);
        broken(PROPERTY, detail)
    }

    /// Finds a new voter that lacks entries which were committed three election timeouts ago. A
    /// node must catch up before it becomes a voter (thesis §4.2.1).
    fn lagging(
        &self,
        step: &Step<'_>,
        old: &Membership,
        new: &Membership,
        now: Timestamp,
        nodes: Nodes<'_>,
    ) -> Option<NodeId> {
        let then = now.before(3 * step.config.election_timeout);
        // A leader that was paused need not know what a later leader has committed.
        let due = self.committed_by(then).min(step.after.committed);
        let joining = new.voters().difference(old.voters()).copied();
        let mut joining = joining.filter(|node| *node != step.node);
        joining.find(|node| {
            let Some(node) = nodes(*node) else {
                return false;
            };
            // A leader that was paused may know only the former incarnation of the node.
            node.disks().all(|(_, disk)| disk.last() < due)
        })
    }

    /// The group's commit index at the time `then`.
    fn committed_by(&self, then: Timestamp) -> LogIndex {
        let earlier = self.progress.iter().rev().find(|(at, _)| *at <= then);
        earlier.map_or(LogIndex::ZERO, |(_, committed)| *committed)
    }

    /// Records how much is committed now.
    pub(crate) fn note_progress(&mut self, now: Timestamp) {
        let committed = self.committed();
        self.progress.push_back((now, committed));
        while self.progress.len() > PROGRESS_MAX {
            self.progress.pop_front();
        }
    }
}

/// The membership that a leader has appended in this step.
fn appended<'a>(step: &Step<'a>) -> Option<&'a Membership> {
    if !step.after.is_leader || !step.moment.before.is_leader {
        return None;
    }
    let writes = step.effects.iter().filter_map(|effect| match effect {
        Effect::Persist(write) => Some(write),
        _ => None,
    });
    let mut entries = writes.flat_map(|write| &write.append);
    entries.find_map(|entry| match entry.payload() {
        Payload::Membership { membership, .. } => Some(&**membership),
        _ => None,
    })
}

/// Whether the memberships differ only in their recorded incarnations. The leader of a bootstrap
/// may record the incarnations again until its first entry is committed.
fn only_records(old: &Membership, new: &Membership) -> bool {
    old.voters() == new.voters()
        && old.outgoing() == new.outgoing()
        && old.goal() == new.goal()
        && old.members().keys().eq(new.members().keys())
}

/// Whether every quorum of one membership overlaps every quorum of the other.
fn is_a_step(old: &Membership, new: &Membership) -> bool {
    match (old.is_joint(), new.is_joint()) {
        (false, false) => old.voters().symmetric_difference(new.voters()).count() <= 1,
        (false, true) => new.outgoing() == old.voters(),
        (true, false) => new.voters() == old.voters(),
        (true, true) => new.voters() == old.voters() && new.outgoing() == old.outgoing(),
    }
}

/// The maximum length of `Checks::progress`. It exceeds the number of commits in the longest time
/// that a checker looks back.
const PROGRESS_MAX: usize = 4_096;
