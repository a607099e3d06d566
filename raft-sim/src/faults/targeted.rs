//! Faults that an adversary aims at the worst moment, where random ones would rarely strike. It
//! cuts off the newest leader or the voter with the highest ID, crashes nodes at critical points,
//! replays old messages, slows down reads from the disk, and sends reads to a paused leader just as
//! it resumes.

use std::rc::Rc;
use std::time::Duration;

use raft_core::consensus::{Effect, Event};
use raft_core::id::{GroupId, Incarnation, NodeId};
use raft_core::message::{Body, Message, Round};
use raft_core::node::InvalidMessage;

use super::actions::{crash_and_restart, hurry_succession};
use super::overtaking::Overtaking;
use super::partitions::PartitionTimer;
use crate::check::{Broken, CheckResult};
use crate::plan::adversary::Adversary;
use crate::report::coverage::Situation;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Failure, Fault, Happening, Occasion, Route, Work};

/// Active at the rates of the plan's [`Adversary`], with random numbers of its own.
pub(super) struct TargetedFaults {
    chance: SharedChance,
    partitions: Rc<PartitionTimer>,
    overtaking: Rc<Overtaking>,
}

impl TargetedFaults {
    pub(super) fn new(
        seed: u64,
        partitions: Rc<PartitionTimer>,
        overtaking: Rc<Overtaking>,
    ) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::TargetedFaults),
            partitions,
            overtaking,
        }
    }

    /// Cuts off the newest leader, or else the voter with the highest ID. Clients still reach it.
    fn cut_off(&self, cluster: &mut Cluster) -> CheckResult {
        let Some((leader, membership)) = cluster.led_membership() else {
            return Ok(());
        };
        let newest = membership.voters().last().copied();
        let victim = if self.chance.happens(700_000) {
            leader
        } else {
            newest.unwrap_or(leader)
        };

        cluster.count("partitions");
        cluster.mark(victim, "is cut off");
        let ids = cluster.ids();
        let timeout = cluster.plan.config.election_timeout;

        // Sometimes one follower stays connected to it, because a leader that is alone notices the cut
        // sooner.
        let friend = self.chance.pick(&ids).copied();
        let friend = friend.filter(|_| self.chance.coin());
        let others = ids.iter().filter(|other| Some(**other) != friend);
        cluster.network.cut_off(victim, others.copied());
        if let Some(friend) = friend.filter(|friend| *friend != victim) {
            let others = ids.iter().filter(|other| **other != victim);
            cluster.network.cut_off(friend, others.copied());
        }
        cluster.observe_cut();

        let heals = self.chance.duration(timeout, 8 * timeout);
        let aimed = match friend.filter(|friend| *friend != victim) {
            Some(friend) => self.overtaking.stall_follower(cluster, victim, friend)?,
            None => None,
        };
        let heals = aimed.unwrap_or(heals);
        self.partitions.heal_after(cluster, heals);
        hurry_succession(cluster, victim, &ids);
        Ok(())
    }

    /// Sends a message that the receiver must ignore: a heartbeat of a different group, or a
    /// `TimeoutNow` from a node that does not lead.
    fn send_strange(&self, cluster: &mut Cluster, ids: &[NodeId]) -> CheckResult {
        let pair = (self.chance.pick(ids), self.chance.pick(ids));
        let (Some(from), Some(to)) = (pair.0.copied(), pair.1.copied()) else {
            return Ok(());
        };
        let Some(raft) = cluster.raft(to).filter(|_| cluster.is_up(to)) else {
            return Ok(());
        };

        let brief = raft.status_brief();
        let is_of_group = self.chance.coin();
        let leads = cluster
            .newest_leadership()
            .is_some_and(|(_, leader)| leader == from);
        if from == to || (is_of_group && leads) {
            return Ok(());
        }

        let (group, term, body) = if is_of_group {
            (cluster.group.id, brief.term, Body::TimeoutNow)
        } else {
            let heartbeat = Body::Heartbeat {
                round: Round(1),
                commit: raft.link_at(brief.last.index).unwrap_or_default(),
                acknowledged: None,
            };
            (GroupId::new(u64::MAX), brief.term.next(), heartbeat)
        };

        cluster.count("messages of strangers");
        let message = Message {
            group,
            from,
            incarnation: Incarnation::new(from.get()),
            founding: None,
            to,
            term,
            body,
        };
        cluster.step(to, Event::Received(message))
    }

    /// Decides whether a late duplicate of a message arrives, and after what delay. `times`
    /// multiplies the plan's rate of duplicates.
    fn old_copy(&self, cluster: &Cluster, times: u64) -> Option<Duration> {
        let rate = times * cluster.plan.adversary.old_copies;
        let comes = cluster.faults_go_on() && self.chance.happens(rate);
        let latest = 20 * cluster.plan.config.election_timeout;
        comes.then(|| self.chance.duration(Duration::ZERO, latest))
    }

    fn crash_at_rate(&self, cluster: &mut Cluster, id: NodeId, rate: u64) {
        if cluster.faults_go_on() && self.chance.happens(rate) {
            cluster.count("aimed crashes");
            crash_and_restart(cluster, id);
        }
    }
}

