//! The fault that makes state machines diverge, as a nondeterministic one would. It adds a stray
//! write to a replica's state, requests the verifications that detect this, and crashes nodes while
//! they are healed.

use raft_core::id::NodeId;
use raft_core::internal::sim::is_healing;
use tokio::sync::oneshot;

use super::actions::crash_and_restart;
use crate::check::CheckResult;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault};

/// Its rates count events per million milliseconds.
pub(crate) struct StrayStates {
    chance: SharedChance,
    /// The rate of stray writes: from about one in a run to one for nearly every command.
    rate: u64,
    /// Whether all members diverge at once, so that no state has a majority.
    strikes_all: bool,
    verification_rate: u64,
    /// The rate of crashes while a member is healed.
    crash_rate: u64,
}

impl StrayStates {
    pub(crate) fn new(seed: u64) -> Self {
        let chance = SharedChance::new(seed, Stream::StrayStates);
        Self {
            rate: 40 << chance.below(9),
            strikes_all: chance.below(3) == 0,
            verification_rate: 250 * chance.below(4),
            crash_rate: 300 * chance.below(3),
            chance,
        }
    }

    fn crash_in_healing(&self, cluster: &mut Cluster) {
        let mut ids = cluster.ids().into_iter();
        let Some(member) = ids.find(|id| cluster.raft(*id).is_some_and(is_healing)) else {
            return;
        };

        let leader = cluster.any_leader().filter(|_| self.chance.coin());
        cluster.count("crashes in healings");
        crash_and_restart(cluster, leader.unwrap_or(member));
    }
}

impl Fault for StrayStates {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        if self.chance.is_time_for(self.rate) {
            let one = cluster.any_node(self.chance.number());
            for id in cluster.ids() {
                if self.strikes_all || one == Some(id) {
                    stray(cluster, id, self.chance.number());
                }
            }
        }

        if self.chance.is_time_for(self.crash_rate) {
            self.crash_in_healing(cluster);
        }
        match self.chance.is_time_for(self.verification_rate) {
            true => ask_for_verification(cluster),
            false => Ok(()),
        }
    }

    fn end(&self, cluster: &mut Cluster) -> CheckResult {
        let nodes = cluster.groups().flat_map(|group| group.nodes.values());
        for machine in nodes.filter_map(|node| node.own_machine.as_ref()) {
            machine.set_stray_value(None);
        }
        Ok(())
    }
}

/// Makes the next command that this node applies also write `value`.
pub(crate) fn stray(cluster: &mut Cluster, id: NodeId, value: u64) {
    let node = cluster.group.nodes.get(&id).filter(|node| node.runs());
    if let Some(machine) = node.and_then(|node| node.own_machine.as_ref()) {
        machine.set_stray_value(Some(value));
        cluster.group.healings.may_differ = true;
        cluster.note(id, "stray writes");
    }
}

/// Asks the leader to compare the members, if there is one. Nobody waits for the result.
pub(crate) fn ask_for_verification(cluster: &mut Cluster) -> CheckResult {
    let leadership = cluster.newest_leadership();
    let Some((_, leader)) = leadership.filter(|(_, id)| cluster.is_up(*id)) else {
        return Ok(());
    };

    let within = 20 * cluster.plan.config.election_timeout;
    let (reply, _result) = oneshot::channel();
    cluster.turn(leader, |replica| replica.verify(within, reply))
}
