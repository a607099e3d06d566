//! The state that the handlers and tasks of a host's admin API share. It keeps nothing for an ordinary group.

use std::sync::Arc;

use axum::http::StatusCode;
use raft_core::host::{GroupError, GroupState, Host};
use raft_core::id::GroupId;
use raft_core::node::StopReason;
use tokio::sync::watch;

use super::endpoint::{BackupMeter, Endpoint};
use super::events::RecentEvents;
use super::options::AdminOptions;
use super::recoveries::Recoveries;
use super::state::Api;
use crate::api::{HostReport, Problem};

/// A handle to the admin API of a host.
pub(crate) type HostApi = Arc<HostShared>;

pub(crate) struct HostShared {
    pub(super) host: Host,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) recent: Arc<RecentEvents>,
    pub(super) backups: watch::Sender<BackupMeter>,
    pub(super) recoveries: Arc<Recoveries>,
}

impl std::ops::Deref for HostShared {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl HostShared {
    pub(super) fn new(host: Host, options: &AdminOptions) -> HostApi {
        let endpoint = Endpoint::new(host.id(), host.identity().cluster, options);
        endpoint.directory.mark_as_host();
        Arc::new(Self {
            endpoint: Arc::new(endpoint),
            recent: RecentEvents::of_host(&host),
            backups: watch::Sender::new(BackupMeter::of(&options.backups)),
            recoveries: Arc::default(),
            host,
        })
    }

    /// The API of a running replica, for one request or one job. The error says why the replica does not run.
    pub(super) async fn replica(&self, group: GroupId) -> Result<Api, Problem> {
        if let Some(node) = self.host.node(group) {
            let (host, endpoint) = (self.host.clone(), Arc::clone(&self.endpoint));
            let recovery = self.recoveries.of(group).unwrap_or_default();
            return Ok(Api::of_replica(node, host, endpoint, recovery));
        }
        let summary = self.host.group(group).await?;
        let summary = summary.filter(|it| it.state != GroupState::Deleting);
        Err(match summary.ok_or(GroupError::Unknown(group))?.problem {
            Some(reason) => {
                let text = format!(
                    "the replica of group {group} on this host has stopped: {reason}. Restart it, or ask a different host"
                );
                Problem::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", &text)
            }
            None => Problem::unavailable(&format!("the replica of group {group} is starting")),
        })
    }

    /// The report of this host, with what only its API knows.
    pub(super) async fn report(&self) -> Result<HostReport, StopReason> {
        Ok(HostReport {
            cluster_name: self.cluster_name.clone(),
            version: self.version.clone(),
            address: self.host.local_address().map(str::to_owned),
            certificate: self.certificate(),
            events: self.recent.all(),
            ..HostReport::of(&self.host.status().await?)
        })
    }

    /// Waits for `work`, unless the host stops first. A task that waits holds a handle of the host.
    pub(super) async fn while_running<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            _ = self.host.stopped() => None,
        }
    }
}
