//! Every caller gets an answer, whatever happens to the node.

use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::entry::{Payload, Proposal};
use raft_core::id::{ChainLink, NodeId};
use raft_core::membership::Membership;
use raft_core::node::{Fault, NodeEvent, Outcome, ProposeError, ReadMode, StopReason};
use raft_core::store::{ProtectiveStop, StableRecord};
use raft_test_support::{
    BOOKS, Book, Cluster, Disk, POLL, assert_matches, assert_says, block_while_threads_work,
    cluster_test, event, fails, known_leader, members, soon, succeeds,
};
use tokio::time::timeout;

use crate::fixtures::{chained, identity};

#[cluster_test(start_paused = true)]
async fn a_deposed_leader_says_that_it_does_not_know() {
    let (cluster, old) = Cluster::with_lines(3, 0..1).await;
    cluster.network.isolate(old);
    let node = cluster.node(old).clone();
    let waits = tokio::spawn(async move { node.propose("lost").await });
    let new = cluster.leader_other_than(old).await;
    cluster.write(new, 1..2).await;
    cluster.network.heal();
    let error = soon(waits).await.unwrap().unwrap_err();
    assert_matches!(error, ProposeError::LeadershipLost { .. });
    assert_eq!(error.outcome(), Outcome::Unknown);
    cluster.book(old).has(2).await;
    assert_eq!(cluster.book(old).lines(), ["line 0", "line 1"]);
}

#[cluster_test(start_paused = true)]
async fn every_future_resolves_on_shutdown() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    cluster.network.isolate(leader);
    let node = cluster.node(leader).clone();

    let mut proposals = Vec::new();
    let mut reads = Vec::new();
    for _ in 0..50 {
        let handle = node.clone();
        proposals.push(tokio::spawn(async move { handle.propose("never").await }));
        let handle = node.clone();
        let read = async move { handle.read_barrier(ReadMode::Linearizable).await };
        reads.push(tokio::spawn(read));
    }
    let handle = node.clone();
    let batch = tokio::spawn(async move { handle.propose_many(vec!["a".into(); 9]).await });
    let status = succeeds(node.wait_for(|it| it.proposals_waiting == 59)).await;
    let appended = status.raft.last.index.distance_from(status.raft.committed);
    assert!(appended > 0 && appended < 59, "{appended}");

    let mut events = node.events();
    succeeds(node.shutdown()).await;

    // While it tries to transfer its leadership, it may lose the leadership before it stops.
    let mut results = soon(batch).await.unwrap();
    for proposal in proposals {
        results.push(soon(proposal).await.unwrap());
    }

    // The others have waited before the log.
    let outcomes = results.into_iter().map(|it| it.unwrap_err().outcome());
    let unknown = outcomes.filter(|it| *it == Outcome::Unknown);
    assert_eq!(unknown.count() as u64, appended);

    for read in reads {
        assert!(soon(read).await.unwrap().is_err());
    }

    let error = node.propose("too late").await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    assert!(node.status().await.is_err());
    assert!(node.snapshot().await.is_err());

    let reason = event(&mut events, stop_reason).await;
    assert_matches!(reason, StopReason::Shutdown);
    assert!(events.next().await.is_none());
    assert!(node.events().next().await.is_none());
    succeeds(node.shutdown()).await;
}

/// Requests in the queue of an event loop that is not running are answered, too: they were never
/// applied.
#[cluster_test(start_paused = true)]
async fn what_was_queued_behind_the_shutdown_was_never_applied() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let node = cluster.node(1).clone();
    let proposals: Vec<_> = (0..5_000)
        .map(|_| {
            let node = node.clone();
            tokio::spawn(async move { node.propose("x").await })
        })
        .collect();
    let (stopped, ()) = tokio::join!(node.shutdown(), async {});
    stopped.unwrap();
    let mut applied = 0;
    for proposal in proposals {
        match soon(proposal).await.unwrap() {
            Ok(_) => applied += 1,
            Err(error) => assert_matches!(error, ProposeError::Stopped { .. }),
        }
    }
    assert_eq!(cluster.book(1).lines().len(), applied);
}

