//! The HTTP server with real clients, good and bad ones.

#![cfg(feature = "certs")]

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request};
use axum::http::{Method, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Router};
use raft_admin::certs::{make, section};
use raft_admin::http::{
    ClientCertificate, Credentials, HttpClient, HttpLimits, HttpServer, Streams,
};
use raft_core::id::ClusterId;
use raft_core::units::HumanDuration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::common::{PATIENCE, fetch, get_request, listen, text_of};

/// Serves until the sender is dropped or sends.
async fn start(
    router: Router,
    change: impl FnOnce(HttpServer) -> HttpServer,
) -> (SocketAddr, oneshot::Sender<()>, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel();
    let server = change(HttpServer::new(listener));
    let served = tokio::spawn(server.serve(router, async {
        let _ = stopped.await;
    }));
    (address, stop, served)
}

fn limits(change: impl FnOnce(&mut HttpLimits)) -> impl FnOnce(HttpServer) -> HttpServer {
    let mut limits = HttpLimits::default();
    change(&mut limits);
    |server| server.limits(limits)
}

/// A connection on which these bytes were sent.
async fn begin(address: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// A response that ends with the server.
async fn endless(streams: Streams) -> Result<Body, StatusCode> {
    let stream = streams.begin().or(Err(StatusCode::SERVICE_UNAVAILABLE))?;
    Ok(Body::from_stream(futures_util::stream::once(async move {
        stream.server_stops().await;
        Ok::<_, std::io::Error>("last words")
    })))
}

/// Everything that the server sends until it closes the connection.
async fn rest(mut stream: TcpStream) -> String {
    let mut text = String::new();
    // A reset is an end, too.
    let _ = stream.read_to_string(&mut text).await;
    text
}

async fn caller(
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    certificate: Option<Extension<ClientCertificate>>,
) -> String {
    let certificate = certificate.map(|Extension(certificate)| certificate);
    let node = certificate.and_then(|certificate| certificate.node);
    format!("{} {:?}", address.ip(), node.map(|name| name.node.get()))
}

#[tokio::test]
async fn a_client_may_prove_its_name_and_need_not() {
    let place = tempfile::tempdir().unwrap();
    let files = place.path();
    make("orders", &[1, 2], files, 30).unwrap();
    make("others", &[1], &files.join("others"), 30).unwrap();
    let load = |at: &Path, node| Credentials::load(section(at, node)).unwrap();
    let router = Router::new().route("/", get(caller));
    let (address, _stop, _) = start(router, |server| server.tls(load(files, 1))).await;
    let url = format!("https://{address}/");

    let cluster = ClusterId::from_name("orders");
    let node = HttpClient::of_node(load(files, 2), cluster);
    assert_eq!(fetch(&node, &url).await.1, "127.0.0.1 Some(2)");
    let person = HttpClient::trusting(&files.join("authority.pem"), None).unwrap();
    assert_eq!(fetch(&person, &url).await.1, "127.0.0.1 None");

    let request = || get_request(&url);
    let elsewhere = HttpClient::of_node(load(files, 2), ClusterId::from_name("others"));
    let error = elsewhere.send(request()).await.unwrap_err();
    assert!(error.is_unsent, "a node of another cluster: {error}");
    let stranger = HttpClient::trusting(&files.join("others/authority.pem"), None).unwrap();
    let error = stranger.send(request()).await.unwrap_err();
    assert!(error.is_unsent, "another authority: {error}");
    let (status, text) = fetch(&HttpClient::new(), &format!("http://{address}/")).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(text.contains("use https://"), "{text}");
}

#[tokio::test]
async fn idle_clients_make_room_for_new_ones() {
    let router = Router::new().route("/", get(caller));
    let (address, _stop, _) = start(router, limits(|limits| limits.connections_max = 2)).await;
    let mut idle = Vec::new();
    for _ in 0..2 {
        let mut stream = begin(address, b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await;
        stream.read_u8().await.unwrap();
        idle.push(stream);
    }
    let (status, _) = fetch(&HttpClient::new(), &format!("http://{address}/")).await;
    assert_eq!(status, StatusCode::OK);

    let ends = idle.into_iter().map(|stream| Box::pin(rest(stream)));
    let (closed, ..) = futures_util::future::select_all(ends).await;
    assert!(closed.contains("127.0.0.1"), "one whole answer");
}

#[tokio::test]
async fn clients_that_never_finish_their_handshake_make_room_for_new_ones() {
    let place = tempfile::tempdir().unwrap();
    make("orders", &[1], place.path(), 30).unwrap();
    let credentials = Credentials::load(section(place.path(), 1)).unwrap();
    let one = limits(|limits| {
        limits.connections_max = 1;
        limits.handshake_timeout = HumanDuration::from_millis(3_600_000);
    });
    let (address, _stop, _) = start(Router::new(), |server| one(server).tls(credentials)).await;
    let silent = TcpStream::connect(address).await.unwrap();
    let _waiting = TcpStream::connect(address).await.unwrap();
    let closed = tokio::time::timeout(PATIENCE, rest(silent));
    assert_eq!(closed.await.unwrap(), "");
}

#[tokio::test]
async fn silent_and_unread_connections_end() {
    let flood = get(|| async { Body::from(vec![0; 64 << 20]) });
    let eat = post(|body: Body| async {
        let eaten = to_bytes(body, 1 << 20).await;
        eaten.map(|_| ()).map_err(|_| StatusCode::REQUEST_TIMEOUT)
    });
    let router = Router::new().route("/", flood.merge(eat));
    let soon = HumanDuration::from_millis(50);
    let brief = limits(|limits| {
        limits.idle_timeout = soon;
        limits.unread_timeout = soon;
        limits.stop_timeout = HumanDuration::from_millis(3_600_000);
    });
    let (address, stop, served) = start(router, brief).await;
    let begin = |bytes| begin(address, bytes);
    assert_eq!(rest(begin(b"").await).await, "");
    assert_eq!(rest(begin(b"GET / HTTP/1.1\r\nhos").await).await, "");
    let paused = begin(b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\nhalf").await;
    let answer = rest(paused).await;
    assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
    // The server can only end if it gives this client up.
    let _unread = begin(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await;
    drop(stop);
    served.await.unwrap();
}

#[tokio::test]
async fn an_answer_without_an_end_ends_with_the_server() {
    let router = Router::new().route("/", get(endless));
    let patient = limits(|limits| limits.stop_timeout = HumanDuration::from_millis(3_600_000));
    let (address, stop, served) = start(router, patient).await;
    let request = get_request(format!("http://{address}/"));
    let answer = HttpClient::new().send(request).await.unwrap();
    stop.send(()).unwrap();
    served.await.unwrap();
    assert_eq!(text_of(answer).await, "last words");
}

#[tokio::test]
async fn streams_leave_connections_for_other_requests() {
    let router = Router::new().route("/stream", get(endless));
    let router = router.route("/", get(|| async { "alive" }));
    let (address, _stop, _) = start(router, limits(|limits| limits.connections_max = 4)).await;
    let stream = async || {
        let request = get_request(format!("http://{address}/stream"));
        HttpClient::new().send(request).await.unwrap()
    };
    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(stream().await);
    }
    assert!(open.iter().all(|answer| answer.status() == StatusCode::OK));
    assert_eq!(stream().await.status(), StatusCode::SERVICE_UNAVAILABLE);
    let url = format!("http://{address}/");
    assert_eq!(fetch(&HttpClient::new(), &url).await.1, "alive");
    // A client that goes makes room for the next one.
    open.pop();
    while stream().await.status() != StatusCode::OK {}
}

/// A server with one regular connection, which is taken. Requests to `/slow` last until the sender is dropped.
async fn full_server() -> (SocketAddr, watch::Sender<()>, impl Sized) {
    let (release, released) = watch::channel(());
    let slow = get(move || {
        let mut released = released.clone();
        async move { drop(released.changed().await) }
    });
    let router = Router::new().route("/slow", slow).fallback("served");
    let (address, stop, _) = start(router, limits(|limits| limits.connections_max = 1)).await;

    let occupant = begin(address, b"GET /slow HTTP/1.0\r\n\r\n").await;
    (address, release, (stop, occupant))
}

async fn assert_served(address: SocketAddr, request: &[u8]) {
    let answer = tokio::time::timeout(PATIENCE, rest(begin(address, request).await));
    let answer = answer.await.unwrap();
    assert!(answer.ends_with("served"), "{answer}");
}

#[tokio::test]
async fn nodes_and_operators_pass_the_clients_that_wait_for_a_connection() {
    let (address, release, _server) = full_server().await;
    let client = begin(address, b"GET / HTTP/1.0\r\n\r\n").await;

    assert_served(address, b"GET / HTTP/1.1\r\nraft-hops: 1\r\n\r\n").await;
    assert_served(address, b"GET /raft/status HTTP/1.1\r\n\r\n").await;
    client.try_read(&mut [0]).unwrap_err();

    drop(release);
    assert!(rest(client).await.ends_with("served"));
}

#[tokio::test]
async fn a_probe_is_answered_however_many_connections_are_ahead_of_it() {
    let rejected = "raft-unhandled";
    for (request, outcome) in [
        ("GET /slow HTTP/1.0\r\n\r\n", Some(rejected)),
        ("GET /slow HTTP/1.0\r\nraft-hops: 1\r\n\r\n", Some(rejected)),
        ("GET /sl", None),
    ] {
        let (address, release, _server) = full_server().await;
        let mut crowd = Vec::new();
        for _ in 0..60 {
            crowd.push(begin(address, request.as_bytes()).await);
        }

        assert_served(address, b"GET /healthz HTTP/1.1\r\n\r\n").await;
        assert_served(address, b"GET /raft/readyz HTTP/1.1\r\n\r\n").await;

        drop(release);
        if let Some(outcome) = outcome {
            let answers = futures_util::future::join_all(crowd.into_iter().map(rest)).await;
            assert!(answers.iter().any(|it| it.contains(outcome)));
            assert!(answers.iter().all(|it| it.starts_with("HTTP/1.0")));
        }
    }
}

#[tokio::test]
async fn a_server_that_stops_finishes_its_requests() {
    let (begun, has_begun) = oneshot::channel();
    let (finish, may_finish) = oneshot::channel::<()>();
    let once = Arc::new(parking_lot::Mutex::new(Some((begun, may_finish))));
    let slow = get(|| async move {
        let (begun, may_finish) = once.lock().take().unwrap();
        begun.send(()).unwrap();
        may_finish.await.unwrap();
        "finished"
    });
    let (address, stop, served) = start(Router::new().route("/", slow), |server| server).await;
    let url = format!("http://{address}/");
    let asked = tokio::spawn(async move { fetch(&HttpClient::new(), &url).await });
    has_begun.await.unwrap();
    stop.send(()).unwrap();
    // Refused as soon as the listener is closed.
    while TcpStream::connect(address).await.is_ok() {}
    finish.send(()).unwrap();
    assert_eq!(asked.await.unwrap().1, "finished");
    served.await.unwrap();
}

#[tokio::test]
async fn a_client_that_has_just_connected_is_answered_by_a_server_that_stops() {
    let router = Router::new().route("/", get(|| async { "alive" }));
    let (address, stop, served) = start(router, |server| server).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    stop.send(()).unwrap();
    let request = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let answer = rest(stream).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    served.await.unwrap();
}

/// Reads the head of a request. Returns false if the client has closed the connection.
async fn has_request(stream: &mut BufReader<TcpStream>) -> bool {
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        if stream.read_line(&mut line).await.unwrap() == 0 {
            return false;
        }
    }
    true
}

#[tokio::test]
async fn a_request_to_a_raft_port_names_the_mistake() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let rejects = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        assert!(has_request(&mut stream).await);
        stream.write_all(&raft_core::wire::MAGIC).await.unwrap();
        stream
    };
    let client = HttpClient::new();
    let (_stream, answer) = tokio::join!(rejects, client.send(get_request(&url)));
    let error = answer.unwrap_err().to_string();
    assert!(error.contains("not its Raft address"), "{error}");
}

