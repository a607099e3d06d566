//! Nodes that lose their whole disks and restart empty under the same ID, as after a careless
//! reinstallation. Such a node must not vote, because the membership records its former
//! incarnation. The operator removes it, and sometimes adds it again under the same ID.
//!
//! A group can be bootstrapped only with the agreement of every initial member, so empty ones
//! cannot bootstrap it a second time. Therefore disks may also be emptied during the bootstrap. In
//! runs that exceed what Raft tolerates (`Mishaps::is_beyond_contract`), this may even happen to a
//! majority, if the operator replaces a machine before the last one is back.

use std::collections::VecDeque;

use raft_core::change::MembershipChange;
use raft_core::id::NodeId;
use raft_core::membership::Membership;

use super::Operator;
use crate::check::Broken;
use crate::node::Condition;
use crate::plan::Plan;
use crate::report::coverage::Situation;
use crate::rng::{Chance, Stream};
use crate::world::{Cluster, FIRST_GROUP, Happening};

impl Operator {
    /// Restarts a node with an empty disk. Later it is either added again under the same ID, or
    /// replaced.
    pub(super) fn come_back_empty(&self, cluster: &mut Cluster, id: NodeId, is_added_again: bool) {
        let after = self.new_disk_takes();
        // An initial member that starts with its old configuration tries to bootstrap the group
        // again. A sole initial member would succeed, because it needs no other vote, so it loses
        // that configuration.
        let bootstraps_again = self.wipes.coin() && cluster.plan.nodes > 1;
        let is_lone = cluster.is_lone(id);
        for node in cluster.nodes_on(id) {
            if node.is_stored() || (is_lone && node.group == FIRST_GROUP) {
                node.condition = Condition::Wiped { is_added_again };
            }

            node.forget_everything(bootstraps_again);
        }
        cluster.count("disks wiped");
        cluster.mark(id, "is set up again");
        cluster.schedule(after, Happening::Restart(id));
    }

    /// Asks the leader to remove or add again the next node that has restarted empty. The
    /// membership must not be changing. Returns whether there was something to do.
    pub(super) fn look_after_wiped(
        &self,
        cluster: &mut Cluster,
        leader: NodeId,
        membership: &Membership,
    ) -> Result<bool, Broken> {
        for id in cluster.ids() {
            let Some(node) = cluster.group.nodes.get_mut(&id) else {
                continue;
            };
            let Condition::Wiped { is_added_again } = node.condition else {
                continue;
            };

            if membership.admits(id, node.incarnation) {
                node.condition = Condition::Sound;
                cluster.cover(Situation::WipedNodeBack);
                return Ok(true);
            }
            if is_added_again && membership.contains(id) && !membership.is_voter(id) {
                // A learner makes no promises that it could forget.
                node.condition = Condition::Sound;
                continue;
            }

            let change = MembershipChange::new();
            let change = match (membership.contains(id), is_added_again) {
                (false, true) => change.add_voter(id, cluster.address(id)),
                (true, true) if self.lets_wiped_heal => continue,
                // No former incarnation is recorded, so the leader records the new one without a
                // removal.
                (true, true) if membership.incarnation(id).is_none() => continue,
                (true, true) => change.remove(id),
                (_, false) => continue,
            };

            cluster.mark(
                leader,
                format_args!("is asked to add {id}, which is empty, again"),
            );
            cluster.request_change(leader, change)?;
            return Ok(true);
        }
        Ok(false)
    }

    /// The order in which the machines are replaced by empty ones, until no disk remains with which
    /// the group began. That happens in one run in three in which disks are lost, and in each run
    /// that exceeds what Raft tolerates.
    pub(super) fn rolling_order(plan: &Plan) -> VecDeque<NodeId> {
        let (mut chance, initial_voters) =
            (Chance::new(plan.seed, Stream::RollingOrder), plan.nodes);
        let is_hasty = plan.mishaps.is_beyond_contract;
        let happens = (chance.below(3) == 0 || is_hasty) && initial_voters > 1;
        let first = chance.below(initial_voters);
        let turns = 0..if happens { initial_voters } else { 0 };
        turns
            .map(|turn| NodeId::new(1 + (first + turn) % initial_voters))
            .collect()
    }

    /// Replaces the next machine, if the group can spare it now.
    pub(super) fn replace_next(&self, cluster: &mut Cluster) {
        let Some(next) = self.rolling.borrow().front().copied() else {
            return;
        };
        if !cluster.faults_go_on() || !self.may_lose(cluster, next) {
            return;
        }
        self.rolling.borrow_mut().pop_front();
        cluster.count("machines replaced");
        cluster.mark(next, "gets another machine, with an empty disk");
        cluster.go_down(next, "is taken out of service");
        self.come_back_empty(cluster, next, true);
        let was_last = self.rolling.borrow().is_empty();
        cluster.cover_if(was_last, Situation::EveryMachineReplaced);
    }
}
