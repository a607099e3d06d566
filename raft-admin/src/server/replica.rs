//! The context in which a route or a task works on one replica.
//!
//! A lone node and a host share the routes of a group. Each handler extracts an [`ReplicaApi`], which
//! pairs the addressed replica with the process-wide [`Admin`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use raft_core::id::GroupId;
use raft_core::node::{Node, Status, StopReason};

use super::state::{Admin, Surveys};
use crate::api::{NodeReport, Problem};
use crate::health::Unmigrated;

/// One replica together with the process's admin API, for the duration of a request or a job.
#[derive(Clone)]
pub(crate) struct ReplicaApi {
    pub(super) node: Node,
    pub(super) admin: Arc<Admin>,
    pub(super) surveys: Arc<Surveys>,
}

/// The request extension that names the addressed replica. Its error is returned only by a handler,
/// after the permission check, so that an unauthorized client does not learn it.
pub(super) type Addressed = Result<ReplicaApi, Problem>;

impl std::ops::Deref for ReplicaApi {
    type Target = Admin;

    fn deref(&self) -> &Admin {
        &self.admin
    }
}

impl<S: Sync> FromRequestParts<S> for ReplicaApi {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Addressed {
        parts.extensions.get().cloned().unwrap_or_else(|| {
            let text = "this route needs a group: use /groups/ID/";
            Err(Problem::new(StatusCode::NOT_FOUND, "refused", &text))
        })
    }
}

impl ReplicaApi {
    pub(super) fn new(admin: &Arc<Admin>, node: Node) -> Self {
        Self {
            node,
            admin: Arc::clone(admin),
            surveys: admin.surveys.clone().unwrap_or_default(),
        }
    }

    /// `None` unless this process runs a replica of the group.
    pub(super) fn of_group(admin: &Arc<Admin>, group: GroupId) -> Option<Self> {
        Some(Self::new(admin, admin.replicas.node(group)?))
    }

    /// The process-wide state, if this is a lone node. Only then are its events, history and
    /// backups those of this replica alone.
    pub(super) fn lone(&self) -> Option<&Admin> {
        self.replicas.is_lone().then_some(&self.admin)
    }

    /// Why a lone node's database serves no client. Always `None` on a host, which must not become
    /// unready because of one tenant.
    pub(super) fn unmigrated(&self) -> Option<Unmigrated> {
        // Read this before the failure, because an attempt records its failure before it clears the
        // flag.
        let is_pending = self.lone()?.awaits_migrations.load(Ordering::Acquire);

        match self.migration_failures.of(self.node.identity().group) {
            Some(_) => Some(Unmigrated::Failed),
            None => is_pending.then_some(Unmigrated::Pending),
        }
    }

    /// The URL of this group's API on a node, if it is known.
    pub(super) fn url(&self, node: u64) -> Option<String> {
        self.urls
            .url_of_group(node, self.node.identity().group.get())
    }

    /// This node's report, including the fields that only its API knows.
    pub(super) async fn report(&self) -> Result<NodeReport, StopReason> {
        let status = self.node.status().await?;
        Ok(self.report_of(&status))
    }

    /// As [`Admin::while_running`], but also ends if only this replica stops.
    pub(super) async fn while_running<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            _ = self.node.stopped() => None,
        }
    }

    /// Whether the node knows no group yet.
    pub(super) async fn is_new(&self) -> bool {
        let status = self.node.status().await;
        status.is_ok_and(|status| status.raft.membership.members().is_empty())
    }

    pub(super) fn report_of(&self, status: &Status) -> NodeReport {
        let group = self.node.identity().group;
        NodeReport {
            certificate: self.certificate(),
            cluster_name: self.cluster_name.clone(),
            version: Some(self.version.clone()),
            engine: self.engine.clone(),
            migration_failure: self.migration_failures.of(group),
            edited_migration: self.migration_failures.edit_of(group),
            ..NodeReport::of(status)
        }
    }

    /// The size of the node's files in bytes. `None` if it is not known, or if the disk does not answer.
    pub(super) async fn stored_bytes(&self) -> Option<u64> {
        let node = self.node.clone();
        self.measure_files(move || node.stored_bytes()).await
    }
}
