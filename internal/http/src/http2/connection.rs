//! The main loop of an HTTP/2 connection: admits its streams, and decides when it closes.
//!
//! Each request needs a slot within `connections_max`, as with HTTP/1.1. One request at a time
//! borrows the connection's slot, and each further one takes its own. A connection on which a Raft
//! peer has authenticated needs none.

use std::convert::Infallible;
use std::future::{pending, poll_fn, ready};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use h2::Reason;
use h2::server::SendResponse;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};

use super::backlog::Backlog;
use super::batching::{AfterHandlers, serve_together};
use super::closing::linger;
use super::exchange::{self, Exchange, NOTICE_WITHIN};
use super::held::HeldRejections;
use super::send::Reply;
use super::turns::Turns;
use super::wire::{InTurns, Wire};
use crate::caller::Caller;
use crate::capacity::{ConnectionSlot, FIRST_REQUEST_WITHIN};
use crate::limits::HttpLimits;
use crate::peers::{Answer, PeerProof};
use crate::server_state::{Client, ServerState};
use crate::socket::Socket;
use crate::unhandled;

/// The most Raft transport calls on one connection whose callers have not authenticated yet.
const UNPROVEN_CALLS_MAX: usize = 32;

struct Connection<'a> {
    server: &'a Arc<ServerState>,
    client: Client,
    limits: HttpLimits,
    /// `None` once a peer has used the connection.
    slot: Option<Arc<ConnectionSlot>>,
    /// Runs [`ConnectionSlot::maintain`].
    maintenance: BoxFuture<'static, Infallible>,
    /// Held by the request that uses `slot`.
    loan: Arc<Semaphore>,
    /// The requests that have arrived together, until the connection has read all of them.
    arrived: Vec<BoxFuture<'static, ()>>,
    requests: JoinSet<()>,
    rejections: JoinSet<()>,
    /// The calls of the Raft transport.
    calls: JoinSet<()>,
    proven_calls: watch::Sender<usize>,
    has_asked: bool,
    idle_since: Instant,
    /// The time at which the client was told to open no more streams.
    closing_since: Option<Instant>,
    turns: Arc<Turns>,
    backlog: Option<Backlog>,
    held: HeldRejections,
}

/// When a connection takes its next step towards closing.
enum Due {
    Never,
    After(Duration),
    /// It has had no request yet, and may stay for at least this time.
    Unused(Arc<ConnectionSlot>, Duration),
    /// It closes when its slot is needed, or else after `rest`.
    Idle {
        slot: Arc<ConnectionSlot>,
        since: Instant,
        rest: Duration,
    },
}

pub(crate) async fn serve(
    server: &Arc<ServerState>,
    stream: Box<dyn Socket>,
    client: Client,
    slot: ConnectionSlot,
) -> io::Result<()> {
    let limits = server.limits.borrow().clone();
    let mut stream = InTurns::new(stream, &limits);
    let handshake = Wire::handshake(&mut stream, &limits, Arc::clone(&server.rejections));
    let mut wire = tokio::select! {
        biased;
        never = slot.maintain() => match never {},
        wire = handshake => wire.map_err(io::Error::other)?,
        () = server.gives_up_on(&slot) => return Ok(()),
    };

    let slot = Arc::new(slot);
    let mut connection = Connection {
        server,
        client,
        limits,
        slot: Some(Arc::clone(&slot)),
        maintenance: Box::pin(async move { slot.maintain().await }),
        loan: Arc::new(Semaphore::new(1)),
        arrived: Vec::new(),
        requests: JoinSet::new(),
        rejections: JoinSet::new(),
        calls: JoinSet::new(),
        proven_calls: watch::Sender::new(0),
        has_asked: false,
        idle_since: Instant::now(),
        closing_since: None,
        turns: Arc::clone(&wire.turns),
        backlog: None,
        held: HeldRejections::default(),
    };
    connection.run(&mut wire).await.map_err(io::Error::other)?;

    // Nobody can get their responses any more.
    connection.requests.abort_all();
    connection.calls.abort_all();

    let finished = connection.unless_given_up(wire.finish()).await;
    let Some(()) = finished.transpose().map_err(io::Error::other)? else {
        return Ok(());
    };

    let heard_at = stream.heard_at.max(connection.idle_since);
    let mut socket = stream.into_socket();
    let closed = linger(&mut *socket, heard_at, connection.limits.unread_timeout.0);
    connection.unless_given_up(closed).await.unwrap_or(Ok(()))
}

