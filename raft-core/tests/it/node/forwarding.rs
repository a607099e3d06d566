//! Proposals that one node receives and its leader appends.

use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::id::Term;
use raft_core::internal::calls::in_order;
use raft_core::message::Body;
use raft_core::node::{Outcome, ProposeError, ProposeOptions, ReadMode, TransferTarget};
use raft_test_support::{Book, Cluster, assert_matches, cluster_test, fails, id, soon, succeeds};

/// A group in which all nodes know the leader. Returns it, the leader, and another node.
async fn three(config: Config) -> (Cluster, u64, u64) {
    let cluster = Cluster::start_with(3, config, Book::new).await;
    let leader = cluster.write_at_leader(0..1).await;
    let follower = cluster.other_than(leader);
    cluster.book(follower).has(1).await;
    (cluster, leader, follower)
}

fn forward() -> ProposeOptions {
    ProposeOptions::new().forward()
}

#[cluster_test(start_paused = true)]
async fn a_forwarded_command_is_answered_and_can_be_read_where_it_was_proposed() {
    let (cluster, leader, follower) = three(Config::default()).await;
    let node = cluster.node(follower);
    let applied = succeeds(node.propose_with("a", forward())).await;
    assert_eq!(applied.response, "2");
    let own = ReadMode::AtLeast(applied.id.index);
    succeeds(node.read_barrier(own)).await;
    assert_eq!(cluster.book(follower).lines(), ["line 0", "a"]);
    let commands: Vec<Bytes> = (0..100).map(|line| line.to_string().into()).collect();
    let results = soon(node.propose_many_with(commands.clone(), forward())).await;
    let responses: Vec<Bytes> = results
        .into_iter()
        .map(|result| result.unwrap().response)
        .collect();
    let expected: Vec<String> = (3..103).map(|count: usize| count.to_string()).collect();
    assert_eq!(responses, expected);
    cluster.book(leader).has(102).await;
    assert_eq!(cluster.book(leader).lines()[2..], commands);
    let counters = node.status().await.unwrap().counters;
    assert_eq!(counters.proposals_forwarded, 101);
    assert_eq!(node.status().await.unwrap().proposals_waiting, 0);
}

#[cluster_test(start_paused = true)]
async fn a_lost_question_is_unknown_and_is_not_asked_again() {
    let (cluster, leader, follower) = three(Config::default()).await;
    cluster
        .network
        .lose_when(|message| matches!(message.body, Body::Propose { .. }));
    let node = cluster.node(follower);
    let error = fails(node.propose_with("a", forward())).await;
    assert_matches!(error, ProposeError::ForwardLost);
    assert_eq!(error.outcome(), Outcome::Unknown);
    let hurry = forward().deadline(Duration::from_millis(20));
    let error = fails(node.propose_with("b", hurry)).await;
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    let counters = node.status().await.unwrap().counters;
    assert_eq!(counters.proposals_failed, 2);
    cluster.network.heal();
    cluster.write(leader, 1..2).await;
    assert_eq!(cluster.book(leader).lines(), ["line 0", "line 1"]);
}

#[cluster_test(start_paused = true)]
async fn a_lost_answer_is_unknown_and_the_command_applies_once() {
    let (cluster, leader, follower) = three(Config::default()).await;
    cluster
        .network
        .lose_when(|message| matches!(message.body, Body::ProposeReply { .. }));
    let error = soon(cluster.node(follower).propose_with("a", forward())).await;
    assert_eq!(error.unwrap_err().outcome(), Outcome::Unknown);
    cluster.book(follower).has(2).await;
    assert_eq!(cluster.book(leader).lines(), ["line 0", "a"]);
}

#[cluster_test(start_paused = true)]
async fn a_forwarded_proposal_survives_the_leader_that_took_it() {
    let (mut cluster, leader, follower) = three(Config::default()).await;
    // This leader tells the node neither the commit nor the response.
    cluster.network.lose_when(|message| {
        matches!(
            message.body,
            Body::Heartbeat { .. } | Body::Responses { .. }
        )
    });
    let node = cluster.node(follower).clone();
    let proposed = tokio::spawn(async move { node.propose_with("a", forward()).await });
    cluster.book(leader).has(2).await;
    cluster.stop_node(leader).await;
    cluster.network.heal();
    let applied = soon(proposed).await.unwrap();
    assert_eq!(applied.unwrap().response, "2");
}

