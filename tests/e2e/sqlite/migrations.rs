//! A service tells its operator and its clients why a database cannot be migrated.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use axum::response::IntoResponse as _;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, IdempotencyKey, Service};
use raft_sqlite::rusqlite::functions::FunctionFlags;
use raft_sqlite::rusqlite::{self, Connection, ffi};
use raft_sqlite::{Command, Error, Migrations, Options, Query as _, Sqlite};
use raft_test_support::{PATIENCE, soon, until};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Serialize, Deserialize)]
enum Change {
    /// Deletes the rows on which the second migration fails.
    Repair,
    Insert,
}

type Database = Group<Sqlite<Change>>;

const REASON: &str =
    "migration 2 has failed, and has changed nothing: statement 1: UNIQUE constraint failed: t.n";

impl Command for Change {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        Ok(sql.execute_batch(match self {
            Self::Repair => "DELETE FROM t",
            Self::Insert => "INSERT INTO t VALUES (7)",
        })?)
    }

    fn needs_migrations(&self) -> bool {
        matches!(self, Self::Insert)
    }
}

fn options() -> Options {
    let mut options = Options::new("test");
    options.migrations = Migrations::from_named([
        ("1", "CREATE TABLE t(n); INSERT INTO t VALUES (1), (1)"),
        ("2", "CREATE UNIQUE INDEX by_n ON t(n)"),
    ])
    .unwrap();
    options
}

/// A start waits for a healthy cluster, so the migrations come with a second build.
async fn start_lone(options: Options) -> (TestCluster, Database) {
    let first = build(false, Options::new("test"));
    let mut cluster = TestCluster::start(1, &first).await.unwrap();
    cluster.deploy(1, &build(false, options)).await.unwrap();

    let database = cluster.group(1).unwrap().with_timeout(PATIENCE);
    (cluster, database)
}

async fn until_query_fails(database: &Database, reason: &str) {
    let query = async || database.query(|_| Ok(())).await;
    until(query, |result| {
        result
            .as_ref()
            .is_err_and(|problem| problem.message.contains(reason))
    })
    .await
    .unwrap_err();
}

async fn until_status_has(cluster: &TestCluster, text: &str) {
    let check = async || cluster.check_health().await;
    until(check, |health| {
        health
            .as_ref()
            .is_err_and(|failure| failure.to_string().contains(text))
    })
    .await
    .unwrap_err();
}

