//! Simulated runs that test backpressure. Clients send several times as much as the state machines
//! can apply, and give up after a timeout. The group must keep serving at its machines' pace, and
//! recover soon after the burst.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::consensus::Conditions;
use raft_core::id::NodeId;
use raft_core::node::TransferTarget;
use raft_core::time::Timestamp;

use crate::check::{Asked, Broken, CheckResult, broken};
use crate::operator::groups::create;
use crate::plan::Plan;
use crate::plan::hosting::{Hosting, Layout};
use crate::rng::{Chance, Stream};
use crate::workload::Write;
use crate::world::{Cluster, MachinePace};

/// Clients that arrive at a fixed rate.
struct Clients {
    chance: Chance,
    /// The time that each machine takes for a command.
    cost: Duration,
    /// Whether the nodes know the deadlines. Otherwise they only see that a caller has left.
    tell_deadlines: bool,
    /// The deadline, the node and the number of each call that may still be open.
    calls: VecDeque<(Timestamp, NodeId, u64)>,
}

/// The time after which a client gives up.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time from the end of a burst until every write is quick again, at half of the capacity.
const RECOVERY_MAX: Duration = Duration::from_secs(4);
const HALF_OF_BURST: Duration = Duration::from_secs(6);

/// The plan of such a run: three servers, no faults, and none of the ordinary clients.
pub(crate) fn plan(seed: u64, layout: Layout) -> (Plan, Hosting) {
    let mut plan = Plan::light(seed);
    plan.clients = 0;
    plan.length = Duration::ZERO;
    plan.latency = (Duration::from_millis(1), Duration::from_millis(1));
    plan.sync = (Duration::ZERO, Duration::from_millis(3));
    (plan, Hosting::plain(layout))
}

pub(crate) fn run(cluster: &mut Cluster) -> CheckResult {
    let mut clients = Clients::start(cluster)?;
    let percent = u32::try_from(clients.chance.between(150, 1_000)).unwrap_or(u32::MAX);
    cluster.count("bursts");
    cluster.mark(
        None,
        format_args!(
            "a command takes {:?}; the load is {percent} %",
            clients.cost
        ),
    );

    clients.offer(cluster, 50, CLIENT_TIMEOUT)?;
    clients.offer(cluster, percent, HALF_OF_BURST)?;
    let served = clients.offer(cluster, percent, HALF_OF_BURST)?;
    if served < 0.8 {
        let detail = format!("the writes in time are {served:.2} of the capacity");
        return broken("an overloaded group serves", detail);
    }

    disturb(cluster, &mut clients.chance)?;
    clients.offer(cluster, percent, HALF_OF_BURST)?;
    clients.offer(cluster, 50, RECOVERY_MAX)?;
    has_recovered(cluster, clients.cost)?;

    cluster.run_until(cluster.now + 2 * CLIENT_TIMEOUT)?;
    cluster.group.futures.all_end(cluster.now, CLIENT_TIMEOUT)
}

fn disturb(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let Some((_, leader)) = cluster.newest_leadership() else {
        return broken("an overloaded group serves", "it has no leader".to_owned());
    };

    match chance.below(4) {
        0 => cluster.crash(leader),
        1 => cluster.request_transfer(leader, TransferTarget::Best)?,
        // Every machine pauses, as for a snapshot.
        2 => {
            let pause = chance.duration(CLIENT_TIMEOUT / 4, 2 * CLIENT_TIMEOUT);
            for node in cluster.group.nodes.values_mut() {
                node.busy_until = node.busy_until.max(cluster.now) + pause;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Checks that few proposals still wait, either in the leader's log or as unanswered calls.
fn has_recovered(cluster: &Cluster, cost: Duration) -> CheckResult {
    let backlog = cluster.newest_leader().map(|leader| {
        let status = leader.status();
        status.last.index.distance_from(status.applied)
    });
    let callers: usize = (cluster.group.nodes.values())
        .map(|node| node.calls.proposals.len())
        .sum();

    if backlog.is_none_or(|entries| entries > 3) || callers > 3 {
        let detail = format!(
            "{RECOVERY_MAX:?} after the burst, {callers} callers and {backlog:?} entries of {cost:?} each wait"
        );
        return broken("a group recovers from a burst", detail);
    }
    Ok(())
}

impl Clients {
    /// Lets the group elect a leader, and makes its machines slow.
    fn start(cluster: &mut Cluster) -> Result<Self, Broken> {
        cluster.end_faults()?;
        cluster.run_until(cluster.now + Duration::from_secs(1))?;
        if cluster.hosting.has_hosts() {
            create(cluster, NodeId::new(1), "simulated")?;
        }
        cluster.run_until(cluster.now + Duration::from_secs(15))?;

        let mut chance = Chance::new(cluster.plan.seed, Stream::Bursts);
        let cost = chance.duration(Duration::from_millis(20), Duration::from_millis(80));
        for id in cluster.ids() {
            let pace = MachinePace {
                load: cost,
                entry: cost,
            };
            cluster.machine_paces.insert(id, pace);
        }

        Ok(Self {
            tell_deadlines: chance.coin(),
            chance,
            cost,
            calls: VecDeque::new(),
        })
    }

    /// Offers this percentage of the capacity. Returns the writes that were answered in time, as a share of the capacity.
    fn offer(
        &mut self,
        cluster: &mut Cluster,
        percent: u32,
        lasts: Duration,
    ) -> Result<f64, Broken> {
        let end = cluster.now + lasts;
        let answered = cluster.group.clients.answered;

        while cluster.now < end {
            self.give_up(cluster);
            self.arrive(cluster)?;
            cluster.run_until(cluster.now + self.cost * 100 / percent)?;
        }

        let served = cluster.group.clients.answered - answered;
        Ok(served as f64 * self.cost.div_duration_f64(lasts))
    }

    fn arrive(&mut self, cluster: &mut Cluster) -> CheckResult {
        let Some(id) = cluster.any_node(self.chance.number()) else {
            return Ok(());
        };
        let Some(node) = cluster.group.nodes.get(&id) else {
            return Ok(());
        };
        let deadline =
            Some(node.local(cluster.now) + CLIENT_TIMEOUT).filter(|_| self.tell_deadlines);
        let conditions = Conditions {
            forward: true,
            ..Conditions::default()
        };

        let write = Write::of(cluster.group.clients.command(), 0).proposed_by(None);
        cluster.propose(id, conditions, (vec![write], deadline))?;
        if !self.tell_deadlines {
            self.calls
                .push_back((cluster.now + CLIENT_TIMEOUT, id, cluster.calls));
        }
        Ok(())
    }

    fn give_up(&mut self, cluster: &mut Cluster) {
        while let Some((deadline, id, number)) = self.calls.front().copied()
            && deadline <= cluster.now
        {
            self.calls.pop_front();
            let Some(node) = cluster.group.nodes.get_mut(&id) else {
                continue;
            };
            for call in node.calls.leave_through(number) {
                cluster.group.futures.answer(id, Asked::SentProposal(call));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::Run;

    #[test]
    fn lone_nodes_and_hosts_serve_during_a_burst_and_recover_from_it() {
        for seed in 0..raft_test_support::sampled(3, 100) {
            for layout in [Layout::Lone, Layout::Hosted] {
                if let Err(violation) = Run::simulate(|| Run::with_bursts(seed, layout)) {
                    panic!("{layout:?}: {violation}");
                }
            }
        }
    }
}
