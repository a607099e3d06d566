//! The admin API of `kv`, for operators and monitoring.

use axum::body::Body;
use axum::extract::Request;
use futures_util::StreamExt as _;
use raft_admin::http::HttpClient;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::common::{PATIENCE, await_status, fails, http, mentions, repeat, succeeds, unhurried};

/// The leader of a group of three and one follower, as soon as the group is healthy.
async fn roles(cluster: &Cluster) -> (u64, u64) {
    await_status(&cluster.config_path(1), "healthy");
    let leader = cluster.leader().await;
    (leader, leader % 3 + 1)
}

fn signal(cluster: &Cluster, id: u64, signal: Signal) {
    let (_, process) = cluster.processes().find(|(node, _)| *node == id).unwrap();
    kill_process(Pid::from_raw(process.cast_signed()).unwrap(), signal).unwrap();
}

#[tokio::test]
async fn a_server_tells_operators_and_monitoring_how_it_is() {
    let mut cluster = Cluster::running(3, unhurried).await;
    cluster.put("city", "Delft").await;
    let leader = cluster.leader().await;
    let get = |path: &str| {
        cluster
            .http(leader, &format!("GET /raft/{path}"), &[], "")
            .2
    };
    assert_eq!(get("readyz"), "ready");
    assert!(get("status").contains("\"role\":\"leader\""));
    let metrics = [
        "raft_has_leader{",
        "raft_peer_connections{",
        "raft_failure_tolerance{",
        "raft_member_lag_entries{",
    ];
    mentions(&get("metrics"), &metrics);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_node_without_a_leader_is_alive_and_not_ready() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.kill(2);
    cluster.kill(3);
    await_status(&cluster.config_path(1), "UNAVAILABLE");
    assert_eq!(cluster.http(1, "GET /raft/healthz", &[], "").0, 200);
    let (status, _, reason) = cluster.http(1, "GET /raft/readyz", &[], "");
    assert_eq!((status, reason.as_str()), (503, "no leader is known"));
}

#[tokio::test]
async fn a_leader_hands_over_at_sigterm_and_the_stream_of_events_tells() {
    let mut cluster = Cluster::running(3, unhurried).await;
    let (leader, follower) = roles(&cluster).await;
    let mut streams = Vec::new();
    for id in [follower, 6 - leader - follower] {
        let request = Request::get(format!("{}/raft/events", cluster.url(id)));
        let answer = HttpClient::new()
            .send(request.body(Body::empty()).unwrap())
            .await;
        streams.push(answer.unwrap().into_body().into_data_stream());
    }
    signal(&cluster, leader, Signal::TERM);
    let mut events = futures_util::stream::select_all(streams);
    let mut told = String::new();
    while !told.contains("leadership was transferred to node") {
        let next = timeout(PATIENCE, events.next()).await.expect(&told);
        told += &String::from_utf8_lossy(&next.unwrap().unwrap());
    }
    // Fails unless every process ends with the code zero.
    cluster.stop_all().await.unwrap();
}

#[cfg(feature = "tcp")]
#[tokio::test]
async fn a_request_that_is_passed_on_to_a_frozen_node_ends_as_unknown() {
    // Without this token, the leader would wait for the frozen node's local token, and never send the request.
    let cluster = Cluster::running(3, |config| {
        unhurried(config);
        config.raft.transport = raft_service::config::TransportKind::Tcp;
        config.access.operate_token = "change".into();
    })
    .await;
    let (leader, follower) = roles(&cluster).await;
    let url = format!("{}/raft/snapshot?node={follower}", cluster.url(leader));
    // The leader may not know the URL of the follower yet.
    let snapshot = || http(("POST", &url), &["authorization: Bearer change"], "null");
    repeat(snapshot, |answer| answer.0 != 404);
    signal(&cluster, follower, Signal::STOP);
    // The signal takes a moment.
    await_status(&cluster.config_path(leader), "works");
    let (status, _, problem) = snapshot();
    assert_eq!(status, 504, "{problem}");
    assert!(problem.contains(r#""code":"unknown""#), "{problem}");
}

#[cfg(feature = "wal")]
#[tokio::test]
async fn full_disks_count_as_lost_nodes_until_they_have_room_again() {
    let mut cluster = Cluster::running(3, unhurried).await;
    let (leader, follower) = roles(&cluster).await;
    let followers = [follower, 6 - leader - follower];
    // No disk has as much free space as the first reserve.
    let (full, room) = ("1000000GiB", "1MiB");
    let reserve = |id: u64, size: &str| {
        let change = format!(r#"{{"disk_reserve": "{size}"}}"#);
        let (status, _, said) = cluster.http(id, "POST /raft/settings", &[], &change);
        assert_eq!(status, 200, "{said}");
    };
    let config = cluster.config_path(leader);
    reserve(followers[0], full);
    succeeds(&await_status(&config, "works, cannot lose another node"));
    reserve(followers[1], full);
    fails(
        &await_status(&config, "UNAVAILABLE\n  the disk of node"),
        &[],
    );
    for id in followers {
        reserve(id, room);
    }
    await_status(&config, "healthy, can lose 1 more node");
    cluster.put("city", "Delft").await;
    cluster.stop_all().await.unwrap();
}
