//! A cluster of real `kv` processes in a temporary directory. Whatever fails here fails the test.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use raft_admin::server::NodeReport;
use raft_examples::api::Changed;
use raft_examples::client::Client;
use raft_examples::config::ServerConfig;
use raft_examples::local::LocalCluster;
use tempfile::TempDir;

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

    /// Starts `count` nodes, and waits for their leader.
    pub(crate) async fn running(count: u16, adjust: impl Fn(&mut ServerConfig)) -> Self {
        let mut cluster = Self::create(count, adjust);
        cluster.start_all().unwrap();
        for id in 1..=u64::from(count) {
            cluster.until(id, |_| true).await;
        }
        if count == 1 {
            // A cluster of one node is founded explicitly.
            cluster.found().unwrap();
        }
        cluster.leader().await;
        // The test begins with a client that has no connections.
        cluster.client = cluster.client();
        cluster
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
