//! The state that the handlers of the admin API share.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use raft_core::host::Host;
use raft_core::node::{Node, Status, StopReason};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::endpoint::{BackupMeter, Endpoint};
use super::epochs::Epochs;
use super::events::RecentEvents;
use super::fence::Fence;
use super::history::{self, History};
use super::options::AdminOptions;
use super::recoveries::Recovery;
use super::urls::Location;
use crate::api::{About, Clock, Extended, NodeReport, NodeView, Problem, now};

/// The admin API of one replica. Clones are handles to it. A lone node has one while it is served; a host makes one for each
/// request to a group.
#[derive(Clone)]
pub(crate) struct Api(Arc<Shared>);

pub(crate) struct Shared {
    pub(super) node: Node,
    pub(super) endpoint: Arc<Endpoint>,
    /// `None` for a lone node.
    pub(super) host: Option<Host>,
    /// The last known description of each other node.
    abouts: watch::Sender<BTreeMap<u64, About>>,
    /// The views of the other nodes in the last survey, and its time.
    pub(super) last_survey: watch::Sender<Option<(Instant, Vec<NodeView>)>>,
    pub(super) history: History,
    pub(super) recent: Arc<RecentEvents>,
    pub(super) backups: watch::Sender<BackupMeter>,
    /// Whether the node asks to be added to the group.
    pub(super) joins: bool,
    pub(super) epochs: Arc<Epochs>,
    pub(super) fence: Fence,
}

/// The extension that tells the routes which replica a request is for. Only a handler rejects the request with the error, so
/// a client without permission does not learn it.
pub(super) type Addressed = Result<Api, Problem>;

/// Samples the node's counters until the API is dropped or the node stops.
pub(super) async fn record_history(api: Weak<Shared>) {
    while let Some(api) = api.upgrade() {
        let Ok(status) = api.node.status().await else {
            return;
        };
        api.history.record(&status);
        drop(api);
        sleep(history::INTERVAL).await;
    }
}

impl std::ops::Deref for Api {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl std::ops::Deref for Shared {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl<S: Sync> FromRequestParts<S> for Api {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Addressed {
        parts.extensions.get().cloned().unwrap_or_else(|| {
            let text = "this route needs a group: use /groups/ID/";
            Err(Problem::new(StatusCode::NOT_FOUND, "refused", &text))
        })
    }
}

impl Api {
    pub(super) fn new(node: Node, options: AdminOptions) -> Self {
        let identity = node.identity();
        let endpoint = Endpoint::new(identity.node, identity.cluster, &options);
        Self(Arc::new(Shared {
            recent: RecentEvents::of(&node),
            backups: watch::Sender::new(BackupMeter::of(&options.backups)),
            joins: options.joins_at.is_some(),
            fence: options.fence,
            ..Shared::new(node, Arc::new(endpoint))
        }))
    }

    /// The API of a replica on a host. It has no task, and remembers nothing beyond its last handle.
    pub(super) fn of_replica(
        node: Node,
        host: Host,
        endpoint: Arc<Endpoint>,
        recovery: Recovery,
    ) -> Self {
        Self(Arc::new(Shared {
            host: Some(host),
            epochs: recovery.epochs,
            fence: recovery.fence,
            ..Shared::new(node, endpoint)
        }))
    }

    pub(super) fn downgrade(&self) -> Weak<Shared> {
        Arc::downgrade(&self.0)
    }
}

impl Shared {
    fn new(node: Node, endpoint: Arc<Endpoint>) -> Self {
        Self {
            host: None,
            node,
            endpoint,
            abouts: watch::Sender::default(),
            last_survey: watch::Sender::default(),
            history: History::default(),
            recent: Arc::default(),
            backups: watch::Sender::default(),
            joins: false,
            epochs: Arc::default(),
            fence: Fence::default(),
        }
    }

    /// The URL of this group's API on a node, if it is known.
    pub(super) fn url(&self, node: u64) -> Option<String> {
        match self.host {
            Some(_) => self
                .urls
                .url_of_group(node, self.node.identity().group.get()),
            None => self.urls.url(node),
        }
    }

    /// The report of this node, with what only its API knows.
    pub(super) async fn report(&self) -> Result<NodeReport, StopReason> {
        let status = self.node.status().await?;
        Ok(self.report_of(&status))
    }

    /// The description of this node, with the state of its replica if that runs.
    pub(super) async fn about_replica(&self) -> About {
        match self.node.status().await {
            Ok(status) => self.about().with_status(&status),
            Err(_) => self.about(),
        }
    }

    /// The last known description of each node, including this one.
    pub(super) async fn abouts(&self) -> BTreeMap<u64, About> {
        let mut abouts = self.abouts.borrow().clone();
        abouts.insert(self.node.id().get(), self.about_replica().await);
        abouts
    }

    /// Asks node `id` for its view, and remembers its version and its clock.
    ///
    /// The error is a text for people.
    pub(super) async fn ask_for_view(
        &self,
        id: u64,
        node: &Location,
        within: Duration,
    ) -> Result<NodeView, String> {
        let sent = now();
        let view = self.ask(node, (Method::GET, "/node"), &(), within);
        let Extended::<NodeView, Extended<About, Clock>> { base, more } = view.await?;
        if base.id == id {
            let clock_ahead = more.more.ahead(sent, now());
            let about = About {
                clock_ahead,
                ..more.base
            };
            self.abouts.send_modify(|all| drop(all.insert(id, about)));
        }
        Ok(base)
    }

    /// Waits for `work`, unless the node stops first. A task that waits holds a handle of the node, and that keeps the
    /// node's directory locked against the next start.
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
        NodeReport {
            certificate: self.certificate(),
            ..NodeReport::of(status)
        }
    }

    /// The size of the node's files in bytes. `None` if it is not known, or if the disk does not answer.
    pub(super) async fn stored_bytes(&self) -> Option<u64> {
        let node = self.node.clone();
        self.measure_files(move || node.stored_bytes()).await
    }
}
