//! Whole services, whose nodes restart and whose replicas move.

use std::pin::pin;

use axum::Router;
use futures_util::future::join_all;
use futures_util::future::poll_immediate;
use raft_core::node::TransferTarget;
use raft_service::testing::{Build, TestCluster};
use raft_service::{Group, Groups, Service};
use raft_test_support::{sampled, until};
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;

use super::writers::{Chance, Journal, PATIENCE, Writers};

const WIDTHS: [usize; 2] = [2, 60];

#[tokio::test(flavor = "multi_thread")]
async fn generated_calls_keep_their_order_through_transfers_and_restarts() {
    let service =
        || Service::one_group("journal", Group::in_memory(Journal::default), Router::new());
    for seed in 0..sampled(1, 10) {
        let mut cluster = TestCluster::start(3, &Build::new(service)).await.unwrap();
        let groups = [1, 2].map(|node| cluster.group::<Journal>(node).unwrap());

        let mut chance = Chance::new(seed);
        let writers = Writers::start(seed, &groups, &WIDTHS);
        for _ in 0..9 {
            match chance.below(3) {
                0 => cluster.restart(3).await.unwrap(),
                _ => {
                    let node = 1 + usize::try_from(chance.below(3)).unwrap();
                    transfer(&cluster.group(node).unwrap()).await;
                }
            }
            writers.succeed(300).await;
        }

        let reader = groups[0].with_timeout(PATIENCE);
        writers
            .check(async { reader.read(Journal::clone).await.unwrap() })
            .await;
        cluster.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_calls_keep_their_order_while_replicas_move_and_restart() {
    let service = || {
        let groups = Groups::in_memory(|_| Journal::default());
        Service::many_groups("journals", groups, Router::new())
    };
    for seed in 0..sampled(1, 10) {
        let build = Build::new(service);
        let cluster = TestCluster::start_with(3, &build, "placement.replicas = 1")
            .await
            .unwrap();
        let hosts = [1, 2, 3].map(|host| cluster.groups::<Journal>(host).unwrap());
        let id = hosts[0].get_or_create("journal").await.unwrap().id();
        let groups = hosts.each_ref().map(|host| host.by_id(id));
        let directory = hosts[0].directory().await.unwrap();

        let mut chance = Chance::new(seed);
        let writers = Writers::start(seed, &groups, &WIDTHS);
        for replicas in [1, 3, 1] {
            directory.set_replicas(&[id], Some(replicas)).await.unwrap();
            let voters = async || directory.group(id).await.unwrap().unwrap().voters.len();
            until(voters, |count| *count == usize::from(replicas)).await;

            for _ in 0..3 {
                let at = usize::try_from(chance.below(3)).unwrap();
                let host = hosts[at].host().await.unwrap();
                if let Some(node) = host.node(id) {
                    // Both fail if the replica has just been removed.
                    drop(node.shutdown().await);
                    drop(host.restart(id).await);
                }
                writers.succeed(300).await;
            }
        }

        let read = async || {
            for group in &groups {
                if let Ok(journal) = group.read(Journal::clone).await {
                    return Some(journal.0);
                }
            }
            None
        };
        writers
            .check(async { Journal(until(read, Option::is_some).await.unwrap()) })
            .await;
        cluster.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_dropped_on_an_idle_runtime_does_not_hold_the_session_up() {
    let service =
        || Service::one_group("journal", Group::in_memory(Journal::default), Router::new());
    let cluster = TestCluster::start(3, &Build::new(service)).await.unwrap();
    let group = cluster.group::<Journal>(1).unwrap().with_timeout(PATIENCE);
    let burst = async |count| {
        let results = join_all((0..count).map(|number| group.execute((0, number)))).await;
        assert!(results.iter().all(Result::is_ok));
    };
    burst(100).await;

    let own = group.clone();
    let drop_call = move || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut call = pin!(own.execute((1, 0)));
            // The second poll sends it.
            if poll_immediate(&mut call).await.is_none() {
                drop(poll_immediate(&mut call).await);
            }
        });
        runtime
    };
    let idle = spawn_blocking(drop_call).await.unwrap();

    // These are more than the window of the session.
    burst(5_000).await;
    idle.shutdown_background();
    cluster.shutdown().await.unwrap();
}

async fn transfer(group: &Group<Journal>) {
    // Fails on a follower.
    drop(
        group
            .node()
            .await
            .unwrap()
            .transfer_leadership(TransferTarget::Best)
            .await,
    );
}
