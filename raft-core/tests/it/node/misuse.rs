//! Calls that are certainly mistakes. Each is rejected, changes nothing, and explains what to do
//! instead.

use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::id::{ClusterId, Term};
use raft_core::membership::Membership;
use raft_core::node::{Node, NodeEvent, ProposeOptions, ReadMode, StartError, TransferTarget};
use raft_test_support::{
    Book, Cluster, assert_matches, assert_says, cluster_test, fails, happens, id, soon, succeeds,
};

async fn refused(node: &Node, change: MembershipChange) -> String {
    let answer = soon(node.change_membership(change)).await;
    answer.unwrap_err().to_string()
}

async fn not_handed_over(node: &Node, to: u64) -> String {
    let answer = soon(node.transfer_leadership(TransferTarget::Node(id(to)))).await;
    answer.unwrap_err().to_string()
}

#[cluster_test(start_paused = true)]
async fn a_bad_change_or_transfer_names_the_fix() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let node = cluster.node(leader);
    let change = MembershipChange::new;
    let learner = change().add_learner(4, "memory:4");
    succeeds(node.change_membership(learner)).await;
    let follower = cluster.node(cluster.other_than(leader));
    let elsewhere = format!("ask node {leader}");

    for (node, to, fix) in [
        (node, 4, "promote it first, or name a voter"),
        (node, 9, "name one of its voters"),
        (node, leader, "already the leader"),
        (follower, leader, &elsewhere),
    ] {
        assert_says(not_handed_over(node, to).await, fix);
    }

    for (wrong, fix) in [
        (change(), "name a node to add, remove, promote or demote"),
        (change().remove(1).remove(2).remove(3), "keep at least one"),
        (change().remove(9), "name one of the members"),
        (change().promote(9), "add it first"),
        (change().add_voter(4, "x"), "promote it, or set its address"),
        (
            change().add_voter(5, ""),
            "specify where the other members reach it",
        ),
        (MembershipChange::abort(), "nothing to abort"),
    ] {
        assert_says(refused(node, wrong).await, fix);
    }
    assert_says(refused(follower, change().remove(4)).await, &elsewhere);

    let status = succeeds(node.status()).await;
    assert_eq!(status.raft.membership.voters().len(), 3);
    assert_eq!(status.raft.membership.members().len(), 4);
    assert!(status.raft.membership.goal().is_none());
}

#[cluster_test(start_paused = true)]
async fn a_change_within_a_change_names_the_fix() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let node = cluster.node(leader).clone();
    let mut events = node.events();
    let endless = MembershipChange::new().add_voter(9, "memory:9");
    let first = node.clone();
    let first = tokio::spawn(async move { first.change_membership(endless).await });
    happens(&mut events, |event| {
        matches!(event, NodeEvent::MembershipChanged { .. })
    })
    .await;
    cluster.write(leader, 1..2).await;
    let said = refused(&node, MembershipChange::new().remove(9)).await;
    assert_says(&said, "wait for it, or abort it");
    succeeds(node.change_membership(MembershipChange::abort())).await;
    let said = soon(first).await.unwrap().unwrap_err().to_string();
    assert_says(said, "was aborted");
}

#[cluster_test(start_paused = true)]
async fn a_bad_start_names_the_fix() {
    let nobody = Membership::of_voters(Vec::<(u64, String)>::new());
    let twice = Membership::of_voters([(1, "a"), (1, "b")]);
    let nowhere = Membership::of_voters([(1, "")]);
    assert_says(nobody.unwrap_err(), "name one");
    assert_says(twice.unwrap_err(), "name it once");
    assert_says(
        nowhere.unwrap_err(),
        "specify where the other members reach it",
    );
    let mut cluster = Cluster::start(3).await;
    cluster.leader().await;
    cluster.stop_node(1).await;
    let own = cluster.builder(1, Book::new());
    let started = own.cluster(ClusterId::from_name("another")).start().await;
    assert_says(started.unwrap_err(), "give this node its own stores");
}

#[cluster_test(lone = "a host checks a membership in `create`")]
async fn an_initial_membership_without_the_node_names_the_fix() {
    let started = Cluster::unstarted(3).builder(9, Book::new()).start().await;
    assert_matches!(started, Err(StartError::NotAMember { .. }));
    assert_says(
        started.unwrap_err(),
        "add it, or give no initial membership",
    );
}

#[cluster_test(start_paused = true)]
async fn a_bad_proposal_or_read_names_the_fix() {
    let mut config = Config::default();
    config.entry_bytes_max = 100;
    config.unapplied_bytes_max = 100;
    let cluster = Cluster::start_with(3, config, Book::new).await;
    let leader = cluster.write_at_leader(0..1).await;
    let node = cluster.node(leader);
    let past = ProposeOptions::new().expected_term(Term::new(1));
    for options in [ProposeOptions::new(), ProposeOptions::new().forward()] {
        let error = fails(node.propose_with("x".repeat(101), options)).await;
        assert_says(error, "split it, or raise entry_bytes_max");
    }
    for options in [past, past.forward()] {
        let error = fails(node.propose_with("x", options)).await;
        assert_says(error, "read the state again before you retry");
    }
    let commands = vec!["x".repeat(60).into(), "y".repeat(60).into()];
    let results = soon(node.propose_many(commands)).await;
    assert_says(results[1].as_ref().unwrap_err(), "retry with backoff");
    let lag = Duration::ZERO;
    let error = fails(node.read_barrier(ReadMode::Bounded { lag })).await;
    assert_says(error, "use a linearizable read");
    assert_eq!(cluster.book(leader).lines().len(), 2);
}
