//! The recovery phase of a run, which checks liveness. After the last fault, the group must elect a
//! leader, apply a new entry on every member, and answer all callers. The time limit grows with the
//! log and with the number of lost disks.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::id::{LogIndex, NodeId};

use super::outage::run_outage_phase;
use super::settling::{living_groups, settle};
use crate::check::{Broken, CheckResult, broken};
use crate::rng::Chance;
use crate::world::Cluster;

/// The number of election timeouts in which a healed cluster must elect a leader, catch up, and answer.
const RECOVERY_TIMEOUTS: u32 = 60;
/// The longest wait for a cluster whose faults have exceeded what Raft tolerates, so that it need
/// not recover. Its hosts may campaign for the whole time, which costs many events.
const UNPROMISED_MAX: Duration = Duration::from_secs(300);

/// Ends the faults, and checks the recovery. Then the target group is in focus, and has applied a new entry everywhere.
/// Returns false if no group is left.
pub(super) fn heal(cluster: &mut Cluster, chance: &mut Chance) -> Result<bool, Broken> {
    cluster.end_faults()?;
    // Messages that were delayed before may still arrive.
    let calm_at = cluster.now + 10 * cluster.plan.config.election_timeout + Duration::from_secs(4);
    // Hosts must recover without any client, because their idle groups have no timers. Lone nodes
    // are checked that way in one run in four.
    let settles = cluster.hosting.has_hosts() || chance.below(4) == 0;
    if settles && !cluster.plan.mishaps.is_beyond_contract {
        cluster.are_clients_silent = true;
        cluster.run_until(calm_at)?;
        settle(cluster)?;
        if chance.coin() {
            run_outage_phase(cluster, chance)?;
        }
        let Some(target) = chance.pick(&living_groups(cluster)).copied() else {
            return Ok(false);
        };
        cluster.target = target;
        cluster.are_clients_silent = false;
    }
    cluster.run_until(calm_at.max(cluster.now))?;
    cluster.focus(cluster.target);
    cluster.within(cluster.target, recover).map(|()| true)
}

/// After the last fault, there must be one leader. It commits new entries, all members apply them, and
/// all callers are answered, within a limited time.
fn recover(cluster: &mut Cluster) -> CheckResult {
    let (before, asked) = (
        cluster.group.checks.committed(),
        cluster.group.clients.asked,
    );
    let goal = before.next();
    let began = cluster.now;

    // Allow more time for each lost or replaced disk, because a new node or incarnation has to
    // catch up.
    let renewed = cluster
        .group
        .nodes
        .values()
        .map(|node| node.former_disks.len());
    let lost = cluster
        .group
        .nodes
        .keys()
        .filter(|id| cluster.is_lost(**id))
        .count()
        + renewed.sum::<usize>();
    let lost = u32::try_from(lost).unwrap_or(0);
    let timeouts = RECOVERY_TIMEOUTS * (1 + lost) * cluster.plan.config.election_timeout;
    let catching_up = time_to_catch_up(cluster);
    let time_limit_for = |committed| timeouts + (1 + lost) * catching_up(committed);
    let mut time_limit = time_limit_for(goal);

    // The time limit grows as the group makes progress, up to a cap. Restoring a backup can pad the
    // log with thousands of entries that remain to be committed.
    let first_ends = log_ends(cluster);
    let longest = first_ends.values().copied().fold(goal, LogIndex::max);
    let most = 5 * time_limit_for(longest);

    while cluster.now < began + time_limit {
        cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
        let is_promised = !cluster.plan.mishaps.is_beyond_contract;

        // The clients go on writing, and a follower that catches up needs their entries as well.
        let mut reached = cluster.group.checks.committed();
        // A growing log counts as progress too, because a backlog of an earlier term is committed
        // only when a quorum has all of it (thesis §3.6.2).
        for (id, end) in log_ends(cluster) {
            let end = end.min(longest);
            if first_ends.get(&id).is_none_or(|first| *first < end) {
                reached = reached.max(end);
            }
        }
        time_limit = time_limit_for(reached).min(most);

        let end = began + time_limit;
        let is_near_end =
            cluster.now + RECOVERY_TIMEOUTS * cluster.plan.config.election_timeout > end;
        if !is_promised && (is_near_end || cluster.now.since(began) > UNPROMISED_MAX) {
            return Ok(());
        }

        let owed = cluster
            .group
            .futures
            .all_end(cluster.now, request_timeout(cluster));
        if owed.is_ok() && have_all_applied(cluster, goal) && is_everyone_answered(cluster) {
            return Ok(());
        }
    }

    cluster
        .group
        .futures
        .all_end(cluster.now, request_timeout(cluster))?;
    // The only write may have come at the last moment, or may come during this wait. Give it time
    // to be answered.
    let was_idle = cluster.group.clients.asked == asked;
    cluster.run_until(cluster.now + answer_timeout(cluster))?;
    if was_idle && cluster.group.clients.asked > asked {
        cluster.run_until(cluster.now + answer_timeout(cluster))?;
    }

    if have_all_applied(cluster, goal) && is_everyone_answered(cluster) {
        return Ok(());
    }
    // If no client has sent the leader a write, no new entry can be expected.
    let is_idle = cluster.group.clients.asked == asked && is_everyone_answered(cluster);
    if is_idle && have_all_applied(cluster, before) {
        return Ok(());
    }

    broken(
        "liveness",
        format!(
            "{time_limit:?} after the last fault, entry {goal} is not applied everywhere, or a client \
             waits: {:?}\n{}",
            cluster.group.clients.waiting,
            cluster.describe_replicas()
        ),
    )
}

/// The last index of each running replica of the group.
fn log_ends(cluster: &Cluster) -> BTreeMap<NodeId, LogIndex> {
    let nodes = cluster.group.nodes.values();
    let ends = nodes.filter_map(|node| Some((node.id, node.brief?.last.index)));
    ends.collect()
}

/// Returns a function for the time that a member needs to receive the log through an index, on the
/// links as they are now.
pub(super) fn time_to_catch_up(cluster: &Cluster) -> impl Fn(LogIndex) -> Duration + use<> {
    // With the smallest limits, a follower that is behind catches up by one entry in each round trip.
    let round_trip = cluster.plan.sync.1 + 3 * cluster.plan.latency.1 + Duration::from_millis(1);
    let lanes = &cluster.network.lanes;
    let sending = lanes.time_to_catch_up(&cluster.plan.bandwidth);
    let jumped = cluster.group.checks.jumped_indexes();
    move |last| u32::try_from(last.minus(jumped).get()).unwrap_or(u32::MAX) * round_trip + sending
}

/// Whether no member is under repair, and all have applied the log through `goal`.
fn have_all_applied(cluster: &Cluster, goal: LogIndex) -> bool {
    !cluster.is_any_repairing() && cluster.is_applied_everywhere(goal)
}

/// The longest time in which an answer must come if there are no faults.
fn answer_timeout(cluster: &Cluster) -> Duration {
    10 * cluster.plan.config.election_timeout
}

/// The longest time in which a node must answer a request, if only to say that it waited too long: on a
/// node that is no longer a member, a read may wait twenty election timeouts for its entry.
pub(super) fn request_timeout(cluster: &Cluster) -> Duration {
    25 * cluster.plan.config.election_timeout
}

fn is_everyone_answered(cluster: &Cluster) -> bool {
    let time_limit = answer_timeout(cluster);
    let waiting = cluster.group.clients.waiting.values();
    waiting
        .into_iter()
        .all(|operation| cluster.now.since(operation.since) < time_limit)
}