/// Answers one request after the other on each connection, the first connection as often as `answers` says. Then it
/// reads one more request, and closes the connection without an answer.
async fn forgetful(listener: TcpListener, answers: usize, keep_alive: &str) {
    let answer = format!("HTTP/1.1 200 OK\r\n{keep_alive}content-length: 1\r\n\r\n");
    for (connection, answers) in [answers, usize::MAX].into_iter().enumerate() {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        for answered in 0.. {
            if !has_request(&mut stream).await || answered == answers {
                break;
            }
            let answer = format!("{answer}{connection}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_question_on_a_connection_that_the_server_has_just_closed_is_repeated() {
    for method in [Method::GET, Method::POST] {
        let (listener, url) = listen("http", "/").await;
        tokio::spawn(forgetful(listener, 1, ""));
        let client = HttpClient::new();
        assert_eq!(fetch(&client, &url).await.1, "0");
        let request = Request::builder().method(&method).uri(&url);
        let answer = client.send(request.body(Body::empty()).unwrap()).await;
        match answer {
            Ok(answer) => {
                assert_eq!(method, Method::GET);
                assert_eq!(text_of(answer).await, "1");
            }
            Err(error) => {
                assert_eq!(method, Method::POST);
                assert!(!error.is_unsent, "the server has read it: {error}");
            }
        }
    }
}

#[tokio::test]
async fn a_connection_is_not_used_again_when_its_server_may_close_it() {
    let (listener, url) = listen("http", "/").await;
    tokio::spawn(forgetful(listener, 1, "Keep-Alive: timeout=0, max=9\r\n"));
    let client = HttpClient::new();
    assert_eq!(fetch(&client, &url).await.1, "0");
    let request = Request::post(&url).body(Body::empty()).unwrap();
    let answer = client.send(request).await.unwrap();
    assert_eq!(text_of(answer).await, "1");

    let soon = limits(|limits| limits.idle_timeout = HumanDuration::from_millis(9_000));
    let (address, _stop, _) = start(Router::new().route("/", get(caller)), soon).await;
    let answer = client.send(get_request(format!("http://{address}/"))).await;
    assert_eq!(answer.unwrap().headers()["keep-alive"], "timeout=9");
}

#[tokio::test]
async fn a_forwarded_request_gets_the_host_and_the_protocol_of_its_new_server() {
    let host = get(|request: Request| async move {
        format!("{:?} {:?}", request.version(), request.headers()["host"])
    });
    let (address, _stop, _) = start(Router::new().route("/", host), |server| server).await;
    let request = Request::get(address.to_string()).header("host", "elsewhere");
    let request = request.version(axum::http::Version::HTTP_2);
    let answer = HttpClient::new()
        .send(request.body(Body::empty()).unwrap())
        .await;
    assert_eq!(
        text_of(answer.unwrap()).await,
        format!("HTTP/1.1 \"{address}\"")
    );
}