#[cluster_test(start_paused = true)]
async fn a_failing_store_stops_the_node_and_is_named_to_everybody() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let node = cluster.node(1);
    node.propose("a").await.unwrap();
    cluster.disks[&1].fail_writes();
    let error = fails(node.propose("b")).await;
    let ProposeError::Stopped { reason, outcome } = error else {
        panic!("{error}");
    };
    assert_eq!(outcome, Outcome::Unknown);
    assert_matches!(reason, StopReason::Store(_));
    assert_says(reason, "store: append failed");
    assert_matches!(soon(node.stopped()).await, StopReason::Store(_));
    assert_matches!(soon(node.shutdown()).await, Err(StopReason::Store(_)));
}

/// The change was in force from its append on. An append that failed leaves nothing behind.
#[cluster_test(start_paused = true)]
async fn a_change_that_could_not_be_written_is_not_in_force_after_a_restart() {
    let (mut cluster, _) = Cluster::with_lines(1, 0..1).await;
    cluster.disks[&1].fail_writes();
    let change = MembershipChange::new().add_learner(2, "memory:2");
    fails(cluster.node(1).change_membership(change)).await;
    assert_matches!(soon(cluster.node(1).stopped()).await, StopReason::Store(_));
    cluster.members.clear();
    cluster.disks[&1].crash();
    cluster.start_node(1).await;
    cluster.write_at_leader(1..2).await;
    let status = succeeds(cluster.node(1).status()).await;
    assert_eq!(status.raft.membership.voters(), members(1).voters());
    assert_eq!(cluster.book(1).lines(), ["line 0", "line 1"]);
}

#[cluster_test(start_paused = true)]
async fn a_failing_or_panicking_machine_stops_the_node_and_answers_everybody() {
    for book in BOOKS {
        for (command, said) in [("fail", "told to fail"), ("panic", "told to panic")] {
            let config = Config::default();
            let cluster = Cluster::start_with(1, config, book).await;
            cluster.leader().await;
            let node = cluster.node(1);
            let commands = vec!["fine".into(), command.into(), "behind".into()];
            for result in soon(node.propose_many(commands)).await {
                let error = result.unwrap_err();
                assert_eq!(error.outcome(), Outcome::Unknown);
                assert_says(error, said);
            }
            let reason = soon(node.stopped()).await;
            assert_matches!(reason, StopReason::StateMachine(_));
        }
    }
}

#[cluster_test(start_paused = true, lone = "a hosted replica runs without handles")]
async fn dropping_the_last_handle_stops_the_node() {
    let mut cluster = Cluster::start(1).await;
    let mut events = cluster.node(1).events();
    let other = cluster.node(1).clone();
    cluster.members.clear();
    other.propose("still here").await.unwrap();
    drop(other);
    let reason = event(&mut events, stop_reason).await;
    assert_matches!(reason, StopReason::Shutdown);
    assert!(!cluster.network.is_attached(1));
}

/// One of the configuration files was edited, before or after the group was bootstrapped.
#[cluster_test(
    start_paused = true,
    lone = "hosts get the membership from its creator"
)]
async fn an_initial_member_that_was_given_another_initial_membership_takes_that_of_its_leader() {
    let cluster = Cluster::unstarted(2);
    let mut nodes = Vec::new();
    for id in [1, 2] {
        let other_address = format!("as {id} has it");
        let membership = Membership::of_voters([(1, "a".to_owned()), (2, other_address)]).unwrap();
        let node = cluster
            .builder(id, Book::new())
            .initial_membership(membership);
        nodes.push(node.start().await.unwrap());
    }
    let leader = known_leader(&nodes[0]).await;
    for node in nodes.iter().filter(|node| node.id() == leader) {
        succeeds(node.propose("x")).await;
    }
    for node in &nodes {
        succeeds(node.read_barrier(ReadMode::Linearizable)).await;
        let membership = node.status().await.unwrap().raft.membership;
        let second = membership.peer(NodeId::new(2)).unwrap();
        assert_eq!(second.address, format!("as {leader} has it"));
    }
}

