//! The limits of the server, as an HTTP/2 client meets them.

mod backlogs;
mod busy;
mod calls;
mod closing;
mod frames;
mod stream_errors;
mod uploads;

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::Response;
use axum::routing::any;
use futures_util::stream::once;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use raft_base::Problem;
use raft_core::units::HumanDuration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::{HttpLimits, HttpServer, Mounted, PeerRoute, Streams};

const DEADLINE: Duration = Duration::from_secs(120);
const HOUR: HumanDuration = HumanDuration(Duration::from_secs(3600));

struct Server {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    served: JoinHandle<()>,
    mounted: Mounted,
}

struct Client {
    requests: SendRequest<Body>,
    connection: JoinHandle<hyper::Result<()>>,
}

fn endless(held: impl Send + 'static) -> Body {
    Body::from_stream(once(async {
        let _held = held;
        pending::<Result<String, Problem>>().await
    }))
}

/// A transport at `/lane`.
fn mount() -> (PeerRoute, Mounted) {
    let peers = PeerRoute::default();
    let mounted = peers.mount("/lane", |call, proof| {
        if call.uri().query() == Some("echo") {
            let proven = proof.confirm();
            return Response::new(Body::from_stream(once(async move {
                let _proven = proven;
                to_bytes(call.into_body(), 9).await
            })));
        }

        let is_peer = call.uri().query() == Some("peer");
        Response::new(endless(is_peer.then(|| proof.confirm())))
    });

    (peers, mounted)
}

impl Server {
    /// It has one slot for clients.
    async fn start(change: impl FnOnce(&mut HttpLimits)) -> Self {
        Self::with_routes(Router::new(), change).await
    }

    async fn with_routes(routes: Router, change: impl FnOnce(&mut HttpLimits)) -> Self {
        let mut limits = HttpLimits {
            connections_max: 1,
            idle_timeout: HOUR,
            unread_timeout: HOUR,
            stop_timeout: HOUR,
            ..HttpLimits::default()
        };
        change(&mut limits);

        let describe = async |request: Request| {
            let headers = request.headers();
            let text = format!(
                "{} {:?} {:?}",
                request.uri(),
                headers["host"],
                headers["cookie"]
            );
            ([("connection", "close")], text)
        };
        let until_stop = async |streams: Streams| {
            Body::from_stream(once(async move {
                streams.begin().unwrap().server_stops().await;
                Ok::<_, Problem>("last")
            }))
        };
        let router = routes
            .route("/endless", any(async || endless(())))
            .route("/large", any(async || vec![0; 1 << 20]))
            .route("/until-stop", any(until_stop))
            .fallback(describe);

        let (peers, mounted) = mount();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = HttpServer::new(listener).limits(limits).peers(peers);
        let (stop, told) = oneshot::channel();
        let served = tokio::spawn(server.serve(router, async { drop(told.await) }));
        Self {
            address,
            stop,
            served,
            mounted,
        }
    }

    async fn connect(&self) -> Client {
        let stream = TokioIo::new(TcpStream::connect(self.address).await.unwrap());
        let mut builder = Builder::new(TokioExecutor::new());
        let handshake = builder.initial_stream_window_size(1000).handshake(stream);
        let (requests, connection) = handshake.await.unwrap();
        Client {
            requests,
            connection: tokio::spawn(connection),
        }
    }
}

impl Client {
    /// Sends the request at once.
    fn send(&mut self, path: &str, kind: &str) -> impl Future<Output = Response> + use<> {
        let request = Request::get(format!("http://acme.test{path}"))
            .header("content-type", kind)
            .header("cookie", "a=1")
            .header("cookie", "b=2");
        let response = self
            .requests
            .send_request(request.body(Body::empty()).unwrap());
        async {
            timeout(DEADLINE, response)
                .await
                .unwrap()
                .unwrap()
                .map(Body::new)
        }
    }

    async fn get(&mut self, path: &str) -> Response {
        self.send(path, "text/plain").await
    }

    async fn ends(self) -> bool {
        timeout(DEADLINE, self.connection).await.is_ok()
    }
}

async fn body_of(response: Response) -> Option<bytes::Bytes> {
    to_bytes(response.into_body(), usize::MAX).await.ok()
}

