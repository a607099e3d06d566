//! Answers that have no end, such as streams of events.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tokio::sync::watch;

use super::limits::HttpLimits;

/// The endless responses of a server, such as event streams. A handler gets this as an argument, and
/// [begins](Self::begin) a stream with it. On a server of another kind, streams have no limit, and do not learn that
/// the server stops.
#[derive(Clone, Debug, Default)]
pub struct Streams(Option<Arc<Server>>);

#[derive(Debug)]
struct Server {
    stopping: watch::Receiver<bool>,
    limits: watch::Receiver<HttpLimits>,
    /// The number of open streams.
    open: AtomicUsize,
}

/// An open stream. Its handler keeps this until the response has ended.
#[derive(Debug)]
pub struct OpenStream(Option<Arc<Server>>);

/// The server has reached its limit of open streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node has reached its limit of open streams: use a different node, or raise connections_max"
)]
pub struct TooManyStreams;

impl Streams {
    pub(super) fn new(
        stopping: watch::Receiver<bool>,
        limits: watch::Receiver<HttpLimits>,
    ) -> Self {
        Self(Some(Arc::new(Server {
            stopping,
            limits,
            open: AtomicUsize::new(0),
        })))
    }

    /// Begins a stream. Streams may use three quarters of the server's connections. The others remain for requests
    /// that end, such as those of operators and of health checks.
    ///
    /// # Errors
    /// [`TooManyStreams`].
    pub fn begin(&self) -> Result<OpenStream, TooManyStreams> {
        let stream = OpenStream(self.0.clone());
        let Some(server) = &self.0 else {
            return Ok(stream);
        };
        let others = server.open.fetch_add(1, Ordering::Relaxed);
        let max = server.limits.borrow().connections_max * 3 / 4;
        match others < max.max(1) {
            true => Ok(stream),
            false => Err(TooManyStreams),
        }
    }
}

impl OpenStream {
    /// Waits until the server stops. The stream should end then.
    pub async fn server_stops(&self) {
        match &self.0 {
            // Fails if the server has ended.
            Some(server) => {
                let mut stopping = server.stopping.clone();
                let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
            }
            None => std::future::pending().await,
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if let Some(server) = &self.0 {
            server.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Streams {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let streams = parts.extensions.get::<Self>();
        Ok(streams.cloned().unwrap_or_default())
    }
}