/// Two disks have different entries with the same index and term, as after a disk has reported a
/// false sync. One of the two nodes stops, and no supervisor can restart it.
#[cluster_test(start_paused = true)]
async fn a_node_that_stopped_to_protect_its_data_starts_again_when_somebody_has_decided() {
    let cluster = Cluster::unstarted(2);
    let start = |id| cluster.builder_that_joins(id, Book::new()).start();
    for (id, disk) in &cluster.disks {
        write_history(*id, disk, &format!("as {id} has it"));
    }
    let nodes = [start(1).await.unwrap(), start(2).await.unwrap()];
    let stopped = soon(async {
        tokio::select! {
            reason = nodes[0].stopped() => (1, reason),
            reason = nodes[1].stopped() => (2, reason),
        }
    });
    let (id, reason) = stopped.await;
    assert_matches!(reason, StopReason::Fault(Fault::Divergence { .. }));
    let refused = start(id).await.unwrap_err().to_string();
    for part in ["to protect its data", "entry 2.2 differs", "recover"] {
        assert_says(&refused, part);
    }
    let mut stores = cluster.disks[&id].open_replica();
    let settled = ProtectiveStop::settle(stores.stable.as_mut()).unwrap();
    assert!(settled.unwrap().contains("entry 2.2 differs"));
    drop(stores);
    start(id).await.unwrap();
}

/// Writes a log of two entries to the disk of a member of a group of two. The second entry has this
/// command.
fn write_history(id: u64, disk: &Disk, command: &str) {
    let mut stores = disk.open_replica();
    identity(id).save(stores.stable.as_mut()).unwrap();
    let known = members(2).with_incarnations([(1, 1), (2, 2)]);
    let first = Proposal::new(Payload::membership(known).unwrap());
    let second = Proposal::command(command.to_owned());
    let entries = chained(ChainLink::ORIGIN, [(1, 0, first), (2, 0, second)]);
    stores.log.append(&entries).unwrap();
    stores.log.sync().unwrap();
}

/// The runtime of the node is dropped while the node is running.
#[cluster_test]
async fn a_runtime_that_ends_first_answers_everybody() {
    let (node, read) = on_a_runtime_that_ends(async || {
        let cluster = Cluster::start_with(2, Config::default(), Book::that_may_block).await;
        let node = cluster.node(cluster.leader().await).clone();
        cluster.network.isolate(1);
        let handle = node.clone();
        let mut read = Box::pin(async move { handle.read_barrier(ReadMode::Linearizable).await });
        assert!(timeout(POLL, &mut read).await.is_err());
        (node, read)
    });
    assert_matches!(soon(node.stopped()).await, StopReason::RuntimeGone);
    fails(read).await;
    let error = fails(node.propose("x")).await;
    assert_eq!(error.outcome(), Outcome::NeverApplied);
}

/// The runtime has a paused clock, so the event loops of a cluster run on it.
pub(super) fn on_a_runtime_that_ends<T: Send>(work: impl AsyncFnOnce() -> T + Send) -> T {
    let run = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder
            .enable_all()
            .start_paused(true)
            .on_thread_park(block_while_threads_work);
        builder.build().unwrap().block_on(work())
    };
    std::thread::scope(|scope| scope.spawn(run).join().unwrap())
}

fn stop_reason(event: &NodeEvent) -> Option<StopReason> {
    match event {
        NodeEvent::Stopped(reason) => Some(reason.clone()),
        _ => None,
    }
}
