//! A service tells its operator and its clients why a database cannot be migrated.

use std::time::Duration;

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Service};
use raft_sqlite::rusqlite::{self, Connection, ffi};
use raft_sqlite::{Command, Error, Migrations, Options, Query as _, Sqlite};
use raft_test_support::{PATIENCE, until};
use serde::{Deserialize, Serialize};

/// Deletes the rows on which the second migration fails.
#[derive(Serialize, Deserialize)]
struct Repair;

type Database = Group<Sqlite<Repair>>;

const REASON: &str =
    "migration 2 has failed, and has changed nothing: statement 1: UNIQUE constraint failed: t.n";

impl Command for Repair {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        Ok(sql.execute_batch("DELETE FROM t")?)
    }

    fn needs_migrations(&self) -> bool {
        false
    }
}

fn options() -> Options {
    let mut options = Options::new("test");
    options.migrations = Migrations::from_list([
        "CREATE TABLE t(n); INSERT INTO t VALUES (1), (1)",
        "CREATE UNIQUE INDEX by_n ON t(n)",
    ]);
    options
}

async fn start_lone(options: Options) -> (TestCluster, Database) {
    let build = Build::new(move || {
        Service::one_group(
            "test",
            raft_sqlite::group::<Repair>(options.clone()),
            Router::new(),
        )
    });
    let cluster = TestCluster::start(1, &build).await.unwrap();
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
    database.execute(Repair).await.unwrap().unwrap();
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
    let build = Build::new(|| {
        Service::many_groups(
            "test",
            raft_sqlite::groups::<Repair>(options()),
            Router::new(),
        )
    });
    let cluster = TestCluster::start(3, &build).await.unwrap();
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
async fn a_full_disk_is_not_reported_as_a_missing_leader() {
    const FULL: &str = "database or disk is full";

    // Only reads fail, so that the node starts, and then cannot find out which migrations it has.
    let mut options = options();
    options.on_connect = |sql| {
        if sql.is_readonly("main")? {
            let code = ffi::Error::new(ffi::SQLITE_FULL);
            return Err(rusqlite::Error::SqliteFailure(code, Some(FULL.into())));
        }
        Ok(())
    };
    let (cluster, database) = start_lone(options).await;

    until_query_fails(&database, FULL).await;

    let database = database.with_timeout(Duration::from_millis(200));
    let execute = async || database.execute(Repair).await.unwrap_err();
    let problem = until(execute, |problem| problem.message.contains(FULL)).await;
    assert_eq!(problem.code, "unavailable");

    cluster.shutdown().await.unwrap();
}
