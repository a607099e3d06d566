//! Exercises the lifecycle of groups on hosts. While the faults continue, an operator creates and
//! destroys groups, restarts and discards replicas, and drains hosts.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use raft_core::entry::{Entry, Payload};
use raft_core::host::{GroupError, GroupInfo, HostEvent};
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::Groups;
use raft_core::membership::Membership;
use raft_core::node::StopReason;

use super::Operator;
use super::tidying::{destroy, discard, give_up};
use crate::check::CheckResult;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, DestroyState, Fault, Occasion};

/// Active in the runs with hosts, with random numbers of its own.
pub(crate) struct GroupOperator {
    chance: SharedChance,
    operator: Rc<Operator>,
    /// The pending calls of `destroy` on former members: the group, the host, and the number of the
    /// host's process.
    stale_destructions: RefCell<BTreeSet<(GroupId, NodeId, u64)>>,
}

/// How often groups are created while there are too few, per million milliseconds.
const CREATIONS: u64 = 10_000;
/// The number of destroyed groups that a run replaces by new ones.
const REPLACEMENTS_MAX: u64 = 12;
/// A run with many groups creates them in about so many rounds.
const CREATION_ROUNDS: u64 = 8;

impl GroupOperator {
    pub(crate) fn new(seed: u64, operator: Rc<Operator>) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::Groups),
            operator,
            stale_destructions: RefCell::default(),
        }
    }

    /// Plans a new group, if there are too few.
    fn plan_group(&self, cluster: &mut Cluster) -> CheckResult {
        let wanted = cluster.hosting.groups;
        let living = cluster
            .groups()
            .filter(|group| !group.is_to_be_destroyed())
            .count() as u64;
        let used = cluster.groups().count() as u64;
        if living >= wanted || used >= wanted.saturating_add(REPLACEMENTS_MAX) {
            return Ok(());
        }
        let Some((creator, membership)) = self.initial_membership(cluster) else {
            return Ok(());
        };
        let group = cluster.add_group(creator, membership);
        cluster.within(group, |cluster| self.create_rival(cluster))
    }

    /// Creates the same group a second time on one of its voters, with a label that sorts before or
    /// after the first creator's.
    fn create_rival(&self, cluster: &mut Cluster) -> CheckResult {
        let mut voters = cluster.ids();
        voters.retain(|id| cluster.is_awake(*id) && cluster.group.initial.is_voter(*id));
        let rival = self.chance.pick(&voters).copied();
        let Some(rival) = rival.filter(|_| cluster.hosting.has_rival_creations) else {
            return Ok(());
        };
        cluster.note(rival, "rival creations");
        create(
            cluster,
            rival,
            if self.chance.coin() { "rival" } else { "twin" },
        )
    }

    fn initial_membership(&self, cluster: &Cluster) -> Option<(NodeId, Membership)> {
        let mut hosts = cluster.ids();
        hosts.retain(|id| !cluster.is_lone(*id) && !is_about_to_be_lost(cluster, *id));
        let creator = *self.chance.pick(&hosts)?;
        let mut voters = Vec::new();
        let mut learners = Vec::new();
        for id in hosts {
            let member = (id, cluster.address(id));
            match self.chance.below(8) {
                kind if kind < 6 || id == creator => voters.push(member),
                6 => learners.push(member),
                _ => {}
            }
        }
        Some((creator, Membership::new(voters, learners).ok()?))
    }

    /// Calls `destroy` on a host whose removal every member knows. The group must survive that, and the host's return.
    fn destroy_on_former_member(&self, cluster: &mut Cluster) -> CheckResult {
        let membership = cluster.group.membership();
        let is_former =
            |id: &NodeId| !membership.contains(*id) && !cluster.is_lone(*id) && cluster.is_up(*id);
        let former = cluster.ids().into_iter().find(is_former);
        let Some(id) =
            former.filter(|_| !cluster.group.is_to_be_destroyed() && cluster.flaw().is_none())
        else {
            return Ok(());
        };
        give_up(cluster, id);
        cluster.note(id, "destructions by former members");
        let group = cluster.group.id;
        let start = cluster.servers.get(&id).map_or(0, |server| server.starts);
        self.stale_destructions
            .borrow_mut()
            .insert((group, id, start));
        cluster.take_turn(id, |groups| drop(groups.destroy(group)))
    }

    fn hand_over(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        if cluster
            .process(id)
            .is_none_or(|process| process.leaving.is_some())
        {
            return Ok(());
        }
        if self.chance.below(3) == 0 {
            cluster.note(id, "rebalances");
            return cluster.take_turn(id, Groups::rebalance);
        }
        let drains = self.chance.coin();
        cluster.note(id, if drains { "drains" } else { "resumptions" });
        cluster.take_turn(id, |groups| groups.set_draining(drains))
    }
}

