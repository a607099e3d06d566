//! Machines whose databases are in a server, and so neither begin nor end with their replicas.

#[cfg(unix)]
mod postgres;

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::sync::Arc;

use axum::Router;
use parking_lot::Mutex;
use raft_core::snapshot::SnapshotMeta;
use raft_core::typed::{AsyncBatch, DurableError, Records};
use raft_core::{Async, AsyncDurableStateMachine, SnapshotView};
use raft_service::testing::{Build, TestCluster};
use raft_service::{Group, Groups, OnDisk, Opening, Service};
use raft_test_support::until;

/// A server with a database for each name. A database has rows, and the library's records.
trait Server: Send + Sync + 'static {
    fn create(&self, name: &str) -> Result<(), DurableError>;
    fn rows(&self, name: &str) -> Result<Vec<u64>, DurableError>;
    fn records(&self, name: &str) -> Result<Vec<(u64, Vec<u8>)>, DurableError>;
    fn commit(&self, name: &str, transaction: Transaction) -> Result<(), DurableError>;
}

#[derive(Default)]
struct Transaction {
    /// Whether it first deletes all rows and records.
    clears: bool,
    rows: Vec<u64>,
    records: Vec<(u64, Option<Vec<u8>>)>,
}

#[derive(Default)]
struct InMemory(Mutex<BTreeMap<String, Tables>>);

#[derive(Default)]
struct Tables {
    rows: Vec<u64>,
    records: BTreeMap<u64, Vec<u8>>,
}

/// Inserts each command as a row.
#[derive(Clone)]
struct Database {
    server: Arc<dyn Server>,
    name: String,
}

type Rows = OnDisk<Async<Database>, Database>;

impl Server for InMemory {
    fn create(&self, name: &str) -> Result<(), DurableError> {
        self.0.lock().entry(name.into()).or_default();
        Ok(())
    }

    fn rows(&self, name: &str) -> Result<Vec<u64>, DurableError> {
        Ok(self.0.lock().get(name).unwrap().rows.clone())
    }

    fn records(&self, name: &str) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        let databases = self.0.lock();
        Ok(Vec::from_iter(databases.get(name).unwrap().records.clone()))
    }

    fn commit(&self, name: &str, transaction: Transaction) -> Result<(), DurableError> {
        let mut databases = self.0.lock();
        let tables = databases.get_mut(name).unwrap();
        if transaction.clears {
            *tables = Tables::default();
        }

        tables.rows.extend(transaction.rows);
        for (key, value) in transaction.records {
            match value {
                Some(value) => tables.records.insert(key, value),
                None => tables.records.remove(&key),
            };
        }
        Ok(())
    }
}

impl Database {
    fn open(server: &Arc<dyn Server>, opening: Opening<'_>) -> Result<(Self, Self), DurableError> {
        let folder = opening.data_directory().file_name().unwrap();
        let node = folder
            .to_string_lossy()
            .replace(|it: char| !it.is_numeric(), "");
        let database = Self {
            server: Arc::clone(server),
            name: format!("node{node}_group{}", opening.group().id.get()),
        };

        server.create(&database.name)?;
        Ok((database.clone(), database))
    }

    fn commit(&self, clears: bool, rows: Vec<u64>, records: Records) -> Result<(), DurableError> {
        let transaction = Transaction {
            clears,
            rows,
            records: records.into_iter().collect(),
        };
        self.server.commit(&self.name, transaction)
    }
}

impl AsyncDurableStateMachine for Database {
    type Command = u64;
    type Response = ();

    async fn apply(&mut self, batch: AsyncBatch<'_, Self>) -> Result<(), DurableError> {
        let mut rows = Vec::new();
        let records = batch.run(|_, row| {
            rows.push(row);
            Ok(())
        })?;
        self.commit(false, rows, records)
    }

    async fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        self.server.records(&self.name)
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let rows = self.server.rows(&self.name)?;
        Ok(SnapshotView::of_bytes(serde_json::to_vec(&rows)?))
    }

    async fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        self.commit(true, serde_json::from_reader(from)?, records)
    }
}

/// Leaves a lone node's database with these rows, and without records.
fn fill(server: &Arc<dyn Server>, node: usize, rows: &[u64]) {
    let name = format!("node{node}_group0");
    let transaction = Transaction {
        clears: true,
        rows: rows.to_vec(),
        ..Transaction::default()
    };

    server.create(&name).unwrap();
    server.commit(&name, transaction).unwrap();
}

