//! Accepts connections and serves requests.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, FromRequestParts, Request};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use raft_transport_stream::tls::{ClientCertificate, Credentials};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::body::respond;
use super::buffers::Budget;
use super::capacity::{self, Caller, Capacity, FIRST_REQUEST_WITHIN, Full, Place};
use super::limits::HttpLimits;
use super::socket::{self, WriteLimit};
use super::streams::Streams;
use super::trusted::WhileTrusted;

/// Serves an axum [`Router`]. See the [module](super) for an example.
#[derive(Debug)]
pub struct HttpServer {
    listener: TcpListener,
    tls: Option<Arc<Credentials>>,
    limits: watch::Receiver<HttpLimits>,
}

/// The part of the server that all connections share.
struct Shared {
    router: Router,
    budget: Arc<Budget>,
    tls: Option<Arc<Credentials>>,
    limits: watch::Receiver<HttpLimits>,
    capacity: Arc<Capacity>,
    /// Whether the server is stopping.
    stopping: watch::Sender<bool>,
    streams: Streams,
}

/// Counts the open connections of the server. A handler gets this as an argument.
#[derive(Clone, Debug, Default)]
pub struct OpenConnections(Weak<Shared>);

impl OpenConnections {
    /// The current number. `None` if the server has ended, or is of another kind.
    pub fn count(&self) -> Option<u64> {
        // The server holds one itself, and each connection holds one.
        let holders = self.0.strong_count();
        holders.checked_sub(1).map(|open| open as u64)
    }
}

impl<S: Sync> FromRequestParts<S> for OpenConnections {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let connections = parts.extensions.get::<Self>();
        Ok(connections.cloned().unwrap_or_default())
    }
}

/// The first byte of a TLS record that begins a handshake.
const HANDSHAKE: u8 = 22;
/// The pause after the system has refused to accept a connection, most likely because it has no file
/// descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

impl HttpServer {
    /// Serves plain HTTP on this listener, with the default limits.
    pub fn new(listener: TcpListener) -> Self {
        Self {
            listener,
            tls: None,
            limits: watch::channel(HttpLimits::default()).1,
        }
    }

    /// Serves HTTPS with these certificates, and nothing in plain text.
    #[must_use]
    pub fn tls(mut self, credentials: Arc<Credentials>) -> Self {
        self.tls = Some(credentials);
        self
    }

    /// Replaces the limits.
    #[must_use]
    pub fn limits(self, limits: HttpLimits) -> Self {
        self.current_limits(watch::channel(limits).1)
    }

    /// Replaces the limits by the value of this channel, which may change while the server runs. A connection
    /// keeps the times with which it began.
    #[must_use]
    pub fn current_limits(mut self, limits: watch::Receiver<HttpLimits>) -> Self {
        self.limits = limits;
        self
    }

    /// Serves until `stop` is ready. Running requests then have the [`HttpLimits::stop_timeout`] to finish. If
    /// the future is dropped, all connections are closed at once.
    pub async fn serve(self, router: Router, stop: impl Future<Output = ()>) {
        let follow_files = async {
            match &self.tls {
                Some(credentials) => Arc::clone(credentials).follow_files().await,
                None => std::future::pending().await,
            }
        };

        let stopping = watch::Sender::new(false);
        let shared = Arc::new(Shared {
            // Without a state, axum would build a handler and its layers again for each request.
            router: router.with_state(()),
            budget: Budget::new(self.limits.clone()),
            tls: self.tls.clone(),
            capacity: Capacity::new(self.limits.clone()),
            streams: Streams::new(stopping.subscribe(), self.limits.clone()),
            stopping,
            limits: self.limits,
        });

        let mut open = JoinSet::new();
        tokio::select! {
            () = stop => {}
            () = follow_files => {}
            () = accept(&self.listener, &shared, &mut open) => {}
        }

        // Clients that have connected already get an answer.
        while let Some(Ok((stream, address))) = self.listener.accept().now_or_never() {
            shared.serve(stream, address, &mut open);
        }
        drop(self.listener);

        shared.stopping.send_replace(true);
        let finish = async { while open.join_next().await.is_some() {} };
        // The requests that are not finished by then are aborted.
        let within = shared.limits.borrow().stop_timeout.0;
        let _ = timeout(within, finish).await;
    }
}

