//! gRPC calls that last.

use std::future::{pending, poll_fn};
use std::pin::Pin;

use axum::Router;
use axum::body::HttpBody as _;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::any;
use raft_core::units::HumanDuration;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Client, DEADLINE, Server, body_of, endless};
use crate::OpenConnections;

const GRPC: &str = "application/grpc";

/// One message that exceeds the client's window.
fn backlog() -> Vec<u8> {
    [&[0][..], &10_000_u32.to_be_bytes(), &[7; 10_000]].concat()
}

fn routes() -> Router {
    let counts = async |server: OpenConnections| {
        let streams = server.streams().unwrap();
        format!("{} open, {} rejected", streams.open, streams.rejected)
    };

    Router::new()
        .route("/counts", any(counts))
        .route(
            "/watch",
            any(async || ([("content-type", GRPC)], endless(()))),
        )
        .route(
            "/backlog",
            any(async || ([("content-type", GRPC)], backlog())),
        )
        .route("/slow", any(pending::<()>))
}

async fn trailers_of(response: Response) -> HeaderMap {
    let mut body = response.into_body();
    loop {
        let frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        if let Ok(trailers) = frame.await.unwrap().unwrap().into_trailers() {
            return trailers;
        }
    }
}

#[tokio::test]
async fn a_stop_ends_open_calls_as_unavailable_and_claims_no_outcome() {
    let server = Server::with_routes(routes(), |limits| {
        limits.connections_max = 10;
        limits.stop_timeout = HumanDuration::from_millis(1);
    })
    .await;

    // The peer keeps the connection open, however long the last frames take.
    let mut client = server.connect().await;
    let _peer = client.get("/lane?peer").await;
    let unanswered = client.send("/slow", GRPC);
    let stream = client.send("/watch", GRPC).await;

    drop(server.stop);
    for status in [unanswered.await.headers(), &trailers_of(stream).await] {
        assert_eq!(status["grpc-status"], "14");
        assert!(!status.contains_key("raft-code"));
    }
    assert!(TcpStream::connect(server.address).await.is_err());
}

async fn await_counts(client: &mut Client, counts: &str) {
    let reached = async { while body_of(client.get("/counts").await).await.unwrap() != counts {} };
    timeout(DEADLINE, reached).await.unwrap();
}

#[tokio::test]
async fn idle_streams_leave_slots_for_other_calls() {
    let server = Server::with_routes(routes(), |limits| limits.connections_max = 4).await;
    let mut client = server.connect().await;

    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(client.send("/watch", GRPC).await);
    }
    await_counts(&mut client, "3 open, 0 rejected").await;

    let further = client.send("/watch", GRPC).await;
    assert_eq!(trailers_of(further).await["grpc-status"], "14");
    await_counts(&mut client, "3 open, 1 rejected").await;

    drop(open);
    await_counts(&mut client, "0 open, 1 rejected").await;
}

#[tokio::test]
async fn slow_readers_of_calls_are_bounded_by_number_and_not_by_time() {
    let server = Server::with_routes(routes(), |limits| {
        limits.connections_max = 2;
        limits.unread_timeout = HumanDuration::from_millis(200);
    })
    .await;
    let mut client = server.connect().await;

    let slow = client.send("/backlog", GRPC).await;
    await_counts(&mut client, "1 open, 0 rejected").await;
    let further = client.send("/backlog", GRPC).await;
    await_counts(&mut client, "1 open, 1 rejected").await;

    assert_eq!(body_of(further).await, None);
    assert_eq!(body_of(slow).await.unwrap(), backlog());
}
