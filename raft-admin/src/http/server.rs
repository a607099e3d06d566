//! Accepts connections and serves requests.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use raft_transport_stream::tls::Credentials;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::body::respond;
use super::capacity::{self, Caller, FIRST_REQUEST_WITHIN, Full, Place};
use super::connector::ALPN_HTTP2;
use super::limits::HttpLimits;
use super::peers::PeerRoute;
use super::shared::{Client, Shared};
use super::socket::{self, WriteLimit};
use super::trusted::WhileTrusted;
#[cfg(feature = "http2")]
use super::{connector::Stream, http2};
use crate::erased::boxed;

/// Serves an axum [`Router`]. See the [module](super) for an example.
#[derive(Debug)]
pub struct HttpServer {
    listener: TcpListener,
    peers: PeerRoute,
    tls: Option<Arc<Credentials>>,
    limits: watch::Receiver<HttpLimits>,
}

/// The rest of a connection after its protocol is known.
enum Next {
    Close,
    #[cfg(feature = "http2")]
    Http2(Box<dyn Stream>, Client),
}

/// The first byte of a TLS record that begins a handshake.
const HANDSHAKE: u8 = 22;
/// The pause after the system has refused to accept a connection, most likely because it has no file
/// descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The time for the frames by which a transport tells its peers that it has stopped in order.
const LAST_FRAMES_WITHIN: Duration = Duration::from_millis(250);

