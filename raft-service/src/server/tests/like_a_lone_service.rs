//! Tests that a service with many groups can do what one with a single group can: it forwards requests, works over TLS,
//! reloads its settings, and is fenced.

use std::fs;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::HeaderMap;
use raft_admin::server::Right;
use raft_core::id::GroupId;
use raft_http::{AsLocalOperator, HttpClient};
use rustix::process::{Signal, getpid, kill_process};
use serde_json::json;

use super::{Cluster, GROUP, until};
use crate::Service;

struct Answer {
    status: u16,
    headers: HeaderMap,
    text: String,
}

async fn send(client: &HttpClient, (method, url): (&str, &str), token: &str, body: &str) -> Answer {
    // On a busy machine a handshake can time out, and then the request was not sent.
    let mut retries_left = 20;
    let answer = loop {
        let request = Request::builder().method(method).uri(url);
        let request = request.extension(AsLocalOperator::default());
        let request = request.header("authorization", format!("Bearer {token}"));
        let request = request.header("content-type", "application/json");
        let request = request.body(Body::from(body.to_owned())).unwrap();
        match client.send(request).await {
            Err(error) if error.is_unsent && retries_left > 0 => retries_left -= 1,
            answer => break answer.unwrap(),
        }
    };
    let (head, body) = answer.into_parts();
    Answer {
        status: head.status.as_u16(),
        headers: head.headers,
        text: String::from_utf8(to_bytes(body, 1 << 20).await.unwrap().into()).unwrap(),
    }
}

fn by_path(service: Service) -> Service {
    service.group_of(|request| {
        let id = request.uri().path().strip_prefix("/queues/")?;
        id.parse().ok().map(GroupId::new)
    })
}

#[tokio::test]
#[cfg(feature = "tls")]
async fn over_tls_a_host_without_a_replica_checks_the_permission_and_forwards_the_request() {
    let keys = "https = true\nraft.store = 'memory'\n\
                access = { read_token = 'read', write_token = 'write', operate_token = 'operate' }\n";
    let cluster = Cluster::new(3, keys);
    raft_admin::certs::make("orders", &[1, 2, 3], cluster.place.path(), 30).unwrap();
    for id in 1..=3 {
        let file = fs::read_to_string(cluster.file(id))
            .unwrap()
            .replace("'tcp'", "'tls'");
        let tls = format!(
            "raft.tls = {{ certificate = 'node-{id}.pem', key = 'node-{id}.key', authorities = 'authority.pem' }}"
        );
        fs::write(cluster.file(id), file + &tls).unwrap();
    }
    let start = async |id| cluster.start_with(id, by_path).await;
    let _servers = tokio::join!(start(1), start(2), start(3));
    let client = HttpClient::trusting(&cluster.place.path().join("authority.pem"), None).unwrap();
    let ask = async |method, path: &str, token, body: &str| {
        let url = format!("https://{}{path}", cluster.addresses(3)[1]);
        send(&client, (method, &url), token, body).await
    };
    until(async || {
        ask("GET", "/raft/hosts", "read", "")
            .await
            .text
            .contains("3 of 3 hosts answer")
    })
    .await;

    let voters = [1, 2].map(|id| json!({"id": id, "address": cluster.addresses(id)[0]}));
    let new = json!({"id": 7, "voters": voters}).to_string();
    assert_eq!(
        ask("POST", "/raft/groups?node=1", "write", &new)
            .await
            .status,
        403
    );
    let created = ask("POST", "/raft/groups?node=1", "operate", &new).await;
    assert_eq!(created.status, 200, "{}", created.text);

    for (token, status) in [("wrong", 401), ("read", 403)] {
        assert_eq!(ask("POST", "/queues/7", token, "").await.status, status);
    }
    until(async || {
        let drawn = ask("POST", "/queues/7", "write", "").await;
        assert_ne!(drawn.status, 403, "{}", drawn.text);
        // A host that stalls may be missed by the search, and then nothing is done.
        drawn.status == 200
            && drawn.headers["raft-epoch"] == "0"
            && drawn.headers.contains_key("raft-role")
    })
    .await;

    // A request waits only a limited time for the cluster directory, which alone can call a group absent.
    until(async || ask("POST", "/queues/8", "write", "").await.status != 503).await;
    let unknown = ask("POST", "/queues/8", "write", "").await;
    assert!(
        unknown.text.contains("no replica of group 8"),
        "{}",
        unknown.text
    );
}

