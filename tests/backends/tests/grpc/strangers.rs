//! A client of the port cannot speak Raft, holds little, and does not keep a peer out.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Response;
use axum::routing::post;
use bytes::Bytes;
use h2::{RecvStream, SendStream};
use raft_core::units::HumanDuration;
use raft_test_support::{soon, succeeds, until};
use raft_transport_grpc::{AuthFailure, RaftService};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::authority::{Authority, Files, name, serial};
use crate::kind::{bind, mount};
use crate::mounted::serve_in_axum;
use crate::{Carrier, End, Setup, TIMEOUT};

/// Begins a call in the name of `node`.
async fn call(address: SocketAddr, node: &str) -> (SendStream<Bytes>, Response<RecvStream>) {
    let tcp = succeeds(TcpStream::connect(address)).await;
    let (mut requests, connection) = succeeds(h2::client::handshake(tcp)).await;
    tokio::spawn(connection);

    let request = Request::post(format!("http://{address}{}", RaftService::PATH));
    let request = request.header("raft-node", node).body(()).unwrap();
    let (response, sending) = requests.send_request(request, false).unwrap();
    (sending, succeeds(response).await)
}

async fn ends(response: &mut Response<RecvStream>) {
    while let Some(Ok(_)) = soon(response.body_mut().data()).await {}
}

async fn closes(tcp: &mut TcpStream) {
    // A reset is as good as an orderly end.
    let _ = soon(tcp.read_to_end(&mut Vec::new())).await;
}

/// Room for four strangers, who may stay for longer than any test.
fn cramped() -> Setup {
    Setup::with(|it| {
        it.config.inbound_connections_max = 4;
        it.config.inbound_connections_per_address_max = 1;
        it.config.handshake_timeout = HumanDuration(100 * TIMEOUT);
    })
}

fn node(id: u64, files: &Files) -> End {
    End::over(id, Setup::default(), |at, config, _| {
        Carrier::bind(at, config, files.config())
    })
}

#[tokio::test]
async fn a_call_that_names_no_node_is_unauthenticated() {
    let two = End::start(2);
    let (_sending, response) = call(two.transport.listen_address(), "nobody").await;
    assert_eq!(response.headers()["grpc-status"], "16");
}

/// Nodes of two releases share these, and proxies name the path.
#[tokio::test]
async fn a_call_has_the_released_path_headers_and_first_message() {
    assert_eq!(RaftService::PATH, "/raft.Transport/Lane");

    let two = End::start(2);
    let (_sending, mut response) = call(two.transport.listen_address(), "1").await;
    assert_eq!(response.headers()["content-type"], "application/grpc");
    assert!(response.headers().contains_key("raft-instance"));

    let first = soon(response.body_mut().data()).await.unwrap().unwrap();
    assert_eq!(first, [0; 5].as_slice());
}

#[tokio::test]
async fn a_call_without_tls_inside_is_not_heard() {
    let two = End::start(2);
    let (mut sending, mut response) = call(two.transport.listen_address(), "1").await;
    sending
        .send_data(Bytes::from_static(b"\0\0\0\0\x0aplain text"), false)
        .unwrap();

    ends(&mut response).await;
    assert_eq!(
        two.distrusts(AuthFailure::NotSecured).await.bytes_received,
        0
    );
}

#[tokio::test]
async fn silent_calls_make_room_for_peers_of_the_same_ip_address() {
    for open in [bind, mount] {
        let mut two = End::over(2, cramped(), open);
        let mut calls = Vec::new();
        for _ in 0..12 {
            calls.push(call(two.transport.listen_address(), "1").await);
        }
        for (_, response) in calls.iter_mut().take(8) {
            ends(response).await;
        }

        let peers = [End::start(1), End::start(3)];
        for peer in &peers {
            peer.reaches(&mut two, peer.id).await;
        }
    }
}

#[tokio::test]
async fn silent_connections_displace_each_other_and_no_peer() {
    let mut two = End::start_as(2, cramped());
    let one = End::start_with(1, |config| config.answer_timeout = HumanDuration(TIMEOUT));
    one.reaches(&mut two, 1).await;

    let mut connections = Vec::new();
    for _ in 0..12 {
        connections.push(succeeds(TcpStream::connect(two.transport.listen_address())).await);
    }
    for tcp in connections.iter_mut().take(8) {
        closes(tcp).await;
    }

    End::start(3).reaches(&mut two, 2).await;
    one.reaches(&mut two, 3).await;
    assert_eq!(one.transport.stats().dialed, 1);
}

#[tokio::test]
async fn a_stranger_stays_only_for_the_handshake_timeout() {
    let hasty = || Setup::with(|it| it.config.handshake_timeout = HumanDuration::from_millis(10));

    let alone = End::start_as(2, hasty());
    closes(&mut succeeds(TcpStream::connect(alone.transport.listen_address())).await).await;

    let mounted = End::over(2, hasty(), mount);
    let (_sending, mut response) = call(mounted.transport.listen_address(), "1").await;
    ends(&mut response).await;
}

#[tokio::test]
async fn a_server_learns_of_a_peer_only_if_the_certificate_names_it() {
    let authority = Authority::new("ours");
    let files = [1, 2, 3].map(|id| Files::new(&authority.issue(&[&name(id)]), &authority.pem));
    let peers = Arc::new(());
    let counter = Arc::downgrade(&peers);

    let service = RaftService::new();
    let routed = service.clone();
    let as_node_one = move |mut request: Request| async move {
        request.headers_mut().insert("raft-node", 1.into());
        routed.answer(request, move || counter.upgrade())
    };
    let address = serve_in_axum(Router::new().route(RaftService::PATH, post(as_node_one)));
    let mut two = End::over(2, Setup::default(), |_, config, _| {
        Carrier::mounted(&service, &address, config, files[1].config())
    });

    let three = node(3, &files[2]);
    three.beat(&two.peer(), 1);
    two.distrusts(AuthFailure::Misnamed).await;
    assert_eq!(Arc::strong_count(&peers), 1);

    let one = node(1, &files[0]);
    one.reaches(&mut two, 2).await;
    assert!(Arc::strong_count(&peers) > 1);

    one.stop().await;
    until(async || Arc::strong_count(&peers), |count| *count == 1).await;
}

#[tokio::test]
async fn a_revocation_ends_open_calls_and_both_ends_know_why() {
    let authority = Authority::new("ours");
    let files = [1, 2].map(|id| {
        Files::new(
            &authority.issue_with(&[&name(id)], serial(id)),
            &authority.pem,
        )
    });
    let one = node(1, &files[0]);
    let mut two = node(2, &files[1]);
    one.reaches(&mut two, 1).await;

    files[1].trust(&format!("{}{}", authority.pem, authority.revoke(&[1])));
    two.transport.reload().unwrap();
    one.counts(|stats| stats.outbound_open == 0).await;

    one.beat(&two.peer(), 2);
    two.distrusts(AuthFailure::Revoked).await;
    one.is_distrusted(AuthFailure::Revoked).await;
}
