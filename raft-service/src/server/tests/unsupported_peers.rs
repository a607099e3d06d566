//! The warning about a peer whose release is too old for a rolling upgrade.

use std::fs;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use raft_core::id::ClusterId;
use raft_http::{AsLocalOperator, HttpClient};
use serde_json::json;

use super::{Cluster, Tickets};
use crate::{Group, Groups, Service};

#[tokio::test]
async fn the_log_warns_once_of_each_peer_that_is_older_than_the_previous_release() {
    let (group, groups) = (
        Group::in_memory(Tickets::default),
        Groups::in_memory(|_| Tickets(0)),
    );
    let lone = Service::one_group("test-queues", group, Router::new());
    let host = Service::many_groups("test-queues", groups, Router::new());

    for (service, group) in [(lone, Some(0)), (host, None)] {
        let cluster = Cluster::new(1, "raft.store = 'memory'");
        let log = cluster.place.path().join("log");
        let subscriber = tracing_subscriber::fmt().with_writer(fs::File::create(&log).unwrap());
        let _log = tracing::subscriber::set_default(subscriber.finish());
        let application = cluster.embed(1, service).await;

        let libraries = [None, Some("0.1.7"), Some("0.1.8"), Some("0.1.10")];
        for _round in 0..2 {
            for (peer, library) in (2..).zip(libraries) {
                announce(&cluster, peer, group, library).await;
            }
        }
        application.stop().await;

        let log = fs::read_to_string(log).unwrap();
        let step = "upgrade all nodes to 0.1.8 first";
        let warnings: Vec<&str> = log.lines().filter(|line| line.contains(step)).collect();
        assert_eq!(warnings.len(), 2, "{log}");
        assert!(warnings[0].contains("node 2 runs release 0.1.6 or earlier"));
        assert!(warnings[1].contains("node 3 runs release 0.1.7"));
    }
}

/// Announces `peer` to node 1. A lone node has a `group`.
async fn announce(cluster: &Cluster, peer: u64, group: Option<u64>, library: Option<&str>) {
    let id = ClusterId::from_name("orders").to_string();
    let mut news = json!({"from": peer, "cluster": id, "group": group, "known": {}});
    if let Some(library) = library {
        news["library"] = library.into();
    }

    let request = Request::post(format!("http://{}/raft/nodes", cluster.addresses(1)[1]))
        .extension(AsLocalOperator::default())
        .header("content-type", "application/json")
        .body(Body::from(news.to_string()));
    let answer = HttpClient::new().send(request.unwrap()).await;
    assert_eq!(answer.unwrap().status(), 200);
}
