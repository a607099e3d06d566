//! In some runs the last fault stays. Either links between voters are broken for good, or the state machine
//! of one node is busy for minutes. The node with the highest priority is one that most voters cannot hear,
//! or the busy one. A majority whose members all hear each other must still serve clients, whatever the
//! priorities are.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::consensus::Conditions;
use raft_core::id::{LogIndex, NodeId};
use raft_core::membership::{Membership, Priority};
use raft_core::time::Timestamp;

use crate::check::{Held, broken};
use crate::report::trace::Mark;
use crate::rng::Chance;
use crate::workload::Write;
use crate::world::Cluster;

const PROPERTY: &str = "an intact majority serves";
/// The number of election timeouts in which the group must find a leader that the majority hears. A node
/// may defer to others three times before it campaigns, for up to two timeouts each time.
const ELECTION_TIMEOUTS: u32 = 16;
/// The number of election timeouts for which writes may stop after that, while the leadership is
/// transferred.
const PAUSE_TIMEOUTS: u32 = 3;
/// A node may become the leader just before its state machine stands still. After 30 election timeouts it transfers
/// the leadership.
const STALL_TIMEOUTS: u32 = 34;
/// The number of election timeouts for which the fault is observed. A leader transfers its leadership to a
/// node with a higher priority after ten.
const WATCHED_TIMEOUTS: u32 = 150;

/// At the end of one run in three with enough voters.
pub(super) fn bear_a_lasting_fault(cluster: &mut Cluster) -> Held {
    let mut chance = Chance::new(cluster.plan.seed, 60);
    let is_apt = !cluster.plan.mishaps.is_beyond_contract && cluster.subject.is_none();
    if !is_apt || chance.below(3) > 0 {
        return Ok(());
    }
    let Some((leader, membership)) = led_membership(cluster) else {
        return Ok(());
    };
    if membership.voters().len() < 3 || membership.goal().is_some() {
        return Ok(());
    }
    let intact = draw_majority(&mut chance, &membership);
    let outsiders: Vec<NodeId> = membership.voters().difference(&intact).copied().collect();
    let timeout = cluster.plan.config.election_timeout;
    let wanted = chance.pick(&outsiders).copied();
    if let Some(wanted) = wanted {
        let change = MembershipChange::new().set_priority(wanted, Priority::new(u8::MAX));
        cluster.request_change(leader, change)?;
        cluster.run_until(cluster.now + timeout)?;
    }
    // This happens in place of broken links.
    if chance.below(3) == 0
        && let Some(wanted) = wanted.filter(|wanted| *wanted != leader)
        && let Some(node) = cluster.nodes.get_mut(&wanted)
    {
        node.busy_until = cluster.now + 2 * WATCHED_TIMEOUTS * timeout;
        cluster.count("state machines busy for minutes");
        return is_served(cluster, WATCHED_TIMEOUTS, STALL_TIMEOUTS);
    }
    for one in &outsiders {
        for other in membership.voters() {
            for (from, to) in [(*one, *other), (*other, *one)] {
                if from != to && chance.below(3) > 0 {
                    cluster.network.cut_link(from, to);
                }
            }
        }
    }
    cluster.count("lasting partitions");
    cluster.tell(None, Mark::Fault, || {
        format!("links are broken permanently; {intact:?} hear each other")
    });
    is_served(cluster, ELECTION_TIMEOUTS, ELECTION_TIMEOUTS)?;
    is_served(cluster, WATCHED_TIMEOUTS, PAUSE_TIMEOUTS)
}

/// Writes all the time, and checks that the leader applies something in every period of this many
/// election timeouts.
fn is_served(cluster: &mut Cluster, lasts: u32, pause_max: u32) -> Held {
    let timeout = cluster.plan.config.election_timeout;
    // A write is sent and synced, and may have to wait for others if the limits are small.
    let way = 4 * (cluster.plan.sync.1 + cluster.plan.latency.1) + Duration::from_millis(10);
    let (end, pause_max) = (cluster.now + lasts * timeout, pause_max * timeout + way);
    let mut progress: (LogIndex, Timestamp) = (applied_by_leader(cluster), cluster.now);
    while cluster.now < end {
        if let Some((_, leader)) = cluster.newest_leadership() {
            let write = Write::of(cluster.clients.command(), 0).proposed_by(None);
            cluster.propose(leader, Conditions::default(), (vec![write], None))?;
        }
        cluster.run_until(cluster.now + timeout / 4)?;
        let applied = applied_by_leader(cluster);
        if applied > progress.0 {
            progress = (applied, cluster.now);
        }
        let stands = cluster.now.since(progress.1);
        if stands > pause_max {
            let nodes = cluster.nodes.iter();
            let known = nodes.filter_map(|(id, node)| Some((id, node.raft.as_ref()?.leadership())));
            let known: Vec<_> = known.collect();
            let detail = format!("nothing was applied by a leader for {stands:?}: {known:?}");
            return broken(PROPERTY, detail);
        }
    }
    Ok(())
}

/// Clients are answered by the leader's state machine.
fn applied_by_leader(cluster: &Cluster) -> LogIndex {
    let leader = cluster
        .newest_leadership()
        .and_then(|(_, id)| cluster.nodes.get(&id));
    leader.map_or(LogIndex::ZERO, |leader| leader.machine.applied())
}

fn led_membership(cluster: &Cluster) -> Option<(NodeId, Membership)> {
    let (_, leader) = cluster.newest_leadership()?;
    let raft = cluster.nodes.get(&leader)?.raft.as_ref()?;
    Some((leader, Membership::clone(&raft.membership())))
}

/// A majority of the voters, sometimes with more of them.
fn draw_majority(chance: &mut Chance, membership: &Membership) -> BTreeSet<NodeId> {
    let mut voters: Vec<NodeId> = membership.voters().iter().copied().collect();
    let least = voters.len() as u64 / 2 + 1;
    let size = chance.between(least, voters.len() as u64 - 1).max(least);
    while voters.len() as u64 > size {
        let at = chance.below(voters.len() as u64);
        voters.remove(usize::try_from(at).unwrap_or(0));
    }
    voters.into_iter().collect()
}