async fn accept(listener: &TcpListener, shared: &Arc<Shared>, open: &mut JoinSet<()>) {
    loop {
        let accepted = tokio::select! {
            Some(_) = open.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        shared.capacity.make_room().await;
        shared.serve(stream, address, open);
    }
}

impl Shared {
    fn serve(self: &Arc<Self>, stream: TcpStream, address: SocketAddr, open: &mut JoinSet<()>) {
        let shared = Arc::clone(self);
        let place = self.capacity.enter();
        open.spawn(async move {
            let ended = tokio::select! {
                biased;
                never = place.move_up() => match never {},
                ended = shared.connected(stream, address, &place) => ended,
            };
            if let Err(error) = ended {
                tracing::debug!(%address, %error, "an HTTP connection failed");
            }
        });
    }

    async fn connected(
        self: &Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        place: &Place,
    ) -> io::Result<()> {
        socket::prepare(&stream)?;
        let Some(credentials) = &self.tls else {
            return self.converse(stream, address, None, place).await;
        };

        let within = self.limits.borrow().handshake_timeout.0;
        let secured = tokio::select! {
            biased;
            secured = timeout(within, secure(stream, credentials)) => secured,
            () = place.must_give_way() => return Ok(()),
        };
        let Some(stream) = secured.map_err(|_| io::ErrorKind::TimedOut)?? else {
            return Ok(());
        };
        let chain = stream.get_ref().1.peer_certificates();
        let certificate = credentials.client_certificate(chain);
        let distrusted = match chain {
            Some(chain) => Arc::clone(credentials)
                .client_distrusted(chain.to_vec())
                .boxed(),
            None => std::future::pending().boxed(),
        };
        let stream = WhileTrusted::new(stream, distrusted);
        self.converse(stream, address, certificate, place).await
    }

    /// Serves the requests of a connection, one after the other.
    async fn converse(
        self: &Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: SocketAddr,
        certificate: Option<ClientCertificate>,
        place: &Place,
    ) -> io::Result<()> {
        let limits = self.limits.borrow().clone();
        let stream = WriteLimit::new(stream, limits.unread_timeout.0);
        let connections = OpenConnections(Arc::downgrade(self));
        let reusable = reusable_for(limits.idle_timeout.0);

        let has_asked = Notify::new();
        let asks_for_upgrade = AtomicBool::new(false);
        let service = service_fn(|mut request: Request<Incoming>| {
            has_asked.notify_one();
            asks_for_upgrade.store(request.headers().contains_key(UPGRADE), Ordering::Relaxed);

            let extensions = request.extensions_mut();
            extensions.insert(connections.clone());
            extensions.insert(self.streams.clone());
            extensions.insert(ConnectInfo(address));
            if let Some(certificate) = &certificate {
                extensions.insert(certificate.clone());
            }

            let answered = self.answer(request, place, limits.idle_timeout.0);
            let reusable = reusable.clone();
            answered.map(|mut answer| {
                asks_for_upgrade.store(false, Ordering::Relaxed);
                answer.headers_mut().insert(KEEP_ALIVE, reusable);
                Ok::<_, Infallible>(answer)
            })
        });

        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            // Hyper's own buffers are outside `buffer_bytes_max`, and grow to 400 KiB each by default.
            .max_buf_size(128 << 10)
            .header_read_timeout(limits.idle_timeout.0)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let mut connection = pin!(connection);

        // The first request of a new client may be on its way.
        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended.map_err(io::Error::other),
            () = has_asked.notified() => {}
            () = place.must_give_way() => return Ok(()),
            () = self.stops().then(|()| sleep(FIRST_REQUEST_WITHIN)) => return Ok(()),
        }

        let must_make_room = async {
            self.capacity.crowded().await;
            // A shutdown would replace `Connection: upgrade` in the response.
            while asks_for_upgrade.load(Ordering::Relaxed) {
                sleep(FIRST_REQUEST_WITHIN).await;
            }
        };
        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended.map_err(io::Error::other),
            () = must_make_room => {}
            () = self.stops() => {}
        }

        // Ends now if there is no request, otherwise after the answer.
        connection.as_mut().graceful_shutdown();
        connection.await.map_err(io::Error::other)
    }

    async fn answer(
        &self,
        request: Request<Incoming>,
        place: &Place,
        idle_timeout: Duration,
    ) -> Response {
        let admitted = if place.is_regular() {
            Ok(())
        } else {
            Box::pin(place.admit(Caller::of(&request))).await
        };
        let router = match admitted {
            Ok(()) => self.router.clone(),
            Err(Full) => Router::new().fallback(capacity::reject),
        };

        let mut response = respond(router, request, self.budget.buffers(), idle_timeout).await;
        // Without notice, the client's next request could cross the closing of the connection.
        if self.capacity.is_crowded() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }

    async fn stops(&self) {
        let mut stopping = self.stopping.subscribe();
        // It cannot fail, because `self` has the sender.
        let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
    }
}

/// The header by which a client learns how long it can use an idle connection again.
pub(super) const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

fn reusable_for(idle_timeout: Duration) -> HeaderValue {
    let value = HeaderValue::try_from(format!("timeout={}", idle_timeout.as_secs()));
    value.unwrap_or(HeaderValue::from_static("timeout=0"))
}

/// The stream after the handshake. `None` if the client speaks plain HTTP; it is told so.
async fn secure(
    mut stream: TcpStream,
    credentials: &Credentials,
) -> io::Result<Option<tokio_rustls::server::TlsStream<TcpStream>>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 1 && first != [HANDSHAKE] {
        stream.write_all(PLAIN_TEXT_REFUSED).await?;
        return Ok(None);
    }
    let acceptor = TlsAcceptor::from(credentials.https_server());
    acceptor.accept(stream).await.map(Some)
}

const PLAIN_TEXT_REFUSED: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\n\
    connection: close\r\ncontent-length: 36\r\n\r\nuse https:// here, and not http://\r\n";
