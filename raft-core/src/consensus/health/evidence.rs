//! Collects the facts for the health verdict from a core. A host does this each time it has run a
//! replica, so the collection must not allocate.

use std::time::Duration;

use super::verdict::{Evidence, SILENT_MILLIS, SLOW_MACHINE_MILLIS};
use crate::consensus::Raft;
use crate::consensus::state::Repair;
use crate::consensus::state::progress::Replication;
use crate::id::{LogId, NodeId};
use crate::report::Obstacle;
use crate::time::Timestamp;

impl Raft {
    /// The facts about this node, apart from its disk.
    #[inline]
    pub(crate) fn own_evidence(&self) -> Evidence {
        let state = &self.state;
        let is_outdated = state.apply.is_outdated();
        let reached = if is_outdated {
            state.committed
        } else {
            state.apply.applied
        };

        let mut evidence = Evidence {
            lag: (state.relied_on.index.get()).saturating_sub(reached.get()),
            has_diverged: state.has_diverged(state.id),
            is_corrupt: state.apply.lacks_state(),
            lacks_state: state.apply.lacks_state(),
            is_outdated,
            ..Evidence::default()
        };
        let is_recorded = state.memberships.own_incarnation() == Some(state.incarnation);
        // A repair lasts until the membership that restores the vote is committed, because a
        // different leader could still undo it.
        let repair = state.repair.as_deref();
        if !is_recorded || repair.is_some() {
            evidence.is_repairing = repair.and_then(Repair::in_progress).is_some();
            evidence.lacks_vote = state.membership().is_voter(state.id);
            evidence.has_old_disk = state.other_incarnation_with_vote().is_some()
                && state.ended_incarnation_with_vote().is_none();
        }
        evidence
    }

    /// On a leader: the facts about each other member.
    #[inline]
    pub(crate) fn evidence_of_peers(&self, mut each: impl FnMut(NodeId, Evidence)) {
        let Some(leader) = self.role.as_leader() else {
            return;
        };

        let state = &self.state;
        let membership = state.membership();
        let last = state.log.last().id.index.get();

        for (id, progress) in leader.peers.iter() {
            if progress.removed_at.is_some() {
                continue;
            }
            // A peer that the host reports as down counts as silent at once. An idle leader has no
            // timer, so it would not notice when `SILENT_MILLIS` has passed.
            let is_silent = state.is_down(*id)
                || state.now.since(progress.last_contact) >= Duration::from_millis(SILENT_MILLIS);
            let is_identified = progress.incarnation.is_some();
            let is_counted = is_identified && progress.incarnation == membership.incarnation(*id);

            let evidence = Evidence {
                silent_millis: if is_silent { SILENT_MILLIS } else { 0 },
                disk_is_full: leader.full_disks.contains(id),
                is_probing: matches!(progress.state, Replication::Probe { .. }),
                lacks_vote: !is_counted && membership.is_voter(*id),
                is_identified,
                lag: last.saturating_sub(progress.matched.get()),
                is_behind: leader.is_behind(state, progress),
                must_catch_up: matches!(progress.state, Replication::Snapshot { .. }),
                has_diverged: state.has_diverged(*id),
                has_backlog: !progress.has_caught_up() && !leader.halted.contains(id),
                ..Evidence::default()
            };
            each(*id, evidence);
        }
    }

    /// Whether a verification has found members whose state machines differ, and has left them in
    /// service.
    #[inline]
    pub(crate) fn has_dispute(&self) -> bool {
        self.state.findings.as_ref().is_some_and(|findings| {
            let mut members = findings
                .suspects
                .iter()
                .filter_map(|suspect| self.suspect(suspect.node));
            members.any(|suspect| !suspect.has_diverged)
        })
    }

    /// Whether this node leads, or its log reaches both the entry `since` and the commit index of
    /// its leader's last heartbeat.
    pub(crate) fn has_the_log(&self, since: LogId) -> bool {
        let state = &self.state;
        let last = state.log.last().id;
        self.role.as_leader().is_some()
            || (state.relied_on != LogId::ORIGIN
                && state.covers_relied_on(last)
                && last.covers(since))
    }

    /// Whether this node's log reaches every entry that it has heard to be committed.
    pub(crate) fn has_heard_entries(&self) -> bool {
        self.state.log.last().id.index >= self.state.heard_commit()
    }

    /// Whether the state machine is [too far](SLOW_MACHINE_MILLIS) behind.
    #[inline]
    pub(crate) fn has_slow_machine(&self) -> bool {
        self.state.apply.is_slow(self.state.now)
    }

    /// The future time from which the state machine counts as slow, unless it catches up.
    #[inline]
    pub(crate) fn machine_is_slow_at(&self) -> Option<Timestamp> {
        let at = self.state.apply.behind_since()? + Duration::from_millis(SLOW_MACHINE_MILLIS);
        (at > self.state.now).then_some(at)
    }

    /// Whether the state machine has not caught up yet.
    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        self.state.has_backlog()
    }

    /// This node if it has a backlog, and on a leader the other members that are not known to have
    /// caught up.
    #[doc(hidden)]
    pub fn catching_up(&self) -> Vec<NodeId> {
        let mut members = Vec::from_iter(self.has_backlog().then_some(self.state.id));
        self.evidence_of_peers(|peer, evidence| {
            members.extend(evidence.has_backlog.then_some(peer));
        });
        members
    }

    /// Whether the last election has shown that too many voters have lost their data.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        matches!(self.state.obstacle, Some(Obstacle::MajorityReplaced(_)))
    }
}
