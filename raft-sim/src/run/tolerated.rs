//! A last phase with one lasting fault that Raft must tolerate: full or slow disks on a minority,
//! very short timeouts, or single lost messages. The group must keep serving its clients.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use raft_core::consensus::Raft;
use raft_core::id::NodeId;

use super::idle::{READERS, are_all_answered, await_full_commit, read_everywhere};
use super::lasting::{ELECTION_TIMEOUTS, PAUSE_TIMEOUTS};
use super::liveness::request_timeout;
use super::serving::{is_served, random_majority, write_at_leader};
use super::slow_quorum::elect_with_slow_disks;
use crate::check::CheckResult;
use crate::faults::tolerated::{SingleLoss, Slowness};
use crate::operator::settings::set_config;
use crate::rng::{Chance, SharedChance, Stream};
use crate::world::Cluster;

/// The number of election timeouts for which a fault is observed.
const WATCHED_TIMEOUTS: u32 = 60;
/// The number of writes that each lose a message.
const LOSSES: u32 = 12;

/// Begins one of the faults in an idle group, and checks the group during it.
pub(super) fn serve_during_a_fault(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let Some((_, membership)) = cluster.led_membership() else {
        return Ok(());
    };
    let minority = match membership.voters().len() {
        0..3 => BTreeSet::new(),
        _ => membership.voters() - &random_majority(chance, &membership),
    };
    match chance.below(4) {
        0 if !minority.is_empty() => fill_disks(cluster, &minority),
        1 if !minority.is_empty() => slow_down(cluster, chance, minority),
        // A lease relies on the election timeout, so that cannot change. Nor can it on a running host.
        2 if !cluster.hosting.has_hosts() && !cluster.plan.config.lease_reads => {
            shorten_timeouts(cluster)
        }
        _ => {
            lose_single_messages(cluster, chance)?;
            elect_with_slow_disks(cluster, chance)
        }
    }
}

fn fill_disks(cluster: &mut Cluster, nodes: &BTreeSet<NodeId>) -> CheckResult {
    cluster.count("lasting full disks");
    for id in nodes {
        cluster.set_disk_full(*id, true)?;
    }
    keeps_working(cluster, PAUSE_TIMEOUTS)?;
    read_everywhere(cluster)
}

/// The slow nodes may include the leader. It stays the leader as long as a quorum answers within an election
/// timeout, so a write may take several.
fn slow_down(cluster: &mut Cluster, chance: &mut Chance, nodes: BTreeSet<NodeId>) -> CheckResult {
    let timeout = cluster.plan.config.election_timeout;
    let (sync, link) = (
        chance.duration(Duration::ZERO, 2 * timeout),
        chance.duration(Duration::ZERO, timeout),
    );
    cluster.count("lasting slowness");
    cluster.mark(
        None,
        format_args!("{nodes:?} are slow: an fsync by {sync:?}, a message by {link:?}"),
    );
    let chance = SharedChance::new(cluster.plan.seed, Stream::Slowdown);
    cluster.add_fault(Rc::new(Slowness {
        chance,
        nodes,
        sync,
        link,
    }));
    keeps_working(cluster, ELECTION_TIMEOUTS)
}

/// Gives all nodes the shortest election timeout that is valid for a heartbeat interval of one message and one fsync.
fn shorten_timeouts(cluster: &mut Cluster) -> CheckResult {
    let interval = cluster.plan.latency.1 + cluster.plan.sync.1;
    cluster.count("short timeouts");
    for id in cluster.ids() {
        let Some(mut config) = cluster.group.nodes.get(&id).map(|node| node.config.clone()) else {
            continue;
        };
        config.heartbeat_interval = interval
            .max(Duration::from_millis(10))
            .min(config.heartbeat_interval);
        config.election_timeout = 3 * config.heartbeat_interval;
        config.blocking_sync_timeout = None;
        set_config(cluster, id, config)?;
    }
    keeps_working(cluster, ELECTION_TIMEOUTS)
}

/// Loses one message of each of several writes. A later write would hide the loss, so the next one
/// waits until all members have applied the last.
fn lose_single_messages(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let loss = Rc::new(SingleLoss::default());
    cluster.add_fault(loss.clone());
    for _ in 0..LOSSES {
        // A write takes an append, its answer, and a notice of the commit with its answer, for each follower.
        loss.after
            .set(Some(chance.below(4 * cluster.members().len() as u64)));
        write_at_leader(cluster)?;
        await_full_commit(cluster, "a lost message")?;
    }
    Ok(())
}

/// Checks that the group serves, and that no request and no snapshot stays in progress.
fn keeps_working(cluster: &mut Cluster, pause_max: u32) -> CheckResult {
    is_served(cluster, WATCHED_TIMEOUTS, pause_max)?;
    // A slow node may fail these reads, but must answer them.
    are_all_answered(cluster, 3 * READERS)?;
    // The writes do not wait for answers, so they queue up behind a slow leader with a small window. That one
    // commits at least one of them for each fsync and round trip.
    let last = cluster
        .newest_leader()
        .map(Raft::last_index)
        .unwrap_or_default();
    let queued = u32::try_from(last.distance_from(cluster.group.checks.committed())).unwrap_or(0);
    let time_limit = request_timeout(cluster);
    cluster
        .run_until(cluster.now + time_limit + 4 * queued * cluster.plan.config.election_timeout)?;
    cluster.group.futures.all_end(cluster.now, time_limit)
}

#[cfg(test)]
mod tests {
    use raft_core::time::Timestamp;

    use raft_core::consensus::Event;

    use super::*;
    use crate::faults::of_plan;
    use crate::plan::Plan;
    use crate::plan::hosting::Hosting;

    /// Three voters with a leader, and no faults.
    fn idle_group() -> Cluster {
        let mut plan = Plan::light(9);
        plan.config.snapshot_entries = 20;
        let hosting = Hosting::lone(&plan);
        let faults = of_plan(&plan, &hosting);
        let mut cluster = Cluster::new(plan, hosting, faults);
        cluster.are_clients_silent = true;
        cluster.end_faults().unwrap();
        cluster.run_until(Timestamp::from_millis(5_000)).unwrap();
        cluster
    }

    fn nodes(count: u64) -> BTreeSet<NodeId> {
        (1..=count).map(NodeId::new).collect()
    }

    #[test]
    fn full_disks_are_tolerated_on_a_minority_and_found_on_a_majority() {
        fill_disks(&mut idle_group(), &nodes(1)).unwrap();
        let found = fill_disks(&mut idle_group(), &nodes(2)).unwrap_err();
        assert_eq!(found.property, "an intact majority serves");
    }

    #[test]
    fn a_member_that_takes_no_snapshots_is_found() {
        let mut cluster = idle_group();
        let mut config = cluster.plan.config.clone();
        config.snapshot_entries = 1_000_000;
        // Only the core learns of this, so the checker still expects snapshots.
        cluster
            .step(NodeId::new(1), Event::ConfigChanged(Box::new(config)))
            .unwrap();
        let found = keeps_working(&mut cluster, PAUSE_TIMEOUTS).unwrap_err();
        assert_eq!(found.property, "bounded log");
    }

    #[test]
    fn a_member_that_never_gets_a_write_is_found() {
        let mut cluster = idle_group();
        let leader = cluster.any_leader().unwrap();
        let follower = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
        cluster.network.cut_off(follower, cluster.ids().into_iter());
        let found = lose_single_messages(&mut cluster, &mut Chance::of_test(0)).unwrap_err();
        assert_eq!(found.property, "an idle group knows what is committed");
    }
}
