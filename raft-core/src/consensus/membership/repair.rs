//! Gives a node whose stores were rebuilt its vote back, without an operator.
//!
//! A node that has lost its data has a new incarnation, and the vote still belongs to the former
//! one (`incarnations`). The repair goes like this:
//!
//! 1. The rebuilt stores record the former incarnation, or that they were empty
//!    ([`FormerIncarnations`]).
//! 2. The node abstains from elections, and gets the log from the leader. With its replies to
//!    heartbeats it reports that the former incarnation has ended (`supersedes`).
//! 3. The leader changes the membership: the former incarnation loses its vote.
//! 4. When the new incarnation has caught up, the leader records it, and so gives it the vote.
//!
//! If the old disk comes back later, its stores have no record of a repair. The node then learns
//! from the log that another incarnation has its vote, and abstains.
//!
//! A node reports only an incarnation that its own stores knew, and the leader acts only while that
//! incarnation is in the membership. So a late report has no effect. Even a wrong report would be
//! safe, because a voter would lose its vote by an ordinary change of membership.

use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::role::Leader;
use crate::consensus::state::{NodeState, Repair};
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::{Incarnation, LogId, NodeId};

impl Repair {
    /// The repair that these former incarnations require, if it is not over.
    pub(crate) fn after(former: FormerIncarnations) -> Option<Self> {
        (!former.is_repaired).then_some(Self {
            former,
            is_announced: false,
            has_all: false,
            is_suspended: false,
        })
    }

    /// The former incarnations, while this node has to get lost data. `None` if the repair is
    /// suspended, or if the stores were empty, because a new node has lost nothing.
    pub(crate) fn in_progress(&self) -> Option<&FormerIncarnations> {
        (!self.is_suspended && !self.former.stores_were_empty).then_some(&self.former)
    }
}

impl NodeState {
    /// Whether this node must neither vote nor campaign, because it has lost data on which others
    /// rely. This is so if another incarnation has its vote, or if its vote could count in a
    /// bootstrap.
    ///
    /// Otherwise it votes when it is asked, even if its log does not give it a vote. A later
    /// membership, which the candidate has, may do so (rule 17).
    pub(crate) fn must_abstain(&self) -> bool {
        self.must_not_bootstrap() || self.other_incarnation_with_vote().is_some()
    }

    /// Whether this node has lost data, and its log has no membership with recorded incarnations.
    /// Votes then count by node ID (`bootstrap`). So in a bootstrap, or in the first election after
    /// a recovery, this node's vote would count as if it still had its data.
    pub(crate) fn must_not_bootstrap(&self) -> bool {
        let is_repairing = self
            .repair
            .as_deref()
            .and_then(Repair::in_progress)
            .is_some();
        let is_founding = self.memberships.current_at() == LogId::ORIGIN
            || self.lacks_recovery()
            || self.membership().is_founding();
        is_repairing && is_founding && !self.membership().admits(self.id, self.incarnation)
    }

    /// The incarnation that the group records as this voter, if this node's stores say that it has
    /// ended.
    pub(crate) fn ended_incarnation_with_vote(&self) -> Option<Incarnation> {
        let former = &self.repair.as_ref()?.former;
        if former.stores_were_empty && !self.config.rejoin_with_empty_stores {
            return None; // An operator has to remove this node and add it again.
        }
        self.other_incarnation_with_vote()
            .filter(|other| former.include(*other))
    }

    /// Reports the beginning of the repair once. Called when a leader is heard, because the data
    /// can be fetched then. A node with empty stores has something to repair only if another
    /// incarnation has its vote.
    pub(crate) fn announce_repair(&mut self, out: &mut Effects) {
        let is_superseded = self.ended_incarnation_with_vote().is_some();
        let is_wanted = |repair: &&mut Repair| {
            !repair.is_announced && (is_superseded || !repair.former.stores_were_empty)
        };
        if let Some(repair) = self.repair.as_deref_mut().filter(is_wanted) {
            repair.is_announced = true;
            let reason = repair.former.reason.clone();
            out.push(Effect::Rebuilding { reason });
        }
    }

    /// Ends or suspends the repair if that is possible now.
    ///
    /// The repair of a voter ends when the membership that records its incarnation is committed,
    /// and durable on this node. Then neither a truncation nor a crash brings an older membership
    /// back. The repair of another member is suspended when the node has all data. It continues if
    /// the node learns that a former incarnation has its vote.
    pub(crate) fn note_repair(&mut self, out: &mut Effects) {
        if self.repair.is_none() {
            return; // Every step comes here.
        }

        let is_superseded = self.ended_incarnation_with_vote().is_some();
        let (at, membership) = (self.memberships.current_at().index, self.membership());
        let is_settled = at <= self.committed && at <= self.log.durable();
        let is_voter = membership.is_voter(self.id);
        let is_counted = match is_voter {
            true => membership.admits(self.id, self.incarnation),
            false => membership.contains(self.id),
        };

        let Some(repair) = self.repair.as_mut() else {
            return;
        };
        if is_superseded && repair.is_suspended {
            (repair.is_suspended, repair.is_announced) = (false, false);
        }

        if !is_counted || !is_settled {
            return;
        }

        // Report no repair for a node that is simply new to the group, or whose repair was already
        // reported as over.
        let is_news =
            !repair.is_suspended && (repair.is_announced || !repair.former.stores_were_empty);
        if is_voter {
            self.repair = None;
            self.pending.stage_repaired();
        } else if repair.has_all {
            repair.is_suspended = true;
        } else {
            return;
        }

        if is_news {
            out.push(Effect::Rebuilt);
        }
    }
}

impl Leader {
    /// `node` reports that its incarnation `over` has ended. If that incarnation has the vote, it
    /// loses the vote. The current one gets it when it has caught up (`Leader::record_voters`).
    ///
    /// This is possible in the middle of another change of membership, which may be waiting for
    /// this very vote. The report is ignored during a transfer of leadership, while the last
    /// membership is not committed, and while the other voters do not form a quorum. The next reply
    /// to a heartbeat repeats it.
    pub(crate) fn on_incarnation_ended(
        &mut self,
        state: &mut NodeState,
        node: NodeId,
        over: Option<Incarnation>,
        out: &mut Effects,
    ) {
        let Some(over) = over else {
            return;
        };
        let membership = state.membership();
        let recorded = membership.incarnation(node);
        let is_recorded = recorded == Some(over);
        let is_over = is_recorded && self.incarnation_of(state, node) != recorded;
        if membership.is_being_destroyed() {
            return; // No membership follows that one.
        }
        if is_over && self.may_step(state) && state.transfer.is_none() {
            let step = membership.without_incarnation_of(node);
            let _ = self.append_membership(state, step, out);
        }
    }
}
