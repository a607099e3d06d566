//! Both ends of the HTTP API: `POST /request` takes a [`Request`] as JSON. The admin API is below `/raft`.
//!
//! Nothing is encrypted or authenticated, so a host listens only on the loopback address.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::{Json, Router, routing::post};
use raft_admin::cluster::{Directory, DirectoryReport, NewPlacedGroup};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::http::HttpClient;
use raft_core::NodeId;
use raft_examples::local_demo::{TIMEOUTS, end_of_parent};
use raft_service::{GroupId, HostApp, Service};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::store::api::{Error, Reply, Request};
use crate::store::client::Hosts;
use crate::store::range::Key;
use crate::store::replicas::Replicas;
use crate::store::server::{Server, label_of};

/// The configuration file of a host.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HostConfig {
    pub(crate) id: NodeId,
    pub(crate) directory: PathBuf,
    /// The one port of all groups.
    pub(crate) raft_port: u16,
    pub(crate) http_port: u16,
    /// The host finds its cluster through these.
    pub(crate) other_http_ports: Vec<u16>,
}

/// The hosts that a client knows.
#[derive(Default)]
pub(crate) struct HttpHosts {
    http: HttpClient,
    pub(crate) configs: RefCell<BTreeMap<NodeId, HostConfig>>,
}

/// Longer than a host works on a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: usize = 64 << 20;

/// Runs a host until a signal stops it.
pub(crate) async fn serve(path: &Path, stop_with_parent: bool) -> Result<(), Failure> {
    let service: Service = Service::open_host("shards", |_, _| {
        let replicas = Replicas::default();
        Ok(HostApp::new(replicas.clone(), |started| {
            let host = started.host().clone();
            let state = (Server { host, replicas }, started.directory().clone());
            Router::new()
                .route("/request", post(answer))
                // The default fits the largest command, and parsing JSON can take many times its size.
                .layer(DefaultBodyLimit::max(2 << 20))
                .with_state(state)
        }))
    });

    // Any of these hosts may be among the first ones, so they are not given as `join`, which is for later hosts.
    let others: Vec<_> = read_config(path)?
        .other_http_ports
        .into_iter()
        .map(|port| format!("http://{}/raft", address(port)))
        .collect();
    let service = service
        .configuration(service_config)
        .admin(move |options| options.others(&others));
    service.serve(path, end_of_parent(stop_with_parent)).await
}

fn read_config(path: &Path) -> Result<HostConfig, Failure> {
    raft_backends::read_toml(path).or_fail(|| "cannot use --config".into())
}

/// Translates a [`HostConfig`] into the configuration of a service.
fn service_config(path: &Path) -> Result<String, Failure> {
    let cannot_read = || format!("cannot use the directory in --config {}", path.display());
    let file = read_config(path)?;
    // It is relative to the working directory, unlike the paths of a service.
    let directory = std::path::absolute(&file.directory).or_fail(cannot_read)?;
    let directory = toml::Value::try_from(directory).or_fail(cannot_read)?;
    let id = file.id;
    let http = address(file.http_port);
    let listen = address(file.raft_port);
    // The file does not tell whether every range has a quorum without this host, which a repair needs.
    Ok(format!(
        "cluster = 'default'\nid = {id}\nhttp = '{http}'\nself_repair = false\n\
         [raft]\nstore = 'wal'\ntransport = 'tcp'\nlisten = '{listen}'\ndirectory = {directory}\n{TIMEOUTS}"
    ))
}

async fn answer(
    State((server, directory)): State<(Server, Directory)>,
    Json(request): Json<Request>,
) -> (StatusCode, Json<Result<Reply, Error>>) {
    let result = match request {
        Request::Create { range, voters } if voters.is_empty() => place(&directory, range).await,
        request => server.answer(request).await,
    };
    let status = match result {
        Ok(_) => StatusCode::OK,
        Err(Error::Invalid(_)) => StatusCode::BAD_REQUEST,
        Err(Error::Rejected(_) | Error::Unknown(_)) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, Json(result))
}

/// Creates the group of a range on the hosts that the cluster chooses, unless it exists.
async fn place(directory: &Directory, range: Key) -> Result<Reply, Error> {
    let new = NewPlacedGroup::with_id(GroupId::new(range), label_of(range));
    match directory.create(new).await {
        Ok(_) => Ok(Reply::Done),
        Err(problem) if problem.status().is_server_error() => Err(Error::unknown(problem)),
        Err(problem) => Err(Error::Invalid(problem.message)),
    }
}

impl HttpHosts {
    /// The hosts and the moves of the cluster, as this host knows them.
    pub(crate) async fn directory(&self, host: NodeId) -> Result<DirectoryReport, Error> {
        let request = axum::http::Request::get(admin_url(self.port(host)?) + "/directory");
        self.send(request.body(Body::empty()).map_err(Error::rejected)?)
            .await
    }

    fn port(&self, host: NodeId) -> Result<u16, Error> {
        let port = self.configs.borrow().get(&host).map(|it| it.http_port);
        port.ok_or_else(|| Error::rejected(format!("host {host} is not known")))
    }

    async fn post(&self, port: u16, request: &Request) -> Result<Reply, Error> {
        let json = serde_json::to_vec(request).map_err(Error::rejected)?;
        let request = axum::http::Request::post(format!("http://{}/request", address(port)))
            .header("content-type", "application/json")
            .body(Body::from(json))
            .map_err(Error::rejected)?;
        self.send(request).await?
    }

    async fn send<T: DeserializeOwned>(&self, request: axum::extract::Request) -> Result<T, Error> {
        let response = match self.http.send(request).await {
            Ok(response) => response,
            Err(error) if error.is_unsent => return Err(Error::rejected(error)),
            Err(error) => return Err(Error::unknown(error)),
        };
        let body = to_bytes(response.into_body(), REPLY_BYTES_MAX).await;
        serde_json::from_slice(&body.map_err(Error::unknown)?).map_err(Error::unknown)
    }
}

impl Hosts for HttpHosts {
    fn ids(&self) -> Vec<NodeId> {
        self.configs.borrow().keys().copied().collect()
    }

    async fn call(&self, host: NodeId, request: &Request) -> Result<Reply, Error> {
        let reply = timeout(REQUEST_TIMEOUT, self.post(self.port(host)?, request)).await;
        reply.map_err(Error::unknown)?
    }
}

pub(crate) fn admin_url(port: u16) -> String {
    format!("http://{}/raft", address(port))
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}
