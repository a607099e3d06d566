//! The gates of a rolling upgrade stop a release whose migration fails, and let its fix pass.

use std::io::Read;
use std::process::Output;

use axum::Router;
use axum::http::Request;
use raft_core::{SnapshotView, StateMachineError, TypedStateMachine};
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Problem, Service};
use raft_sqlite::include_dir::{Dir, DirEntry, File};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::rusqlite::functions::FunctionFlags;
use raft_sqlite::{Command, Error, Migrations, Options, Query as _, Rejection, Sqlite};
use raft_test_support::until;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::common::{raftctl_at, texts};

const TABLE: (&str, &str) = ("1_table.sql", "CREATE TABLE t(n)");
const FAILING: (&str, &str) = ("2_unique.sql", "CREATE UNIQUE INDEX by_n ON t(n)");
const CORRECTED: (&str, &str) = ("2_unique.sql", "CREATE INDEX by_n ON t(n)");

const DUPLICATES: &str = "INSERT INTO t VALUES (1), (1)";
const REASON: &str = "UNIQUE constraint failed: t.n";

#[tokio::test]
async fn a_failed_migration_stops_a_rollout_at_the_first_node_without_any_request() {
    let mut cluster = with_duplicates().await;
    cluster.deploy(1, &lone(&[TABLE, FAILING])).await.unwrap();

    // The node is not ready at any time, neither before its attempt nor after it.
    let probe = async || {
        let (status, reason) = readiness(&cluster, 1).await;
        assert_eq!(status, 503);
        reason
    };
    let reason = until(probe, |reason| reason.contains("cannot migrate")).await;
    assert!(!reason.contains(REASON), "a probe needs no credentials");
    until_fails(&cluster, "wait --node 1 --within 0s", REASON).await;

    // The others still serve, whichever node leads.
    for leader in [1, 2] {
        until_succeeds(&cluster, &format!("transfer {leader}")).await;
        until_succeeds(&cluster, "wait --node 2").await;
        until_fails(&cluster, "wait --node 1 --within 0s", REASON).await;
    }

    execute(&cluster.group(2).unwrap(), "DELETE FROM t").await;
    until_succeeds(&cluster, "wait healthy --node 1").await;
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_node_passes_no_gate_while_its_migration_runs() {
    /// The migration waits for it.
    static TURN: Mutex<()> = Mutex::const_new(());

    let mut slow = options(&[TABLE, ("2_slow.sql", "INSERT INTO t VALUES (slow())")]);
    slow.on_connect = |sql| {
        sql.create_scalar_function("slow", 0, FunctionFlags::default(), |_| {
            drop(TURN.blocking_lock());
            Ok(1)
        })
    };

    let mut cluster = TestCluster::start(1, &lone(&[TABLE])).await.unwrap();
    let turn = TURN.lock().await;
    cluster.deploy(1, &lone_with(slow)).await.unwrap();

    until_unready(&cluster, 1, "has not run its migrations").await;
    until_fails(
        &cluster,
        "wait --node 1 --within 0s",
        "node 1 has not run its migrations",
    )
    .await;

    drop(turn);
    until_succeeds(&cluster, "wait healthy --node 1").await;
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_migration_that_waits_for_the_last_member_counts_only_then() {
    /// Stands for a program that understands no migration. It declines snapshots, so the group stores no state of it.
    struct Former;

    impl TypedStateMachine for Former {
        type Command = Sql;
        type Response = Result<(), Rejection>;

        fn apply(&mut self, _: EntryMeta, _: Sql) -> Self::Response {
            Ok(())
        }

        fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
            Ok(SnapshotView::declined("it has no state"))
        }

        fn restore(&mut self, _: &mut dyn Read) -> Result<(), StateMachineError> {
            Ok(())
        }
    }

    let former = Build::new(|| {
        let group = Group::of_machine(|_| Ok((Former, ())));
        Service::one_group("test", group, Router::new())
    });
    let mut cluster = TestCluster::start(3, &former).await.unwrap();

    let failing = lone(&[("1_wrong.sql", "DROP TABLE missing")]);
    for node in [1, 2] {
        cluster.deploy(node, &failing).await.unwrap();
        until_succeeds(&cluster, &format!("wait --node {node}")).await;
    }

    cluster.deploy(3, &failing).await.unwrap();
    until_unready(&cluster, 1, "cannot migrate").await;
    until_fails(&cluster, "wait --node 3 --within 0s", "no such table").await;
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_fix_is_rolled_out_although_no_node_serves() {
    let mut cluster = with_duplicates().await;
    let failing = lone(&[TABLE, FAILING]);
    cluster.deploy(1, &failing).await.unwrap();
    cluster.deploy(2, &failing).await.unwrap();
    until_fails(
        &cluster,
        "can-stop 3",
        "node 1 cannot migrate its database; node 2 cannot",
    )
    .await;

    cluster.deploy(3, &failing).await.unwrap();
    until_fails(&cluster, "status", "node 3 cannot migrate its database").await;

    // A rollback leaves the other nodes as they are, so each step has to pass by itself.
    for fix in [lone(&[TABLE]), lone(&[TABLE, CORRECTED])] {
        for node in 1..=3 {
            until_succeeds(&cluster, &format!("can-stop {node}")).await;
            cluster.deploy(node, &fix).await.unwrap();
            until_succeeds(&cluster, &format!("wait --node {node}")).await;
        }
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn only_a_migration_that_fails_for_every_tenant_stops_a_rollout_of_hosts() {
    let mut cluster = TestCluster::start(3, &hosted(&[TABLE])).await.unwrap();
    for (name, sql) in [
        ("bad", DUPLICATES),
        ("worse", DUPLICATES),
        ("good", "DELETE FROM t"),
    ] {
        execute(&tenant(&cluster, 1, name).await, sql).await;
    }
    cluster.deploy(1, &hosted(&[TABLE, FAILING])).await.unwrap();

    until_rejected(&tenant(&cluster, 1, "bad").await).await;
    passes_the_gates(&cluster).await;

    until_rejected(&tenant(&cluster, 1, "worse").await).await;
    until_fails(
        &cluster,
        "wait --node 1 --within 0s",
        "host 1 cannot migrate any",
    )
    .await;
    until_fails(&cluster, "can-stop 2", "host 1 cannot migrate any").await;
    until_succeeds(&cluster, "can-stop 1").await;
    assert_eq!(readiness(&cluster, 1).await.0, 200);

    execute(&tenant(&cluster, 1, "good").await, "DELETE FROM t").await;
    passes_the_gates(&cluster).await;

    // Host 3 is the last one that serves the bad tenants.
    cluster.deploy(2, &hosted(&[TABLE, FAILING])).await.unwrap();
    until_rejected(&tenant(&cluster, 2, "bad").await).await;
    until_succeeds(&cluster, "can-stop 3").await;
    cluster.shutdown().await.unwrap();
}

/// Runs its text.
#[derive(Serialize, Deserialize)]
struct Sql(String);

type Database = Group<Sqlite<Sql>>;

impl Command for Sql {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        Ok(sql.execute_batch(&self.0)?)
    }
}

fn options(scripts: &[(&str, &str)]) -> Options {
    let files: Vec<_> = scripts
        .iter()
        .map(|(name, sql)| DirEntry::File(File::new(name, sql.as_bytes())))
        .collect();

    let mut options = Options::new("test");
    options.migrations = Migrations::from_folder(&Dir::new("", &files)).unwrap();
    options
}

fn lone(scripts: &[(&str, &str)]) -> Build {
    lone_with(options(scripts))
}

fn lone_with(options: Options) -> Build {
    Build::new(move || {
        let database = raft_sqlite::group::<Sql>(options.clone());
        Service::one_group("test", database, Router::new())
    })
}

fn hosted(scripts: &[(&str, &str)]) -> Build {
    let options = options(scripts);
    Build::new(move || {
        let tenants = raft_sqlite::groups::<Sql>(options.clone());
        Service::many_groups("test", tenants, Router::new())
    })
}

/// Three lone nodes with rows on which [`FAILING`] fails.
async fn with_duplicates() -> TestCluster {
    let cluster = TestCluster::start(3, &lone(&[TABLE])).await.unwrap();
    execute(&cluster.group(1).unwrap(), DUPLICATES).await;
    cluster
}

async fn tenant(cluster: &TestCluster, host: usize, name: &str) -> Database {
    let tenants = cluster.groups(host).unwrap();
    tenants.get_or_create(name).await.unwrap()
}

async fn execute(database: &Database, sql: &str) {
    let response = database.execute(Sql(sql.to_owned())).await;
    response.unwrap().unwrap();
}

async fn until_rejected(database: &Database) {
    let query = async || database.query(|_| Ok(())).await;
    let is_rejected =
        |result: &Result<(), Problem>| result.as_ref().is_err_and(|it| it.message.contains(REASON));
    until(query, is_rejected).await.unwrap_err();
}

/// The status and the text of a node's readiness probe.
async fn readiness(cluster: &TestCluster, node: usize) -> (u16, String) {
    let request = Request::get("/raft/readyz").body(String::new()).unwrap();
    let response = cluster.send(node, request).await.unwrap();
    (response.status().as_u16(), response.into_body())
}

async fn until_unready(cluster: &TestCluster, node: usize, words: &str) {
    let probe = async || readiness(cluster, node).await;
    until(probe, |(status, reason)| {
        *status == 503 && reason.contains(words)
    })
    .await;
}

/// The steps between the restart of host 1 and that of host 2.
async fn passes_the_gates(cluster: &TestCluster) {
    until_succeeds(cluster, "wait --node 1").await;
    until_succeeds(cluster, "can-stop 2").await;
}

async fn until_succeeds(cluster: &TestCluster, line: &str) {
    let url = cluster.url(1).unwrap();
    until(
        async || raftctl_at(&url, line).await,
        |output| output.status.success(),
    )
    .await;
}

async fn until_fails(cluster: &TestCluster, line: &str, words: &str) {
    let url = cluster.url(1).unwrap();
    let has_failed = |output: &Output| {
        let (told, said) = texts(output);
        !output.status.success() && (told + &said).contains(words)
    };
    until(async || raftctl_at(&url, line).await, has_failed).await;
}
