//! The state that the handlers of the admin API share.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{FromRef, Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN, REFERER};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use raft_core::node::{Node, Status, StopReason};
use raft_transport_stream::tls::Credentials;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::access::Access;
use super::directory::{Directory, Location};
use super::events::RecentEvents;
use super::fence::Fence;
use super::history::{self, History};
use super::options::AdminOptions;
use crate::api::{About, Clock, Extended, NodeReport, NodeView, Problem, now};
use crate::http::watchdog::while_alive;
use crate::http::{ConnectTo, HttpClient, OpenConnections};

/// One admin API. Clones are handles to it.
#[derive(Clone)]
pub(crate) struct Api(Arc<Shared>);

pub(crate) struct Shared {
    pub(super) node: Node,
    /// The name of the cluster, if the service has given it.
    pub(super) cluster_name: Option<String>,
    /// The version of this program.
    pub(super) version: String,
    /// The last known description of each other node.
    abouts: watch::Sender<BTreeMap<u64, About>>,
    /// The views of the other nodes in the last survey, and its time.
    pub(super) last_survey: watch::Sender<Option<(Instant, Vec<NodeView>)>>,
    pub(super) history: History,
    /// The URLs of the other nodes' APIs.
    pub(super) directory: Directory,
    pub(super) recent: Arc<RecentEvents>,
    pub(super) backups: watch::Sender<BackupMeter>,
    /// Whether the node asks to be added to the group.
    pub(super) joins: bool,
    pub(super) fence: Fence,
    /// Held while the files are measured, so that a stalled disk blocks only one thread.
    measuring: Arc<Mutex<()>>,
    /// The HTTP server, as soon as it has passed a request on.
    connections: OnceLock<OpenConnections>,
    client: HttpClient,
    credentials: Option<Arc<Credentials>>,
    /// Reads the certificates again when they change, until the API is dropped.
    _follows_files: JoinSet<()>,
    /// It has the token for requests to other nodes.
    access: Access,
}

/// The state of the backup schedule, for the metrics.
#[derive(Default)]
pub(super) struct BackupMeter {
    /// The interval between backups. `None` if there is no schedule.
    pub(super) every: Option<Duration>,
    /// The time of the newest known backup, in seconds since 1970.
    pub(super) newest: Option<u64>,
    pub(super) failures: u64,
}

/// Learns from the first request which server serves this API.
pub(super) async fn learn_server(
    State(api): State<Api>,
    connections: OpenConnections,
    request: Request,
    next: Next,
) -> Response {
    api.connections.get_or_init(|| connections);
    next.run(request).await
}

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

/// The longest answer of another node.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The other metrics are more important than the size of the files.
const MEASURED_WITHIN: Duration = Duration::from_secs(1);

impl std::ops::Deref for Api {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl FromRef<Api> for Node {
    fn from_ref(api: &Api) -> Self {
        api.node.clone()
    }
}

impl Api {
    pub(super) fn new(node: Node, options: AdminOptions) -> Self {
        let cluster = node.identity().cluster;
        let client = match &options.credentials {
            Some(credentials) => HttpClient::of_node(Arc::clone(credentials), cluster),
            None => HttpClient::new(),
        };
        let mut follows_files = JoinSet::new();
        if let Some(credentials) = &options.credentials {
            follows_files.spawn(Arc::clone(credentials).follow_files());
        }
        Self(Arc::new(Shared {
            directory: Directory::new(node.id(), options.url, options.others),
            recent: RecentEvents::of(&node),
            backups: watch::Sender::new(BackupMeter {
                every: (!options.backups.is_default()).then_some(options.backups.every.0),
                ..BackupMeter::default()
            }),
            joins: options.joins_at.is_some(),
            fence: options.fence,
            node,
            cluster_name: options.cluster_name,
            version: options.version,
            abouts: watch::Sender::default(),
            last_survey: watch::Sender::default(),
            history: History::default(),
            measuring: Arc::default(),
            connections: OnceLock::new(),
            client,
            credentials: options.credentials,
            _follows_files: follows_files,
            access: options.access,
        }))
    }

