//! The test cluster itself. The table of edits covers its upgrades and its requests.

use std::process::Command;
use std::time::Duration;

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{App, EntryMeta, Failure, Group, Groups, Replicated, Service};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Tickets {
    last: u64,
}

impl Replicated for Tickets {
    type Command = ();
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, (): ()) -> u64 {
        self.last += 1;
        self.last
    }
}

fn one_queue() -> Build {
    Build::new(|| Service::one_group("tickets", Group::in_memory(Tickets::default), Router::new()))
}

#[track_caller]
fn assert_fails<T>(result: Result<T, Failure>, words: &str) {
    let failure = result.map(drop).unwrap_err().to_string();
    assert!(failure.contains(words), "{failure}");
}

#[tokio::test]
async fn an_isolated_node_stays_cut_off_across_a_restart_until_it_is_healed() -> Result<(), Failure>
{
    let mut cluster = TestCluster::start(3, &one_queue()).await?;
    cluster.isolate(3)?;
    cluster.restart(3).await?;
    assert_eq!(cluster.group::<Tickets>(1)?.execute(()).await, Ok(1));

    let isolated = cluster.group::<Tickets>(3)?;
    let impatient = isolated.with_timeout(Duration::from_secs(1));
    assert_eq!(impatient.read(|_| ()).await.unwrap_err().status(), 503);

    cluster.heal();
    assert_eq!(isolated.read(|tickets| tickets.last).await, Ok(1));
    cluster.shutdown().await
}

#[tokio::test]
async fn a_restart_keeps_the_data_and_a_wipe_deletes_it() -> Result<(), Failure> {
    let mut cluster = TestCluster::start(1, &one_queue()).await?;
    assert_eq!(cluster.group::<Tickets>(1)?.execute(()).await, Ok(1));

    cluster.restart(1).await?;
    assert_eq!(cluster.group::<Tickets>(1)?.execute(()).await, Ok(2));

    cluster.wipe(1).await?;
    cluster.restart(1).await?;
    assert_eq!(cluster.group::<Tickets>(1)?.execute(()).await, Ok(1));

    let directory = cluster.data_directory(1)?;
    assert!(directory.exists());
    cluster.shutdown().await?;
    assert!(!directory.exists());
    Ok(())
}

#[tokio::test]
async fn a_single_host_has_many_groups() -> Result<(), Failure> {
    let build = Build::new(|| {
        let queues = Groups::in_memory(|_| Tickets::default());
        Service::many_groups("tickets", queues, Router::new())
    });
    let cluster = TestCluster::start(1, &build).await?;

    for name in ["bakery", "bank"] {
        let queue = cluster
            .groups::<Tickets>(1)?
            .get_or_create(name)
            .await
            .unwrap();
        assert_eq!(queue.execute(()).await, Ok(1));
    }
    cluster.shutdown().await
}

#[tokio::test]
async fn the_keys_of_the_test_configure_the_service() -> Result<(), Failure> {
    let build = Build::new(|| {
        Service::open("tickets", |config, &Tickets { last }: &Tickets| {
            assert_eq!(config.raft.tuning.election_timeout, Duration::from_secs(2));
            App::of(
                config,
                &Group::in_memory(move || Tickets { last }),
                Router::new(),
            )
        })
    });
    let keys = "app.last = 100\n[raft.tuning]\nelection_timeout = '2s'";
    let cluster = TestCluster::start_with(1, &build, keys).await?;

    assert_eq!(cluster.group::<Tickets>(1)?.execute(()).await, Ok(101));
    cluster.shutdown().await
}

#[test]
fn environment_variables_are_ignored() {
    let child = Command::new(std::env::current_exe().unwrap())
        .arg("the_keys_of_the_test_configure_the_service")
        .env("TICKETS__RAFT__TUNING__ELECTION_TIMEOUT", "3s")
        .output()
        .unwrap();

    let output = String::from_utf8_lossy(&child.stdout);
    assert!(output.contains(" 1 passed"), "{output}");
}

#[tokio::test]
async fn each_misuse_is_an_error_that_names_it() -> Result<(), Failure> {
    let build = one_queue();
    assert_fails(TestCluster::start(0, &build).await, "from 1 to 64 nodes");
    assert_fails(TestCluster::start_with(1, &build, "[").await, "not TOML");

    let mut cluster = TestCluster::start(1, &build).await?;
    assert_fails(cluster.url(0), "no node 0");
    assert_fails(cluster.wipe(2).await, "no node 2");
    assert_fails(cluster.groups::<Tickets>(1), "Tickets>, not a");
    assert_fails(cluster.get::<u64>(1, "/missing").await, "404");

    cluster.stop(1).await?;
    assert_fails(cluster.wait_until_healthy().await, "node 1 is stopped");
    cluster.shutdown().await
}
