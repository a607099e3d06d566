//! Lends each HTTP/2 connection to one forwarded call at a time.
//!
//! An HTTP/2 server answers many kinds of abuse by closing the whole connection: too many small
//! frames, huge headers, a flood of resets. One client must not be able to fail the calls of others
//! in that way. Multiplexing would gain little, because a server counts each call as a connection
//! anyway.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;

/// The idle connections, each with its server. The most recently used is last.
#[derive(Clone, Debug)]
pub(super) struct Spares<S, C>(Arc<Mutex<VecDeque<(S, C)>>>);

/// One call's use of a connection, which becomes a spare when both bodies are complete. Otherwise
/// the connection is closed, because leftovers of the call may count against its limits.
#[derive(Clone)]
pub(super) struct Lease(Arc<Progress>);

struct Progress {
    incomplete_bodies: AtomicUsize,
    give_back: Box<dyn Fn() + Send + Sync>,
}

struct Leased {
    body: Body,
    /// `None` once the body is complete, or has failed.
    lease: Option<Lease>,
}

/// For all servers together, because each spare keeps a file open. A larger burst of calls makes
/// new connections.
pub(super) const SPARES_MAX: usize = 256;

impl<S, C> Spares<S, C>
where
    S: Clone + PartialEq + Send + Sync + 'static,
    C: Clone + Send + Sync + 'static,
{
    /// Takes the newest connection to `server`, so that those from a burst stay unused and time
    /// out.
    pub(super) fn take(&self, server: &S) -> Option<C> {
        let mut spares = self.0.lock();
        let position = spares.iter().rposition(|(to, _)| to == server)?;
        spares.remove(position).map(|(_, connection)| connection)
    }

    pub(super) fn lease(&self, server: S, connection: C) -> Lease {
        let spares = self.clone();
        Lease(Arc::new(Progress {
            incomplete_bodies: AtomicUsize::new(2),
            give_back: Box::new(move || spares.add(server.clone(), connection.clone())),
        }))
    }

    fn add(&self, server: S, connection: C) {
        let mut spares = self.0.lock();
        if spares.len() == SPARES_MAX {
            spares.pop_front();
        }
        spares.push_back((server, connection));
    }
}

impl<S, C> Default for Spares<S, C> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl Lease {
    /// Call this once for the request's body, and once for the response's.
    pub(super) fn hold_during(&self, body: Body) -> Body {
        let mut leased = Leased {
            body,
            lease: Some(self.clone()),
        };
        // Nobody polls an empty body.
        if leased.is_end_stream() {
            leased.complete();
        }
        Body::new(leased)
    }
}

impl Leased {
    fn complete(&mut self) {
        if let Some(Lease(progress)) = self.lease.take()
            && progress.incomplete_bodies.fetch_sub(1, Ordering::AcqRel) == 1
        {
            (progress.give_back)();
        }
    }
}

impl HttpBody for Leased {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(context));
        match &next {
            Some(Err(_)) => self.lease = None,
            Some(Ok(frame)) if frame.is_data() && !self.body.is_end_stream() => {}
            Some(Ok(_)) | None => self.complete(),
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
