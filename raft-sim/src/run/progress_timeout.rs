//! A timeout for liveness checks that stands still while replicas catch up.
//!
//! Some plans replicate one entry in each round trip, so a backlog alone can outlast any fixed
//! limit. Only election timeouts without progress are therefore counted.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::id::{GroupId, LogIndex, NodeId};

use crate::world::Cluster;

/// The election timeouts in which the groups must recover. With a low rate of retries, each group waits for all others.
pub(super) fn recovery_timeouts(cluster: &Cluster) -> u32 {
    const TIMEOUTS: u32 = 80;
    const TIMEOUTS_AT_ONE_RETRY_A_SECOND: u32 = 10;
    let groups = u32::try_from(cluster.group_ids().count()).unwrap_or(u32::MAX);
    TIMEOUTS + TIMEOUTS_AT_ONE_RETRY_A_SECOND * groups / cluster.hosting.limits.retries_per_second
}

pub(super) struct ProgressTimeout {
    /// The end of the longest log of each group when the wait began. Later entries are no progress: elections add them too.
    backlog: BTreeMap<GroupId, LogIndex>,
    /// How much of that backlog each replica has in its log. This only grows, so the wait is
    /// bounded.
    reached: BTreeMap<(GroupId, NodeId), LogIndex>,
    /// How much of it each state machine has applied, per start of its replica, because a restart
    /// applies the log again.
    applied: BTreeMap<(GroupId, NodeId, u64), LogIndex>,
    /// The election timeouts without progress so far.
    waited: u32,
    /// The remaining time for which a snapshot transfer counts as progress.
    for_snapshots: Duration,
}

impl ProgressTimeout {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let mut backlog = BTreeMap::new();
        for ((group, _), last) in last_indexes(cluster) {
            let end = backlog.entry(group).or_insert(last);
            *end = last.max(*end);
        }
        let replicas = u32::try_from(cluster.servers.len() * cluster.groups().count()).unwrap_or(1);
        Self {
            for_snapshots: 3 * replicas * cluster.plan.bandwidth.snapshot_time.unwrap_or_default(),
            backlog,
            reached: last_indexes(cluster).collect(),
            applied: BTreeMap::new(),
            waited: 0,
        }
    }

    /// To be called once in each election timeout. False after `timeouts` of them without progress.
    pub(super) fn lasts(&mut self, cluster: &Cluster, timeouts: u32) -> bool {
        let mut has_progressed = false;
        for (replica, last) in last_indexes(cluster) {
            let end = self.backlog.get(&replica.0).copied().unwrap_or_default();
            let reached = self.reached.entry(replica).or_default();
            if last.min(end) > *reached {
                *reached = last.min(end);
                has_progressed = true;
            }
        }
        for node in cluster.groups().flat_map(|group| group.nodes.values()) {
            let end = self.backlog.get(&node.group).copied().unwrap_or_default();
            let applied = node.machine.applied().min(end);
            let before = self
                .applied
                .insert((node.group, node.id, node.process), applied);
            has_progressed |= before.is_some_and(|before| before < applied);
        }
        // On a slow link a snapshot takes up to a minute. Each replica is allowed a few.
        if !has_progressed && !cluster.streams.open.is_empty() && !self.for_snapshots.is_zero() {
            self.for_snapshots = self
                .for_snapshots
                .saturating_sub(cluster.plan.config.election_timeout);
            has_progressed = true;
        }
        self.waited += u32::from(!has_progressed);
        self.waited <= timeouts
    }
}

fn last_indexes(cluster: &Cluster) -> impl Iterator<Item = ((GroupId, NodeId), LogIndex)> {
    let nodes = cluster.groups().flat_map(|group| group.nodes.values());
    nodes.filter_map(|node| Some(((node.group, node.id), node.brief?.last.index)))
}
