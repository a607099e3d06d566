//! The parts of this host's health verdict that need the directory's records.
//!
//! One is whether the host has recovered from corruption that lost an unknown set of groups. The
//! records can show that only if they date from before the loss.

use std::fs::File;
use std::path::Path;
use std::sync::atomic::Ordering;

use raft_base::erased::spawn_blocking;
use raft_core::host::HostStatus;
use raft_core::internal::cluster::Holding;
use raft_core::store::{StoreError, publish};

use super::current::SLICE;
use super::local::LocalContext;
use super::readmission::is_superseded;
use super::report::{condition, scan};
use super::state::Phase;
use crate::api::directory::HostState;
use crate::api::{HostVerdict, Problem};
use crate::directory_id;

/// Adds to `verdict` the facts that only the directory knows.
pub(super) fn complete(local: &LocalContext, status: &HostStatus, verdict: &mut HostVerdict) {
    let (_, problem) = condition(local);
    let view = local.view();
    let lacks_vote = view.directory.iter().any(|it| is_superseded(local, it));

    verdict.keeps_directory = true;
    verdict.directory_problem = problem.or_else(|| {
        lacks_vote.then(|| "it gets its vote back, so wait before you stop another host".to_owned())
    });
    verdict.forgotten = local.forgotten.lock().len();
    verdict.has_groups_max = status.groups.total() >= local.host.limits().groups_max;

    verdict.retired_hosts = local
        .roster()
        .iter()
        .filter(|host| host.state == HostState::Retired)
        .map(|host| host.id)
        .collect();
    verdict.count_missing(status, status.health.expected.clone());
}

/// Whether the host again has every replica that it may have lost at the time `lost_at`, in seconds since 1970.
pub(super) async fn is_loss_repaired(local: &LocalContext, lost_at: u64) -> Result<bool, Problem> {
    let current = local.refreshed().await?;
    current.check_complete()?;

    // If the directory learned this host's groups only after the loss, it has no record of the lost
    // ones.
    let has_earlier_records = directory_id::date_of(current.node.identity().group) <= lost_at
        && !has_reported_since_loss(local).await
        && current.copy.read().is_active(local.id);
    if !has_earlier_records {
        return Ok(false);
    }

    let mut groups = Vec::new();
    scan(&current.copy, None, |id, entry| {
        if entry.phase == Phase::Live && entry.members.contains(local.id) {
            groups.push(id);
        }
        true
    })
    .await;

    for slice in groups.chunks(SLICE) {
        if !local.holdings(slice).await?.iter().all(has_data_and_leader) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Records that the host is about to report all its groups to a directory. That report omits any
/// groups that its store has lost. So from then on, even after a restart, the records cannot prove
/// that the loss is repaired.
pub(super) async fn note_report(local: &LocalContext) {
    local.has_told_groups.store(true, Ordering::Relaxed);

    let Some(marker) = local.loss_marker.clone() else {
        return;
    };
    if let Ok(Err(error)) = spawn_blocking(move || create_marker(&marker)).await {
        // The whole cluster is waiting for the report, so send it anyway.
        tracing::warn!(node = local.id, %error, "failed to mark a loss as unverifiable: check that no group is missing");
    }
}

fn create_marker(marker: &Path) -> Result<(), StoreError> {
    let unfinished = marker.with_extension("tmp");
    File::create(&unfinished)
        .map_err(StoreError::io(unfinished.display().to_string(), "create"))?;
    publish(&unfinished, marker)
}

/// Whether [`note_report`] was called since the loss. Also true if the marker file cannot be read.
async fn has_reported_since_loss(local: &LocalContext) -> bool {
    if local.has_told_groups.load(Ordering::Relaxed) {
        return true;
    }

    let Some(marker) = local.loss_marker.clone() else {
        return false;
    };
    let exists = spawn_blocking(move || marker.try_exists()).await;
    !matches!(exists, Ok(Ok(false)))
}

fn has_data_and_leader(holding: &Holding) -> bool {
    matches!(holding, Holding::Replica(view) if view.bootstrap.is_some() && view.leader.is_some())
}
