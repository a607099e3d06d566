//! The state that all connections of a server share, and the request extensions through which
//! handlers see it.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use axum::Router;
use axum::extract::{ConnectInfo, FromRequestParts, Request};
use axum::http::Extensions;
use axum::http::request::Parts;
use futures_util::FutureExt as _;
use raft_transport_stream::CredentialExpiry;
use raft_transport_stream::tls::{ClientCertificate, Credentials};
use tokio::runtime::Handle;
#[cfg(feature = "http2")]
use tokio::sync::Semaphore;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::buffers::Budget;
use super::capacity::{Capacity, ConnectionSlot, FIRST_REQUEST_WITHIN};
use super::limits::HttpLimits;
use super::peers::PeerRoute;
use super::streams::{StreamCounts, Streams};

pub(crate) struct ServerState {
    pub(crate) router: Router,
    /// The runtime of the handlers.
    pub(crate) application: Handle,
    /// Whether connections begin on a [runtime of the port](super::port_runtime).
    pub(crate) has_port_runtime: bool,
    #[cfg_attr(
        not(feature = "http2"),
        expect(dead_code, reason = "peers connect only by HTTP/2")
    )]
    pub(crate) peers: PeerRoute,
    pub(crate) budget: Arc<Budget>,
    pub(crate) tls: Option<ServerTls>,
    pub(crate) limits: watch::Receiver<HttpLimits>,
    pub(crate) capacity: Arc<Capacity>,
    /// Bounds the HTTP/2 streams that have no slot, and are being rejected or discarded.
    #[cfg(feature = "http2")]
    pub(crate) rejections: Arc<Semaphore>,
    /// Lets one HTTP/2 connection with rejected requests be read at a time.
    #[cfg(feature = "http2")]
    pub(crate) backlog_permits: Arc<Semaphore>,
    /// Whether the server is stopping.
    pub(crate) stopping: watch::Sender<bool>,
    /// Aborts the requests that have not finished within `stop_timeout`.
    pub(crate) overdue: CancellationToken,
    streams: Streams,
    /// Empty. Each request begins with a clone.
    extensions: Extensions,
}

#[derive(Debug)]
pub(crate) struct ServerTls {
    pub(crate) credentials: Arc<Credentials>,
    /// Whether a client may do without TLS.
    pub(crate) takes_plain_text: bool,
}

/// A request extension: the server accepts the cluster's secret, and the client has not
/// authenticated.
#[derive(Clone, Copy)]
pub(crate) struct TakesSecret;

/// An extension of a request: the address to which its client has connected.
#[derive(Clone, Copy, Debug)]
pub struct ServerAddress(pub(crate) SocketAddr);

impl From<SocketAddr> for ServerAddress {
    fn from(address: SocketAddr) -> Self {
        Self(address)
    }
}

impl From<ServerAddress> for SocketAddr {
    fn from(ServerAddress(address): ServerAddress) -> Self {
        address
    }
}

/// The other end of a connection.
pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    pub(crate) connected_to: ServerAddress,
    pub(crate) certificate: Option<ClientCertificate>,
    pub(crate) renewals: CredentialExpiry,
}

impl Client {
    /// Whether the client is a node, and this server's certificate was replaced since it connected.
    /// That node would cut the connection once it stops trusting the old certificate.
    pub(crate) fn must_reconnect(&self) -> bool {
        let certificate = self.certificate.as_ref();
        certificate.is_some_and(|shown| shown.node.is_some()) && self.renewals.is_old()
    }
}

#[cfg(feature = "http2")]
const REJECTIONS_MAX: usize = 4096;

impl ServerState {
    pub(crate) fn new(
        router: Router,
        peers: PeerRoute,
        tls: Option<ServerTls>,
        limits: watch::Receiver<HttpLimits>,
        has_port_runtime: bool,
    ) -> Arc<Self> {
        let stopping = watch::Sender::new(false);
        Arc::new(Self {
            // Without a state, axum would build a handler and its layers again for each request.
            router: router.with_state(()),
            application: Handle::current(),
            has_port_runtime,
            peers,
            budget: Budget::new(limits.clone()),
            tls,
            capacity: Capacity::new(limits.clone()),
            #[cfg(feature = "http2")]
            rejections: Arc::new(Semaphore::new(REJECTIONS_MAX)),
            #[cfg(feature = "http2")]
            backlog_permits: Arc::new(Semaphore::new(1)),
            streams: Streams::new(stopping.subscribe(), limits.clone()),
            extensions: roomy_extensions(),
            stopping,
            overdue: CancellationToken::new(),
            limits,
        })
    }

    /// Adds the extensions that handlers find in each request.
    pub(crate) fn describe<B>(self: &Arc<Self>, request: &mut Request<B>, client: &Client) {
        let extensions = request.extensions_mut();
        let of_protocol = std::mem::replace(extensions, self.extensions.clone());
        extensions.extend(of_protocol);

        extensions.insert(OpenConnections(Arc::downgrade(self)));
        extensions.insert(self.streams.clone());
        extensions.insert(ConnectInfo(client.address));
        extensions.insert(client.connected_to);
        if let Some(certificate) = &client.certificate {
            extensions.insert(certificate.clone());
        } else if self
            .tls
            .as_ref()
            .is_some_and(|tls| tls.credentials.has_secret())
        {
            extensions.insert(TakesSecret);
        }
    }

    pub(crate) async fn stops(&self) {
        let mut stopping = self.stopping.subscribe();
        // It cannot fail, because `self` has the sender.
        let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
    }

    /// Waits until a connection that has sent no request yet is to be closed.
    pub(crate) async fn gives_up_on(&self, slot: &ConnectionSlot) {
        let idle_timeout = self.limits.borrow().idle_timeout.0;
        tokio::select! {
            () = slot.must_give_way() => {}
            () = self.stops().then(|()| sleep(FIRST_REQUEST_WITHIN)) => {}
            () = sleep(idle_timeout) => {}
        }
    }
}

/// An empty map with room for the extensions of the server, of axum and of the guard. A new one
/// would grow twice in each request.
fn roomy_extensions() -> Extensions {
    // It has no `with_capacity`, but it keeps the room that it once needed, and so do its clones.
    // The eighth type makes room for 14.
    let mut extensions = Extensions::new();
    extensions.insert([(); 1]);
    extensions.insert([(); 2]);
    extensions.insert([(); 3]);
    extensions.insert([(); 4]);
    extensions.insert([(); 5]);
    extensions.insert([(); 6]);
    extensions.insert([(); 7]);
    extensions.insert([(); 8]);
    extensions.clear();
    extensions
}

/// An extractor that counts the open connections of the server.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct OpenConnections(Weak<ServerState>);

impl OpenConnections {
    /// The current number. `None` if the server has ended, or is not an
    /// [`HttpServer`](crate::HttpServer).
    pub fn count(&self) -> Option<u64> {
        // The server holds one itself, and each connection holds one.
        let holders = self.0.strong_count();
        holders.checked_sub(1).map(|open| open as u64)
    }

    /// `None` if the server has ended, or is of a different kind.
    #[doc(hidden)]
    pub fn streams(&self) -> Option<StreamCounts> {
        Some(self.0.upgrade()?.streams.counts())
    }
}

impl<S: Sync> FromRequestParts<S> for OpenConnections {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let connections = parts.extensions.get::<Self>();
        Ok(connections.cloned().unwrap_or_default())
    }
}
