//! The fixture for servers as processes: their ports, files and logs. `kv` has its own in the product: see `cluster`.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use parking_lot::Mutex;
use raft_admin::http::{AsLocalOperator, HttpClient};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::common::{Killed, PATIENCE, free_ports, raftctl_program, succeeds};

/// Servers with ids from 1, which end with the test. A test that fails prints their logs.
pub(crate) struct Processes {
    running: Mutex<BTreeMap<u64, Killed>>,
    last_started: AtomicU64,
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
            last_started: AtomicU64::new(1),
            raft_ports: (1..).zip(free_ports(count)).collect(),
            http_ports: (1..).zip(free_ports(count)).collect(),
            http: HttpClient::new(),
            directory: raft_conformance::directory(),
        }
    }

    /// Starts a program of `raft-service`. Its file has its id, its addresses and its data directory, and then `keys`, which
    /// must name the transport and the other members. Write the keys of `[raft]` with dots.
    pub(crate) fn serve(&self, id: u64, program: Command, keys: &str) {
        let http = self.http_address(id);
        let raft = self.raft_address(id);
        let config = format!(
            "cluster = 'test'
             id = {id}
             http = '{http}'
             raft.listen = '{raft}'
             raft.directory = '{id}'
             {keys}"
        );
        self.spawn(id, program, &config);
    }

    /// The keys that make these servers the initial members.
    pub(crate) fn peers(&self, ids: impl IntoIterator<Item = u64>) -> String {
        let peer = |id| {
            let raft = self.raft_address(id);
            let http = self.http_address(id);
            format!("peers.{id} = {{ raft = '{raft}', http = '{http}' }}\n")
        };
        ids.into_iter().map(peer).collect()
    }

    /// Starts a server. Its last argument is a file with the text `config`.
    pub(crate) fn spawn(&self, id: u64, mut command: Command, config: &str) {
        let file = self.config_path(id);
        fs::write(&file, config).unwrap();
        command.arg(file);
        self.launch(id, command);
    }

    /// Starts a server whose command line is complete.
    pub(crate) fn launch(&self, id: u64, mut command: Command) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path(id))
            .unwrap();
        command
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log);

        let process = Killed(command.spawn().unwrap());
        self.running.lock().insert(id, process);
        self.last_started.store(id, Ordering::Relaxed);
    }

    /// Closes the standard input of a server that has `--stop-with-parent`. It must end without an error.
    pub(crate) async fn stop(&self, id: u64) {
        let mut process = self.running.lock().remove(&id).unwrap();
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
        self.running.lock().remove(&id).unwrap();
    }

    pub(crate) fn kill_all(&self) {
        self.running.lock().clear();
    }

    pub(crate) fn signal(&self, id: u64, signal: Signal) {
        let pid = Pid::from_child(&self.running.lock()[&id].0);
        kill_process(pid, signal).unwrap();
    }

    /// The folder that holds the configuration files, the data directories and the logs.
    pub(crate) fn root(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn data_directory(&self, id: u64) -> PathBuf {
        self.root().join(id.to_string())
    }

    pub(crate) fn config_path(&self, id: u64) -> PathBuf {
        self.data_directory(id).with_extension("toml")
    }

    /// The standard output and the standard error of all runs of a server.
    pub(crate) fn log(&self, id: u64) -> String {
        fs::read_to_string(self.log_path(id)).unwrap_or_default()
    }

    pub(crate) fn url(&self, id: u64) -> String {
        format!("http://{}", self.http_address(id))
    }

    pub(crate) fn http_address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.http_ports[&id])
    }

    pub(crate) fn raft_address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.raft_ports[&id])
    }

    /// Runs `raftctl` with the server that was started last. It must succeed. The test's other futures go on meanwhile.
    pub(crate) async fn raftctl(&self, words: &str) {
        let id = self.last_started.load(Ordering::Relaxed);
        let mut command = self.raftctl_command(id, words);
        let output = tokio::task::spawn_blocking(move || command.output());
        succeeds(&output.await.unwrap().unwrap());
    }

    /// Prepares `raftctl` for this server. Paths in `words` are relative to the [root](Self::root).
    pub(crate) fn raftctl_command(&self, id: u64, words: &str) -> Command {
        let mut command = Command::new(raftctl_program());
        command
            .args(words.split(' '))
            .env("RAFT_NODES", self.url(id) + "/raft")
            .current_dir(self.root());
        command
    }

    /// Sends a POST with `body`, or else a GET. A successful response that is not JSON counts as `null`.
    pub(crate) async fn send(
        &self,
        id: u64,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, String> {
        let method = if body.is_some() { "POST" } else { "GET" };
        let request = format!("{method} {path}");
        let body = body.map(Value::to_string).unwrap_or_default();

        let text = self.try_once(id, &request, body.as_bytes()).await?;
        Ok(serde_json::from_slice(&text).unwrap_or_default())
    }

    /// Sends a request such as `GET /path` to these servers in turn, until it succeeds. Returns the body.
    pub(crate) async fn succeed(&self, ids: &[u64], request: &str, body: &[u8]) -> Bytes {
        let mut ids = ids.iter().cycle();
        let attempt = async || self.try_once(*ids.next().unwrap(), request, body).await;
        self.repeat(attempt).await
    }

    /// Sends a request such as `PUT /path` to these servers in turn, until one responds with a status other than 503.
    /// Returns the status and the body, as a string if it is not JSON. For a request without a body, pass `null`.
    pub(crate) async fn ask(&self, ids: &[u64], request: &str, body: &Value) -> (u16, Value) {
        self.ask_with(ids, request, &[], body).await
    }

    /// As [`Self::ask`], with these headers.
    pub(crate) async fn ask_with(
        &self,
        ids: &[u64],
        request: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> (u16, Value) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };

        let mut ids = ids.iter().cycle();
        let attempt = async || {
            let id = *ids.next().unwrap();
            let (status, text) = self.exchange(id, request, headers, body.as_bytes()).await?;
            if status == StatusCode::SERVICE_UNAVAILABLE {
                return Err(format!("{request} at node {id}: {status} {text:?}"));
            }
            Ok((status, text))
        };
        let (status, text) = self.repeat(attempt).await;

        let json = serde_json::from_slice(&text);
        let json = json.unwrap_or_else(|_| String::from_utf8_lossy(&text).into());
        (status.as_u16(), json)
    }

    /// Waits until this lone node knows a leader, and returns the leader's id.
    pub(crate) async fn leader(&self, id: u64) -> u64 {
        let attempt = async || {
            let status = self.send(id, "/raft/status", None).await?;
            let leader = status["leader"].as_u64();
            leader.ok_or_else(|| format!("node {id} knows no leader"))
        };
        self.repeat(attempt).await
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

    async fn try_once(&self, id: u64, request: &str, body: &[u8]) -> Result<Bytes, String> {
        let (status, text) = self.exchange(id, request, &[], body).await?;
        if !status.is_success() {
            return Err(format!("{request} at node {id}: {status} {text:?}"));
        }
        Ok(text)
    }

    /// Fails only if there is no complete response.
    async fn exchange(
        &self,
        id: u64,
        request: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<(StatusCode, Bytes), String> {
        let (method, path) = request.split_once(' ').unwrap();
        let mut request = Request::builder()
            .method(method)
            .uri(self.url(id) + path)
            .extension(AsLocalOperator::default())
            .header("content-type", "application/json");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::from(body.to_vec())).unwrap();

        // The box keeps the futures of the tests small.
        let response = timeout(PATIENCE, Box::pin(self.http.send(request))).await;
        let response = response.unwrap().map_err(|error| error.to_string())?;
        let status = response.status();
        let text = to_bytes(response.into_body(), 1 << 24).await;
        Ok((status, text.map_err(|error| error.to_string())?))
    }

    fn log_path(&self, id: u64) -> PathBuf {
        self.data_directory(id).with_extension("log")
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in self.http_ports.keys() {
                println!("node {id}:\n{}", self.log(*id));
            }
        }
    }
}

/// Prepares a `shards` or `tenants` of any build, which [`Processes::stop`] can stop.
pub(crate) fn stoppable(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.args(["serve", "--stop-with-parent", "--config"]);
    command
}
