//! Three processes of the job queue, with one port each.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicU64, Ordering};

use raft_test_support::until;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::proto::queue_client::QueueClient;

pub(crate) const CURRENT: &str = env!("CARGO_BIN_EXE_job-queue-current");
pub(crate) const MOVED: &str = env!("CARGO_BIN_EXE_job-queue-moved");
pub(crate) const NEXT: &str = env!("CARGO_BIN_EXE_job-queue-next");
pub(crate) const RENAMED: &str = env!("CARGO_BIN_EXE_job-queue-renamed");

pub(crate) struct Cluster {
    running: BTreeMap<u64, Child>,
    addresses: BTreeMap<u64, String>,
    folder: TempDir,
}

impl Cluster {
    pub(crate) async fn start(program: &str) -> Self {
        let ports = raft_kv::local::free_ports(3).unwrap();
        let mut cluster = Self {
            running: BTreeMap::new(),
            addresses: (1..)
                .zip(ports.iter().map(|port| format!("127.0.0.1:{port}")))
                .collect(),
            folder: tempfile::tempdir().unwrap(),
        };
        cluster
            .admin("certs --cluster jobs --node 1,2,3 --directory certs")
            .await;

        for (id, store) in [(1, "wal"), (2, "redb"), (3, "wal")] {
            cluster.configure(id, store);
            cluster.start_node(id, program);
        }
        cluster.admin("wait --within 1m").await;
        cluster
    }

    fn configure(&self, id: u64, store: &str) {
        let mut config = format!(
            "cluster = 'jobs'
             id = {id}
             http = '{}'
             raft.store = '{store}'
             raft.transport = 'grpc'
             raft.directory = 'data-{id}'
             raft.tuning = {{ election_timeout = '1500ms', disk_stall_timeout = '60s' }}
             raft.tls.certificate = 'certs/node-{id}.pem'
             raft.tls.key = 'certs/node-{id}.key'
             raft.tls.authorities = 'certs/authority.pem'\n",
            self.addresses[&id]
        );
        for (peer, address) in &self.addresses {
            config += &format!("peers.{peer}.http = '{address}'\n");
        }
        fs::write(self.file(&format!("{id}.toml")), config).unwrap();
    }

    /// Puts a line at the top of each node's configuration.
    pub(crate) fn add_line(&self, line: &str) {
        for id in self.addresses.keys() {
            let path = self.file(&format!("{id}.toml"));
            let config = fs::read_to_string(&path).unwrap();
            fs::write(path, format!("{line}\n{config}")).unwrap();
        }
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn start_node(&mut self, id: u64, program: &str) {
        self.spawn(id, program, "log");
    }

    fn spawn(&mut self, id: u64, program: &str, log: &str) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.file(log))
            .unwrap();
        let mut command = Command::new(program);
        command
            .args(["serve", &format!("{id}.toml")])
            .current_dir(&self.folder)
            .stderr(log);

        self.running.insert(id, command.spawn().unwrap());
    }

    pub(crate) fn kill(&mut self, id: u64) {
        let mut process = self.running.remove(&id).unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Stops the node in order if it runs, and waits until it serves with this program.
    pub(crate) async fn deploy(&mut self, id: u64, program: &str) {
        self.stop(id).await;
        self.start_node(id, program);
        self.admin(&format!("wait --node {id} --within 1m")).await;
    }

    /// Stops the node, and returns the log of a program that must not run on its data.
    pub(crate) async fn rejection(&mut self, id: u64, program: &str) -> String {
        self.stop(id).await;
        fs::write(self.file("rejection"), "").unwrap();

        self.spawn(id, program, "rejection");
        assert!(!self.exit_of(id).await.success());
        fs::read_to_string(self.file("rejection")).unwrap()
    }

    pub(crate) async fn stop(&mut self, id: u64) {
        if let Some(process) = self.running.get(&id) {
            kill_process(Pid::from_child(process), Signal::TERM).unwrap();
            assert!(self.exit_of(id).await.success());
        }
    }

    async fn exit_of(&mut self, id: u64) -> ExitStatus {
        let process = self.running.get_mut(&id).unwrap();
        until(async || process.try_wait().unwrap(), Option::is_some).await;
        self.running.remove(&id).unwrap().wait().unwrap()
    }

    /// Repeats an admin command until it succeeds, because a leader may change. Returns its output.
    pub(crate) async fn admin(&self, words: &str) -> String {
        let urls = Vec::from_iter(
            self.addresses
                .values()
                .map(|it| format!("http://{it}/raft")),
        );
        let mut command = Command::new(CURRENT);
        command
            .arg("admin")
            .args(words.split(' '))
            .env("RAFT_NODES", urls.join(","))
            .current_dir(&self.folder);

        let output = until(async || command.output().unwrap(), |it| it.status.success()).await;
        String::from_utf8(output.stdout).unwrap()
    }

    pub(crate) async fn leader(&self) -> u64 {
        let look = async || {
            serde_json::from_str::<serde_json::Value>(&self.admin("status --json").await).unwrap()
        };
        let status = until(look, |status| status["leader"].is_u64()).await;
        status["leader"].as_u64().unwrap()
    }

    pub(crate) fn client(&self, id: u64) -> QueueClient<Channel> {
        let url = format!("http://{}", self.addresses[&id]);
        QueueClient::new(Channel::from_shared(url).unwrap().connect_lazy())
    }

    /// Repeats a call with one idempotency key, until the queue has answered. `None` if it has no such task.
    pub(crate) async fn call<M: Clone, T: std::fmt::Debug>(
        &self,
        id: u64,
        method: impl AsyncFn(&mut QueueClient<Channel>, Request<M>) -> Result<Response<T>, Status>,
        message: M,
    ) -> Option<T> {
        static KEYS: AtomicU64 = AtomicU64::new(0);
        let key = KEYS.fetch_add(1, Ordering::Relaxed);

        let attempt = async || {
            let mut request = Request::new(message.clone());
            request.metadata_mut().insert("idempotency-key", key.into());
            match method(&mut self.client(id), request).await {
                Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
                result => result.map(|response| Some(response.into_inner())),
            }
        };
        until(attempt, Result::is_ok).await.unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        while let Some(&id) = self.running.keys().next() {
            self.kill(id);
        }
        if std::thread::panicking() {
            println!(
                "{}",
                fs::read_to_string(self.file("log")).unwrap_or_default()
            );
        }
    }
}
