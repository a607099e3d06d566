//! The fixture for servers as processes: their ports, files and logs. `kv` has its own in the product: see `cluster`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use raft_admin::http::HttpClient;
use raft_examples::local::free_ports;
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::common::{Killed, PATIENCE};

/// Servers with ids from 1, which end with the test. A test that fails prints their logs.
pub(crate) struct Processes {
    running: Mutex<BTreeMap<u64, Killed>>,
    pub(crate) raft_ports: BTreeMap<u64, u16>,
    pub(crate) http_ports: BTreeMap<u64, u16>,
    http: HttpClient,
    /// The last field, so that the processes end first.
    directory: TempDir,
}

impl Processes {
    pub(crate) fn unstarted(count: usize) -> Self {
        Self {
            running: Mutex::default(),
            raft_ports: (1..).zip(free_ports(count).unwrap()).collect(),
            http_ports: (1..).zip(free_ports(count).unwrap()).collect(),
            http: HttpClient::new(),
            directory: raft_conformance::directory(),
        }
    }

    /// Starts a server. Its last argument is a file with the text `config`.
    pub(crate) fn spawn(&self, id: u64, mut command: Command, config: &str) {
        let file = self.data_directory(id).with_extension("toml");
        fs::write(&file, config).unwrap();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log(id))
            .unwrap();
        command
            .arg(file)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        let process = Killed(command.spawn().unwrap());
        self.running.lock().unwrap().insert(id, process);
    }

    /// Closes the standard input of a server that has `--stop-with-parent`. It must end without an error.
    pub(crate) async fn stop(&self, id: u64) {
        let mut process = self.running.lock().unwrap().remove(&id).unwrap();
        drop(process.0.stdin.take());
        let ended = async || {
            process
                .0
                .try_wait()
                .unwrap()
                .ok_or_else(|| format!("node {id} does not stop"))
        };
        let status = self.repeat(ended).await;
        assert!(status.success(), "node {id}: {status}");
    }

    pub(crate) fn kill(&self, id: u64) {
        self.running.lock().unwrap().remove(&id).unwrap();
    }

    #[cfg(feature = "sqlite")]
    pub(crate) fn kill_all(&self) {
        self.running.lock().unwrap().clear();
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
            false => Err(format!("{path} at node {id}: {status} {text:?}")),
        }
    }

    /// Repeats a GET until it succeeds with a body that is `wanted`.
    pub(crate) async fn until(&self, id: u64, path: &str, wanted: impl Fn(&Value) -> bool) {
        let attempt = async || match self.send(id, path, None).await? {
            body if wanted(&body) => Ok(()),
            body => Err(format!("{path} at node {id}: {body}")),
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
                Err(error) => assert!(now < deadline, "{error}"),
            }
        }
    }

    fn log(&self, id: u64) -> PathBuf {
        self.data_directory(id).with_extension("log")
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in self.http_ports.keys() {
                let log = fs::read_to_string(self.log(*id)).unwrap_or_default();
                println!("node {id}:\n{log}");
            }
        }
    }
}
