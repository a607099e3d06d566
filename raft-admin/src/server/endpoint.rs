//! This process's identity in the admin API, and its HTTP client for the admin APIs of other nodes.
//!
//! Routes and tasks use it to ask other nodes and to forward requests. It adds this node's
//! credentials, and gives up on a node that has frozen.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN, REFERER};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::capture_connection;
use raft_core::Transport;
use raft_core::id::{ClusterId, NodeId};
use raft_core::store::StoreError;
use raft_http::access::{Access, Right};
use raft_transport_stream::dns::Resolver;
use raft_transport_stream::tls::Credentials;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::local_operators::LocalOperators;
use super::options::AdminOptions;
use super::reservations::Reservations;
use super::unsupported_peers::UnsupportedPeers;
use super::urls::{Location, Urls};
use crate::api::{ConditionKind, MigrationFailures, NodeCondition, Problem, now};
use crate::erased::{boxed, spawn_blocking};
use crate::http::host_and_port;
use crate::http::watchdog::{SUSPECT_ANSWERS_WITHIN, Silence, silence, while_alive};
use crate::http::{AsLocalOperator, ConnectTo, HttpClient, OpenConnections, StreamCounts};

/// The identity of this process, and its client for other nodes' admin APIs.
pub(crate) struct Endpoint {
    pub(super) reservations: Reservations,
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    /// The name of the cluster, if the service has set one.
    pub(super) cluster_name: Option<String>,
    /// The version of this program.
    pub(super) version: String,
    pub(super) engine: Option<String>,
    pub(super) migration_failures: MigrationFailures,
    /// The URLs of the other nodes' APIs.
    pub(super) urls: Urls,
    pub(super) unsupported_peers: UnsupportedPeers,
    local_operators: LocalOperators,
    /// The transport of a lone node, if it should get the addresses that other nodes announce.
    transport: Option<Weak<dyn Transport>>,
    /// The hosts with which this one has no working Raft link. Empty on a lone node.
    pub(super) links_down: watch::Sender<BTreeSet<u64>>,
    /// Held while the files are measured, so that a stalled disk blocks only one thread.
    measuring: Arc<Mutex<()>>,
    /// The HTTP server's connection counts. Set by the first request.
    connections: OnceLock<OpenConnections>,
    client: HttpClient,
    credentials: Option<Arc<Credentials>>,
    /// The time at which the current rejection of the TLS files was first seen, in milliseconds since 1970.
    rejected_since: parking_lot::Mutex<Option<u64>>,
    /// Reloads the certificates when they change, until the API is dropped.
    _follows_files: JoinSet<()>,
    /// The access rule, which also has the token for requests to other nodes.
    access: Access,
}

/// Middleware that learns from the first request which HTTP server serves this API.
pub(super) async fn learn_server(
    (State(endpoint), connections): (State<Arc<Endpoint>>, OpenConnections),
    mut request: Request,
    next: Next,
) -> Response {
    endpoint.connections.get_or_init(|| connections);
    if endpoint.access.trusts_local_clients() {
        let (own, urls) = (endpoint.id.get(), &endpoint.urls);
        request = Box::pin(endpoint.local_operators.prepare(request, own, urls)).await;
    }
    next.run(request).await
}

/// Middleware that lets a local node of 0.1.8 pass the check of the operate permission. Never apply
/// it to a service's own routes, because a host of 0.1.8 forwards any client's request to those.
pub(super) async fn admit_older_node(
    State(endpoint): State<Arc<Endpoint>>,
    mut request: Request,
    next: Next,
) -> Response {
    let access = &endpoint.access;
    if access.trusts_local_clients() && access.check(Right::Operate, &request).is_err() {
        let (own, urls) = (endpoint.id.get(), &endpoint.urls);
        request = Box::pin(
            endpoint
                .local_operators
                .admit_older_node(request, own, urls),
        )
        .await;
    }
    next.run(request).await
}

/// The error code of a request that has certainly not arrived.
pub(super) const UNSENT: &str = "not_leader";
/// The size limit of another node's response.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The timeout for measuring files, so that a slow disk does not delay the other metrics.
const MEASURED_WITHIN: Duration = Duration::from_secs(1);

