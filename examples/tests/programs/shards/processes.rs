//! Hosts as processes of `shards`, which may be of different builds.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use raft_admin::http::HttpClient;
use raft_examples::local::{NodeProcess, free_ports};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::common::PATIENCE;

/// The `shards` of this build.
pub(crate) const SHARDS: &str = env!("CARGO_BIN_EXE_shards");

pub(crate) struct HostProcesses {
    running: Mutex<BTreeMap<u64, NodeProcess>>,
    raft_ports: BTreeMap<u64, u16>,
    http_ports: BTreeMap<u64, u16>,
    http: HttpClient,
    directory: TempDir,
}

impl HostProcesses {
    /// Starts the hosts 1 to `count`.
    pub(crate) async fn running(count: usize, program: &Path) -> Self {
        let hosts = Self {
            running: Mutex::default(),
            raft_ports: (1..).zip(free_ports(count).unwrap()).collect(),
            http_ports: (1..).zip(free_ports(count).unwrap()).collect(),
            http: HttpClient::new(),
            directory: raft_conformance::directory(),
        };
        for id in hosts.http_ports.keys() {
            hosts.start(*id, program).await;
        }
        hosts
    }

    /// Starts a host, and waits until it responds.
    pub(crate) async fn start(&self, id: u64, program: &Path) {
        let directory = self.data_directory(id);
        let others = self.http_ports.iter().filter(|(other, _)| **other != id);
        let text = format!(
            "id = {id}\ndirectory = '{}'\nraft_port = {}\nhttp_port = {}\nother_http_ports = {:?}",
            directory.display(),
            self.raft_ports[&id],
            self.http_ports[&id],
            Vec::from_iter(others.map(|(_, port)| port)),
        );
        let config = directory.with_extension("toml");
        fs::write(&config, text).unwrap();
        let process = NodeProcess::start(program, &config, directory.with_extension("log"));
        self.running.lock().unwrap().insert(id, process.unwrap());
        self.until(id, "/raft/healthz", |_| true).await;
    }

    pub(crate) async fn stop(&self, id: u64) {
        let mut process = self.running.lock().unwrap().remove(&id).unwrap();
        process.stop(PATIENCE).await.unwrap();
    }

    pub(crate) fn kill(&self, id: u64) {
        self.running.lock().unwrap().remove(&id).unwrap().kill();
    }

    pub(crate) fn data_directory(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(crate) fn url(&self, id: u64) -> String {
        format!("http://127.0.0.1:{}", self.http_ports[&id])
    }

    pub(crate) fn raft_address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.raft_ports[&id])
    }

    /// The body of a request that creates a group with the label `group ID`.
    pub(crate) fn new_group(&self, group: u64, voters: &[u64]) -> Value {
        let member = |id: &u64| json!({ "id": id, "address": self.raft_address(*id) });
        let voters = Vec::from_iter(voters.iter().map(member));
        json!({ "id": group, "label": format!("group {group}"), "voters": voters, "learners": [] })
    }

    /// Sends a POST with `body`, or else a GET. A successful response that is not JSON counts as `null`.
    pub(crate) async fn send(
        &self,
        id: u64,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, String> {
        let request = Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(self.url(id) + path)
            .header("content-type", "application/json")
            .body(Body::from(body.map(Value::to_string).unwrap_or_default()));
        let response = timeout(PATIENCE, self.http.send(request.unwrap())).await;
        let response = response.unwrap().map_err(|error| error.to_string())?;
        let status = response.status();
        let text = to_bytes(response.into_body(), 1 << 24).await;
        let text = text.map_err(|error| error.to_string())?;
        match status.is_success() {
            true => Ok(serde_json::from_slice(&text).unwrap_or_default()),
            false => Err(format!("{path} at host {id}: {status} {text:?}")),
        }
    }

    /// Repeats a GET until it succeeds with a body that is `wanted`.
    pub(crate) async fn until(&self, id: u64, path: &str, wanted: impl Fn(&Value) -> bool) {
        let attempt = async || match self.send(id, path, None).await? {
            body if wanted(&body) => Ok(()),
            body => Err(format!("{path} at host {id}: {body}")),
        };
        self.repeat(attempt).await;
    }

    /// Repeats an attempt until it succeeds.
    pub(crate) async fn repeat<T>(&self, mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
        let deadline = Instant::now() + 2 * PATIENCE;
        let mut pace = interval(Duration::from_millis(50));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let now = pace.tick().await;
            match attempt().await {
                Ok(result) => return result,
                Err(error) => assert!(now < deadline, "{}\n{error}", self.logs()),
            }
        }
    }

    fn logs(&self) -> String {
        let path = |id: &u64| self.data_directory(*id).with_extension("log");
        let paths = self.http_ports.keys().map(path);
        paths.flat_map(fs::read_to_string).collect()
    }
}
