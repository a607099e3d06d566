//! The basic faults of every run: crashes, partitions, pauses, membership changes, leadership
//! transfers and snapshot requests. Each happens at random times, at the plan's rate.

use std::rc::Rc;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::consensus::{Event, Raft};
use raft_core::id::NodeId;
use raft_core::membership::Priority;
use raft_core::node::TransferTarget;

use super::actions::{burst_at, crash_and_restart};
use super::partitions::PartitionTimer;
use crate::check::CheckResult;
use crate::node::Condition;
use crate::world::{Cluster, FIRST_GROUP, Fault, Occasion};

/// Active in every run, at the rates of the plan.
pub(super) struct RandomFaults {
    pub(super) partitions: Rc<PartitionTimer>,
}

impl Fault for RandomFaults {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let random = cluster.chance.number();
        let Some(victim) = cluster.any_node(random) else {
            return Ok(());
        };
        if cluster.chance.is_time_for(cluster.plan.crash) {
            crash_and_restart(cluster, victim);
        }

        if cluster.chance.is_time_for(cluster.plan.partition) {
            let ids = cluster.ids();
            let one_way = cluster.network.cut_some(&ids);
            cluster.count(if one_way {
                "one-way partitions"
            } else {
                "partitions"
            });
            cluster.mark(None, "the network is cut");
            cluster.observe_cut();
            burst(cluster)?;
            let heals = cluster
                .chance
                .duration(Duration::ZERO, 10 * cluster.plan.config.election_timeout);
            self.partitions.heal_after(cluster, heals);
        }

        if cluster.chance.is_time_for(cluster.plan.pause) {
            let length = cluster
                .chance
                .duration(Duration::ZERO, 5 * cluster.plan.config.election_timeout);
            cluster.pause(victim, length);
        }

        if cluster.chance.is_time_for(cluster.plan.churn) {
            change_membership(cluster)?;
        }

        if cluster.chance.is_time_for(cluster.plan.transfer)
            && let Some(leader) = cluster.any_leader()
        {
            let to = if cluster.chance.coin() {
                TransferTarget::Best
            } else {
                TransferTarget::Node(victim)
            };
            cluster.request_transfer(leader, to)?;
        }

        if cluster.chance.is_time_for(cluster.plan.election_kick) {
            cluster.count("elections kicked");
            cluster.step(victim, Event::CampaignRequested)?;
        }
        ask_for_snapshot(cluster)
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        if let Occasion::Promised(id) = occasion
            && cluster.faults_go_on()
            && cluster.chance.happens(cluster.plan.aimed_crash / 10)
        {
            cluster.count("aimed crashes");
            crash_and_restart(cluster, id);
        }
        Ok(())
    }
}

/// Changes the membership: adds or removes members, or changes who votes, sometimes several at once.
fn change_membership(cluster: &mut Cluster) -> CheckResult {
    let Some(leader) = cluster.any_leader() else {
        return Ok(());
    };
    let raft = cluster.raft(leader);
    let Some(membership) = raft.map(Raft::membership) else {
        return Ok(());
    };
    let mut members = membership.members().keys();
    // A host recreates a lost replica without the operator, and the new incarnation has no vote at
    // first. Such a member counts as impaired here.
    let is_replaced = |id| {
        !cluster.is_lone(id)
            && membership.is_voter(id)
            && !cluster.group.is_recorded(id, &membership)
    };
    if cluster.group.is_to_be_destroyed()
        || members.any(|id| cluster.is_impaired(*id) || is_replaced(*id))
    {
        return Ok(()); // The operator first replaces that node.
    }

    let mut ids = cluster.ids();
    ids.retain(|id| may_join(cluster, *id));
    let mut change = MembershipChange::new();
    for _ in 0..cluster.chance.between(1, 3) {
        let Some(node) = cluster.chance.pick(&ids).copied() else {
            continue;
        };
        let (address, choice) = (cluster.address(node), cluster.chance.coin());
        change = match (membership.contains(node), membership.is_voter(node)) {
            (false, _) if choice => change.add_voter(node, address),
            (false, _) => change.add_learner(node, address),
            (true, _) if cluster.asks.below(10) == 0 => {
                let priority = u8::try_from(50 * cluster.asks.below(4)).unwrap_or(0);
                change.set_priority(node, Priority::new(priority))
            }
            (true, false) if choice => change.promote(node),
            (true, true) if choice => change.demote(node),
            (true, true) if cluster.asks.below(4) == 0 => {
                change.remove(node).add_voter(node, address)
            }
            (true, _) => change.remove(node),
        };
    }
    if cluster.chance.happens(100_000) {
        change = MembershipChange::abort();
    }
    cluster.request_change(leader, change)
}

/// Whether a membership change may add this node. One that has lost data may not join. A host needs
/// no replica yet, and a lone node serves only the first group.
fn may_join(cluster: &Cluster, id: NodeId) -> bool {
    if cluster.is_lone(id) {
        return cluster.group.id == FIRST_GROUP && !cluster.is_impaired(id);
    }
    let node = cluster.group.nodes.get(&id);
    let is_empty = node.is_some_and(|node| !node.is_stored() && node.condition == Condition::Sound);
    !cluster.is_impaired(id) || (is_empty && cluster.process(id).is_some())
}

/// In one run in thirteen, a leader accepts some writes for which no client waits.
fn burst(cluster: &mut Cluster) -> CheckResult {
    if cluster.plan.seed % 13 != 10 {
        return Ok(());
    }
    match cluster.any_leader().filter(|leader| cluster.is_up(*leader)) {
        Some(leader) => burst_at(cluster, leader),
        None => Ok(()),
    }
}

/// A caller may request a snapshot.
fn ask_for_snapshot(cluster: &mut Cluster) -> CheckResult {
    if !cluster.asks.is_time_for(cluster.plan.snapshot_requests) {
        return Ok(());
    }
    let random = cluster.asks.number();
    match cluster.any_node(random).filter(|id| cluster.is_up(*id)) {
        Some(node) => cluster.ask_for_snapshot(node),
        None => Ok(()),
    }
}