#[tokio::test]
async fn a_handler_for_http_1_works_unchanged_and_an_idle_connection_makes_room() {
    let server = Server::start(|_| ()).await;
    let mut first = server.connect().await;
    let seen = body_of(first.get("/a?b").await).await;
    assert_eq!(seen.unwrap(), r#"/a?b "acme.test" "a=1; b=2""#);

    let large = server.connect().await.get("/large").await;
    assert_eq!(body_of(large).await.unwrap().len(), 1 << 20);
    assert!(first.ends().await);
}

#[tokio::test]
async fn each_stream_needs_a_slot_and_leaves_room_for_probes() {
    let server = Server::start(|limits| limits.connections_max = 2).await;
    let mut client = server.connect().await;
    let _first = client.get("/endless").await;
    let second = client.get("/endless").await;
    let waiting = Vec::from_iter((0..16).map(|_| client.send("/", "text/plain")));

    assert_eq!(client.get("/").await.status(), 503);
    let call = client.send("/", "application/grpc").await;
    assert_eq!(call.headers()["grpc-status"], "14");
    assert_eq!(server.connect().await.get("/healthz").await.status(), 200);

    drop(second);
    for response in waiting {
        assert_eq!(response.await.status(), 200);
    }
}

#[tokio::test]
async fn a_connection_with_an_excess_gets_all_its_rejections_and_is_served_again() {
    let server = Server::start(|limits| limits.connections_max = 2).await;
    let mut client = server.connect().await;
    let watch = client.get("/until-stop").await;
    let second = client.get("/endless").await;
    let waiting = Vec::from_iter((0..16).map(|_| client.send("/", "text/plain")));

    // Many turns.
    let path = format!("/{}", "a".repeat(2_000));
    let excess = Vec::from_iter(
        (0..500).map(|number| client.send(&format!("{path}{number}"), "text/plain")),
    );
    for response in excess {
        assert_eq!(response.await.status(), 503);
    }

    drop(second);
    for response in waiting {
        assert_eq!(response.await.status(), 200);
    }
    assert_eq!(client.get("/").await.status(), 200);

    drop(server.stop);
    assert_eq!(body_of(watch).await.unwrap(), "last");
}

#[tokio::test]
async fn a_stream_that_is_not_read_loses_its_slot() {
    let server =
        Server::start(|limits| limits.unread_timeout = HumanDuration::from_millis(50)).await;
    let mut client = server.connect().await;
    let unread = client.get("/large").await;

    assert_eq!(server.connect().await.get("/").await.status(), 200);
    assert_eq!(body_of(unread).await, None);
}

#[tokio::test]
async fn a_connection_without_requests_ends() {
    let server = Server::start(|limits| limits.idle_timeout = HumanDuration::from_millis(50)).await;
    assert!(server.connect().await.ends().await);
}

#[tokio::test]
async fn only_a_peer_that_has_proved_its_identity_keeps_its_connection_and_needs_no_slot() {
    let server = Server::start(|_| ()).await;
    let mut stranger = server.connect().await;
    let _unproven = stranger.get("/lane").await;
    let running = server.connect().await.get("/until-stop").await;
    assert!(stranger.ends().await);

    let mut peers = Vec::new();
    for _ in 0..40 {
        let mut peer = server.connect().await;
        peers.push((peer.get("/lane?peer").await, peer));
    }

    drop(server.stop);
    assert_eq!(body_of(running).await.unwrap(), "last");
    timeout(DEADLINE, server.served).await.unwrap().unwrap();

    for (call, mut peer) in peers {
        assert_eq!(peer.get("/").await.status(), 503);
        drop(call);
        assert!(peer.ends().await);
    }
}

/// Sends the head of a request, and waits for that of its response.
async fn begin_upload(
    address: SocketAddr,
    path: &str,
) -> (h2::SendStream<bytes::Bytes>, h2::RecvStream) {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (mut requests, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);

    let request = Request::post(format!("http://acme.test{path}")).header("cookie", "a=1");
    let (response, upload) = requests
        .send_request(request.body(()).unwrap(), false)
        .unwrap();
    (upload, response.await.unwrap().into_body())
}

/// Stops the clock until the result is dropped. Tokio does not advance a paused one while a
/// blocking task runs.
fn stop_clock() -> impl Sized {
    let (running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv());
    tokio::time::pause();
    running
}

#[tokio::test]
async fn a_client_may_go_on_sending_after_an_early_response() {
    let _clock = stop_clock();

    // A port with a transport would have a clock of its own.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(HttpServer::new(listener).serve(Router::new(), pending()));

    let (mut upload, mut response) = begin_upload(address, "/").await;
    while response.data().await.is_some() {}

    // It has room again only when the server has read most of this.
    upload.send_data(vec![0; 3 << 20].into(), false).unwrap();
    upload.reserve_capacity(1);
    while upload.capacity() == 0 {
        let room = std::future::poll_fn(|context| upload.poll_capacity(context)).await;
        room.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_peer_gets_the_last_frames_of_a_transport_that_has_stopped() {
    let _clock = stop_clock();
    let server = Server::start(|_| ()).await;
    let (mut upload, mut response) = begin_upload(server.address, "/lane?echo").await;
    drop(server.stop);
    server.served.await.unwrap();

    upload.send_data("last".into(), true).unwrap();
    server.mounted.close().await;
    assert_eq!(response.data().await.unwrap().unwrap(), "last");
}

#[tokio::test]
async fn the_handler_of_a_client_that_has_left_is_dropped() {
    let (began, mut handlers) = mpsc::unbounded_channel();
    let waits = any(async move || {
        let (_alive, dropped) = oneshot::channel::<()>();
        began.send(dropped).unwrap();
        pending::<()>().await;
    });
    let routes = Router::new().route("/waits", waits);
    let server = Server::with_routes(routes, |limits| limits.connections_max = 2).await;

    let mut http1 = TcpStream::connect(server.address).await.unwrap();
    let request = b"POST /waits HTTP/1.1\r\ncontent-length: 2\r\n\r\nab";
    http1.write_all(request).await.unwrap();
    let mut http2 = server.connect().await;
    let response = http2.send("/waits", "text/plain");

    let first = handlers.recv().await.unwrap();
    let second = handlers.recv().await.unwrap();
    drop((http1, response));
    for dropped in [first, second] {
        timeout(DEADLINE, dropped).await.unwrap().unwrap_err();
    }
}
