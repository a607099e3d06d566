//! The background work that makes an upgrade to a new build safe.
//!
//! A new build may apply old commands differently, or drop fields of old snapshots. So a node takes snapshots before it
//! stops, which leaves the next build nothing to replay. It also has the replicas' states compared after the first use
//! of a new command, and replaces snapshots that have dropped fields. The replicas decide which groups need this, and
//! record it in the build ledger.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::boxed;
use raft_core::Config;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{BuildLedger, require_verification};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::build_file::BuildFile;
use super::instance::Instance;
use crate::state::LoadContext;

/// The wait after a new command's first use, in which the command is applied and further new ones may follow.
const FIRST_USE_SETTLES: Duration = Duration::from_secs(5);
/// The time for the snapshots at a stop. Docker kills a process 10 s after it has told it to stop.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// A cluster that is configured for slow machines gets this many election timeouts instead.
const STOP_TIMEOUTS: u32 = 5;
const CONCURRENT_SNAPSHOTS_MAX: usize = 16;
/// The first and the longest pause before the outdated snapshots are replaced.
const OUTDATED_PAUSE_MIN: Duration = Duration::from_secs(10);
const OUTDATED_PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Saves the ledger, verifies the states after new commands, and replaces outdated snapshots. Never ends.
pub(super) async fn watch_builds(
    instance: &Instance,
    file: &Arc<BuildFile>,
    loading: Option<&LoadContext>,
    first_uses: Option<Arc<Notify>>,
) {
    tokio::join!(
        file.keep_saved(),
        verify_new_commands(instance, first_uses),
        replace_outdated(instance, loading)
    );
}

/// Replaces the snapshots that have fields which this program drops. A new snapshot needs a new log entry, so an idle
/// group is verified, which appends one for the next attempt.
async fn replace_outdated(instance: &Instance, loading: Option<&LoadContext>) {
    let Some(loading) = loading else {
        return;
    };

    let mut pause = OUTDATED_PAUSE_MIN;
    loop {
        sleep(pause).await;
        pause = OUTDATED_PAUSE_MAX.min(2 * pause);

        for group in loading.outdated_groups() {
            if let Some(node) = instance.node(group).filter(|_| !loading.has_rejected()) {
                // The replica reports a failure itself.
                let _ = node.snapshot().await;
            }
        }
        for group in loading.outdated_groups() {
            if let Some(node) = instance.node(group).filter(|_| !loading.has_rejected()) {
                require_verification(&node);
            }
        }
    }
}

/// Has the replicas' states compared after the first use of a new command. That may come long after the upgrade, when
/// scheduled comparisons have become rare.
///
/// Hosts skip this, because they record a first use for all groups together, and the comparison would open every
/// database.
async fn verify_new_commands(instance: &Instance, first_uses: Option<Arc<Notify>>) {
    let (Instance::Node(node), Some(first_uses)) = (instance, first_uses) else {
        return;
    };

    loop {
        first_uses.notified().await;
        sleep(FIRST_USE_SETTLES).await;
        require_verification(node);
    }
}

/// Takes a snapshot of each state in memory that has changed, so that the next build need not replay its commands. Then
/// replaces the outdated snapshots that are left.
pub(super) async fn snapshot_before_stop(
    instance: &Instance,
    ledger: &BuildLedger,
    loading: Option<&LoadContext>,
    config: &Config,
) {
    let outdated = loading
        .map(LoadContext::outdated_groups)
        .unwrap_or_default();
    let has_work = !ledger.groups_to_snapshot().is_empty() || !outdated.is_empty();
    if !has_work || loading.is_some_and(LoadContext::has_rejected) {
        return;
    }

    let within = STOP_WITHIN.max(STOP_TIMEOUTS * config.election_timeout);
    let began = Instant::now();
    // Clients would wait for a leader's snapshot. The shutdown makes the transfers that are left.
    let _ = timeout(within / 2, instance.hand_over()).await;

    let left = within.saturating_sub(began.elapsed());
    if timeout(left, snapshot_changed(instance, ledger, outdated))
        .await
        .is_err()
    {
        let groups = ledger.groups_to_snapshot().len();
        tracing::info!(
            groups,
            "no time is left for snapshots: the next start replays the logs of the remaining groups"
        );
    }
}

/// A replica reports a failed snapshot itself, and keeps its log.
async fn snapshot_changed(instance: &Instance, ledger: &BuildLedger, outdated: BTreeSet<GroupId>) {
    let changed = BTreeSet::from_iter(ledger.groups_to_snapshot());
    let idle = &outdated - &changed;
    let nodes = changed
        .into_iter()
        .chain(idle)
        .filter_map(|group| instance.node(group));

    let mut snapshots = JoinSet::new();
    for node in nodes {
        if snapshots.len() == CONCURRENT_SNAPSHOTS_MAX {
            snapshots.join_next().await;
        }
        snapshots.spawn(boxed(async move { drop(node.snapshot().await) }));
    }
    while snapshots.join_next().await.is_some() {}
}
