//! The phase of a run without writes. Constant traffic can hide a missing message, so the clients
//! stop. Followers and restarted nodes must still learn the commit index, and every member must
//! answer reads.

use std::time::Duration;

use raft_core::consensus::Raft;
use raft_core::node::ReadMode;

use super::liveness::time_to_catch_up;
use crate::check::{Broken, CheckResult, broken};
use crate::rng::{Chance, Stream};
use crate::workload::Kind;
use crate::world::{Cluster, Happening};

const PROPERTY: &str = "an idle group knows what is committed";
/// The number of election timeouts in which a member must learn of a commit, in addition to the time to
/// apply it.
const TIMEOUTS: u32 = 10;
/// The client number of the first of this phase's readers, above those of the ordinary clients.
pub(super) const READERS: u64 = 1_000;

/// Stops the clients, restarts one member or all, and checks that the group catches up and answers
/// reads.
pub(super) fn run_idle_phase(cluster: &mut Cluster) -> CheckResult {
    if cluster.plan.mishaps.is_beyond_contract {
        return Ok(());
    }
    cluster.are_clients_silent = true;
    await_full_commit(cluster, "the last write")?;
    let mut chance = Chance::new(cluster.plan.seed, Stream::Idle);
    let members = cluster.members();
    let restarts_all = chance.below(4) == 0;
    let one = chance.pick(&members).copied();
    let restarted = members
        .iter()
        .filter(|id| restarts_all || Some(**id) == one);
    for id in restarted {
        cluster.crash(*id);
        cluster.schedule(Duration::ZERO, Happening::Restart(*id));
    }
    await_full_commit(cluster, "a restart")?;
    read_everywhere(cluster)
}

/// Checks that within a limited time all members have applied the whole log, and nothing remains to be
/// committed.
pub(super) fn await_full_commit(cluster: &mut Cluster, after: &str) -> CheckResult {
    let timeout = cluster.plan.config.election_timeout;
    let end = cluster.now
        + TIMEOUTS * timeout
        + time_to_catch_up(cluster)(cluster.group.checks.committed());
    while cluster.now < end {
        cluster.run_until(cluster.now + timeout)?;
        if is_fully_committed(cluster) {
            return Ok(());
        }
    }
    let known = cluster.group.checks.committed();
    let detail = format!(
        "there are no writes after {after}, and not every member knows that {known} is committed:\n{}",
        cluster.describe_replicas()
    );
    broken(PROPERTY, detail)
}

fn is_fully_committed(cluster: &Cluster) -> bool {
    let last = cluster.newest_leader().map(Raft::last_index);
    last.is_some_and(|last| {
        cluster.group.checks.committed() == last && cluster.is_applied_everywhere(last)
    })
}

/// Checks that every member answers a read.
pub(super) fn read_everywhere(cluster: &mut Cluster) -> CheckResult {
    if cluster.group.user_machines.is_some() {
        return Ok(()); // A user's clients choose their reads themselves.
    }
    // A leader may transfer its leadership to a node with a higher priority at this moment. In that
    // case the clients read again.
    if are_all_answered(cluster, READERS)? || are_all_answered(cluster, 2 * READERS)? {
        return Ok(());
    }
    Err(Broken {
        property: "an idle group serves reads",
        detail: format!(
            "not every member has answered a read: {:?}",
            cluster.members()
        ),
    })
}

/// Whether each member answers its client. The clients are numbered from `first` on.
pub(super) fn are_all_answered(cluster: &mut Cluster, first: u64) -> Result<bool, Broken> {
    let (members, before) = (cluster.members(), cluster.report.reads);
    for (id, client) in members.iter().zip(first..) {
        cluster.begin(client, *id, Kind::Read, cluster.group.checks.floor());
        cluster.read_at(*id, client, ReadMode::Linearizable)?;
    }
    cluster.run_until(cluster.now + TIMEOUTS * cluster.plan.config.election_timeout)?;
    Ok(cluster.report.reads - before == members.len() as u64)
}
