//! The connections that gRPC calls use.

use std::net::SocketAddr;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{ConnectInfo, Request};
use axum::http::Version;
use axum::response::Response;
use futures_util::stream::pending;
use tokio::net::TcpListener;

use super::HttpClient;
use super::lease::{SPARES_MAX, Spares};
use super::name_tests::{outlast_unconfirmed_connections, url_while_dns_is_down};
use crate::HttpServer;

const EMPTY_MESSAGE: &[u8] = &[0; 5];

/// Serves an echo that names the connection of its call. Returns its address.
async fn serve() -> SocketAddr {
    let echo = async |ConnectInfo(from): ConnectInfo<SocketAddr>, body: Body| {
        ([("x-from", from.to_string())], body)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();

    let routes = Router::new().fallback(echo);
    tokio::spawn(HttpServer::new(listener).serve(routes, std::future::pending()));
    address
}

/// Returns the call's connection, and its response.
async fn call(client: &HttpClient, url: &str, body: Body) -> (String, Response) {
    let request = Request::post(url)
        .version(Version::HTTP_2)
        .header("content-type", "application/grpc");
    let response = client.send(request.body(body).unwrap()).await.unwrap();

    let connection = response.headers()["x-from"].to_str().unwrap().to_owned();
    (connection, response)
}

#[tokio::test]
async fn a_connection_carries_a_further_call_only_after_a_complete_one() {
    let url = format!("http://{}/", serve().await);
    let client = HttpClient::new();
    let complete = async || {
        let (connection, response) = call(&client, &url, EMPTY_MESSAGE.into()).await;
        to_bytes(response.into_body(), usize::MAX).await.unwrap();
        connection
    };

    let first = complete().await;
    let endless = Body::from_stream(pending::<Result<Bytes, axum::Error>>());
    let (of_stream, stream) = call(&client, &url, endless).await;
    assert_eq!(of_stream, first);

    let second = complete().await;
    assert_ne!(second, first);

    drop(stream);
    assert_eq!(complete().await, second);
}

#[tokio::test]
async fn a_connection_to_the_last_known_address_carries_no_calls_for_long() {
    let url = url_while_dns_is_down(serve().await).await;
    let client = HttpClient::new();
    let (first, response) = call(&client, &url, EMPTY_MESSAGE.into()).await;
    to_bytes(response.into_body(), usize::MAX).await.unwrap();

    outlast_unconfirmed_connections().await;
    let (second, _) = call(&client, &url, EMPTY_MESSAGE.into()).await;
    assert_ne!(second, first);
}

#[test]
fn the_oldest_spare_connection_makes_room() {
    let spares = Spares::default();
    for server in 0..=SPARES_MAX {
        let lease = spares.lease(server, ());
        drop(lease.hold_during(Body::empty()));
        drop(lease.hold_during(Body::empty()));
    }

    assert_eq!(spares.take(&0), None);
    assert_eq!(spares.take(&1), Some(()));
    assert_eq!(spares.take(&1), None);
}