impl Fault for GroupOperator {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let chance = &self.chance;
        if chance.is_time_for(CREATIONS) {
            for _ in 0..cluster.hosting.groups.div_ceil(CREATION_ROUNDS) {
                self.plan_group(cluster)?;
            }
            cluster.each_group(create_if_lacking)?;
            if cluster.hosting.has_stale_destructions {
                cluster.each_group(|cluster| self.destroy_on_former_member(cluster))?;
            }
        }

        let host = cluster.any_node(chance.number());
        let Some(id) = host.filter(|id| cluster.is_up(*id) && !cluster.is_lone(*id)) else {
            return Ok(());
        };

        let rates = cluster.hosting.rates;
        let group = cluster.group.id;
        if chance.is_time_for(rates.restart) {
            cluster.note(id, "replicas restarted");
            cluster.take_turn(id, |groups| drop(groups.restart(group)))
        } else if chance.is_time_for(rates.discard) && self.operator.can_spare_replica(cluster, id)
        {
            discard(cluster, id, "replicas discarded")
        } else if chance.is_time_for(rates.destroy) {
            destroy(cluster, id)
        } else if chance.is_time_for(rates.handover) {
            self.hand_over(cluster, id)
        } else {
            Ok(())
        }
    }

    /// Notes when a former member is added again while its `destroy` call is pending. It may then
    /// rightly destroy the group.
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        if let Occasion::Published(host, event) = occasion
            && ends_destroy_call(event)
        {
            let mut pending = self.stale_destructions.borrow_mut();
            pending.retain(|(group, id, _)| (*group, *id) != (cluster.group.id, host));
        }
        let Occasion::Appending(leader, entries) = occasion else {
            return Ok(());
        };
        for (group, id, start) in self.stale_destructions.borrow().iter() {
            let adds_it = |entry: &Entry| matches!(entry.payload(), Payload::Membership { membership, .. } if membership.contains(*id));
            if *group == cluster.group.id
                && cluster.is_in_process(*id, *start)
                && cluster.leads(leader)
                && entries.iter().any(adds_it)
            {
                cluster
                    .group
                    .destroy_state
                    .get_or_insert(DestroyState::Unsure);
            }
        }
        Ok(())
    }
}

/// Whether this event ends a host's pending call of `destroy`. A restart of the replica does not.
pub(crate) fn ends_destroy_call(event: &HostEvent) -> bool {
    match event {
        HostEvent::Deleted(_) => true,
        HostEvent::Stopped { reason, .. } => matches!(reason, StopReason::Deleted),
        HostEvent::Failed { error, .. } => matches!(
            error,
            GroupError::NotAMember(_)
                | GroupError::Deleted(_)
                | GroupError::NotDestroyed(_)
                | GroupError::Unknown(_)
        ),
        _ => false,
    }
}

/// Creates the group in focus on this host.
pub(crate) fn create(cluster: &mut Cluster, id: NodeId, label: &str) -> CheckResult {
    let info = GroupInfo::new(cluster.group.id, label);
    let initial = Membership::clone(&cluster.group.initial);
    cluster.mark(id, format_args!("creates {label} with {initial}"));
    cluster.take_turn(id, |groups| drop(groups.create(info, initial)))
}

/// Creates a new group, or repeats a creation that a failure has undone.
fn create_if_lacking(cluster: &mut Cluster) -> CheckResult {
    let is_wanted = !cluster.group.is_to_be_destroyed() && !cluster.group.checks.has_begun();
    let lacks = |id: &NodeId| is_wanted && cluster.is_awake(*id) && cluster.state_of(*id).is_none();
    match cluster.group.creator.filter(lacks) {
        Some(creator) => create(cluster, creator, "simulated"),
        None => Ok(()),
    }
}

/// Whether a server never runs again, or will find a wrong disk at its next start.
fn is_about_to_be_lost(cluster: &Cluster, id: NodeId) -> bool {
    let mut nodes = cluster.groups().filter_map(|group| group.nodes.get(&id));
    cluster.is_lost(id) || nodes.any(|node| node.disk.is_replaced())
}
