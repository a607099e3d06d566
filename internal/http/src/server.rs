//! The HTTP server: accepts connections, detects TLS and the HTTP version, and hands each
//! connection to `http1` or `http2`. It also shuts down gracefully.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures_util::FutureExt as _;
use raft_base::erased::boxed;
use raft_transport_stream::CredentialExpiry;
use raft_transport_stream::tls::Credentials;
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::capacity::ConnectionSlot;
use super::connector::ALPN_HTTP2;
#[cfg(feature = "http2")]
use super::http2;
use super::limits::HttpLimits;
use super::local::TokenOffer;
use super::peers::PeerRoute;
use super::port_runtime::{self, PortRuntime};
use super::server_state::{Client, ServerAddress, ServerState, ServerTls};
use super::socket::{self, Socket};
use super::trusted::WhileTrusted;

/// Serves an axum [`Router`]. The module `raft_admin::http` has an example.
#[derive(Debug)]
pub struct HttpServer {
    listener: TcpListener,
    offer: TokenOffer,
    peers: PeerRoute,
    tls: Option<ServerTls>,
    limits: watch::Receiver<HttpLimits>,
}

/// The rest of a connection after its protocol is known.
enum Next {
    Close,
    Http1(Box<dyn Socket>, Box<Client>),
    #[cfg(feature = "http2")]
    Http2(Box<dyn Socket>, Box<Client>),
}

/// The first byte of a TLS record that begins a handshake.
const HANDSHAKE: u8 = 22;
/// The pause after the system has refused to accept a connection, most likely because it has no
/// file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The connections that can wait to be accepted. Tokio's 128 are too few for a pool that connects
/// at once: the system drops the further attempts, and their clients repeat them only after a
/// second. A longer queue would only make probes wait in an overload.
const BACKLOG: u16 = 1024;
/// The time for the frames by which clients and peers learn that their calls have ended.
const LAST_FRAMES_WITHIN: Duration = Duration::from_millis(250);

impl HttpServer {
    /// Serves plain HTTP on this listener, with the default limits. The listener gets a backlog of
    /// 1,024 connections, as far as the system allows.
    pub fn new(listener: TcpListener) -> Self {
        // If this fails, the listener keeps its backlog.
        let _ = SockRef::from(&listener).listen(BACKLOG.into());

        Self {
            offer: TokenOffer::of_listener(&listener),
            listener,
            peers: PeerRoute::default(),
            tls: None,
            limits: watch::channel(HttpLimits::default()).1,
        }
    }

    /// Serves HTTPS with these certificates, and nothing in plain text.
    #[must_use]
    pub fn tls(mut self, credentials: Arc<Credentials>) -> Self {
        self.tls = Some(ServerTls {
            credentials,
            takes_plain_text: false,
        });
        self
    }

    /// Serves HTTPS and plain HTTP on the one port, as each client chooses. With a
    /// [secret](super::TlsConfig::from_secret_file), the nodes and `raftctl` then use mTLS, while
    /// the application's clients need no change.
    #[must_use]
    pub fn tls_or_plain_text(mut self, credentials: Arc<Credentials>) -> Self {
        self.tls = Some(ServerTls {
            credentials,
            takes_plain_text: true,
        });
        self
    }

    /// Replaces the limits.
    #[must_use]
    pub fn limits(self, limits: HttpLimits) -> Self {
        self.current_limits(watch::channel(limits).1)
    }

    /// Takes the limits from this channel, so that they can change while the server runs. An open
    /// connection keeps the timeouts with which it began.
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

