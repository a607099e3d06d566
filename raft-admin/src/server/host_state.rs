//! The state of a host's admin API, on top of the [`Admin`] that a lone node has too.
//!
//! It builds the host's report and verdict, and finds the replica or the other host that a request
//! needs.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use axum::http::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use raft_core::host::{GroupError, GroupQuery, GroupState, Host, HostStatus};
use raft_core::id::GroupId;
use raft_core::internal::cluster::HostLayer;
use raft_core::node::StopReason;
use tokio::sync::watch;
use tokio::time::Instant;

use super::endpoint::Endpoint;
use super::options::AdminOptions;
use super::replica::ReplicaApi;
use super::state::Admin;
use super::urls::Location;
use super::usage::UsageMeter;
use crate::api::{GroupList, HostReport, HostVerdict, Problem, now};
use crate::cluster::{Directory, DirectoryReport, HostRecord, HostState};
use crate::health::{Answers, HostProbe};
use crate::replicas::Replicas;

/// A handle to the admin API of a host.
pub(crate) type HostApi = Arc<HostAdminState>;

pub(crate) struct HostAdminState {
    pub(super) host: Host,
    pub(super) admin: Arc<Admin>,
    pub(super) unnamed_loss: watch::Sender<Option<PathBuf>>,
    pub(super) usage: UsageMeter,
    readiness: Mutex<HostProbe>,
}

/// Limits the groups that a report names, because it must not grow with the number of groups.
const NAMED_GROUPS_MAX: usize = 10;

impl std::ops::Deref for HostAdminState {
    type Target = Admin;

    fn deref(&self) -> &Admin {
        &self.admin
    }
}

impl HostAdminState {
    pub(super) fn new(host: Host, options: &AdminOptions) -> HostApi {
        let admin = Admin::new(Replicas::Hosted(host.clone()), options);
        let answers = match other_urls(&admin).is_empty() {
            true => Answers::NobodyToAsk,
            false => Answers::Awaited,
        };
        let now = Instant::now();
        Arc::new(Self {
            admin,
            // Read this from disk once at the start, so that the first report has it. A task keeps
            // it current.
            unnamed_loss: watch::Sender::new(host.unnamed_loss()),
            usage: UsageMeter::new(options.state_bytes.clone()),
            readiness: Mutex::new(HostProbe::new(answers, now)),
            host,
        })
    }

    /// The API of a running replica, for one request or one job. The error says why the replica does not run.
    pub(super) async fn replica(&self, group: GroupId) -> Result<ReplicaApi, Problem> {
        if let Some(replica) = ReplicaApi::of_group(&self.admin, group) {
            return Ok(replica);
        }

        let summary = self.host.group(group).await?;
        // Operators may look at the directory's own group, which the host hides.
        if let Some(node) = HostLayer::new(self.host.clone()).node(group) {
            if summary.is_none() || self.host.node(group).is_some() {
                return Ok(ReplicaApi::new(&self.admin, node));
            }
            return Err(Problem::unavailable(&format!(
                "the replica on host {} is not of the group {group} that the cluster directory has recorded: ask a different \
                 host, and see `raftctl status`",
                self.id
            )));
        }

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

    /// A page of this host's replicas.
    pub(super) async fn list(&self, query: GroupQuery) -> Result<GroupList, Problem> {
        let mut page = GroupList::of(&self.host.groups(query).await?);
        let Some(directory) = &self.directory else {
            return Ok(page);
        };

        let ids = Vec::from_iter(page.groups.iter().map(|it| it.id));
        let rivals = directory.own_rivals(&ids).await?;
        for replica in page.groups.iter_mut().filter(|it| rivals.contains(&it.id)) {
            replica.is_rival = true;
            replica.problem = Some("is not of the recorded group, and does not serve".to_owned());
        }
        Ok(page)
    }

    /// The hosts in the directory. Empty without one.
    pub(super) fn roster(&self) -> Vec<HostRecord> {
        self.directory.iter().flat_map(Directory::hosts).collect()
    }

    /// `None` if this host keeps no directory.
    pub(super) async fn directory_report(&self) -> Option<DirectoryReport> {
        Some(self.directory.as_ref()?.report().await)
    }

    /// The ids of the other known hosts that are not retired.
    pub(super) fn other_hosts(&self) -> BTreeSet<u64> {
        let mut hosts = BTreeSet::from_iter(self.urls.hosts());
        for host in self.roster() {
            match host.state {
                HostState::Retired => hosts.remove(&host.id),
                _ => hosts.insert(host.id),
            };
        }
        hosts.remove(&self.id.get());
        hosts
    }

    /// The URL of a host's admin API, if it is known.
    pub(super) fn url_of_host(&self, host: u64) -> Option<String> {
        let recorded = || self.roster().into_iter().find(|it| it.id == host)?.url;
        self.urls.url(host).or_else(recorded)
    }

    /// As [`Self::url_of_host`], for a request that needs this host.
    pub(super) fn location_of_host(&self, host: u64) -> Result<Location, Problem> {
        self.url_of_host(host).map(Location::from).ok_or_else(|| {
            Problem::unavailable(&format!(
                "host {} does not know the URL of host {host}: see `status`",
                self.id
            ))
        })
    }

    /// This host's report, including the fields that only its API knows.
    pub(super) async fn report(&self) -> Result<HostReport, StopReason> {
        let status = self.host.status().await?;

        let mut report = HostReport::of(&status);
        report.verdict = self.verdict(&status);
        report.cluster_name = self.cluster_name.clone();
        report.version = self.version.clone();
        report.engine = self.engine.clone();
        report.migration_failures = self.migration_failures.report();
        report.migrates_no_database = self.migration_failures.fails_for_all();
        report.edited_migrations = self.migration_failures.report_edits();
        report.address = self.host.local_address().map(str::to_owned);
        report.certificate = self.certificate();
        report.events = self.recent.all();
        if let Some(directory) = &self.directory {
            report.directory = directory.ready_id().map(GroupId::get);
            if report.directory.is_none() {
                report.unready_directory = directory.held_id().map(GroupId::get);
            }
            report.second_cluster = directory.second_cluster();
        }
        Ok(report)
    }

    /// The host's verdict. The probe, the reports and the metrics all use this one, so they agree.
    pub(super) fn verdict(&self, status: &HostStatus) -> HostVerdict {
        let mut verdict = HostVerdict::of(status);
        verdict.without_backup = self.backups.borrow().without_backup(status.groups.leader);
        verdict.backup_age = self.backups.borrow().age(now() / 1000);
        verdict
            .destination_marks
            .clone_from(&self.backups.borrow().marks);
        verdict.unnamed_loss = self
            .unnamed_loss
            .borrow()
            .as_ref()
            .map(|file| file.display().to_string());
        verdict.task_panic = self.recent.task_panic();
        verdict.tls_rejection = self.tls_rejection().map(|condition| condition.text);
        if let Some(directory) = &self.directory {
            directory.complete_verdict(status, &mut verdict);
        }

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
            // The replicas that a recovery has left out may have elected a leader among themselves.
            let leader = node.watch().borrow().leader;
            verdict.given_up_leaders += usize::from(leader == Some(node.id()));
            fenced_with_leader += usize::from(leader.is_some());
        }

        let mut verdict =
            self.readiness()
                .complete(verdict, status, fenced_with_leader, Instant::now());
        if let Some(reason) = self.directory.as_ref().and_then(Directory::outsider_reason) {
            verdict.unready = Some(reason);
        }
        verdict
    }

    pub(super) fn readiness(&self) -> MutexGuard<'_, HostProbe> {
        self.readiness.lock()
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
