//! A phase that checks that slow disks cannot prevent an election. The leader is lost, and the
//! remaining quorum includes disks whose fsyncs take longer than the election timeout.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use raft_core::consensus::Raft;
use raft_core::id::{NodeId, Term};

use super::lasting::ELECTION_TIMEOUTS;
use super::serving::write_at_leader;
use crate::check::{CheckResult, broken};
use crate::faults::tolerated::Slowness;
use crate::rng::{Chance, SharedChance, Stream};
use crate::world::Cluster;

const PROPERTY: &str = "a connected quorum elects a leader, however slow its disks are";

/// The number of slow fsyncs that the time limit allows for. An election and a commit take up to
/// eight in a row, and votes may split.
const SYNCS_MAX: u32 = 40;

/// Leaves only a quorum running, of which some or all disks are slow. They may also exceed `disk_stall_timeout`.
pub(super) fn elect_with_slow_disks(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let Some(((term, leader), (_, membership))) =
        cluster.newest_leadership().zip(cluster.led_membership())
    else {
        return Ok(());
    };
    let mut voters = Vec::from_iter(membership.voters().iter().copied());
    voters.sort_by_cached_key(|id| (*id == leader, chance.number()));
    let (quorum, lost) = voters.split_at(voters.len() / 2 + 1);

    let config = &cluster.plan.config;
    let least = 2 * config.election_timeout;
    let most = if chance.below(2) == 0 {
        4 * least
    } else {
        4 * config.disk_stall_timeout
    };
    let sync = chance.duration(least, most);
    let nodes: BTreeSet<NodeId> = (0..chance.between(1, quorum.len() as u64))
        .zip(quorum)
        .map(|(_, id)| *id)
        .collect();

    cluster.count("elections with slow disks");
    cluster.mark(
        None,
        format_args!("{quorum:?} remain; an fsync of {nodes:?} takes up to {sync:?}"),
    );
    cluster.add_fault(Rc::new(Slowness {
        chance: SharedChance::new(cluster.plan.seed, Stream::SlowQuorum),
        nodes,
        sync,
        link: Duration::ZERO,
    }));

    for id in lost {
        cluster.crash(*id);
    }
    if quorum.contains(&leader) {
        cluster.crash(leader);
        cluster.start(leader)?;
    }
    commits_after(cluster, term, sync)
}

/// Checks that a leader of a later term than `former` commits a command.
fn commits_after(cluster: &mut Cluster, former: Term, sync: Duration) -> CheckResult {
    let timeout = cluster.plan.config.election_timeout;
    let limit = ELECTION_TIMEOUTS * timeout + SYNCS_MAX * sync;
    let deadline = cluster.now + limit;
    let mut written = former;

    while cluster.now < deadline {
        match cluster.newest_leader().map(Raft::status_brief) {
            Some(leader) if leader.term > written => {
                written = leader.term;
                write_at_leader(cluster)?;
            }
            Some(leader) if leader.committed == leader.last.index => return Ok(()),
            Some(_) | None => {}
        }
        cluster.run_until(cluster.now + timeout / 4)?;
    }

    let known: Vec<_> = (cluster.group.nodes.keys())
        .filter_map(|id| Some((id, cluster.raft(*id)?.leadership())))
        .collect();
    broken(
        PROPERTY,
        format!("nothing is committed {limit:?} after term {former}: {known:?}"),
    )
}

#[cfg(test)]
mod tests {
    use raft_core::time::Timestamp;

    use super::*;
    use crate::operator::groups::create;
    use crate::plan::Plan;
    use crate::plan::hosting::{Hosting, Layout};

    #[test]
    fn lone_nodes_and_hosts_with_slow_disks_elect_a_leader_and_commit() {
        for seed in 0..40 {
            let plan = Plan::light(seed);
            let hosting = match seed % 2 {
                0 => Hosting::lone(&plan),
                _ => Hosting::plain(Layout::Hosted),
            };
            let mut cluster = Cluster::new(plan, hosting, Vec::new());
            cluster.are_clients_silent = true;
            cluster.end_faults().unwrap();
            cluster.run_until(Timestamp::from_millis(1_000)).unwrap();
            if cluster.hosting.has_hosts() {
                create(&mut cluster, NodeId::new(1), "slow").unwrap();
            }
            cluster.run_until(Timestamp::from_millis(15_000)).unwrap();
            assert!(cluster.any_leader().is_some(), "seed {seed}");

            let elected = elect_with_slow_disks(&mut cluster, &mut Chance::of_test(seed));
            assert!(elected.is_ok(), "seed {seed}: {elected:?}");
        }
    }
}
