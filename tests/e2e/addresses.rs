//! Nodes that move to other addresses, or are away.

use std::fs;
use std::time::Duration;

use raft_admin::server::NodeReport;
use raft_service::config::NodeName;
use raft_test_support::sampled;

use crate::cluster::Cluster;
use crate::common::{mentions, unhurried};

/// Only the configuration of the node that moves is edited. A node that was away meanwhile finds it too.
#[tokio::test]
async fn a_node_that_moves_needs_one_edited_file_and_is_found_by_those_who_were_away() {
    let mut cluster = Cluster::running(3, |config| {
        unhurried(config);
        // Short, because the move takes two elections.
        config.raft.tuning.election_timeout = Duration::from_millis(500);
    })
    .await;
    cluster.put("city", "Delft").await;
    cluster.kill(3);
    cluster.kill(2);
    let address = cluster.relocate(2).unwrap();
    cluster.start(2).unwrap();
    let knows = |report: &NodeReport| {
        let mut members = report.members.iter();
        members.any(|member| member.id == 2 && member.address == address)
    };
    cluster.until(1, knows).await;
    cluster.put("city", "Utrecht").await;

    // The third node knows neither the new address nor a leader.
    cluster.kill(1);
    cluster.start(3).unwrap();
    cluster.put("city", "Leiden").await;
    cluster.until(3, knows).await;

    cluster.start(1).unwrap();
    cluster.until(1, knows).await;
    cluster.stop_all().await.unwrap();
    let moved = format!("which takes precedence: node 2 is at {address}, not ");
    mentions(&cluster.log(1), &[&moved]);
    mentions(
        &cluster.log(2),
        &[&format!("changing its address to {address} now")],
    );
}

/// The log has one line for a peer that stops in order, one warning for a peer that is killed, and one line
/// for each return.
#[tokio::test]
async fn a_peer_that_is_away_costs_one_line_however_long() {
    let mut cluster = Cluster::running(3, unhurried).await;
    // Refused if node 1 leads already.
    let _ = cluster.transfer(Some(1));
    let log = cluster.file("node-1.log");
    let lines = |what: &str| {
        let said = fs::read_to_string(&log).unwrap();
        let of_peer = said
            .lines()
            .filter(|line| line.contains("peer=3") && line.contains(what));
        of_peer.map(str::to_owned).collect::<Vec<_>>()
    };

    for (is_killed, away) in [(false, "the peer has stopped"), (true, "peer unreachable")] {
        // The connection for entries is there when the peer has one of them.
        let changed = cluster.put("city", "Delft").await;
        let has_it = |node: &NodeReport| node.applied >= changed.index;
        cluster.until(3, has_it).await;

        let earlier = lines("").len();
        let returns = lines("reconnected to the peer").len();
        match is_killed {
            true => cluster.kill(3),
            false => cluster.stop(3).await.unwrap(),
        }
        // A thread of its own writes the log, so the line may come late.
        while lines("").len() == earlier {
            cluster.put("city", "Delft").await;
        }

        // Each write makes the leader dial the peer.
        for number in 0..sampled(20, 200) {
            let key = format!("key {number}");
            cluster.put(&key, "value").await;
        }
        assert_eq!(lines(away).len(), 1, "{:?}", lines(""));

        cluster.start(3).unwrap();
        while lines("reconnected to the peer").len() == returns {
            cluster.put("city", "Delft").await;
        }
    }

    assert_eq!(lines("WARN").len(), 1, "{:?}", lines(""));
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn nodes_that_all_move_at_once_find_each_other_at_the_addresses_in_their_files() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    cluster.put("city", "Delft").await;
    cluster.stop_all().await.unwrap();
    let addresses = [1, 2].map(|id| cluster.relocate(id).unwrap());
    for id in [1, 2] {
        let mut config = cluster.config(id);
        for (peer, address) in (1..).zip(&addresses) {
            config.peers.get_mut(&NodeName(peer)).unwrap().raft = address.parse().unwrap();
        }
        fs::write(cluster.config_path(id), config.to_string()).unwrap();
    }
    cluster.start_all().unwrap();
    let knows = |node: &NodeReport| node.members.iter().map(|it| &it.address).eq(&addresses);
    cluster.until(1, knows).await;
    cluster.put("city", "Leiden").await;
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_malformed_or_taken_address_is_rejected() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    cluster.put("city", "Delft").await;
    let own = cluster.config(1).own().raft;
    for address in ["127.0.0.1", own.as_str(), "\\u001b[2J:1"] {
        let change = format!(r#"{{"add_learners": [{{"id": 9, "address": "{address}"}}]}}"#);
        let (status, _, body) = cluster.http(1, "POST /raft/members", &[], &change);
        assert!(status == 409 && body.contains("node 9"), "{status} {body}");
    }
    cluster.stop_all().await.unwrap();
}