impl Connection<'_> {
    /// Serves requests until the connection has ended, or is closing and has none left.
    async fn run(&mut self, wire: &mut Wire<'_>) -> Result<(), h2::Error> {
        let server = self.server;
        let mut proofs = self.proven_calls.subscribe();
        let mut stops = pin!(server.stops());
        let mut is_stopping = false;

        let own = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let after_handlers = server
            .has_port_runtime
            .then(|| AfterHandlers::waker(server.application.clone(), own));

        loop {
            if self.slot.is_some() && self.has_peer() && self.loan.available_permits() > 0 {
                self.slot = None;
                self.maintenance = Box::pin(pending());
            }

            if !self.is_stale() {
                for (request, reply) in self.held.release() {
                    self.reject(request, reply, unhandled::full());
                }
            }

            // A call of the transport must not wait for the handlers.
            let waker = after_handlers.as_ref().filter(|_| self.calls.is_empty());
            let due = self.due(is_stopping);
            tokio::select! {
                biased;
                Some(_) = self.requests.join_next() => self.collect_responses().await,
                Some(_) = self.calls.join_next() => {}
                accepted = wire.accept(waker) => match accepted? {
                    Some((request, reply)) => self.begin(request, reply, is_stopping),
                    None => return Ok(()),
                },
                () = ready(()), if !self.arrived.is_empty() => self.start_requests(),
                () = Backlog::advance(&mut self.backlog) => {}
                never = &mut self.maintenance => match never {},
                _ = proofs.changed() => {}
                () = &mut stops, if !is_stopping => is_stopping = true,
                () = due.wait(server) => {
                    if self.closing_since.is_some() {
                        return Ok(());
                    }
                    self.close(wire);
                }
            }
        }
    }

    fn has_peer(&self) -> bool {
        *self.proven_calls.borrow() > 0
    }

    fn is_stale(&self) -> bool {
        self.backlog.as_ref().is_some_and(Backlog::is_stale)
    }

    fn is_regular(&self) -> bool {
        self.slot.as_ref().is_some_and(|slot| slot.is_regular())
    }

    /// Lets the other requests run that are ready, so that one system call sends all their
    /// responses.
    async fn collect_responses(&mut self) {
        if !self.requests.is_empty() {
            yield_now().await;
            while self.requests.try_join_next().is_some() {}
        }
        self.idle_since = Instant::now();
    }

    fn due(&self, is_stopping: bool) -> Due {
        if self.has_peer() {
            return Due::Never;
        }
        if self.has_asked && self.closing_since.is_none() && self.client.must_reconnect() {
            return Due::After(Duration::ZERO);
        }
        // A backlog means that unread requests are waiting.
        if !self.requests.is_empty() || self.backlog.is_some() {
            let must_close = self.closing_since.is_none() && (is_stopping || !self.is_regular());
            return if must_close {
                Due::After(Duration::ZERO)
            } else {
                Due::Never
            };
        }

        let rest_of = |time: Duration| time.saturating_sub(self.idle_since.elapsed());
        if let Some(since) = self.closing_since {
            let quiet_for = since.max(self.idle_since).elapsed();
            return Due::After(NOTICE_WITHIN.saturating_sub(quiet_for));
        }

        match &self.slot {
            None => Due::After(Duration::ZERO),
            // Its last response has just ended. A client with short pauses would otherwise keep its
            // slot indefinitely.
            Some(_) if self.has_asked && self.server.capacity.is_slot_wanted() => {
                Due::After(Duration::ZERO)
            }
            Some(slot) if self.has_asked => Due::Idle {
                slot: Arc::clone(slot),
                since: self.idle_since,
                rest: rest_of(self.limits.idle_timeout.0),
            },
            Some(slot) if self.calls.is_empty() => Due::Unused(Arc::clone(slot), Duration::ZERO),
            // A peer needs a few round trips to authenticate.
            Some(slot) => Due::Unused(Arc::clone(slot), rest_of(FIRST_REQUEST_WITHIN)),
        }
    }

    /// Sends GOAWAY, which tells the client which streams are still served, so that it can send the
    /// others elsewhere.
    fn close(&mut self, wire: &mut Wire<'_>) {
        self.closing_since = Some(Instant::now());
        // The client's acknowledgement comes behind its requests.
        self.backlog = None;

        if self.has_asked || self.slot.is_none() {
            wire.frames.graceful_shutdown();
        } else {
            wire.frames.abrupt_shutdown(Reason::NO_ERROR);
        }
    }

    /// Runs one stage of the close, while the last responses may still be in flight. `None` if the
    /// connection must give up its slot first.
    async fn unless_given_up<T>(&mut self, stage: impl Future<Output = T>) -> Option<T> {
        let gives_way = async {
            match &self.slot {
                // It has had no response.
                Some(_) if !self.has_asked => {}
                Some(slot) => slot.must_leave_reserve().await,
                None => pending().await,
            }
        };

        tokio::select! {
            biased;
            done = stage => Some(done),
            never = &mut self.maintenance => match never {},
            () = gives_way => None,
        }
    }

    fn begin(&mut self, mut request: Request, mut reply: SendResponse<Bytes>, is_stopping: bool) {
        if self
            .closing_since
            .is_some_and(|since| since.elapsed() > NOTICE_WITHIN)
        {
            return reply.send_reset(Reason::REFUSED_STREAM);
        }

        self.server.describe(&mut request, &self.client);
        if let Some(answer) = self.server.peers.at(request.uri().path()) {
            return self.begin_call(&answer, request, reply);
        }

        self.has_asked = true;
        // A proxy may put clients on the connection of a peer, which stays open.
        if is_stopping && self.has_peer() {
            return self.reject(request, reply, unhandled::stopping());
        }

        if self.is_stale() && matches!(Caller::of(&request), Caller::Client) {
            self.note_request(false);
            return self.held.hold(&request, reply);
        }

        let slot = self.slot_for_request(&request);
        self.note_request(slot.is_none());
        let Some((slot, loan)) = slot else {
            return self.reject(request, reply, unhandled::full());
        };

        let exchange = Exchange {
            slot,
            loan,
            router: self.server.router.clone(),
            overdue: self.server.overdue.clone(),
            buffers: self.server.budget.buffers(),
            idle_timeout: self.limits.idle_timeout.0,
            unread_timeout: self.limits.unread_timeout.0,
        };
        self.arrived.push(Box::pin(exchange.run(request, reply)));
    }

    fn note_request(&mut self, is_rejected: bool) {
        if let Some(backlog) = &mut self.backlog {
            backlog.note_request(is_rejected);
        } else if is_rejected && self.calls.is_empty() && self.closing_since.is_none() {
            // A connection that carries Raft is always read.
            self.backlog = Some(Backlog::begin(&self.turns, &self.server.backlog_permits));
        }
    }

    fn start_requests(&mut self) {
        let application = &self.server.application;
        if self.server.has_port_runtime && self.arrived.len() > 1 {
            let together = serve_together(std::mem::take(&mut self.arrived));
            self.requests.spawn_on(together, application);
            return;
        }

        for request in self.arrived.drain(..) {
            self.requests.spawn_on(request, application);
        }
    }

    fn slot_for_request(
        &self,
        request: &Request,
    ) -> Option<(Arc<ConnectionSlot>, Option<OwnedSemaphorePermit>)> {
        if self.slot.as_ref().is_some_and(|own| own.is_surplus()) {
            return None;
        }

        if let Some(own) = &self.slot
            && let Ok(loan) = Arc::clone(&self.loan).try_acquire_owned()
        {
            return Some((Arc::clone(own), Some(loan)));
        }

        let slot = self.server.capacity.enter_stream(Caller::of(request))?;
        Some((Arc::new(slot), None))
    }

    fn begin_call(&mut self, answer: &Answer, request: Request, mut reply: SendResponse<Bytes>) {
        if self.calls.len() >= *self.proven_calls.borrow() + UNPROVEN_CALLS_MAX {
            return reply.send_reset(Reason::REFUSED_STREAM);
        }

        self.backlog = None;
        let response = answer(request, PeerProof(self.proven_calls.clone()));
        let unread_timeout = self.limits.unread_timeout.0;
        self.calls.spawn(async move {
            Reply::new(reply).send(response, unread_timeout).await;
        });
    }

    fn reject(&mut self, request: Request, mut reply: SendResponse<Bytes>, rejection: Response) {
        let Ok(permit) = Arc::clone(&self.server.rejections).try_acquire_owned() else {
            return reply.send_reset(Reason::REFUSED_STREAM);
        };

        while self.rejections.try_join_next().is_some() {}
        self.rejections.spawn(async move {
            exchange::reject(request, &mut Reply::new(reply), rejection).await;
            drop(permit);
        });
    }
}

impl Due {
    async fn wait(self, server: &ServerState) {
        match self {
            Self::Never => pending().await,
            Self::After(Duration::ZERO) => {}
            Self::After(time) => sleep(time).await,
            Self::Unused(slot, grace) => {
                if !grace.is_zero() {
                    sleep(grace).await;
                }
                server.gives_up_on(&slot).await;
            }
            Self::Idle { slot, since, rest } => tokio::select! {
                () = slot.must_make_room(since) => {}
                () = server.stops() => {}
                () = sleep(rest) => {}
            },
        }
    }
}