    /// Serves until `stop` is ready, and closes the port. Running requests then have the
    /// [`HttpLimits::stop_timeout`] to finish. If the future is dropped, all connections are closed
    /// at once.
    pub async fn serve(mut self, router: Router, stop: impl Future<Output = ()>) {
        let port = self.start_port_runtime();
        let tls = self.tls.as_ref().map(|tls| Arc::clone(&tls.credentials));
        let peers = self.peers.clone();
        let shared = ServerState::new(router, self.peers, self.tls, self.limits, port.is_some());

        let (tell, told) = oneshot::channel();
        let listens = listen(self.listener, self.offer, shared, told);
        let listens = match &port {
            Some(port) => port
                .handle
                .spawn(listens)
                .map(Result::unwrap_or_default)
                .boxed(),
            None => listens.boxed(),
        };

        let stops = async {
            tokio::select! {
                () = stop => {}
                () = follow_files(tls) => {}
            }
            peers.prepare_close().await;
            drop(tell);
        };
        let ((), of_peers) = tokio::join!(stops, listens);

        peers.keep_serving(|closing| async move {
            closing.cancelled().await;
            finish(of_peers, LAST_FRAMES_WITHIN).await;
            drop(port);
        });
    }

    /// `None` if the port stays on the application's runtime.
    fn start_port_runtime(&mut self) -> Option<PortRuntime> {
        if !self.peers.is_used() {
            return None;
        }

        let started = PortRuntime::take_over(&mut self.listener);
        if let Err(error) = &started {
            tracing::warn!(%error, "cannot start the threads of the HTTP port, so busy handlers can delay Raft");
        }
        started.ok()
    }
}

/// Reloads the certificates whenever their files change. Never returns.
async fn follow_files(tls: Option<Arc<Credentials>>) {
    match tls {
        Some(credentials) => credentials.follow_files().await,
        None => std::future::pending().await,
    }
}

/// Serves until the sender of `stop` is dropped, and lets the running requests finish. Returns the
/// connections that are left.
async fn listen(
    listener: TcpListener,
    offer: TokenOffer,
    shared: Arc<ServerState>,
    stop: oneshot::Receiver<()>,
) -> JoinSet<()> {
    let mut open = JoinSet::new();
    let mut offering = offer.serve().boxed();
    tokio::select! {
        () = accept_until(stop, &listener, &shared, &mut open) => {}
        never = &mut offering => match never {},
    }

    // Clients move to a different node only if this one refuses their connections.
    for (stream, address) in close(listener) {
        shared.serve(stream, address, shared.capacity.enter(), &mut open);
    }
    drop(offering);
    shared.stopping.send_replace(true);

    let within = shared.limits.borrow().stop_timeout.0;
    let _ = timeout(within, shared.capacity.emptied()).await;
    shared.overdue.cancel();
    let _ = timeout(LAST_FRAMES_WITHIN, shared.capacity.emptied()).await;
    open
}

async fn accept_until(
    mut stop: oneshot::Receiver<()>,
    listener: &TcpListener,
    shared: &Arc<ServerState>,
    open: &mut JoinSet<()>,
) {
    loop {
        let (stream, address) = tokio::select! {
            biased;
            _ = &mut stop => break,
            Some(_) = open.join_next() => continue,
            accepted = accept(listener) => accepted,
        };

        tokio::select! {
            biased;
            slot = shared.capacity.make_room(shared.has_port_runtime) => {
                shared.serve(stream, address, slot, open);
            }
            _ = &mut stop => {
                shared.serve(stream, address, shared.capacity.enter(), open);
                break;
            }
        }
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
            }
        }
        sleep(ACCEPT_PAUSE).await;
    }
}

/// Closes the port, and returns the clients that have connected already.
fn close(listener: TcpListener) -> Vec<(TcpStream, SocketAddr)> {
    // Tokio may not have learnt of the latest ones.
    let Ok(listener) = listener.into_std() else {
        return Vec::new();
    };

    let next = || {
        let (stream, address) = listener.accept().ok()?;
        stream.set_nonblocking(true).ok()?;
        Some((TcpStream::from_std(stream).ok()?, address))
    };

    // The bound lets a stop end while more keep arriving.
    std::iter::from_fn(next)
        .take(2 * usize::from(BACKLOG))
        .collect()
}

/// Aborts the connections that have not ended `within` this time.
async fn finish(mut open: JoinSet<()>, within: Duration) {
    let ended = async { while open.join_next().await.is_some() {} };
    let _ = timeout(within, ended).await;
}