async fn repair(database: &Database) {
    database.execute(Change::Repair).await.unwrap().unwrap();
    until(async || database.query(|_| Ok(())).await, Result::is_ok)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_failed_migration_is_in_the_status_of_a_node_until_it_succeeds() {
    let (cluster, database) = start_lone(options()).await;

    until_query_fails(&database, REASON).await;
    until_status_has(&cluster, &format!("by the database ({REASON})")).await;

    repair(&database).await;
    cluster.wait_until_healthy().await.unwrap();
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn tenants_with_a_failed_migration_share_a_finding_until_they_are_repaired_or_deleted() {
    let cluster = TestCluster::start(3, &build(true, options()))
        .await
        .unwrap();
    let tenants = cluster.groups(1).unwrap().with_timeout(PATIENCE);

    let repaired: Database = tenants.get_or_create("repaired").await.unwrap();
    let deleted: Database = tenants.get_or_create("deleted").await.unwrap();
    until_query_fails(&repaired, REASON).await;
    until_query_fails(&deleted, REASON).await;

    let first = repaired.id().min(deleted.id());
    let second = repaired.id().max(deleted.id());
    until_status_has(&cluster, &format!("by groups {first}, {second} ({REASON})")).await;

    repair(&repaired).await;
    until_status_has(&cluster, &format!("by group {} (", deleted.id())).await;

    tenants.destroy("deleted").await.unwrap();
    cluster.wait_until_healthy().await.unwrap();
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_failed_migration_answers_503_and_no_key_keeps_that() {
    let (cluster, database) = start_lone(options()).await;
    // The answer must not wait for this timeout.
    let database = database.with_timeout(Duration::MAX);
    let insert = async || {
        let key = IdempotencyKey::new("order-17");
        database.execute_keyed(key, Change::Insert).await
    };

    until_query_fails(&database, REASON).await;
    let of_query = database.query(|_| Ok(())).await.unwrap_err();
    for problem in [of_query, soon(insert()).await.unwrap_err()] {
        assert_eq!(problem.code, "unavailable");
        assert!(problem.message.contains(REASON), "{problem}");
        assert_eq!(problem.into_response().status(), 503);
    }

    repair(&database).await;
    insert().await.unwrap().unwrap();
    cluster.shutdown().await.unwrap();
}

/// A service with one database, or with one for each tenant.
fn build(is_hosted: bool, options: Options) -> Build {
    if is_hosted {
        Build::new(move || {
            let tenants = raft_sqlite::groups::<Change>(options.clone());
            Service::many_groups("test", tenants, Router::new())
        })
    } else {
        Build::new(move || {
            let database = raft_sqlite::group::<Change>(options.clone());
            Service::one_group("test", database, Router::new())
        })
    }
}

async fn database_at(cluster: &TestCluster, node: usize, is_hosted: bool) -> Database {
    if is_hosted {
        let tenants = cluster.groups(node).unwrap().with_timeout(PATIENCE);
        tenants.get_or_create("shop").await.unwrap()
    } else {
        cluster.group(node).unwrap().with_timeout(PATIENCE)
    }
}

async fn sum(database: &Database) -> i64 {
    let query = async || {
        let read =
            |sql: &mut Connection| Ok(sql.query_one("SELECT sum(n) FROM t", [], |row| row.get(0))?);
        database.query(read).await
    };
    until(query, Result::is_ok).await.unwrap()
}

#[tokio::test]
async fn old_members_wait_for_the_function_of_a_migration_and_an_edit_only_warns() {
    let mut old = Options::new("test");
    old.migrations = Migrations::from_named([("1", "CREATE TABLE t(n)")]).unwrap();

    let mut new = old.clone();
    new.migrations = Migrations::from_named([
        ("1", "CREATE TABLE t(n INT)"),
        ("2", "UPDATE t SET n = twice(n)"),
    ])
    .unwrap();
    new.on_connect = |sql| {
        sql.create_scalar_function("twice", 1, FunctionFlags::default(), |call| {
            Ok(2 * call.get::<i64>(0)?)
        })
    };

    for (is_hosted, route) in [(false, "/raft/cluster"), (true, "/raft/hosts")] {
        let old = build(is_hosted, old.clone());
        let new = build(is_hosted, new.clone());
        let mut cluster = TestCluster::start(3, &old).await.unwrap();
        let database = database_at(&cluster, 1, is_hosted).await;
        database.execute(Change::Insert).await.unwrap().unwrap();

        cluster.deploy(1, &new).await.unwrap();
        let database = database_at(&cluster, 1, is_hosted).await;
        database.execute(Change::Insert).await.unwrap().unwrap();
        until_status_has(&cluster, "waits for an upgrade").await;

        for node in [2, 3] {
            cluster.deploy(node, &new).await.unwrap();
            assert_eq!(sum(&database_at(&cluster, node, is_hosted).await).await, 21);
        }
        cluster.wait_until_healthy().await.unwrap();

        let report = async || cluster.get::<Value>(2, route).await.unwrap().to_string();
        until(report, |report| {
            report.contains("warning: migration 1 was edited")
        })
        .await;
        cluster.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_full_disk_is_not_reported_as_a_missing_leader() {
    const FULL: &str = "database or disk is full";
    static IS_FULL: AtomicBool = AtomicBool::new(false);
    /// Each open connection has a clone.
    static CONNECTIONS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

    // The host cannot open the idle database again, and so cannot find out which migrations it has.
    let mut options = options();
    options.idle_timeout = Duration::from_millis(50);
    options.on_connect = |sql| {
        if IS_FULL.load(Ordering::SeqCst) {
            let code = ffi::Error::new(ffi::SQLITE_FULL);
            return Err(rusqlite::Error::SqliteFailure(code, Some(FULL.into())));
        }

        let connections = Arc::clone(&CONNECTIONS);
        sql.create_scalar_function("connections", 0, FunctionFlags::default(), move |_| {
            Ok(Arc::strong_count(&connections))
        })
    };

    let cluster = TestCluster::start(1, &build(true, options)).await.unwrap();
    let tenants = cluster.groups(1).unwrap().with_timeout(PATIENCE);
    let database: Database = tenants.get_or_create("idle").await.unwrap();
    database.read(|_| ()).await.unwrap();

    let open = async || Arc::strong_count(&CONNECTIONS) - 1;
    until(open, |count| *count == 0).await;
    IS_FULL.store(true, Ordering::SeqCst);

    until_query_fails(&database, FULL).await;

    let database = database.with_timeout(Duration::from_millis(200));
    let execute = async || database.execute(Change::Repair).await.unwrap_err();
    let problem = until(execute, |problem| problem.message.contains(FULL)).await;
    assert_eq!(problem.code, "unavailable");

    cluster.shutdown().await.unwrap();
}
