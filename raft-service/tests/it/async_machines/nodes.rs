//! Async machines on the core API. The tests have a single-threaded runtime.

use std::sync::Arc;

use raft_core::typed::block_on;
use raft_core::{Node, ReadMode, StateMachine, StopReason};
use raft_test_support::{
    Cluster, assert_matches, assert_says, cluster_test, fails, found_if_new, leads, soon, succeeds,
};
use tempfile::tempdir;
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;

use super::machines::{KINDS, POISON, Total, encoded};

async fn start(cluster: &Cluster, machine: Box<dyn StateMachine>) -> Node {
    let node = cluster.start_machine(1, machine).await;
    found_if_new(&node).await;
    leads(&node).await;

    // The first snapshot of a database needs the lock that the tests take.
    succeeds(node.read_barrier(ReadMode::Linearizable)).await;
    node
}

fn sole_voter() -> Cluster {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.disk_stall_timeout = raft_test_support::PATIENCE;
    cluster
}

async fn add(node: &Node, number: u64) -> Vec<u8> {
    succeeds(node.propose(encoded(number)))
        .await
        .response
        .into()
}

#[cluster_test]
async fn a_command_runs_to_its_end_without_its_caller_while_the_event_loop_continues() {
    for kind in KINDS {
        let cluster = sole_voter();
        let directory = tempdir().unwrap();
        let total = Arc::<Total>::default();
        let node = start(
            &cluster,
            kind.open(directory.path(), Arc::clone(&total)).await,
        )
        .await;

        let held = total.value.lock().await;
        tokio::select! {
            result = node.propose(encoded(5)) => unreachable!("{result:?}"),
            () = total.command_began.notified() => {}
        }
        assert_eq!(
            succeeds(node.status()).await.raft.leadership,
            node.leadership()
        );
        drop(held);

        assert_eq!(add(&node, 1).await, encoded(6));
    }
}

#[cluster_test(start_paused = true)]
async fn a_command_that_awaits_for_a_hundred_election_timeouts_causes_no_election() {
    for kind in KINDS {
        let mut cluster = Cluster::unstarted(3);
        let directory = tempdir().unwrap();
        let total = Arc::<Total>::default();
        for id in 1..=3 {
            let path = directory.path().join(id.to_string());
            std::fs::create_dir(&path).unwrap();
            let machine = kind.open(&path, Arc::clone(&total)).await;
            cluster.start_by(id, |it, _| it.builder(id, machine)).await;
        }
        cluster.bootstrapped().await;
        let leader = cluster.node(cluster.leader().await);
        succeeds(leader.read_barrier(ReadMode::Linearizable)).await;
        let before = leader.leadership();

        let held = total.value.lock().await;
        tokio::join!(add(leader, 0), async {
            total.command_began.notified().await;
            tokio::time::sleep(100 * cluster.config.election_timeout).await;
            assert_eq!(leader.leadership(), before);
            drop(held);
        });
    }
}

#[cluster_test]
async fn a_runtime_that_ends_first_stops_the_node_and_loses_no_command() {
    for (kind, is_busy) in KINDS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let cluster = sole_voter();
        let directory = tempdir().unwrap();
        let total = Arc::<Total>::default();
        let runtime = Runtime::new().unwrap();
        let opening = spawn_blocking({
            let handle = runtime.handle().clone();
            let path = directory.path().to_owned();
            let total = Arc::clone(&total);
            move || block_on(&handle, kind.open(&path, total)).unwrap()
        });
        let node = start(&cluster, succeeds(opening).await).await;

        let _held = total.value.lock().await;
        let end = async { succeeds(spawn_blocking(|| drop(runtime))).await };
        let proposal = fails(node.propose(encoded(5)));
        if is_busy {
            tokio::join!(proposal, async {
                total.command_began.notified().await;
                end.await;
            });
        } else {
            end.await;
            proposal.await;
        }

        let reason = soon(node.stopped()).await;
        assert_matches!(reason, StopReason::StateMachine(_));
        assert_says(reason, "stop the node before its runtime");
        if let Some(host) = cluster.host_of(1) {
            succeeds(host.shutdown()).await;
        }

        let node = start(&cluster, kind.open(directory.path(), Arc::default()).await).await;
        assert_eq!(add(&node, 1).await, encoded(6));
    }
}

#[cluster_test]
async fn a_panic_after_an_await_names_the_entry() {
    for kind in KINDS {
        let cluster = sole_voter();
        let directory = tempdir().unwrap();
        let node = start(&cluster, kind.open(directory.path(), Arc::default()).await).await;

        fails(node.propose(encoded(POISON))).await;
        assert_says(soon(node.stopped()).await, "the command in entry");
    }
}