impl HttpServer {
    /// Serves plain HTTP on this listener, with the default limits.
    pub fn new(listener: TcpListener) -> Self {
        Self {
            listener,
            peers: PeerRoute::default(),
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

    /// Shares the port with a Raft transport.
    #[doc(hidden)]
    #[must_use]
    pub fn peers(mut self, route: PeerRoute) -> Self {
        self.peers = route;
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

        let shared = Shared::new(router, self.peers, self.tls.clone(), self.limits);
        let mut open = JoinSet::new();
        tokio::select! {
            () = stop => {}
            () = follow_files => {}
            () = accept(&self.listener, &shared, &mut open) => {}
        }

        Box::pin(drain(self.listener, shared, open)).await;
    }
}

/// Lets the running requests finish.
async fn drain(listener: TcpListener, shared: Arc<Shared>, mut open: JoinSet<()>) {
    // Clients that have connected already get an answer.
    while let Some(Ok((stream, address))) = listener.accept().now_or_never() {
        shared.serve(stream, address, &mut open);
    }

    let within = shared.limits.borrow().stop_timeout.0;
    if !shared.peers.is_mounted() {
        drop(listener);
        shared.stopping.send_replace(true);
        return finish(open, within).await;
    }

    // The requests need the peers, so the port stays open for those.
    let no_routes = Router::new().fallback(async || capacity::stopping());
    let for_peers = Shared::new(
        no_routes,
        shared.peers.clone(),
        shared.tls.clone(),
        shared.limits.clone(),
    );
    for_peers.stopping.send_replace(true);
    shared.stopping.send_replace(true);

    tokio::select! {
        _ = timeout(within, shared.capacity.emptied()) => {}
        () = accept(&listener, &for_peers, &mut open) => {} // It never ends.
    }
    shared.overdue.cancel();

    shared.peers.keep_serving(|closing| async move {
        closing
            .run_until_cancelled(accept(&listener, &for_peers, &mut open))
            .await;
        drop(listener);
        finish(open, LAST_FRAMES_WITHIN).await;
    });
}

/// Aborts the connections that have not ended `within` this time.
async fn finish(mut open: JoinSet<()>, within: Duration) {
    let ended = async { while open.join_next().await.is_some() {} };
    let _ = timeout(within, ended).await;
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
        open.spawn(boxed(async move {
            if let Err(error) = shared.connected(stream, address, place).await {
                tracing::debug!(%address, %error, "an HTTP connection failed");
            }
        }));
    }

    async fn connected(
        self: &Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        place: Place,
    ) -> io::Result<()> {
        let next = tokio::select! {
            biased;
            never = place.move_up() => match never {},
            next = self.negotiate(stream, address, &place) => next?,
        };

        match next {
            Next::Close => Ok(()),
            #[cfg(feature = "http2")]
            Next::Http2(stream, client) => {
                Box::pin(http2::serve(self, stream, client, place)).await
            }
        }
    }

    /// Finds out which protocol the client speaks, and serves it if that is HTTP/1.1.
    async fn negotiate(
        self: &Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        place: &Place,
    ) -> io::Result<Next> {
        socket::prepare(&stream)?;
        let mut client = Client {
            address,
            certificate: None,
        };

        let Some(credentials) = &self.tls else {
            #[cfg(feature = "http2")]
            tokio::select! {
                biased;
                is_http2 = http2::has_preface(&stream) => if is_http2? {
                    return Ok(Next::Http2(Box::new(stream), client));
                },
                () = self.gives_up_on(place) => return Ok(Next::Close),
            }
            self.converse(stream, &client, place).await?;
            return Ok(Next::Close);
        };

        let within = self.limits.borrow().handshake_timeout.0;
        let secured = tokio::select! {
            biased;
            secured = timeout(within, secure(stream, credentials)) => secured,
            () = place.must_give_way() => return Ok(Next::Close),
            () = self.overdue.cancelled() => return Ok(Next::Close),
        };
        let Some(stream) = secured.map_err(|_| io::ErrorKind::TimedOut)?? else {
            return Ok(Next::Close);
        };

        let chain = stream.get_ref().1.peer_certificates();
        client.certificate = credentials.client_certificate(chain);
        let distrusted = match chain {
            Some(chain) => Arc::clone(credentials)
                .client_distrusted(chain.to_vec())
                .boxed(),
            None => std::future::pending().boxed(),
        };

        #[cfg(feature = "http2")]
        if stream.get_ref().1.alpn_protocol() == Some(ALPN_HTTP2) {
            let stream = WhileTrusted::new(stream, distrusted);
            return Ok(Next::Http2(Box::new(stream), client));
        }
        self.converse(WhileTrusted::new(stream, distrusted), &client, place)
            .await?;
        Ok(Next::Close)
    }

    /// Serves the requests of a connection, one after the other.
    async fn converse(
        self: &Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        client: &Client,
        place: &Place,
    ) -> io::Result<()> {
        let limits = self.limits.borrow().clone();
        let stream = WriteLimit::new(stream, limits.unread_timeout.0);
        let reusable = reusable_for(limits.idle_timeout.0);

        let has_asked = Notify::new();
        let asks_for_upgrade = AtomicBool::new(false);
        let service = service_fn(|mut request: Request<Incoming>| {
            has_asked.notify_one();
            asks_for_upgrade.store(request.headers().contains_key(UPGRADE), Ordering::Relaxed);

            self.describe(&mut request, client);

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
            () = self.gives_up_on(place) => return Ok(()),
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
        let ended = self.overdue.run_until_cancelled(connection).await;
        ended.unwrap_or(Ok(())).map_err(io::Error::other)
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
            Err(Full) => Router::new().fallback(async || capacity::full()),
        };

        let mut response = respond(router, request, self.budget.buffers(), idle_timeout).await;
        // Without notice, the client's next request could cross the closing of the connection.
        if self.capacity.is_crowded() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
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

    let mut config = credentials.https_server();
    if cfg!(feature = "http2") {
        Arc::make_mut(&mut config)
            .alpn_protocols
            .insert(0, ALPN_HTTP2.to_vec());
    }
    TlsAcceptor::from(config).accept(stream).await.map(Some)
}

const PLAIN_TEXT_REFUSED: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\n\
    connection: close\r\ncontent-length: 36\r\n\r\nuse https:// here, and not http://\r\n";
