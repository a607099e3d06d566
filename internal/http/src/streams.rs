//! Limits long-lived responses, such as event streams. Each holds a connection indefinitely, so
//! without a limit they could crowd out all other requests.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::limits::HttpLimits;

/// An extractor for handlers of long-lived responses, such as event streams. Call
/// [`begin`](Self::begin) for each stream. Unless the server is an
/// [`HttpServer`](crate::HttpServer), streams have no limit, and do not learn that the server
/// stops.
///
/// The server counts a streaming gRPC call by itself.
#[derive(Clone, Debug, Default)]
pub struct Streams {
    server: Option<Arc<Server>>,
    /// Set for a gRPC call, which counts once, although its two bodies and its handler each begin a
    /// stream.
    of_call: Option<Arc<Mutex<Weak<StreamPermit>>>>,
}

#[derive(Debug)]
struct Server {
    stopping: watch::Receiver<bool>,
    limits: watch::Receiver<HttpLimits>,
    /// The number of open streams.
    open: AtomicUsize,
    rejected: AtomicU64,
}

/// An open stream. Its handler keeps this until the response has ended.
#[derive(Debug)]
pub struct OpenStream(Option<Arc<StreamPermit>>);

/// Counts as one open stream.
#[derive(Debug)]
struct StreamPermit(Arc<Server>);

/// The figures for the metrics.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct StreamCounts {
    /// The number of streams that are open now.
    pub open: u64,
    /// The number of streams that were rejected since the start.
    pub rejected: u64,
}

/// The server has reached its limit of open streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node has reached its limit of open streams: use a different node, or raise connections_max"
)]
pub struct TooManyStreams;

impl Streams {
    pub(crate) fn new(
        stopping: watch::Receiver<bool>,
        limits: watch::Receiver<HttpLimits>,
    ) -> Self {
        let server = Server {
            stopping,
            limits,
            open: AtomicUsize::new(0),
            rejected: AtomicU64::new(0),
        };
        Self {
            server: Some(Arc::new(server)),
            of_call: None,
        }
    }

    /// A handle whose streams count as one.
    #[cfg(feature = "http2")]
    pub(crate) fn for_call(&self) -> Self {
        Self {
            server: self.server.clone(),
            of_call: Some(Arc::default()),
        }
    }

    pub(crate) fn counts(&self) -> StreamCounts {
        let counts = self.server.as_ref().map(|server| StreamCounts {
            open: server.open.load(Ordering::Relaxed) as u64,
            rejected: server.rejected.load(Ordering::Relaxed),
        });
        counts.unwrap_or_default()
    }

    /// Begins a stream. Streams may use three quarters of the server's connections. The others
    /// remain for requests that end, such as those of operators and of health checks.
    ///
    /// # Errors
    /// [`TooManyStreams`].
    pub fn begin(&self) -> Result<OpenStream, TooManyStreams> {
        let Some(server) = &self.server else {
            return Ok(OpenStream(None));
        };
        let Some(of_call) = &self.of_call else {
            return Ok(OpenStream(Some(server.take_permit()?)));
        };

        let mut of_call = of_call.lock();
        let permit = of_call.upgrade().map_or_else(|| server.take_permit(), Ok)?;
        *of_call = Arc::downgrade(&permit);
        Ok(OpenStream(Some(permit)))
    }
}

impl Server {
    fn take_permit(self: &Arc<Self>) -> Result<Arc<StreamPermit>, TooManyStreams> {
        let others = self.open.fetch_add(1, Ordering::Relaxed);
        let permit = StreamPermit(Arc::clone(self));

        let max = self.limits.borrow().connections_max * 3 / 4;
        if others >= max.max(1) {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return Err(TooManyStreams);
        }
        Ok(Arc::new(permit))
    }
}

impl OpenStream {
    /// Waits until the server stops. The stream should end then.
    pub async fn server_stops(&self) {
        match &self.0 {
            // Fails if the server has ended.
            Some(permit) => {
                let mut stopping = permit.0.stopping.clone();
                let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
            }
            None => std::future::pending().await,
        }
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<S: Sync> FromRequestParts<S> for Streams {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let streams = parts.extensions.get::<Self>();
        Ok(streams.cloned().unwrap_or_default())
    }
}
