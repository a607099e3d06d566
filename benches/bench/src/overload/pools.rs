//! The connections to one server.
//!
//! The writes stand for independent clients, so none waits for a different one: if all connections are taken, it opens a
//! further one. A queue here would spend the deadlines before the server could reject anything.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use h2::Reason;
use hyper::{Request, StatusCode};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::schedule::DEADLINE;
use super::timeline::Outcome;
use crate::service::http2::Reply;
use crate::service::{http, http2};

pub(super) struct Http1Pool {
    address: SocketAddr,
    idle: Mutex<Vec<http::Connection>>,
}

pub(super) struct Http2Pool {
    address: SocketAddr,
    /// Each request holds a further reference to its connection.
    connections: Mutex<Vec<Arc<Shared>>>,
}

/// An HTTP/2 connection, which its first request opens.
struct Shared {
    /// Holds `None` if opening has failed.
    connection: OnceCell<Option<http2::Connection>>,
    has_ended: AtomicBool,
    last_response: Mutex<Instant>,
}

/// The default limit of a service. etcd has none, and gets as many connections for the same number of requests.
const STREAMS_MAX: usize = 1_000;
/// A connection without a response for this long gets no further requests. If the server reads nothing, they and their
/// resets would pile up in the client.
const SILENCE_MAX: Duration = DEADLINE;

impl Http1Pool {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            idle: Mutex::default(),
        }
    }

    /// `None` if the connection fails. Dropping the future closes the connection.
    pub(super) async fn put(&self, path: &str, body: &str) -> Option<StatusCode> {
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => http::Connection::open(self.address).await.ok()?,
        };

        let response = connection.send("PUT", path, body.to_owned()).await.ok()?;
        self.idle.lock().push(connection);
        Some(response.status())
    }

    fn take_idle(&self) -> Option<http::Connection> {
        let mut idle = self.idle.lock();
        std::iter::from_fn(|| idle.pop()).find(|connection| !connection.is_closed())
    }
}

impl Http2Pool {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            connections: Mutex::default(),
        }
    }

    /// Fails with the outcome of a request that gets no response. Dropping the future resets the stream.
    pub(super) async fn send(&self, request: Request<()>, body: Bytes) -> Result<Reply, Outcome> {
        let shared = self.with_room();
        // Boxed, because every waiting write would carry this large future.
        let open = || Box::pin(async { http2::Connection::open(self.address).await.ok() });
        let Some(connection) = shared.connection.get_or_init(open).await else {
            shared.has_ended.store(true, Ordering::Relaxed);
            return Err(Outcome::Failed);
        };

        let error = match connection.send(request, body).await {
            Ok(reply) => {
                *shared.last_response.lock() = Instant::now();
                return Ok(reply);
            }
            Err(error) => error,
        };
        if !error.is_reset() {
            shared.has_ended.store(true, Ordering::Relaxed);
        }

        // In both ways, a server says that it has not processed the request.
        let is_after_last = error.is_go_away() && error.reason() == Some(Reason::NO_ERROR);
        if is_after_last || error.reason() == Some(Reason::REFUSED_STREAM) {
            return Err(Outcome::Rejected);
        }
        Err(Outcome::Failed)
    }

    /// The oldest connection with room for a request, or else a new one.
    fn with_room(&self) -> Arc<Shared> {
        let now = Instant::now();
        let mut connections = self.connections.lock();
        let found = connections
            .iter()
            .find(|shared| shared.has_room(Arc::strong_count(shared) - 1) && shared.works(now));
        if let Some(shared) = found {
            return Arc::clone(shared);
        }

        connections.retain(|shared| shared.works(now));
        let shared = Arc::new(Shared {
            connection: OnceCell::new(),
            has_ended: AtomicBool::new(false),
            last_response: Mutex::new(now),
        });
        connections.push(Arc::clone(&shared));
        shared
    }
}

impl Shared {
    fn has_room(&self, requests: usize) -> bool {
        let opened = self.connection.get().and_then(Option::as_ref);
        requests < STREAMS_MAX && opened.is_none_or(|opened| requests < opened.streams_max())
    }

    fn works(&self, now: Instant) -> bool {
        !self.has_ended.load(Ordering::Relaxed) && now < *self.last_response.lock() + SILENCE_MAX
    }
}
