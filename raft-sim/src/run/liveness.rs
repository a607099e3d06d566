//! After the last fault the cluster recovers within a limited time.

use std::time::Duration;

use raft_core::id::LogIndex;

use crate::check::{CheckResult, broken};
use crate::world::Cluster;

/// The number of election timeouts in which a healed cluster must elect a leader, catch up, and answer.
const RECOVERY_TIMEOUTS: u32 = 60;

/// After the last fault, there must be one leader. It commits new entries, all members apply them, and
/// all callers are answered, within a limited time.
pub(super) fn recover(cluster: &mut Cluster) -> CheckResult {
    // Messages that were delayed before may still arrive.
    let straggling = 10 * cluster.plan.config.election_timeout + Duration::from_secs(4);
    cluster.run_until(cluster.now + straggling)?;
    let (before, asked) = (cluster.checks.committed(), cluster.clients.asked);
    let goal = before.next();
    let began = cluster.now;
    // Each of these disks was replaced by a node, or an incarnation, that has to catch up first.
    let renewed = cluster.nodes.values().map(|node| node.former_disks.len());
    let lost = cluster
        .nodes
        .keys()
        .filter(|id| cluster.is_lost(**id))
        .count()
        + renewed.sum::<usize>();
    let lost = u32::try_from(lost).unwrap_or(0);
    let timeouts = RECOVERY_TIMEOUTS * (1 + lost) * cluster.plan.config.election_timeout;
    let catching_up = time_to_catch_up(cluster);
    let patience_for = |committed| timeouts + (1 + lost) * catching_up(committed);
    let mut patience = patience_for(goal);
    let most = 5 * patience;
    while cluster.now < began + patience {
        cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
        let is_promised = !cluster.plan.mishaps.is_beyond_contract;
        // The clients go on writing, and a follower that catches up needs their entries as well.
        patience = patience_for(cluster.checks.committed()).min(most);
        let end = began + patience;
        if !is_promised
            && cluster.now + RECOVERY_TIMEOUTS * cluster.plan.config.election_timeout > end
        {
            return Ok(());
        }
        let owed = cluster
            .futures
            .all_end(cluster.now, request_patience(cluster));
        if owed.is_ok() && have_all_applied(cluster, goal) && is_everyone_answered(cluster) {
            return Ok(());
        }
    }
    cluster
        .futures
        .all_end(cluster.now, request_patience(cluster))?;
    // The only write may have come at the last moment.
    cluster.run_until(cluster.now + answer_patience(cluster))?;
    if have_all_applied(cluster, goal) && is_everyone_answered(cluster) {
        return Ok(());
    }
    // The clients may have no more requests for a long time.
    let is_idle = cluster.clients.asked == asked && is_everyone_answered(cluster);
    if is_idle && have_all_applied(cluster, before) {
        return Ok(());
    }
    let states = cluster.nodes.iter().map(|(id, node)| match node.raft() {
        Some(raft) => format!("{id}: {:?}", raft.status()),
        None => format!("{id}: down"),
    });
    let states: Vec<String> = states.collect();
    broken(
        "liveness",
        format!(
            "{patience:?} after the last fault, entry {goal} is not applied everywhere, or a client \
             waits: {:?}\n{}",
            cluster.clients.waiting,
            states.join("\n")
        ),
    )
}

/// The time in which a member gets the log through an index, on the links as they are now.
pub(super) fn time_to_catch_up(cluster: &Cluster) -> impl Fn(LogIndex) -> Duration + use<> {
    // With the smallest limits, a follower that is behind catches up by one entry in each round trip.
    let round_trip = cluster.plan.sync.1 + 3 * cluster.plan.latency.1 + Duration::from_millis(1);
    let lanes = &cluster.network.lanes;
    let sending = lanes.time_to_catch_up(&cluster.plan.bandwidth);
    move |last| u32::try_from(last.get()).unwrap_or(u32::MAX) * round_trip + sending
}

/// Whether all members of the goal have applied everything through this entry.
fn have_all_applied(cluster: &Cluster, goal: LogIndex) -> bool {
    !cluster.is_any_repairing() && cluster.is_applied_everywhere(goal)
}

/// The longest time in which an answer must come if there are no faults.
fn answer_patience(cluster: &Cluster) -> Duration {
    10 * cluster.plan.config.election_timeout
}

/// The longest time in which a node must answer a request, if only to say that it waited too long: on a
/// node that is no longer a member, a read may wait twenty election timeouts for its entry.
pub(super) fn request_patience(cluster: &Cluster) -> Duration {
    25 * cluster.plan.config.election_timeout
}

fn is_everyone_answered(cluster: &Cluster) -> bool {
    let patience = answer_patience(cluster);
    let waiting = cluster.clients.waiting.values();
    waiting
        .into_iter()
        .all(|operation| cluster.now.since(operation.since) < patience)
}