    pub(super) fn downgrade(&self) -> Weak<Shared> {
        Arc::downgrade(&self.0)
    }
}

impl Shared {
    /// The report of this node, with what only its API knows.
    pub(super) async fn report(&self) -> Result<NodeReport, StopReason> {
        let status = self.node.status().await?;
        Ok(self.report_of(&status))
    }

    pub(super) fn about(&self) -> About {
        About {
            cluster_name: self.cluster_name.clone(),
            version: Some(self.version.clone()),
            clock_ahead: None,
        }
    }

    /// The last known description of each node, including this one.
    pub(super) fn abouts(&self) -> BTreeMap<u64, About> {
        let mut abouts = self.abouts.borrow().clone();
        abouts.insert(self.node.id().get(), self.about());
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
        let credentials = self.credentials.as_ref();
        let validity = credentials.and_then(|own| own.validity());
        NodeReport {
            certificate: validity.map(|time| (time.start, time.end)),
            ..NodeReport::of(status)
        }
    }

    /// The size of the node's files in bytes. `None` if it is not known, or if the disk does not answer.
    pub(super) async fn stored_bytes(&self) -> Option<u64> {
        let turn = Arc::clone(&self.measuring).try_lock_owned().ok()?;
        let node = self.node.clone();
        let measured = spawn_blocking(move || {
            let _turn = turn;
            node.stored_bytes()
        });
        let measured = timeout(MEASURED_WITHIN, measured).await;
        measured.ok()?.ok()?.ok()?
    }

    /// The number of open connections to the HTTP server, if that is known.
    pub(super) fn clients(&self) -> Option<u64> {
        self.connections.get().and_then(OpenConnections::count)
    }

    /// Passes a request on to another node, and waits as long as that node is not frozen.
    pub(super) async fn pass_on(&self, request: Request) -> Result<Response, Problem> {
        let url = request.uri().to_string();
        let api = url.rsplit_once('/').map_or(url.as_str(), |(api, _)| api);
        let answer = while_alive(&self.client, api, self.send(request)).await;
        answer.map_err(|frozen| {
            let text = format!("{frozen}. The request may still be carried out: see `status`");
            Problem::new(StatusCode::GATEWAY_TIMEOUT, "unknown", &text)
        })?
    }

    /// Sends a request to another node, in the name of this one.
    async fn send(&self, mut request: Request) -> Result<Response, Problem> {
        // This node has checked the rights of the client, and answers for it.
        request.headers_mut().remove(AUTHORIZATION);
        request.headers_mut().remove(ORIGIN);
        request.headers_mut().remove(REFERER);
        let token = self.access.own_token();
        let token = token.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
        if let Some(token) = token {
            request.headers_mut().insert(AUTHORIZATION, token);
        }
        self.client.send(request).await.map_err(|error| {
            let code = match error.is_unsent {
                true => "not_leader",
                false => "unknown",
            };
            Problem::new(StatusCode::BAD_GATEWAY, code, &error)
        })
    }

    /// Asks another node for a path of its API, and waits for the whole answer.
    ///
    /// The error is a text for people.
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        node: &Location,
        (method, path): (Method, &str),
        body: &impl Serialize,
        within: Duration,
    ) -> Result<T, String> {
        let url = format!("{node}{path}");
        let exchange = async {
            let body = serde_json::to_vec(body).map_err(|error| error.to_string())?;
            let request = Request::builder().method(method).uri(&url);
            let request = request.header(CONTENT_TYPE, "application/json");
            let request = request.body(Body::from(body));
            let mut request = request.map_err(|error| format!("{url}: {error}"))?;
            if let Some(address) = node.address {
                request.extensions_mut().insert(ConnectTo(address));
            }
            let answer = self
                .send(request)
                .await
                .map_err(|problem| problem.message)?;
            let is_good = answer.status().is_success();
            let body = to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await;
            let body = body.map_err(|error| format!("{url}: {error}"))?;
            if !is_good {
                let problem = serde_json::from_slice::<Problem>(&body);
                return Err(match problem {
                    Ok(problem) => format!("{url}: {problem}"),
                    Err(_) => format!("{url} is not an admin API"),
                });
            }
            serde_json::from_slice(&body).map_err(|error| format!("{url}: {error}"))
        };
        let limited = timeout(within, exchange).await;
        limited.unwrap_or_else(|_| Err(format!("{url} has not answered within {within:?}")))
    }
}
