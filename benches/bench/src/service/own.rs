//! The programs `kv` and `sqlite`, with a connection for each client.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_admin::failure::{Failure, OrFail};

use super::http::{Connection, get, metric};
use super::servers::{Call, Member, Plan, Servers, Store, key_name};
use crate::load::Counts;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Kv,
    Sql,
}

pub(super) struct Own {
    api: Api,
    servers: Servers,
    leader: SocketAddr,
    value: String,
    idle: Mutex<Vec<Connection>>,
}

impl Own {
    pub(super) async fn start(api: Api, plan: &Plan) -> Result<Self, Failure> {
        let mut servers = Servers::start(|own, all, directory| command(plan, own, all, directory))?;
        let leads = async |address| {
            let page = get(address, METRICS).await?;
            Ok(metric(page.body(), "raft_is_leader")? == 1)
        };
        let own = Self {
            api,
            leader: servers.leader(leads).await?,
            servers,
            value: plan.value.clone(),
            idle: Mutex::default(),
        };
        if api == Api::Sql {
            let table = r#"[["CREATE TABLE t(k INTEGER PRIMARY KEY, v TEXT)"]]"#;
            own.send("POST", "/execute", table.to_owned()).await?;
        }
        Ok(own)
    }

    /// Returns the body of a successful response.
    async fn send(&self, method: &str, path: &str, body: String) -> Result<Bytes, Failure> {
        let idle = self.idle().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(self.leader).await?,
        };
        let response = connection.send(method, path, body).await?;
        self.idle().push(connection);
        let status = response.status();
        if !status.is_success() {
            let text = String::from_utf8_lossy(response.body());
            return Err(Failure::new(format!("{method} {path}: {status}: {text}")));
        }
        Ok(response.into_body())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store for Own {
    async fn connect(&self, clients: u16) -> Result<(), Failure> {
        self.idle().clear();
        for _ in 0..clients {
            let connection = Connection::open(self.leader).await?;
            self.idle().push(connection);
        }
        Ok(())
    }

    async fn call(&self, call: Call, key: u32) -> Result<(), Failure> {
        let value = &self.value;
        let path = || format!("/kv/{}", key_name(key));
        let response = match (self.api, call) {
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
        };
        if call == Call::Get && response.len() < value.len() {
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

const METRICS: &str = "/raft/metrics";

/// Writes a configuration file that every release since 0.1.1 reads.
fn command(plan: &Plan, own: Member, all: &[Member], directory: &Path) -> Result<Command, Failure> {
    let line = |Member { id, peer, client }: &Member| {
        format!("peers.{id} = {{ raft = '{peer}', http = '{client}' }}")
    };
    let peers = Vec::from_iter(all.iter().map(line)).join("\n");
    let Member { id, peer, client } = own;
    let election = plan.election_timeout.as_millis();
    let stall = 10 * election;
    let text = format!(
        "cluster = 'bench'
         id = {id}
         http = '{client}'
         {peers}
         [raft]
         store = 'wal'
         transport = 'tcp'
         listen = '{peer}'
         directory = '{id}'
         tuning = {{ election_timeout = '{election}ms', disk_stall_timeout = '{stall}ms' }}"
    );
    let file = directory.join(format!("{id}.toml"));
    std::fs::write(&file, text).or_fail(|| format!("cannot write {}", file.display()))?;
    let mut command = Command::new(&plan.program);
    command.args(["serve", "--config"]).arg(file);
    Ok(command)
}