impl Endpoint {
    pub(super) fn new(id: NodeId, cluster: ClusterId, options: &AdminOptions) -> Self {
        let client = match &options.credentials {
            Some(credentials) => HttpClient::of_node(Arc::clone(credentials), cluster),
            None => HttpClient::new(),
        };
        let mut follows_files = JoinSet::new();
        if let Some(credentials) = &options.credentials {
            credentials.issue_to(id, cluster);
            follows_files.spawn(boxed(Arc::clone(credentials).follow_files()));
        }
        Self {
            reservations: Reservations::default(),
            id,
            cluster,
            cluster_name: options.cluster_name.clone(),
            version: options.version.clone(),
            engine: options.engine.clone(),
            migration_failures: options.migration_failures.clone().unwrap_or_default(),
            urls: Urls::new(id, options.url.clone(), options.others.clone()),
            unsupported_peers: UnsupportedPeers::default(),
            local_operators: LocalOperators::default(),
            transport: options.transport.clone(),
            links_down: watch::Sender::default(),
            measuring: Arc::default(),
            connections: OnceLock::new(),
            client,
            credentials: options.credentials.clone(),
            rejected_since: None.into(),
            _follows_files: follows_files,
            access: options.access.clone(),
        }
    }

    pub(super) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.transport.as_ref()?.upgrade()
    }

    /// The validity period of the API's certificate, as start and end in seconds since 1970.
    pub(super) fn certificate(&self) -> Option<(u64, u64)> {
        let time = self.credentials.as_ref()?.validity()?;
        Some((time.start, time.end))
    }

    /// The reason why the changed TLS files are rejected. `None` if they are in use.
    pub(super) fn tls_rejection(&self) -> Option<NodeCondition> {
        let reason = self.credentials.as_ref()?.rejection();
        let mut since = self.rejected_since.lock();
        *since = reason.is_some().then(|| since.unwrap_or_else(now));
        Some(NodeCondition {
            kind: ConditionKind::TlsRejected,
            text: reason?,
            since: *since,
        })
    }

    /// The size of some files in bytes. `None` if it is not known, or if the disk does not answer.
    pub(super) async fn measure_files(
        &self,
        measure: impl FnOnce() -> Result<Option<u64>, StoreError> + Send + 'static,
    ) -> Option<u64> {
        let measured = async {
            let turn = Arc::clone(&self.measuring).lock_owned().await;
            let in_turn = move || {
                let _turn = turn;
                measure()
            };
            spawn_blocking(in_turn).await
        };
        let measured = timeout(MEASURED_WITHIN, measured).await;
        measured.ok()?.ok()?.ok()?
    }

    /// The number of open connections to the HTTP server, if that is known.
    pub(super) fn clients(&self) -> Option<u64> {
        self.connections.get().and_then(OpenConnections::count)
    }

    /// The streams of the HTTP server, if they are known.
    pub(super) fn streams(&self) -> Option<StreamCounts> {
        self.connections.get().and_then(OpenConnections::streams)
    }

    /// Forwards a request to another node's admin API with this node's credentials, and waits for
    /// as long as that node is alive.
    pub(super) async fn pass_on(&self, to: NodeId, request: Request) -> Result<Response, Problem> {
        let url = request.uri().to_string();
        let api = url.rsplit_once('/').map_or(url.as_str(), |(api, _)| api);
        let silence = self.silence_of_host(to.get(), api, SUSPECT_ANSWERS_WITHIN);

        // Boxed for the same reason as `exchange`.
        let relayed: BoxFuture<'_, _> =
            Box::pin(self.relay(api, self.in_own_name(request), silence));
        relayed.await
    }

    /// Sends a request unchanged. Gives up when `silence` completes, or when the admin API at the
    /// URL `api` is frozen.
    pub(super) async fn relay(
        &self,
        api: &str,
        mut request: Request,
        silence: Silence,
    ) -> Result<Response, Problem> {
        let connection = capture_connection(&mut request);
        let reason = tokio::select! {
            biased;
            answer = while_alive(&self.client, api, self.send(request)) => match answer {
                Ok(answer) => return answer,
                Err(frozen) => frozen.to_string(),
            },
            () = silence => format!("{api} has fallen silent"),
        };

        if connection.connection_metadata().is_none() {
            return Err(Problem::new(StatusCode::BAD_GATEWAY, UNSENT, &reason));
        }
        let text = format!("{reason}. The request may still be carried out: see `status`");
        Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, "unknown", &text))
    }

    /// A future that completes when the link to a host is down, and its admin API at the URL `api`
    /// does not answer `within` this time.
    pub(super) fn silence_of_host(&self, host: u64, api: &str, within: Duration) -> Silence {
        silence(&self.client, api, self.links_down.subscribe(), host, within)
    }

    /// Replaces the credentials of a client with those of this node.
    pub(super) fn in_own_name(&self, mut request: Request) -> Request {
        // This node has checked the client's permission, and vouches for it.
        request.headers_mut().remove(AUTHORIZATION);
        request.headers_mut().remove(ORIGIN);
        request.headers_mut().remove(REFERER);
        let token = self.access.own_token();
        let token = token.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
        if let Some(token) = token {
            request.headers_mut().insert(AUTHORIZATION, token);
        } else {
            request.extensions_mut().insert(AsLocalOperator::default());
        }
        request
    }

    async fn send(&self, request: Request) -> Result<Response, Problem> {
        self.client.send(request).await.map_err(|error| {
            let code = if error.is_unsent { UNSENT } else { "unknown" };
            Problem::new(StatusCode::BAD_GATEWAY, code, &error)
        })
    }

    /// Calls a route of another node's API, and waits for the whole response.
    ///
    /// The error is a human-readable message.
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        node: &Location,
        route: (Method, &str),
        body: &impl Serialize,
        within: Duration,
    ) -> Result<T, String> {
        let answer = self.request(node, route, body, within).await;
        answer.map_err(|problem| problem.message)
    }

    /// As [`Self::ask`]. If the node has answered with an error, the problem has its code.
    pub(super) async fn request<T: DeserializeOwned>(
        &self,
        node: &Location,
        (method, path): (Method, &str),
        body: &impl Serialize,
        within: Duration,
    ) -> Result<T, Problem> {
        let url = format!("{node}{path}");
        let body = serde_json::to_vec(body).map_err(|error| unanswered(&error))?;
        let answer = self
            .exchange(method, &url, node.address, body, within)
            .await?;
        serde_json::from_slice(&answer).map_err(|error| unanswered(&format!("{url}: {error}")))
    }

    /// Sends a JSON body, and returns the body of a successful answer.
    ///
    /// The future is boxed, because the compiler would prove again for each route and task that all of it is `Send`.
    fn exchange<'a>(
        &'a self,
        method: Method,
        url: &'a str,
        address: Option<SocketAddr>,
        body: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Problem>> {
        let exchange = async move {
            let request = Request::builder().method(method).uri(url);
            let request = request.header(CONTENT_TYPE, "application/json");
            let request = request.body(Body::from(body));
            let mut request = request.map_err(|error| unanswered(&format!("{url}: {error}")))?;
            if let Some(address) = address {
                request.extensions_mut().insert(ConnectTo::from(address));
            }

            let answer = self.send(self.in_own_name(request)).await?;
            let status = answer.status();
            let body = to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await;
            let body = body.map_err(|error| unanswered(&format!("{url}: {error}")))?;

            if !status.is_success() {
                let problem = serde_json::from_slice::<Problem>(&body);
                return Err(match problem {
                    Ok(problem) => {
                        Problem::new(status, &problem.code, &format!("{url}: {problem}"))
                    }
                    Err(_) => unanswered(&format!("{url} is not an admin API")),
                });
            }
            Ok(body)
        };

        Box::pin(async move {
            let answer = timeout(within, exchange).await;
            answer.map_err(|_| timed_out(url, within))?
        })
    }
}

/// The error for a request that has timed out. It adds any DNS problem, because this timeout may
/// fire before the connection's own error could name it.
fn timed_out(url: &str, within: Duration) -> Problem {
    let text = format!("{url} has not answered within {within:?}");
    let parsed = url.parse().unwrap_or_default();

    match host_and_port(&parsed) {
        Ok((host, port)) => {
            unanswered(&Resolver::shared().explain(&format!("{host}:{port}"), &text))
        }
        Err(_) => unanswered(&text),
    }
}

fn unanswered(reason: &dyn std::fmt::Display) -> Problem {
    Problem::new(StatusCode::BAD_GATEWAY, "unknown", reason)
}