impl ServerState {
    fn serve(
        self: &Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        slot: ConnectionSlot,
        open: &mut JoinSet<()>,
    ) {
        let shared = Arc::clone(self);
        open.spawn(boxed(async move {
            if let Err(error) = shared.connected(stream, address, slot).await {
                tracing::debug!(%address, %error, "an HTTP connection failed");
            }
        }));
    }

    async fn connected(
        self: Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        slot: ConnectionSlot,
    ) -> io::Result<()> {
        let next = tokio::select! {
            biased;
            never = slot.maintain() => match never {},
            next = self.negotiate(stream, address, &slot) => next?,
        };

        match next {
            Next::Close => Ok(()),
            // It only gets a rejection.
            Next::Http1(stream, client) if slot.is_surplus() => {
                Box::pin(self.converse(stream, &client, &slot)).await
            }
            Next::Http1(stream, client) => self.serve_http1(stream, *client, slot).await,
            #[cfg(feature = "http2")]
            Next::Http2(stream, client) => {
                Box::pin(http2::serve(&self, stream, *client, slot)).await
            }
        }
    }

    /// Finds out which protocol the client speaks.
    async fn negotiate(
        &self,
        mut stream: TcpStream,
        address: SocketAddr,
        slot: &ConnectionSlot,
    ) -> io::Result<Next> {
        socket::prepare(&stream, self.limits.borrow().unread_timeout.0)?;
        let mut client = Client {
            address,
            connected_to: ServerAddress(stream.local_addr()?),
            certificate: None,
            renewals: CredentialExpiry::never(),
        };

        let credentials = tokio::select! {
            biased;
            credentials = self.credentials_for(&stream) => credentials?,
            () = self.gives_up_on(slot) => return Ok(Next::Close),
        };
        let Some(credentials) = credentials else {
            #[cfg(feature = "http2")]
            tokio::select! {
                biased;
                is_http2 = http2::has_preface(&stream) => if is_http2? {
                    return Ok(Next::Http2(Box::new(stream), Box::new(client)));
                },
                () = self.gives_up_on(slot) => return Ok(Next::Close),
            }
            self.prepare_http1(&mut stream, slot)?;
            return Ok(Next::Http1(Box::new(stream), Box::new(client)));
        };

        client.renewals = credentials.renewals();
        let within = self.limits.borrow().handshake_timeout.0;
        let secured = tokio::select! {
            biased;
            secured = timeout(within, secure(stream, credentials)) => secured,
            () = slot.must_give_way() => return Ok(Next::Close),
            () = self.overdue.cancelled() => return Ok(Next::Close),
        };
        let Some(mut stream) = secured.map_err(|_| io::ErrorKind::TimedOut)?? else {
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
            return Ok(Next::Http2(Box::new(stream), Box::new(client)));
        }

        self.prepare_http1(stream.get_mut().0, slot)?;
        let stream = WhileTrusted::new(stream, distrusted);
        Ok(Next::Http1(Box::new(stream), Box::new(client)))
    }

    /// `None` if the connection stays in plain text.
    async fn credentials_for(&self, stream: &TcpStream) -> io::Result<Option<&Arc<Credentials>>> {
        let Some(tls) = &self.tls else {
            return Ok(None);
        };

        let mut first = [0];
        if tls.takes_plain_text {
            stream.peek(&mut first).await?;
        }
        Ok((!tls.takes_plain_text || first == [HANDSHAKE]).then_some(&tls.credentials))
    }

    fn prepare_http1(&self, stream: &mut TcpStream, slot: &ConnectionSlot) -> io::Result<()> {
        if self.has_port_runtime && !slot.is_surplus() {
            port_runtime::move_to(&self.application, stream)?;
        }
        Ok(())
    }
}

/// The stream after the handshake. `None` if the client speaks plain HTTP; it is told so.
async fn secure(
    mut stream: TcpStream,
    credentials: &Credentials,
) -> io::Result<Option<tokio_rustls::server::TlsStream<TcpStream>>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 1 && first != [HANDSHAKE] {
        stream.write_all(PLAIN_TEXT_REJECTION).await?;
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

const PLAIN_TEXT_REJECTION: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\n\
    connection: close\r\ncontent-length: 36\r\n\r\nuse https:// here, and not http://\r\n";
