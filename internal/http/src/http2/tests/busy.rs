//! A port whose application's runtime is blocked.

use std::net::SocketAddr;
use std::sync::{Arc, Barrier};
use std::thread;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::routing::get;
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raft_core::id::ClusterId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::{Client, DEADLINE, HOUR, body_of, mount};
use crate::socket::Stream;
use crate::{Credentials, HttpLimits, HttpServer};
use raft_admin::certs::{make, section};

struct Application {
    address: SocketAddr,
    tls: Option<Arc<Credentials>>,
    /// A handler of `/block` passes it twice, and then names its thread.
    barrier: Arc<Barrier>,
    _stop: oneshot::Sender<()>,
}

impl Application {
    /// It has one thread.
    async fn start(tls: Option<Arc<Credentials>>, connections_max: usize) -> Self {
        let barrier = Arc::new(Barrier::new(2));
        let passed = Arc::clone(&barrier);
        let block = get(async move || {
            passed.wait();
            passed.wait();
            thread::current().name().unwrap().to_owned()
        });
        let limits = HttpLimits {
            connections_max,
            handshake_timeout: HOUR,
            ..HttpLimits::default()
        };

        let (stop, told) = oneshot::channel();
        let (publish, address) = oneshot::channel();
        let credentials = tls.clone();
        let serve = async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            publish.send(listener.local_addr().unwrap()).unwrap();

            let (peers, _mounted) = mount();
            let mut server = HttpServer::new(listener).limits(limits).peers(peers);
            if let Some(credentials) = credentials {
                server = server.tls(credentials);
            }

            let routes = Router::new().route("/block", block);
            server.serve(routes, async { drop(told.await) }).await;
        };

        let thread = thread::Builder::new().name("application".to_owned());
        let run = || {
            let runtime = Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(Box::pin(serve));
        };
        thread.spawn(run).unwrap();

        Self {
            address: address.await.unwrap(),
            tls,
            barrier,
            _stop: stop,
        }
    }

    async fn open(&self, protocol: &str) -> Box<dyn Stream> {
        let stream = TcpStream::connect(self.address).await.unwrap();
        let Some(credentials) = &self.tls else {
            return Box::new(stream);
        };

        let mut config = credentials.https_client(ClusterId::from_name("orders"));
        config.alpn_protocols = vec![protocol.into()];
        let connector = TlsConnector::from(Arc::new(config));
        let secured = connector.connect(self.address.ip().into(), stream);
        Box::new(timeout(DEADLINE, secured).await.unwrap().unwrap())
    }

    async fn connect(&self) -> Client {
        let stream = TokioIo::new(self.open("h2").await);
        let (requests, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
        Client {
            requests,
            connection: tokio::spawn(connection),
        }
    }

    async fn ask(&self, path: &str) -> Box<dyn Stream> {
        let mut stream = self.open("http/1.1").await;
        let request = format!("GET {path} HTTP/1.0\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn pass_barrier(&self) {
        let barrier = Arc::clone(&self.barrier);
        spawn_blocking(move || barrier.wait()).await.unwrap();
    }
}

async fn assert_peer_is_heard(client: &mut Client) {
    let request = Request::post("http://acme.test/lane?echo").body(Body::from("vote"));
    let response = timeout(DEADLINE, client.requests.send_request(request.unwrap()));
    let body = Body::new(response.await.unwrap().unwrap().into_body());
    assert_eq!(to_bytes(body, 9).await.unwrap(), "vote");
}

#[tokio::test]
async fn peers_are_heard_and_can_connect_while_a_handler_blocks_the_application() {
    let slot = tempfile::tempdir().unwrap();
    make("orders", &[1], slot.path(), 30).unwrap();
    let credentials = Credentials::load(section(slot.path(), 1)).unwrap();

    for tls in [None, Some(credentials)] {
        let application = Application::start(tls, 10).await;
        let mut proxy = application.connect().await;
        let blocked = proxy.send("/block", "text/plain");
        application.pass_barrier().await;

        assert_peer_is_heard(&mut proxy).await;
        assert_peer_is_heard(&mut application.connect().await).await;

        application.pass_barrier().await;
        assert_eq!(body_of(blocked.await).await.unwrap(), "application");

        let mut client = application.ask("/block").await;
        application.pass_barrier().await;
        application.pass_barrier().await;

        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("application"), "{response}");
    }
}

#[tokio::test]
async fn a_peer_passes_the_clients_that_wait_for_a_blocked_application() {
    let application = Application::start(None, 1).await;
    let _blocked = application.ask("/block").await;
    application.pass_barrier().await;

    let mut crowd = Vec::new();
    for _ in 0..100 {
        crowd.push(application.ask("/").await);
    }

    // The peer is accepted last, so that no overflow can evict it.
    assert_peer_is_heard(&mut application.connect().await).await;
    application.pass_barrier().await;
}
