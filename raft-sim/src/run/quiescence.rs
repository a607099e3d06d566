//! The phase of a run that checks stability. After the recovery no node may campaign, and a member
//! that is forced to campaign must not depose the leader.

use std::ops::Range;

use raft_core::consensus::Event;
use raft_core::id::{LogIndex, NodeId, Term};

use crate::check::{CheckResult, broken};
use crate::world::Cluster;

/// The number of election timeouts during which no node may campaign. A follower waits for at most two.
const CALM_TIMEOUTS: u32 = 12;
/// The largest number of election timeouts to wait for state machines that lack entries.
const CATCH_UP_TIMEOUTS: u32 = 100;

/// After the recovery, checks that no node campaigns. Then makes members campaign as if only they had
/// lost the connection to the leader, and checks that they do not depose it. `healed` is the commit index when the
/// last fault had ended.
pub(super) fn run_stability_phase(cluster: &mut Cluster, healed: LogIndex) -> CheckResult {
    if cluster.plan.mishaps.is_beyond_contract {
        return Ok(()); // Such a group may have no leader.
    }
    let timeout = cluster.plan.config.election_timeout;
    cluster.run_until(cluster.now + 2 * timeout)?;
    let committed = cluster.group.checks.committed();
    state_machines_catch_up(cluster)?;
    end_of_hand_over(cluster)?;
    let leadership = cluster.newest_leadership();
    let calm = cluster.members();
    cluster.group.calm = calm.iter().copied().collect();
    cluster.run_until(cluster.now + CALM_TIMEOUTS * timeout)?;
    have_taken_snapshots(cluster, &calm, healed..committed)?;
    cluster.group.calm.clear();
    end_of_hand_over(cluster)?;
    is_still_led_by(cluster, leadership)?;
    for member in cluster.ids() {
        cluster.step(member, Event::CampaignRequested)?;
        cluster.run_until(cluster.now + timeout / 2)?;
    }
    cluster.run_until(cluster.now + timeout)?;
    end_of_hand_over(cluster)?;
    is_still_led_by(cluster, leadership)
}

/// Checks that the members have taken the snapshots that fell due between these two commit indexes.
pub(super) fn have_taken_snapshots(
    cluster: &Cluster,
    members: &[NodeId],
    commits: Range<LogIndex>,
) -> CheckResult {
    let (healed, committed) = (commits.start, commits.end);
    for (id, node) in cluster
        .group
        .nodes
        .iter()
        .filter(|(id, _)| members.contains(id))
    {
        let Some(replica) = cluster.replica(*id) else {
            continue;
        };
        let status = replica.raft().status();
        let newest = status
            .snapshot
            .map_or(healed, |last| last.index.max(healed));
        let since = committed.min(status.applied).distance_from(newest);
        // A slow state machine may still be taking it, which has a deadline of its own.
        if since >= node.config.snapshot_entries && !node.is_taking_snapshot(replica) {
            let detail = format!("node {id} has applied {since} entries without a snapshot");
            return broken("bounded log", detail);
        }
    }
    Ok(())
}

/// Waits until all members have applied what is committed now. A new member may have received a long log
/// shortly before. If it leads and its state machine needs too long, it transfers its leadership.
fn state_machines_catch_up(cluster: &mut Cluster) -> CheckResult {
    let committed = cluster.group.checks.committed();
    let end = cluster.now + CATCH_UP_TIMEOUTS * cluster.plan.config.election_timeout;
    while cluster.now < end && !cluster.is_applied_everywhere(committed) {
        cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
    }
    Ok(())
}

/// Waits for a transfer in progress. A leader with a lower priority may be transferring its leadership
/// at this moment.
fn end_of_hand_over(cluster: &mut Cluster) -> CheckResult {
    if cluster.newest_leadership().is_some() {
        return Ok(());
    }
    cluster.run_until(cluster.now + 2 * cluster.plan.config.election_timeout)
}

/// Whether no voter has a higher priority than this leader.
fn has_highest_priority(cluster: &Cluster, leader: NodeId) -> bool {
    cluster.raft(leader).is_none_or(|raft| {
        let membership = raft.membership();
        let own = membership.priority(leader);
        let mut voters = membership.voters().iter();
        voters.all(|voter| membership.priority(*voter) <= own)
    })
}

fn is_still_led_by(cluster: &Cluster, leadership: Option<(Term, NodeId)>) -> CheckResult {
    let now = cluster.newest_leadership();
    let was_wanted = leadership.is_some_and(|(_, leader)| has_highest_priority(cluster, leader));
    // A leader with a lower priority may transfer its leadership at any time.
    if leadership.is_some() && (now == leadership || (now.is_some() && !was_wanted)) {
        return Ok(());
    }
    let detail = format!("nothing has gone wrong, and {leadership:?} is succeeded by {now:?}");
    broken("stability", detail)
}
