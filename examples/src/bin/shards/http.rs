//! Both ends of the HTTP API: `POST /request` takes a [`Request`] as JSON. The admin API is below `/raft`.
//!
//! Nothing is encrypted or authenticated, so a host listens only on the loopback address.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Json, Router, routing::post};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, host_router};
use raft_admin::signals::stop_signal;
use raft_core::units::HumanDuration;
use raft_core::{Config, Host, NodeId};
use raft_store_wal::WalConfig;
use raft_transport_tcp::{TcpTransport, TransportConfig};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::store::api::{Error, Reply, Request};
use crate::store::client::Hosts;
use crate::store::server::Server;

/// The configuration file of a host.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HostConfig {
    pub(crate) id: NodeId,
    pub(crate) directory: PathBuf,
    /// The one port of all groups.
    pub(crate) raft_port: u16,
    pub(crate) http_port: u16,
    /// The admin API finds the other hosts through these.
    pub(crate) other_http_ports: Vec<u16>,
}

/// The hosts that a client knows.
#[derive(Default)]
pub(crate) struct HttpHosts {
    http: HttpClient,
    pub(crate) configs: RefCell<BTreeMap<NodeId, HostConfig>>,
}

/// Long enough for a debug build on a busy machine.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a host works on a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: usize = 64 << 20;

/// Runs a host until a signal stops it.
pub(crate) async fn serve(path: &Path, stop_with_parent: bool) -> Result<(), Failure> {
    let cannot_read = || format!("cannot read --config {}", path.display());
    let text = std::fs::read_to_string(path).or_fail(cannot_read)?;
    let file: HostConfig = toml::from_str(&text).or_fail(cannot_read)?;
    let signal = stop_signal().or_fail(|| "cannot install the signal handlers".into())?;

    let store = raft_store_wal::open_host(&file.directory, &WalConfig::default())
        .or_fail(|| format!("cannot open {}", file.directory.display()))?;
    // A connection that is given up can end the link between two hosts, so these grow with the election timeout.
    let mut network = TransportConfig::default();
    network.answer_timeout = HumanDuration(ELECTION_TIMEOUT);
    network.connect_timeout = HumanDuration(ELECTION_TIMEOUT);
    let transport = TcpTransport::bind_plaintext(&address(file.raft_port), network)
        .or_fail(|| format!("cannot listen on raft_port {}", file.raft_port))?;
    let listener = (TcpListener::bind(address(file.http_port)).await)
        .or_fail(|| format!("cannot listen on http_port {}", file.http_port))?;
    let mut config = Config::default();
    config.election_timeout = ELECTION_TIMEOUT;
    config.heartbeat_interval = ELECTION_TIMEOUT / 10;
    config.disk_stall_timeout = 10 * ELECTION_TIMEOUT;
    let server = Server::start(file.id, store, transport, config).await;
    let server = server.or_fail(|| "cannot start the host".into())?;

    let host = Host::clone(&server.host);
    let admin = AdminOptions::new(Access::Loopback)
        .url(admin_url(file.http_port))
        .others(file.other_http_ports.into_iter().map(admin_url));
    let routes = Router::new()
        .route("/request", post(answer))
        .with_state(server)
        .nest("/raft", host_router(host.clone(), admin));
    let stop = async {
        tokio::select! {
            () = signal => {}
            () = end_of_input(), if stop_with_parent => {}
            _ = host.stopped() => {}
        }
    };
    HttpServer::new(listener).serve(routes, stop).await;
    (host.shutdown().await).or_fail(|| "the host has failed".into())
}

async fn answer(
    State(server): State<Server>,
    Json(request): Json<Request>,
) -> (StatusCode, Json<Result<Reply, Error>>) {
    let result = server.answer(request).await;
    let status = match result {
        Ok(_) => StatusCode::OK,
        Err(Error::Invalid(_)) => StatusCode::BAD_REQUEST,
        Err(Error::Rejected(_) | Error::Unknown(_)) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, Json(result))
}

/// The standard input ends when the parent process does, in any way.
async fn end_of_input() {
    let _ = tokio::io::copy(&mut tokio::io::stdin(), &mut tokio::io::sink()).await;
}

impl HttpHosts {
    async fn post(&self, port: u16, request: &Request) -> Result<Reply, Error> {
        let json = serde_json::to_vec(request).map_err(Error::rejected)?;
        let request = axum::http::Request::post(format!("http://{}/request", address(port)))
            .header("content-type", "application/json")
            .body(Body::from(json))
            .map_err(Error::rejected)?;
        let response = match self.http.send(request).await {
            Ok(response) => response,
            Err(error) if error.is_unsent => return Err(Error::rejected(error)),
            Err(error) => return Err(Error::unknown(error)),
        };
        let body = to_bytes(response.into_body(), REPLY_BYTES_MAX).await;
        serde_json::from_slice(&body.map_err(Error::unknown)?).map_err(Error::unknown)?
    }
}

impl Hosts for HttpHosts {
    fn ids(&self) -> Vec<NodeId> {
        self.configs.borrow().keys().copied().collect()
    }

    fn raft_address(&self, host: NodeId) -> String {
        let port = self.configs.borrow().get(&host).map(|it| it.raft_port);
        port.map(address).unwrap_or_default()
    }

    async fn call(&self, host: NodeId, request: &Request) -> Result<Reply, Error> {
        let port = self.configs.borrow().get(&host).map(|it| it.http_port);
        let port = port.ok_or_else(|| Error::rejected(format!("host {host} is not known")))?;
        let reply = timeout(REQUEST_TIMEOUT, self.post(port, request)).await;
        reply.map_err(Error::unknown)?
    }
}

pub(crate) fn admin_url(port: u16) -> String {
    format!("http://{}/raft", address(port))
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}
