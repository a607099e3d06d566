//! Paces the work that keeps a new build from changing the results of old commands unnoticed. The replicas decide which
//! groups need it: see `raft-core/src/node/builds/mod.rs`.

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

/// The time in which a new command is applied after its first use was recorded, and further ones may join it.
const FIRST_USE_SETTLES: Duration = Duration::from_secs(5);
/// The time for the snapshots at a stop. Docker kills a process 10 s after it has told it to stop.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// A cluster that is configured for slow machines gets this many election timeouts instead.
const STOP_TIMEOUTS: u32 = 5;
const CONCURRENT_SNAPSHOTS_MAX: usize = 16;
/// The first and the longest pause before the outdated snapshots are replaced.
const OUTDATED_PAUSE_MIN: Duration = Duration::from_secs(10);
const OUTDATED_PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Saves the ledger, has new commands compared, and replaces outdated snapshots. Never ends.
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

/// A new snapshot needs a new entry. An idle group gets one from a comparison, which the next attempt finds.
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

/// A new command may first be used when the pauses of the schedule have grown long, so it restarts them.
///
/// Hosts do without, because they record a first use for all groups together, and the comparison would open every database.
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
