//! gRPC calls that last.

use std::future::pending;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::any;
use raft_core::units::HumanDuration;
use tokio::net::TcpStream;

use super::{Server, endless};

const GRPC: &str = "application/grpc";

fn routes() -> Router {
    Router::new()
        .route(
            "/watch",
            any(async || ([("content-type", GRPC)], endless(()))),
        )
        .route("/slow", any(pending::<()>))
}

async fn trailers_of(response: Response) -> HeaderMap {
    let mut body: Body = response.into_body();
    loop {
        let frame =
            std::future::poll_fn(|context| std::pin::Pin::new(&mut body).poll_frame(context));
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
