//! Nodes that move to other addresses, or are away.

use std::fs;
use std::time::Duration;

use raft_admin::server::NodeReport;
use raft_examples::config::{NodeName, ServerConfig};

use crate::common::{PATIENCE, http, running, unhurried};

/// Only the configuration of the node that moves is edited. A node that was away meanwhile finds it too.
#[tokio::test]
async fn a_node_that_moves_needs_one_edited_file_and_is_found_by_those_who_were_away() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, |config| {
        unhurried(config);
        // Short, because the move takes two elections.
        config.raft.tuning.election_timeout = Duration::from_millis(500);
    })
    .await;
    let client = cluster.client();
    client.put("city", b"Delft", PATIENCE).await.unwrap();
    cluster.kill(3);
    cluster.kill(2);
    let address = cluster.relocate(2).unwrap();
    cluster.start(2).unwrap();
    let knows = |report: &NodeReport| {
        let mut members = report.members.iter();
        members.any(|member| member.id == 2 && member.address == address)
    };
    cluster.wait_for(1, &client, PATIENCE, knows).await.unwrap();
    client.put("city", b"Utrecht", PATIENCE).await.unwrap();

    // The third node knows neither the new address nor a leader.
    cluster.kill(1);
    cluster.start(3).unwrap();
    client.put("city", b"Leiden", PATIENCE).await.unwrap();
    cluster.wait_for(3, &client, PATIENCE, knows).await.unwrap();

    cluster.start(1).unwrap();
    cluster.wait_for(1, &client, PATIENCE, knows).await.unwrap();
    cluster.stop_all().await.unwrap();
    let said = fs::read_to_string(directory.path().join("node-1.log")).unwrap();
    let expected = format!("which takes precedence: node 2 is at {address}, not ");
    assert!(said.contains(&expected), "{said}");
    let said = fs::read_to_string(directory.path().join("node-2.log")).unwrap();
    let expected = format!("changing its address to {address} now");
    assert!(said.contains(&expected), "{said}");
}

/// The log has one line for a peer that stops in order, one warning for a peer that is killed, and one line
/// for each return.
#[tokio::test]
async fn a_peer_that_is_away_costs_one_line_however_long() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, unhurried).await;
    let client = cluster.client();
    // Refused if node 1 leads already.
    let _ = cluster.transfer(Some(1));
    let lines = |what: &str| {
        let said = fs::read_to_string(directory.path().join("node-1.log")).unwrap();
        let of_peer = said
            .lines()
            .filter(|line| line.contains("peer=3") && line.contains(what));
        of_peer.map(str::to_owned).collect::<Vec<_>>()
    };
    for (is_killed, away) in [(false, "the peer has stopped"), (true, "peer unreachable")] {
        // The connection for entries is there when the peer has one of them.
        let changed = client.put("city", b"Delft", PATIENCE).await.unwrap();
        let has_it = |node: &NodeReport| node.applied >= changed.index;
        cluster
            .wait_for(3, &client, PATIENCE, has_it)
            .await
            .unwrap();
        let returns = lines("reconnected to the peer").len();
        match is_killed {
            true => cluster.kill(3),
            false => cluster.stop(3).await.unwrap(),
        }
        // Each write makes the leader dial the peer.
        for number in 0..200 {
            let key = format!("key {number}");
            client.put(&key, b"value", PATIENCE).await.unwrap();
        }
        assert_eq!(lines(away).len(), 1, "{:?}", lines(""));
        cluster.start(3).unwrap();
        while lines("reconnected to the peer").len() == returns {
            client.put("city", b"Delft", PATIENCE).await.unwrap();
        }
    }
    assert_eq!(lines("WARN").len(), 1, "{:?}", lines(""));
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn nodes_that_all_move_at_once_find_each_other_at_the_addresses_in_their_files() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 2, |_| {}).await;
    let client = cluster.client();
    client.put("city", b"Delft", PATIENCE).await.unwrap();
    cluster.stop_all().await.unwrap();
    let addresses = [1, 2].map(|id| cluster.relocate(id).unwrap());
    for id in [1, 2] {
        let mut config = ServerConfig::read(&cluster.config_path(id)).unwrap();
        for (peer, address) in (1..).zip(&addresses) {
            config.peers.get_mut(&NodeName(peer)).unwrap().raft = address.parse().unwrap();
        }
        fs::write(cluster.config_path(id), config.to_string()).unwrap();
    }
    cluster.start_all().unwrap();
    let knows = |report: &NodeReport| {
        report
            .members
            .iter()
            .map(|member| &member.address)
            .eq(&addresses)
    };
    cluster.wait_for(1, &client, PATIENCE, knows).await.unwrap();
    client.put("city", b"Leiden", PATIENCE).await.unwrap();
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_malformed_or_taken_address_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 1, |_| {}).await;
    cluster
        .client()
        .put("city", b"Delft", PATIENCE)
        .await
        .unwrap();
    let own = ServerConfig::read(&cluster.config_path(1))
        .unwrap()
        .own()
        .raft;
    let url = format!("{}/raft/members", cluster.url(1));
    for address in ["127.0.0.1", own.as_str(), "\\u001b[2J:1"] {
        let change = format!(r#"{{"add_learners": [{{"id": 9, "address": "{address}"}}]}}"#);
        let (status, _, body) = http(("POST", &url), &[], &change);
        assert!(status == 409 && body.contains("node 9"), "{status} {body}");
    }
    cluster.stop_all().await.unwrap();
}
