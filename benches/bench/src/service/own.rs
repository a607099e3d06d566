//! The programs `kv`, `sqlite` and `counter`, with a connection for each client, or with one of HTTP/2 for all.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use hyper::Request;
use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};

use super::config::Scheme;
use super::http::{Connection, get, metric};
use super::servers::{Call, Connections, Member, Plan, Servers, Store, in_time, key_name};
use super::{config, http2};
use crate::load::Counts;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Kv,
    Sql,
    Counter,
}

pub(super) struct Own {
    api: Api,
    servers: Servers,
    leader: SocketAddr,
    value: String,
    idle: Mutex<Vec<Connection>>,
    /// Carries all requests, if the clients speak HTTP/2.
    shared: Option<http2::Connection>,
}

impl Own {
    pub(super) async fn start(
        api: Api,
        plan: &Plan,
        connections: Connections,
    ) -> Result<Self, Failure> {
        let (servers, leader) = start_servers(plan).await?;
        let shared = match connections {
            Connections::OnePerClient => None,
            Connections::Shared => Some(http2::Connection::open(leader).await?),
        };

        Ok(Self {
            api,
            servers,
            leader,
            value: plan.value.clone(),
            idle: Mutex::default(),
            shared,
        })
    }

    /// Fails if the leader does not speak the clients' version of HTTP.
    pub(super) async fn check_protocol(&self) -> Result<(), Failure> {
        self.send("GET", METRICS, String::new()).await.map(drop)
    }

    /// Creates what the requests need.
    pub(super) async fn prepare(&self) -> Result<(), Failure> {
        if self.api == Api::Sql {
            let table = r#"[["CREATE TABLE t(k INTEGER PRIMARY KEY, v TEXT)"]]"#;
            self.send("POST", "/execute", table.to_owned()).await?;
        }
        Ok(())
    }

    /// Returns the size of a successful response's body in bytes.
    async fn send(&self, method: &str, path: &str, body: String) -> Result<usize, Failure> {
        if let Some(shared) = &self.shared {
            return in_time(send_http2(shared, method, path, body)).await;
        }

        let idle = self.idle.lock().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(self.leader).await?,
        };
        let response = connection.send(method, path, body).await?;
        self.idle.lock().push(connection);
        let status = response.status();
        if !status.is_success() {
            let text = String::from_utf8_lossy(response.body());
            return Err(Failure::new(format!("{method} {path}: {status}: {text}")));
        }
        Ok(response.body().len())
    }
}

impl Store for Own {
    async fn connect(&self, clients: u16) -> Result<(), Failure> {
        if self.shared.is_some() {
            return Ok(());
        }

        self.idle.lock().clear();
        for _ in 0..clients {
            let connection = Connection::open(self.leader).await?;
            self.idle.lock().push(connection);
        }
        Ok(())
    }

    async fn call(&self, call: Call, key: u32) -> Result<(), Failure> {
        let value = &self.value;
        let path = || format!("/kv/{}", key_name(key));
        let bytes = match (self.api, call) {
            (Api::Kv, Call::Put) => self.send("PUT", &path(), value.clone()).await?,
            (Api::Kv, Call::Get) => self.send("GET", &path(), String::new()).await?,
            (Api::Sql, Call::Put) => {
                let sql = format!(r#"[["REPLACE INTO t VALUES(?,?)",{key},"{value}"]]"#);
                self.send("POST", "/execute", sql).await?
            }
            (Api::Sql, Call::Get) => {
                let sql = format!(r#"[["SELECT v FROM t WHERE k=?",{key}]]"#);
                self.send("POST", "/query", sql).await?
            }
            (Api::Counter, Call::Put) => self.send("POST", "/add/1", String::new()).await?,
            (Api::Counter, Call::Get) => self.send("GET", "/value", String::new()).await?,
        };

        if self.api != Api::Counter && call == Call::Get && bytes < value.len() {
            return Err(Failure::new(format!("the value of key {key} is missing")));
        }
        Ok(())
    }

    async fn counts(&self) -> Result<Counts, Failure> {
        let mut counts = Counts::default();
        for member in &self.servers.members {
            let page = get(member.client, METRICS).await?;
            counts.messages += metric(page.body(), "raft_messages_sent_total")?;
            counts.syncs += metric(page.body(), "raft_log_sync_seconds_count")?;
        }
        counts.other_processes = self.servers.usage()?;
        Ok(counts)
    }
}

pub(crate) const METRICS: &str = "/raft/metrics";

/// Starts a cluster, and returns it with its leader's address for clients.
pub(crate) async fn start_servers(plan: &Plan) -> Result<(Servers, SocketAddr), Failure> {
    let mut servers =
        Servers::start(|own, all, directory| command(plan, Scheme::Http, own, all, directory))?;
    let leader = servers
        .leader(async |address| leads(address, METRICS).await)
        .await?;
    Ok((servers, leader))
}

/// Whether the server leads the group whose metrics are at `path`.
pub(crate) async fn leads(address: SocketAddr, path: &str) -> Result<bool, Failure> {
    let page = get(address, path).await?;
    Ok(metric(page.body(), "raft_is_leader")? == 1)
}

/// The command that runs one member.
pub(crate) fn command(
    plan: &Plan,
    scheme: Scheme,
    own: Member,
    all: &[Member],
    directory: &Path,
) -> Result<Command, Failure> {
    let file = config::write_for(plan, scheme, own, all, directory)?;
    let mut command = Command::new(&plan.program);
    command.args(["serve", "--config"]).arg(file);
    Ok(command)
}

async fn send_http2(
    connection: &http2::Connection,
    method: &str,
    path: &str,
    body: String,
) -> Result<usize, Failure> {
    let failed = || format!("{method} {path} failed over HTTP/2, which needs the feature `grpc`");
    let request = Request::builder()
        .method(method)
        .uri(format!("http://127.0.0.1{path}"));
    let request = request.body(()).or_fail(failed)?;

    let reply = connection
        .send(request, body.into())
        .await
        .or_fail(failed)?;
    if !reply.status.is_success() {
        return Err(Failure::new(format!("{method} {path}: {}", reply.status)));
    }
    Ok(reply.body_bytes)
}