async fn lone_nodes(server: &Arc<dyn Server>) -> TestCluster {
    let server = Arc::clone(server);
    let build = Build::new(move || {
        let server = Arc::clone(&server);
        let group = Group::on_disk_async(async move |opening| Database::open(&server, opening));
        Service::one_group("rows", group, Router::new())
    });
    TestCluster::start(3, &build).await.unwrap()
}

async fn insert(cluster: &TestCluster, row: u64) {
    let group = cluster.group::<Rows>(1).unwrap();
    group.execute(row).await.unwrap();
}

/// The answer of a linearizable read.
async fn rows(cluster: &TestCluster, node: usize) -> Vec<u64> {
    let read = async || {
        let group = cluster.group::<Rows>(node).ok()?;
        let database = group.read(Database::clone).await.ok()?;
        database.server.rows(&database.name).ok()
    };
    until(read, Option::is_some).await.unwrap()
}

/// The rows of each copy that a node has kept, in ascending order.
fn copies(cluster: &TestCluster, node: usize) -> Vec<Vec<u64>> {
    let files = fs::read_dir(cluster.data_directory(node).unwrap().join("replaced"));
    let paths = files.into_iter().flatten().map(|file| file.unwrap().path());
    let read = |path| serde_json::from_slice(&fs::read(path).unwrap()).unwrap();

    let mut copies = Vec::from_iter(paths.map(read));
    copies.sort();
    copies
}

async fn existing_rows_reach_all_members(server: Arc<dyn Server>) {
    for node in 1..=3 {
        fill(&server, node, &[1, 2]);
    }
    let mut cluster = lone_nodes(&server).await;
    insert(&cluster, 3).await;

    cluster.wipe(2).await.unwrap();
    fill(&server, 2, &[]);
    cluster.restart(2).await.unwrap();

    for node in 1..=3 {
        assert_eq!(rows(&cluster, node).await, [1, 2, 3]);
        let replaced = Vec::from_iter((node == 2).then(Vec::<u64>::new));
        assert_eq!(copies(&cluster, node), replaced);
    }
    cluster.shutdown().await.unwrap();
}

async fn groups_return_to_the_databases_of_a_host(server: Arc<dyn Server>) {
    let shared = Arc::clone(&server);
    let build = Build::new(move || {
        let server = Arc::clone(&shared);
        let groups = Groups::on_disk_async(async move |opening| Database::open(&server, opening));
        Service::many_groups("rows", groups, Router::new())
    });
    let mut cluster = TestCluster::start(3, &build).await.unwrap();
    let groups = cluster.groups::<Rows>(1).unwrap();
    let group = groups.get_or_create("tenant").await.unwrap();
    let name = format!(
        "node3_group{}",
        group.node().await.unwrap().identity().group.get()
    );
    let has = async |rows: &[u64]| {
        server.create(&name).unwrap();
        until(async || server.rows(&name).unwrap(), |it| it == rows).await
    };

    group.execute(1).await.unwrap();
    has(&[1]).await;
    cluster.wipe(3).await.unwrap();
    group.execute(2).await.unwrap();
    cluster.restart(3).await.unwrap();

    has(&[1, 2]).await;
    cluster.wait_until_healthy().await.unwrap();
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn rows_from_before_the_cluster_reach_all_members() {
    existing_rows_reach_all_members(Arc::new(InMemory::default())).await;
}

#[tokio::test]
async fn a_host_with_a_new_disk_gets_its_groups_back() {
    groups_return_to_the_databases_of_a_host(Arc::new(InMemory::default())).await;
}

#[tokio::test]
async fn each_database_is_copied_before_it_is_replaced() {
    let server: Arc<dyn Server> = Arc::new(InMemory::default());
    let mut cluster = lone_nodes(&server).await;
    insert(&cluster, 1_000).await;

    for only_copy in [[7], [8]] {
        cluster.stop(3).await.unwrap();
        let data = cluster.data_directory(3).unwrap();
        for item in fs::read_dir(&data).unwrap().map(Result::unwrap) {
            if item.file_name() != "replaced" {
                let path = item.path();
                fs::remove_dir_all(&path)
                    .or_else(|_| fs::remove_file(&path))
                    .unwrap();
            }
        }
        fill(&server, 3, &only_copy);
        cluster.restart(3).await.unwrap();

        assert_eq!(rows(&cluster, 3).await, [1_000]);
        cluster.wait_until_healthy().await.unwrap();
    }
    assert_eq!(copies(&cluster, 3), [[7], [8]]);
    cluster.shutdown().await.unwrap();
}
