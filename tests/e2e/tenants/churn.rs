//! The heap of hosts on which tenants are created and deleted. The allocator does not see the memory of SQLite itself.

use std::alloc::System;
use std::env;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use axum::Router;
use futures_util::{StreamExt as _, stream};
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Groups, Service};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Error, Migrations, Options, Sqlite};
use raft_test_support::{sampled, until};
use serde::{Deserialize, Serialize};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use crate::common::{mentions, succeeds};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const HOSTS: usize = 3;
/// The figure in `docs/reference/limits.md`.
const RECORD_BYTES_MAX: usize = 1_024;
const IS_ALONE: &str = "RAFT_TEST_IS_ALONE";

#[derive(Serialize, Deserialize)]
struct Note;

impl raft_sqlite::Command for Note {
    type Response = usize;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<usize, Error> {
        Ok(sql.execute("INSERT INTO notes VALUES ('a note')", [])?)
    }
}

fn service() -> Service {
    let mut options = Options::new("notes");
    options.migrations =
        Migrations::from_named([("1_notes", "CREATE TABLE notes(text TEXT)")]).unwrap();
    options.idle_timeout = Duration::from_millis(100);

    let tenants: Groups<Sqlite<Note>> = raft_sqlite::groups(options);
    Service::many_groups("notes", tenants, Router::new())
}

fn live_bytes() -> usize {
    let stats = ALLOCATOR.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

/// Creates, writes and deletes each tenant, and waits until no host has a replica.
async fn churn(cluster: &TestCluster, numbers: Range<usize>) {
    let hosts = Vec::from_iter((1..=HOSTS).map(|id| cluster.groups::<Sqlite<Note>>(id).unwrap()));

    let live = async |number: usize| {
        let tenants = &hosts[number % HOSTS];
        let name = format!("tenant-{number}");

        let tenant = tenants.get_or_create(&name).await.unwrap();
        tenant.execute(Note).await.unwrap().unwrap();
        let is_gone = async || match tenants.destroy(&name).await {
            Ok(()) => true,
            Err(problem) => problem.status() == 404,
        };
        until(is_gone, |it| *it).await;
    };
    stream::iter(numbers).for_each_concurrent(4, live).await;

    for tenants in &hosts {
        let host = tenants.host().await.unwrap();
        let replicas = async || host.status().await.unwrap().groups.total();
        until(replicas, |count| *count == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_tenant_leaves_only_its_record_in_memory() {
    if env::var_os(IS_ALONE).is_none() {
        let mut alone = Command::new(env::current_exe().unwrap());
        alone.args(["leaves_only_its_record_in_memory", "--nocapture"]);
        let told = succeeds(&alone.env(IS_ALONE, "1").output().unwrap());
        println!("{told}");
        return mentions(&told, &[" 1 passed"]);
    }

    let cluster = TestCluster::start(HOSTS, &Build::new(service)).await;
    let cluster = cluster.unwrap();
    let warm_up = sampled(100, 1_000);
    let count = sampled(200, 10_000);

    churn(&cluster, 0..warm_up).await;
    let before = live_bytes();
    churn(&cluster, warm_up..warm_up + count).await;

    let bytes_each = async || live_bytes().saturating_sub(before) / (count * HOSTS);
    println!("bytes for each tenant on each host: {}", bytes_each().await);
    until(bytes_each, |bytes| *bytes <= RECORD_BYTES_MAX).await;
    cluster.shutdown().await.unwrap();
}
