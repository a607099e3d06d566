//! The tasks that only a host has.

mod enter_service;
pub(super) mod sweep;
#[cfg(test)]
mod tests;

use std::sync::Weak;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

pub(crate) use self::enter_service::enter_service;
use crate::autopilot::LOOK_EVERY;
use crate::server::host_state::HostShared;

/// Runs until the API is dropped or the host has stopped.
pub(crate) async fn rebalance(api: Weak<HostShared>, every: Duration) {
    loop {
        sleep(every).await;
        let Some(api) = api.upgrade() else { return };
        match api.host.rebalance().await {
            Ok(0) => {}
            Ok(transfers) => {
                tracing::info!(node = %api.id, transfers, "rebalanced the leaderships");
            }
            Err(_) => return,
        }
    }
}

/// Runs until an operator has deleted the record of a loss, the API is dropped or the host has stopped.
pub(crate) async fn watch_loss(api: Weak<HostShared>) {
    while let Some(api) = api
        .upgrade()
        .filter(|it| it.unnamed_loss.borrow().is_some())
    {
        let host = api.host.clone();
        let look = spawn_blocking(move || host.unnamed_loss());
        let Some(Ok(file)) = api.while_running(look).await else {
            return;
        };
        api.unnamed_loss.send_replace(file);
        drop(api);
        sleep(LOOK_EVERY).await;
    }
}
