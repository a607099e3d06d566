//! Tracks which links to other hosts are down, so that forwarded requests avoid those hosts or stop
//! waiting for them.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use raft_core::host::{HostEvent, LinkState};
use tokio::time::timeout;

use crate::server::host_state::HostAdminState;

/// The interval for polling besides the events, because a new link begins without one, and a busy
/// reader may miss one.
const REFRESH_EVERY: Duration = Duration::from_secs(2);

/// Runs until the API is dropped or the host has stopped.
pub(crate) async fn watch_links(api: Weak<HostAdminState>) {
    let Some(mut events) = api.upgrade().map(|api| api.host.events()) else {
        return;
    };

    while let Some(api) = api.upgrade() {
        let Ok(status) = api.host.status().await else {
            return;
        };
        let down: BTreeSet<u64> = status
            .peers
            .iter()
            .filter(|peer| peer.link == LinkState::Down)
            .map(|peer| peer.id.get())
            .collect();
        if *api.links_down.borrow() != down {
            api.links_down.send_replace(down);
        }
        drop(api);

        let change = async {
            while !matches!(
                events.next().await,
                Some(HostEvent::LinkChanged { .. }) | None
            ) {}
        };
        let _ = timeout(REFRESH_EVERY, change).await;
    }
}