#[tokio::test]
async fn a_reload_changes_the_settings_of_running_and_later_replicas_and_the_body_limit() {
    let cluster = Cluster::new(1, "raft.store = 'memory'\n");
    let server = cluster.start(1).await;
    let (host, later) = (server.replicas.host(), GroupId::new(8));
    server.replicas.create(GROUP, "").await.unwrap();
    let file = fs::read_to_string(cluster.file(1)).unwrap();
    let file = file.replace(
        "raft.tuning = {",
        "raft.tuning = { entry_bytes_max = '1MiB',",
    );
    fs::write(cluster.file(1), file).unwrap();
    kill_process(getpid(), Signal::HUP).unwrap();
    let is_changed = |group| host.node(group).unwrap().config().entry_bytes_max == 1 << 20;
    until(async || is_changed(GROUP)).await;
    server.replicas.create(later, "").await.unwrap();
    until(async || is_changed(later)).await;

    // The length alone is rejected. A body could meet a closed connection.
    let address = &cluster.addresses(1)[1];
    let head = format!(
        "POST /queues/7 HTTP/1.1\r\nhost: {address}\r\ncontent-length: {}\r\n\r\n",
        3 << 20
    );
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    let status = tokio::task::spawn_blocking(move || {
        let mut status = [0; 12];
        std::io::Write::write_all(&mut stream, head.as_bytes()).unwrap();
        std::io::Read::read_exact(&mut stream, &mut status).unwrap();
        status
    });
    assert_eq!(&status.await.unwrap(), b"HTTP/1.1 413");
}

#[tokio::test]
async fn a_replica_that_a_recovery_has_given_up_rejects_writes_and_the_other_groups_go_on() {
    let cluster = Cluster::new(1, "raft.store = 'memory'\n");
    let needed =
        |request: &Request| Some(request.uri().query().map_or(Right::Write, |_| Right::Read));
    let server = cluster
        .start_with(1, |service| service.permission(needed))
        .await;
    for group in [GROUP, GroupId::new(8)] {
        server.replicas.create(group, "").await.unwrap();
    }
    let id = server.replicas.host().identity().cluster.to_string();
    let news = json!({"from": 2, "cluster": id, "group": 7, "known": {}, "recovery_epoch": 5, "library": "0.2.0"});
    let url = format!("http://{}/raft/nodes", cluster.addresses(1)[1]);
    until(async || {
        let announced = send(&HttpClient::new(), ("POST", &url), "", &news.to_string()).await;
        assert_eq!(announced.status, 200, "{}", announced.text);
        let (status, text) = cluster.send(1, "POST", "/queues/7").await;
        status == 503 && text.contains("given up by a recovery")
    })
    .await;
    assert_eq!(cluster.send(1, "GET", "/raft/groups/7/readyz").await.0, 503);
    assert!(server.replicas.get(GROUP).await.is_ok());
    for path in ["/queues/7?read", "/queues/8"] {
        assert_eq!(cluster.send(1, "POST", path).await.0, 200, "{path}");
    }
}

#[test]
fn a_service_with_one_group_rejects_group_of() {
    let group = crate::Group::in_memory(super::Tickets::default);
    let lone = Service::one_group("test-queues", group, axum::Router::new());
    let error = by_path(lone)
        .check(&Cluster::new(1, "").file(1))
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("group_of is for a service with many")
    );
}
