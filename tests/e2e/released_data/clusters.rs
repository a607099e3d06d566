//! A cluster of the example `tenants`: its directory, its databases, a set-aside copy, and its backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use axum::http::Method;
use raft_backends::StoreKind;
use raft_examples::local_demo::TIMEOUTS;
use raft_sqlite::rusqlite::Connection;
use serde_json::{Value, json};

use super::{FOURTH, unpack};
use crate::common::succeeds;
use crate::processes::Processes;
use crate::tenants::TENANTS;
use crate::tenants::clients::Clients;

/// The tenants that are not destroyed. Each has two payments of one cent, with a snapshot between them.
const LIVE: [&str; 3] = ["acme", "imported", "solo"];

#[tokio::test]
async fn the_directory_the_databases_and_a_copy_open_on_wal() {
    serves_whole(StoreKind::Wal).await;
}

#[tokio::test]
async fn the_directory_the_databases_and_a_copy_open_on_redb() {
    serves_whole(StoreKind::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn the_directory_the_databases_and_a_copy_open_on_rocksdb() {
    serves_whole(StoreKind::Rocksdb).await;
}

#[tokio::test]
async fn the_backup_is_restored_by_its_manifest() {
    let cluster = Cluster::unpacked(StoreKind::Wal);
    for id in 1..=3 {
        fs::remove_dir_all(cluster.processes.data_directory(id)).unwrap();
    }

    cluster.start().await;
    cluster.raftctl("wait --within 2m");
    cluster.raftctl("restore backup --yes");
    cluster.assert_payments().await;
}

async fn serves_whole(store: StoreKind) {
    let cluster = Cluster::unpacked(store);
    cluster.start().await;
    let stored = fs::read(cluster.root().join("directory.json")).unwrap();
    let stored: Value = serde_json::from_slice(&stored).unwrap();
    assert_eq!(cluster.directory().await, stored);

    let (group, host) = cluster.solo().await;
    cluster.raftctl(&format!("bring-back {group} --host {host}"));
    cluster.assert_payments().await;
    cluster.raftctl("wait --within 2m");
    cluster.raftctl("verify");
}

struct Cluster {
    processes: Processes,
    clients: Clients,
    store: StoreKind,
}

impl Cluster {
    fn empty(store: StoreKind) -> Self {
        Self {
            processes: Processes::unstarted(3),
            clients: Clients::default(),
            store,
        }
    }

    fn unpacked(store: StoreKind) -> Self {
        let cluster = Self::empty(store);
        unpack(&format!("{FOURTH}-cluster"), store, &cluster.root());
        cluster
    }

    fn root(&self) -> PathBuf {
        self.processes.data_directory(1).with_file_name("")
    }

    /// No host repairs what it fails to read, and the copy does not expire.
    async fn start(&self) {
        let http = |id| format!("127.0.0.1:{}", self.processes.http_ports[&id]);
        let raft = |id| self.processes.raft_address(id);
        let peer = |id| {
            format!(
                "peers.{id} = {{ raft = '{}', http = '{}' }}\n",
                raft(id),
                http(id)
            )
        };
        let peers: String = (1..=3).map(peer).collect();

        for id in 1..=3 {
            let config = format!(
                "cluster = 'fixture'\nid = {id}\nhttp = '{}'\nself_repair = false\n{peers}\
                 placement.zone = 'zone-{id}'\n\
                 [raft]\nstore = '{}'\ntransport = 'tcp'\nlisten = '{}'\ndirectory = '{id}'\n\
                 host.set_aside_age_max = '36500d'\n{TIMEOUTS}",
                http(id),
                self.store,
                raft(id),
            );
            let mut command = Command::new(TENANTS);
            command.args(["serve", "--stop-with-parent", "--config"]);
            self.processes.spawn(id, command, &config);
            self.clients
                .urls
                .borrow_mut()
                .insert(id, self.processes.url(id));
        }

        for id in 1..=3 {
            let is_ready = |report: &Value| report["state"] == "ready";
            self.processes.until(id, "/raft/directory", is_ready).await;
        }
    }

    /// The facts of the directory that a start does not change. A directory that has formed again has a different id.
    async fn directory(&self) -> Value {
        let report = self.send(Method::GET, "/raft/directory").await;
        let list = self.send(Method::GET, "/raft/directory/groups").await;
        let groups: Vec<Value> = (list["groups"].as_array().unwrap().iter())
            .map(|it| {
                json!([
                    it["id"],
                    it["name"],
                    it["state"],
                    it["replicas"],
                    it["voters"]
                ])
            })
            .collect();
        json!({ "id": report["group"], "groups": groups })
    }

    /// The group of the tenant `solo`, and its only host.
    async fn solo(&self) -> (Value, Value) {
        let list = self
            .send(Method::GET, "/raft/directory/groups?name=solo")
            .await;
        let record = &list["groups"][0];
        (record["id"].clone(), record["voters"][0].clone())
    }

    /// The first two payments are repeated, so they get their former responses and have no effect.
    async fn assert_payments(&self) {
        for tenant in LIVE {
            let balances = self.send(Method::GET, &format!("/tenants/{tenant}")).await;
            assert_eq!(balances, json!({ "cash": 2 }), "{tenant}");
            for number in 1..=3 {
                self.pay(tenant, number).await;
            }
        }
    }

    async fn pay(&self, tenant: &str, number: u64) {
        let path = format!("/tenants/{tenant}/payments");
        let balance = self.clients.send(Method::POST, &path, Some(number)).await;
        assert_eq!(balance.unwrap(), number, "{tenant}");
    }

    async fn send(&self, method: Method, path: &str) -> Value {
        self.clients.send(method, path, None).await.unwrap()
    }

    fn raftctl(&self, line: &str) {
        let output = Command::new(Path::new(TENANTS).with_file_name("raftctl"))
            .env("RAFT_NODES", self.processes.url(1) + "/raft")
            .current_dir(self.root())
            .args(line.split(' '))
            .output();
        succeeds(&output.unwrap());
    }
}

async fn write(store: StoreKind, directory: &Path) {
    let cluster = Cluster::empty(store);
    let root = cluster.root();
    cluster.start().await;
    cluster.raftctl("wait --within 2m");

    let solo = json!({ "label": "solo", "replicas": 1 });
    let created = cluster
        .processes
        .send(1, "/raft/directory/groups", Some(&solo));
    created.await.unwrap();
    for tenant in ["acme", "imported", "gone"] {
        cluster
            .send(Method::PUT, &format!("/tenants/{tenant}"))
            .await;
    }
    cluster.send(Method::DELETE, "/tenants/gone").await;
    cluster.raftctl("pin --groups name=acme");

    Connection::open(root.join("plain.db"))
        .and_then(|plain| plain.execute_batch("VACUUM"))
        .unwrap();
    cluster.raftctl("restore plain.db --raw --above 1099511627776 --group imported --yes");

    for tenant in LIVE {
        cluster.pay(tenant, 1).await;
        cluster.raftctl(&format!("snapshot --group {tenant}"));
        cluster.pay(tenant, 2).await;
    }
    cluster.raftctl("backup backup");

    let (group, host) = cluster.solo().await;
    cluster.raftctl(&format!(
        "discard-group {group} --host {host} --accept-loss --yes"
    ));
    fs::create_dir(directory).unwrap();
    fs::write(
        directory.join("directory.json"),
        cluster.directory().await.to_string(),
    )
    .unwrap();

    cluster.processes.kill(2);
    cluster.processes.stop(1).await;
    cluster.processes.stop(3).await;
    let copied = Command::new("cp")
        .args(["-R", "1", "2", "3", "backup"])
        .arg(directory)
        .current_dir(root)
        .output();
    succeeds(&copied.unwrap());
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
    for store in [StoreKind::Wal, StoreKind::Redb, StoreKind::Rocksdb] {
        write(store, &Path::new(&out).join(format!("cluster-{store}"))).await;
    }
}
