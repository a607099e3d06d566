//! The tasks that only a host has.

mod enter_service;
mod links;
mod loss;
pub(super) mod sweep;
#[cfg(test)]
mod tests;

use std::sync::Weak;
use std::time::Duration;

use tokio::time::sleep;

pub(crate) use self::enter_service::enter_service;
pub(crate) use self::links::watch_links;
pub(crate) use self::loss::watch_loss;
use crate::server::host_state::HostAdminState;

/// Runs until the API is dropped or the host has stopped.
pub(crate) async fn rebalance(api: Weak<HostAdminState>, every: Duration) {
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
