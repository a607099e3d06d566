//! A cluster of real `kv` processes in a temporary directory. Whatever fails here fails the test.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use axum::extract::Request;
use raft_admin::failure::Failure;
use raft_admin::http::AsLocalOperator;
use raft_admin::server::NodeReport;
use raft_core::Config;
use raft_kv::api::Changed;
use raft_kv::client::Client;
use raft_kv::local::LocalCluster;
use raft_service::config::ServerConfig;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::common::{KV, PATIENCE, http};

pub(crate) struct Cluster {
    local: LocalCluster,
    pub(crate) client: Client,
    /// The last field, so that the processes end first.
    directory: TempDir,
}

impl Cluster {
    /// Writes the files of `count` nodes, and starts none.
    pub(crate) fn create(count: u16, adjust: impl Fn(&mut ServerConfig)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let local = LocalCluster::create(Path::new(KV), directory.path(), "test", count, adjust);
        let local = local.unwrap();
        Self {
            client: local.client(),
            local,
            directory,
        }
    }

    /// Starts `count` nodes, and waits until each follows their leader.
    pub(crate) async fn running(count: u16, adjust: impl Fn(&mut ServerConfig)) -> Self {
        let mut cluster = Self::create(count, adjust);
        cluster.start_all().unwrap();
        for id in 1..=u64::from(count) {
            cluster.until(id, |_| true).await;
        }
        if count == 1 {
            // A cluster of one node is founded explicitly.
            cluster.found().unwrap();
        } else if cluster.config(1).raft.tuning.election_timeout > Duration::from_secs(1) {
            cluster.hurry_election(1).await;
        }
        cluster.leader().await;

        // A node that the leader has not reached yet would still be new when a test stops the others.
        let has_joined = |node: &NodeReport| node.leader.is_some() && node.applied > 0;
        for id in 1..=u64::from(count) {
            cluster.until(id, has_joined).await;
        }

        // The test begins with a client that has no connections.
        cluster.client = cluster.client();
        cluster
    }

    /// Gives a node the default election timeout until it knows a leader. A new group waits for two timeouts, and
    /// long ones are meant only to keep a leader.
    pub(crate) async fn hurry_election(&mut self, id: u64) {
        self.until(id, |_| true).await;
        let configured = self.config(id).raft.tuning.election_timeout;
        for timeout in [Config::default().election_timeout, configured] {
            let began = Instant::now();
            while !self.set_election_timeout(id, timeout).await {
                assert!(began.elapsed() < PATIENCE, "{}", self.log(id));
            }
            self.until(id, |node| node.leader.is_some()).await;
        }
    }

    /// As [`LocalCluster::stop_all`], without a long election timeout in which the last node waits for a successor.
    pub(crate) async fn stop_all(&mut self) -> Result<(), Failure> {
        let ids: Vec<u64> = self.processes().map(|(id, _)| id).collect();
        if let [others @ .., last] = ids.as_slice() {
            for id in others {
                self.stop(*id).await?;
            }
            // Fails with lease reads, and if the process has ended.
            self.set_election_timeout(*last, Config::default().election_timeout)
                .await;
        }
        self.local.stop_all().await
    }

    /// Returns whether the running node has accepted it.
    async fn set_election_timeout(&self, id: u64, timeout: Duration) -> bool {
        let change = format!(r#"{{"election_timeout": "{}ms"}}"#, timeout.as_millis());
        let request =
            Request::post(self.url(id) + "/raft/settings").extension(AsLocalOperator::default());
        let mut request = request.header("content-type", "application/json");
        let proof = self.config(id).client_proof();
        if let Some(token) = &proof.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let client = proof.http().unwrap();
        let answer = client.send(request.body(change.into()).unwrap());
        let answer = tokio::time::timeout(PATIENCE, answer).await.unwrap();
        answer.is_ok_and(|answer| answer.status().is_success())
    }

    /// A path in the cluster's directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn config(&self, id: u64) -> ServerConfig {
        ServerConfig::read(&self.config_path(id)).unwrap()
    }

    pub(crate) async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Changed {
        self.client
            .put(key, value.as_ref(), PATIENCE)
            .await
            .unwrap()
    }

    /// The value of a key that exists, by a linearizable read at this node.
    pub(crate) async fn get(&self, id: u64, key: &str) -> String {
        let value = self.client.get_from(&self.url(id), key, PATIENCE).await;
        String::from_utf8(value.unwrap().expect(key).into()).unwrap()
    }

    pub(crate) async fn leader(&self) -> u64 {
        let url = self.client.leader(PATIENCE).await.unwrap();
        self.id_at(&url).unwrap()
    }

    /// The digest of the state, which must be the same on every node.
    pub(crate) async fn digest(&self) -> String {
        let mut digests = Vec::new();
        for id in self.ids() {
            let node = self.client.digest_of(&self.url(id), PATIENCE).await;
            digests.push(node.unwrap().digest);
        }
        digests.dedup();
        assert_eq!(digests.len(), 1, "{digests:?}");
        digests.remove(0)
    }

    /// Waits until the status of a node satisfies `wanted`.
    pub(crate) async fn until(
        &mut self,
        id: u64,
        wanted: impl Fn(&NodeReport) -> bool,
    ) -> NodeReport {
        let report = self.local.wait_for(id, &self.client, PATIENCE, wanted);
        report.await.unwrap()
    }

    /// Sends a request such as `GET /kv` to a node. Returns the status, the headers and the body.
    pub(crate) fn http(
        &self,
        id: u64,
        request: &str,
        headers: &[&str],
        body: &str,
    ) -> (u16, String, String) {
        let (method, path) = request.split_once(' ').unwrap();
        http((method, &(self.url(id) + path)), headers, body)
    }

    /// Runs a command of `kv` with the file of node 1.
    pub(crate) fn kv(&self, words: &str) -> Output {
        let mut command = Command::new(KV);
        command.args(words.split(' ')).arg("--config");
        command.arg(self.config_path(1)).output().unwrap()
    }

    /// Makes node 1 run this shell script in the place of `kv`, from its next start on.
    #[cfg(feature = "wal")]
    pub(crate) fn wrap(&mut self, script: &str) {
        use std::os::unix::fs::PermissionsExt;
        let program = self.file("wrapper");
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        self.set_program(1, &program);
    }

    pub(crate) fn log(&self, id: u64) -> String {
        fs::read_to_string(self.file(&format!("node-{id}.log"))).unwrap()
    }
}

impl Deref for Cluster {
    type Target = LocalCluster;

    fn deref(&self) -> &LocalCluster {
        &self.local
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut LocalCluster {
        &mut self.local
    }
}
