//! Requests between nodes while their secret is rotated.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{ConnectInfo, Request};
use axum::http::Version;
use raft_core::id::ClusterId;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::{HttpClient, RequestError};
use crate::{Credentials, HttpServer, TlsConfig};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";
const VERSIONS: &[Version] = &[
    Version::HTTP_11,
    #[cfg(feature = "http2")]
    Version::HTTP_2,
];

struct Node {
    file: NamedTempFile,
    credentials: Arc<Credentials>,
}

impl Node {
    fn new(id: u64, secrets: &[&str]) -> Self {
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, secrets.join("\n")).unwrap();

        let credentials = Credentials::load(TlsConfig::from_secret_file(file.path())).unwrap();
        credentials.issue_to(id.into(), ClusterId::from_name("orders"));
        Self { file, credentials }
    }

    fn reload(&self, secrets: &[&str]) {
        fs::write(&self.file, secrets.join("\n")).unwrap();
        self.credentials.reload().unwrap();
    }

    fn client(&self) -> HttpClient {
        HttpClient::of_node(
            Arc::clone(&self.credentials),
            ClusterId::from_name("orders"),
        )
    }

    /// Returns the URL of a route that names the connection of its request.
    async fn serve(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());

        let echo = async |ConnectInfo(from): ConnectInfo<SocketAddr>, _: Bytes| from.to_string();
        let server = HttpServer::new(listener).tls_or_plain_text(Arc::clone(&self.credentials));
        tokio::spawn(server.serve(Router::new().fallback(echo), std::future::pending()));
        url
    }
}

/// Returns the address of the connection that has carried the request. With HTTP/2, that is a gRPC
/// call.
async fn post(client: &HttpClient, url: &str, version: Version) -> Result<Bytes, RequestError> {
    let mut request = Request::post(url).version(version);
    if version == Version::HTTP_2 {
        request = request.header("content-type", "application/grpc");
    }

    let response = client.send(request.body(Body::empty()).unwrap()).await?;
    Ok(to_bytes(response.into_body(), usize::MAX).await.unwrap())
}

/// Sends requests until two in a row share a connection, and returns that one.
async fn steady_connection(client: &HttpClient, url: &str, version: Version) -> Bytes {
    let mut last = Bytes::new();
    loop {
        let next = post(client, url, version).await.unwrap();
        if next == last {
            return next;
        }
        last = next;
    }
}

#[tokio::test]
async fn a_node_sends_no_request_over_a_connection_from_before_its_reload() {
    for &version in VERSIONS {
        let [caller, server] = [1, 2].map(|id| Node::new(id, &[OLD, NEW]));
        let (client, url) = (caller.client(), server.serve().await);
        let former = steady_connection(&client, &url, version).await;

        caller.reload(&[NEW, OLD]);

        assert_ne!(post(&client, &url, version).await.unwrap(), former);
    }
}

#[tokio::test]
async fn a_server_that_has_reloaded_ends_the_connection_of_a_node_between_two_requests() {
    for &version in VERSIONS {
        let [caller, server] = [1, 2].map(|id| Node::new(id, &[OLD, NEW]));
        let (client, url) = (caller.client(), server.serve().await);
        let former = steady_connection(&client, &url, version).await;

        server.reload(&[NEW, OLD]);

        let renewed = async {
            loop {
                match post(&client, &url, version).await {
                    Ok(connection) if connection != former => break,
                    Ok(_) => {}
                    Err(error) => assert!(error.is_unsent, "{error}"),
                }
            }
        };
        timeout(Duration::from_secs(60), renewed).await.unwrap();
    }
}

#[tokio::test]
async fn a_secret_that_is_a_step_behind_or_ahead_is_named() {
    for (own, of_server) in [([OLD, NEW], NEW), ([NEW, OLD], OLD)] {
        let (caller, server) = (Node::new(1, &own), Node::new(2, &[of_server]));
        let url = server.serve().await;
        let raftctl = HttpClient::of_secret_holder(
            Credentials::load(TlsConfig::from_secret(own.join("\n"))).unwrap(),
        );

        for client in [caller.client(), raftctl] {
            let error = post(&client, &url, Version::HTTP_11).await.unwrap_err();

            assert!(error.is_unsent, "{error}");
            assert!(error.to_string().contains("wrong secret"), "{error}");
        }
    }
}
