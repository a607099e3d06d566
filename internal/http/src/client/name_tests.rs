//! Requests to host names. The tests answer the lookups, so no name server is asked.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{ConnectInfo, Request};
use parking_lot::Mutex;
use raft_transport_stream::dns::Resolver;
use tokio::net::TcpListener;
use tokio::time::{advance, pause, resume};

use super::{HttpClient, REUSE_MAX};

/// A URL with a name whose last answer is `address`, and whose further lookups fail.
pub(super) async fn url_while_dns_is_down(address: SocketAddr) -> String {
    let host = format!("pod-{}.test", address.port());
    let has_answered = AtomicBool::new(false);
    Resolver::shared().set_source(&host, move |lookup| {
        lookup.finish(match has_answered.swap(true, Ordering::Relaxed) {
            false => Ok(vec![address]),
            true => Err(io::Error::other("SERVFAIL")),
        });
    });

    let named = format!("{host}:{}", address.port());
    Resolver::shared().resolve(&named).await.unwrap();
    format!("http://{named}/")
}

/// Hyper measures idleness by a different clock, so to it the connections stay in steady use.
pub(super) async fn outlast_unconfirmed_connections() {
    pause();
    advance(REUSE_MAX).await;
    resume();
}

/// Returns the address of the connection that has carried the request.
async fn get(client: &HttpClient, url: &str) -> Bytes {
    let request = Request::get(url).body(Body::empty()).unwrap();
    let response = client.send(request).await.unwrap();
    to_bytes(response.into_body(), usize::MAX).await.unwrap()
}

#[tokio::test]
async fn the_last_known_address_serves_while_dns_is_down_but_keeps_no_connection_for_long() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let echo = async |ConnectInfo(from): ConnectInfo<SocketAddr>| from.to_string();
    let routes = Router::new().fallback(echo);
    let service = routes.into_make_service_with_connect_info::<SocketAddr>();
    tokio::spawn(axum::serve(listener, service).into_future());

    let url = url_while_dns_is_down(address).await;
    let client = HttpClient::new();
    let first = get(&client, &url).await;

    outlast_unconfirmed_connections().await;
    assert_ne!(get(&client, &url).await, first);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_for_a_lookup_in_vain_names_dns() {
    let unanswered = Mutex::new(Vec::new());
    Resolver::shared().set_source("silent.test", move |lookup| {
        unanswered.lock().push(lookup);
    });

    let request = Request::get("http://silent.test:1/").body(Body::empty());
    let error = HttpClient::new().send(request.unwrap()).await.unwrap_err();

    assert!(error.is_unsent);
    let text = error.to_string();
    assert!(text.contains("DNS lookup of silent.test"), "{text}");
}