#[cluster_test(start_paused = true)]
async fn a_node_that_is_cut_off_answers_all_the_same() {
    let (cluster, leader, follower) = three(Config::default()).await;
    let node = cluster.node(follower).clone();
    cluster
        .network
        .lose_when(move |message| match message.body {
            Body::Heartbeat { .. } | Body::Append { .. } | Body::Responses { .. } => {
                message.to == id(follower)
            }
            _ => message.from == id(follower) && !matches!(message.body, Body::Propose { .. }),
        });
    // The link between hosts has outlasted the messages of the group so far.
    let cut_off = async {
        cluster.book(leader).has(2).await;
        cluster.network.isolate(follower);
    };
    let (error, ()) = tokio::join!(fails(node.propose_with("a", forward())), cut_off);
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
}

#[cluster_test(start_paused = true)]
async fn overload_at_the_leader_comes_back_as_overload() {
    let mut config = Config::default();
    config.unapplied_bytes_max = 100;
    let (cluster, _, follower) = three(config).await;
    let commands = vec![
        "x".repeat(60).into(),
        "y".repeat(30).into(),
        "z".repeat(60).into(),
    ];
    let results = soon(
        cluster
            .node(follower)
            .propose_many_with(commands, forward()),
    )
    .await;
    assert!(results[0].is_ok() && results[1].is_ok(), "{results:?}");
    let error = results[2].as_ref().unwrap_err();
    assert_matches!(error, ProposeError::Overloaded);
    assert_eq!(error.outcome(), Outcome::NeverApplied);
}

#[cluster_test(start_paused = true)]
async fn an_expected_term_of_the_past_rejects_everywhere() {
    let (cluster, leader, follower) = three(Config::default()).await;
    let term = cluster.node(leader).watch().borrow().term;
    let bound = forward().expected_term(term);
    succeeds(cluster.node(leader).propose_with("a", bound)).await;
    succeeds(cluster.node(follower).propose_with("b", bound)).await;
    let successor = cluster
        .node(leader)
        .transfer_leadership(TransferTarget::Best);
    let successor = succeeds(successor).await.get();
    cluster.write(successor, 1..2).await;
    for member in cluster.members.values() {
        let mut leadership = member.node().watch();
        succeeds(leadership.wait_for(|now| now.term > term)).await;
        let error = fails(member.node().propose_with("c", bound)).await;
        let (was, is) = (term, Term::new(term.get() + 1));
        assert_matches!(error, ProposeError::TermChanged { expected, current } if (expected, current) == (was, is));
        assert_eq!(error.outcome(), Outcome::NeverApplied);
    }
}

#[cluster_test(start_paused = true)]
async fn the_log_takes_a_prefix_of_commands_in_order() {
    let sizes =
        |sizes: &[usize]| Vec::from_iter(sizes.iter().map(|size| Bytes::from("x".repeat(*size))));
    let mut config = Config::default();
    (config.entry_bytes_max, config.append_bytes_max) = (64 << 10, 64 << 10);
    let (cluster, leader, follower) = three(config).await;

    for (node, commands, taken) in [
        (leader, sizes(&[1, 65 << 10, 1]), 1),
        // They need two messages.
        (follower, sizes(&[40 << 10, 40 << 10, 1]), 1),
    ] {
        let before = cluster.book(leader).lines().len();
        let results = soon(
            cluster
                .node(node)
                .propose_many_with(commands, in_order(forward())),
        )
        .await;

        assert!(results[..taken].iter().all(Result::is_ok), "{results:?}");
        assert_matches!(results[2], Err(ProposeError::Overloaded));
        assert_eq!(cluster.book(leader).lines().len(), before + taken);
    }

    // The machine has not shown yet that it can apply so many soon.
    let many = cluster
        .node(leader)
        .propose_many_with(sizes(&[1; 1_000]), in_order(forward()));
    let results = soon(many).await;
    let taken = results.iter().take_while(|result| result.is_ok()).count();
    assert!((1..1_000).contains(&taken) && results[taken..].iter().all(Result::is_err));
}

#[cluster_test(start_paused = true)]
async fn a_leader_without_room_for_a_command_in_order_takes_no_smaller_one_behind_it() {
    let mut config = Config::default();
    (config.entry_bytes_max, config.append_bytes_max) = (64 << 10, 64 << 10);
    config.unapplied_bytes_max = 100 << 10;
    let (cluster, leader, _) = three(config).await;
    let (node, large) = (cluster.node(leader), Bytes::from("x".repeat(60 << 10)));

    cluster.network.isolate(leader);
    let before = node.status().await.unwrap().raft.last.index;
    let hurry = ProposeOptions::new().deadline(Duration::from_millis(20));
    fails(node.propose_with(large.clone(), hurry)).await;
    let results = soon(node.propose_many_with(vec![large, "a".into()], in_order(hurry))).await;

    assert!(
        results
            .iter()
            .all(|result| matches!(result, Err(ProposeError::Overloaded)))
    );
    assert_eq!(node.status().await.unwrap().raft.last.index, before.next());
}
