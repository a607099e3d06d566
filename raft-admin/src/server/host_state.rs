//! The state that the handlers and tasks of a host's admin API share. It keeps nothing for an ordinary group.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use raft_core::host::{GroupError, GroupState, Host, HostStatus};
use raft_core::id::GroupId;
use raft_core::node::StopReason;
use tokio::sync::watch;
use tokio::time::Instant;

use super::endpoint::{BackupMeter, Endpoint};
use super::events::RecentEvents;
use super::options::AdminOptions;
use super::recoveries::Recoveries;
use super::replica::Api;
use crate::api::{HostReport, HostVerdict, Problem};
use crate::health::host_probe::HostProbe;
use crate::health::host_readiness::Answers;

/// A handle to the admin API of a host.
pub(crate) type HostApi = Arc<HostShared>;

pub(crate) struct HostShared {
    pub(super) host: Host,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) recent: Arc<RecentEvents>,
    pub(super) backups: watch::Sender<BackupMeter>,
    pub(super) recoveries: Arc<Recoveries>,
    pub(super) last_backups: watch::Sender<BackupRound>,
    pub(super) unnamed_loss: watch::Sender<Option<PathBuf>>,
    readiness: Mutex<HostProbe>,
}

/// The last round of scheduled backups, or the start of the API before the first one.
pub(super) struct BackupRound {
    pub(super) ended: Instant,
    /// The number of groups whose backup has failed in it.
    pub(super) failed: usize,
}

/// A round of backups is overdue after 1.5 intervals, but not before this time.
const BACKUPS_OVERDUE_MIN: Duration = Duration::from_secs(60);
/// A report must not grow with the number of groups.
const NAMED_GROUPS_MAX: usize = 10;

impl std::ops::Deref for HostShared {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl HostShared {
    pub(super) fn new(host: Host, options: &AdminOptions) -> HostApi {
        let endpoint = Endpoint::new(host.id(), host.identity().cluster, options);
        endpoint.urls.mark_as_host();
        let answers = match other_urls(&endpoint).is_empty() {
            true => Answers::NobodyToAsk,
            false => Answers::Awaited,
        };
        let now = Instant::now();
        Arc::new(Self {
            endpoint: Arc::new(endpoint),
            recent: RecentEvents::of_host(&host),
            backups: watch::Sender::new(BackupMeter::of(&options.backups)),
            recoveries: Arc::default(),
            last_backups: watch::Sender::new(BackupRound {
                ended: now,
                failed: 0,
            }),
            // Only the start waits for the disk here, so that the first report has it.
            unnamed_loss: watch::Sender::new(host.unnamed_loss()),
            readiness: Mutex::new(HostProbe::new(answers, now)),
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
        if summary.is_none()
            && let Some(destroyed) = self.host.destroyed(group).await?
        {
            return Err(destroyed.into());
        }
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
        let status = self.host.status().await?;
        Ok(HostReport {
            verdict: Some(self.verdict(&status)),
            cluster_name: self.cluster_name.clone(),
            version: self.version.clone(),
            address: self.host.local_address().map(str::to_owned),
            certificate: self.certificate(),
            events: self.recent.all(),
            ..HostReport::of(&status)
        })
    }

    /// The one verdict that the probe, the reports and the metrics show.
    pub(super) fn verdict(&self, status: &HostStatus) -> HostVerdict {
        let mut verdict = HostVerdict::of(status);
        verdict.without_backup = self.without_backup(status.groups.leader);
        verdict.unnamed_loss = self
            .unnamed_loss
            .borrow()
            .as_ref()
            .map(|file| file.display().to_string());
        verdict.tls_rejection = self.tls_rejection().map(|event| event.text);
        let mut fenced_with_leader = 0;
        for node in self
            .recoveries
            .fenced()
            .into_iter()
            .filter_map(|it| self.host.node(it))
        {
            verdict.given_up += 1;
            if verdict.given_up <= NAMED_GROUPS_MAX {
                verdict.given_up_groups.push(node.identity().group.get());
            }
            // The replicas that were given up may have elected a leader among themselves.
            let leader = node.watch().borrow().leader;
            verdict.given_up_leaders += usize::from(leader == Some(node.id()));
            fenced_with_leader += usize::from(leader.is_some());
        }
        self.readiness()
            .complete(verdict, status, fenced_with_leader, Instant::now())
    }

    pub(super) fn readiness(&self) -> MutexGuard<'_, HostProbe> {
        self.readiness
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// How many of the `led` groups lack a recent backup. `None` without a schedule.
    fn without_backup(&self, led: usize) -> Option<usize> {
        let every = self.backups.borrow().every?;
        let round = self.last_backups.borrow();
        let limit = every.saturating_add(every / 2).max(BACKUPS_OVERDUE_MIN);
        Some(match round.ended.elapsed() > limit {
            true => led,
            false => round.failed.min(led),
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

/// The configured and the announced URLs of the other hosts' admin APIs.
pub(super) fn other_urls(api: &Endpoint) -> BTreeSet<String> {
    let urls = &api.urls;
    let announced = urls.hosts().into_iter().filter_map(|id| urls.url(id));
    let own = urls.url(api.id.get());
    let all = announced.chain(urls.others.iter().cloned());
    all.filter(|url| Some(url) != own.as_ref()).collect()
}