impl Fault for TargetedFaults {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let plan = cluster.plan.adversary.clone();
        if self.chance.is_time_for(plan.cut) && self.partitions.holds(cluster.now).is_none() {
            self.cut_off(cluster)?;
        }
        if self.chance.is_time_for(plan.leader_pause)
            && let Some((_, leader)) = cluster.newest_leadership()
        {
            let timeout = cluster.plan.config.election_timeout;
            let length = self.chance.duration(timeout, 6 * timeout);
            cluster.pause(leader, length);
        }
        if self.chance.is_time_for(plan.kick)
            && let Some(node) = cluster.any_node(self.chance.number())
        {
            cluster.count("elections kicked");
            cluster.step(node, Event::CampaignRequested)?;
        }
        if self.chance.is_time_for(plan.strangers) {
            self.send_strange(cluster, &cluster.ids())?;
        }
        Ok(())
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        let Adversary {
            aimed_crash,
            change_crash,
            ..
        } = cluster.plan.adversary;

        match occasion {
            Occasion::Promised(id) | Occasion::ReceivedPart(id) => {
                self.crash_at_rate(cluster, id, aimed_crash);
            }
            Occasion::Reported(id, Effect::MembershipChanged { .. }) => {
                self.crash_at_rate(cluster, id, change_crash);
            }
            Occasion::Resumed(id) => resume(cluster, id)?,
            Occasion::Sent(message) => {
                if let Some(delay) = self.old_copy(cluster, 1) {
                    cluster.repeat(message, delay);
                }
            }
            Occasion::SendingSnapshot(from, to, term, snapshot) => {
                if let Some(delay) = self.old_copy(cluster, 10) {
                    // No replica has the start number 0, so the sender never hears the outcome of
                    // this duplicate.
                    let way = Route {
                        from,
                        process: 0,
                        to,
                    };
                    let copy = Box::new(snapshot.clone());
                    cluster.schedule(delay, Happening::SnapshotArrives(way, term, copy));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn delays(&self, cluster: &mut Cluster, work: Work<'_>, usual: Duration) -> Duration {
        let is_slow = match work {
            Work::Fetch => cluster.plan.adversary.slow_fetch,
            Work::Restore => cluster.plan.adversary.slow_restore,
            _ => false,
        };
        match is_slow && cluster.faults_go_on() {
            true => usual + self.chance.duration(Duration::ZERO, SLOW_MAX),
            false => usual,
        }
    }

    fn explains(
        &self,
        cluster: &mut Cluster,
        _: NodeId,
        failure: Failure<'_>,
    ) -> Result<bool, Broken> {
        let is_strange = matches!(
            failure,
            Failure::Dropped(InvalidMessage::WrongAddressee { .. })
        );
        Ok(is_strange && cluster.plan.adversary.strangers > 0)
    }
}

/// Continues a paused node. Its messages arrive one by one, and clients send requests before, between
/// and after them.
fn resume(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let adversary = cluster.plan.adversary.clone();
    if adversary.asks_the_resumed && cluster.leads(id) {
        cluster.cover(Situation::ResumedLeaderAsked);
        let held = cluster.held.remove(&id).unwrap_or_default();
        let clients = cluster.plan.clients;
        for client in 0..clients {
            ask_at(cluster, client, id)?;
        }
        let step = Duration::from_micros(20);
        for ((group, happening), at) in held.into_iter().zip(1_u32..) {
            // The node's own events stay in order.
            let is_own = matches!(
                happening,
                Happening::ReplicaEvent(..) | Happening::ProcessEvent(..)
            );
            let after = if is_own { Duration::ZERO } else { step * at };
            cluster.focused(group, |cluster| cluster.schedule(after, happening));
            if is_own {
                continue;
            }
            let client = u64::from(at) % clients.max(1);
            cluster.after(step * at + step / 2, move |cluster| {
                ask_at(cluster, client, id)
            });
        }
    }
    if adversary.wakes_first {
        cluster.step(id, Event::TimePassed)?;
    }
    Ok(())
}

/// Sends a read to this node, unless the client is still waiting for an answer.
fn ask_at(cluster: &mut Cluster, client: u64, node: NodeId) -> CheckResult {
    // The clients of a user's workload choose their reads themselves.
    if cluster.group.clients.waiting.contains_key(&client)
        || cluster.group.user_machines.is_some()
        || !cluster.is_up(node)
    {
        return Ok(());
    }
    cluster.begin_read(client, node)
}

const SLOW_MAX: Duration = Duration::from_secs(3);
const _: () = assert!(
    SLOW_MAX.as_secs() < 4,
    "a run waits for delayed messages for four seconds"
);
