//! Tests of the local token: who gets it, and through which address.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;
use axum::routing::get;
use tokio::sync::oneshot;

use super::*;
use crate::access::{Access, Right, Tokens};
use crate::{HttpClient, HttpServer};

fn guarded() -> Router {
    Access::Loopback.guard(Router::new().route("/", get("done")), Right::Operate)
}

async fn listener(address: &str) -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn as_operator(url: &str) -> Request {
    let request = Request::get(url).extension(AsLocalOperator);
    request.body(Body::empty()).unwrap()
}

async fn status(request: Request) -> StatusCode {
    HttpClient::new().send(request).await.unwrap().status()
}

#[tokio::test]
async fn only_a_client_that_asks_for_the_local_token_operates() {
    for (listens_at, host) in [
        ("127.0.0.1:0", "127.0.0.1"),
        ("127.0.0.1:0", "localhost"),
        ("0.0.0.0:0", "127.0.0.1"),
    ] {
        let (listener, address) = listener(listens_at).await;
        tokio::spawn(HttpServer::new(listener).serve(guarded(), pending()));
        let url = format!("http://{host}:{}/", address.port());

        let plain = Request::get(&url).body(Body::empty()).unwrap();
        assert_eq!(status(plain).await, StatusCode::UNAUTHORIZED, "{url}");
        assert_eq!(status(as_operator(&url)).await, StatusCode::OK, "{url}");
    }
}

#[tokio::test]
async fn a_token_of_the_client_and_the_local_token_do_not_hide_each_other() {
    let tokens = Access::Tokens(Tokens {
        operate: "change".into(),
        ..Tokens::default()
    });
    for access in [Access::Loopback, tokens] {
        let (listener, address) = listener("127.0.0.1:0").await;
        let routes = access.guard(Router::new().route("/", get("done")), Right::Operate);
        tokio::spawn(HttpServer::new(listener).serve(routes, pending()));

        let mut request = as_operator(&format!("http://{address}/"));
        let given = "Bearer change".parse().unwrap();
        request.headers_mut().insert(AUTHORIZATION, given);

        assert_eq!(status(request).await, StatusCode::OK, "{access:?}");
    }
}

#[tokio::test]
async fn the_offer_ends_with_the_port() {
    let (listener, address) = listener("127.0.0.1:0").await;
    let (stop, stopped) = oneshot::channel::<()>();
    let server = HttpServer::new(listener).serve(guarded(), async { drop(stopped.await) });
    let server = tokio::spawn(server);
    assert!(LocalToken::of_first(&[address]).await.is_some());

    drop(stop);
    server.await.unwrap();

    assert_eq!(LocalToken::of_first(&[address]).await, None);
}

#[tokio::test]
async fn a_channel_that_repeats_the_answer_of_a_different_server_gets_no_token_sent() {
    let (_real, real) = listener("127.0.0.1:0").await;
    let (other, address) = listener("127.0.0.1:0").await;
    let channel = Channel::open(address).unwrap();
    let answer = format!("{real} {}", own_token().unwrap());
    tokio::spawn(async move { channel.serve(&answer).await });
    let look = async |request: Request| match request.headers().contains_key(AUTHORIZATION) {
        true => StatusCode::OK,
        false => StatusCode::NO_CONTENT,
    };
    tokio::spawn(axum::serve(other, Router::new().fallback(look)).into_future());

    let seen = status(as_operator(&format!("http://{address}/"))).await;

    assert_eq!(seen, StatusCode::NO_CONTENT);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_server_whose_name_is_taken_still_hands_out_its_token() {
    let (listener, address) = listener("127.0.0.1:0").await;
    let taken = Channel::open(address).unwrap();
    tokio::spawn(taken.serve(""));

    tokio::spawn(HttpServer::new(listener).serve(guarded(), pending()));

    let url = format!("http://{address}/");
    assert_eq!(status(as_operator(&url)).await, StatusCode::OK);
}

#[tokio::test]
async fn a_rejection_by_a_server_that_has_only_just_made_its_offer_may_be_retried() {
    let (listener, address) = listener("127.0.0.1:0").await;
    let late = move || async move {
        tokio::spawn(TokenOffer::at([address]).serve());
        StatusCode::UNAUTHORIZED
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(late)).into_future());

    let request = as_operator(&format!("http://{address}/"));
    let error = HttpClient::new().send(request).await.unwrap_err();

    assert!(error.is_unsent, "{error}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn linux_tells_the_port_and_the_process_of_a_connection() {
    for listens_at in ["127.0.0.1:0", "0.0.0.0:0"] {
        let (listener, address) = listener(listens_at).await;
        let server = SocketAddr::from((Ipv4Addr::LOCALHOST, address.port()));
        let _connection = tokio::net::TcpStream::connect(server).await.unwrap();
        let (_accepted, client) = listener.accept().await.unwrap();

        assert_eq!(tcp_table::own_listener_of(client).unwrap(), Some(address));

        let url = |address| [format!("http://{address}/raft").parse().unwrap()];
        assert!(is_from_process_at(client, Some(server), &url(server)).await);
        // Nothing listens at the client's port.
        assert!(!is_from_process_at(client, Some(server), &url(client)).await);
        assert!(!is_from_process_at(client, Some(client), &url(server)).await);
    }
}
