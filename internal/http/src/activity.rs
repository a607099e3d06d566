//! Tracks how long an HTTP/1.1 connection has been idle.
//!
//! A full server closes the connection that has been idle for longest, and hyper does not report
//! idleness. So each request holds a guard from its arrival until hyper drops the response body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::capacity::{ConnectionSlot, IDLE_MIN};

#[derive(Default)]
pub(crate) struct Activity {
    /// The end of the last response. `None` before the first one, and during a request.
    idle_since: Mutex<Option<Instant>>,
    changed: Notify,
}

/// A request whose response has not ended.
pub(crate) struct Running(Arc<Activity>);

/// The body of a response. Its request runs until hyper drops it.
pub(crate) struct Sending {
    body: Body,
    _request: Running,
}

impl Activity {
    pub(crate) fn begin_request(self: &Arc<Self>) -> Running {
        self.set_idle_since(None);
        Running(Arc::clone(self))
    }

    pub(crate) async fn first_request(&self) {
        self.changed.notified().await;
    }

    /// Waits until the connection is idle, and must give up its slot.
    pub(crate) async fn must_make_room(&self, slot: &ConnectionSlot) {
        loop {
            let idle_since = *self.idle_since.lock();
            match idle_since {
                None => self.changed.notified().await,
                // Sleep without watching for requests, so that a busy connection does not wake this
                // loop each time.
                Some(since) if since.elapsed() < IDLE_MIN => sleep_until(since + IDLE_MIN).await,
                Some(since) => tokio::select! {
                    biased;
                    () = self.changed.notified() => {}
                    () = slot.must_make_room(since) => return,
                },
            }
        }
    }

    fn set_idle_since(&self, since: Option<Instant>) {
        *self.idle_since.lock() = since;
        self.changed.notify_one();
    }
}

impl Running {
    pub(crate) fn until_end_of(self, body: Body) -> Sending {
        Sending {
            body,
            _request: self,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.set_idle_since(Some(Instant::now()));
    }
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
