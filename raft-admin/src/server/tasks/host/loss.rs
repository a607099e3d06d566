//! Clears the warning that a host may have lost whole groups to corruption.
//!
//! A rebuilt store records that in a file, because it cannot name the groups. This task renames the
//! file once the directory shows that the host has all its replicas again.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Weak;
use std::time::UNIX_EPOCH;

use tokio::time::sleep;

use crate::autopilot::LOOK_EVERY;
use crate::erased::spawn_blocking;
use crate::server::host_state::HostAdminState;

/// Runs until no record of a loss is left, the API is dropped or the host has stopped.
pub(crate) async fn watch_loss(api: Weak<HostAdminState>) {
    while let Some(api) = api.upgrade() {
        let Some(record) = api.unnamed_loss.borrow().clone() else {
            return;
        };
        let cleared = api.while_running(Box::pin(clear_if_repaired(&api, record)));
        if let Some(Err(error)) = cleared.await {
            // The status goes on naming the file.
            tracing::debug!(node = %api.id, %error, "failed to clear the record of a loss");
        }

        let host = api.host.clone();
        let look = spawn_blocking(move || host.unnamed_loss());
        let Some(looked) = api.while_running(look).await else {
            return;
        };
        // After a panic of the store, the next round looks again.
        if let Ok(record) = looked {
            api.unnamed_loss.send_replace(record);
        }

        drop(api);
        sleep(LOOK_EVERY).await;
    }
}

async fn clear_if_repaired(api: &HostAdminState, record: PathBuf) -> io::Result<()> {
    let Some(directory) = &api.directory else {
        return Ok(());
    };

    let path = record.clone();
    let written = spawn_blocking(move || fs::metadata(path)?.modified()).await??;
    let lost_at = written.duration_since(UNIX_EPOCH).unwrap_or_default();
    if !directory.is_loss_repaired(lost_at.as_secs()).await {
        return Ok(());
    }

    // This needs no fsync: if a crash undoes it, the check runs again.
    spawn_blocking(move || fs::rename(&record, record.with_extension("repaired"))).await??;
    let text = "every group of this host is back after the corruption of its store: check the disk";
    tracing::info!(node = %api.id, "{text}");
    api.recent.add(api.id.get(), "directory", text.to_owned());
    Ok(())
}
