//! The sending side: one task for each peer and lane. It connects when there is something to send,
//! writes the queued messages in batches, and reconnects with backoff.
//!
//! Raft tolerates lost messages, so nothing is sent twice. After a failure the queue is dropped,
//! and the node is told that the peer is unreachable.

mod host;
pub(crate) mod queue;
pub(crate) mod routes;
mod silence;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::wire::{Frame, FrameError, FrameKind, Lane, RefusalReason};
use tokio::time::{
    Instant, MissedTickBehavior, interval_at, sleep, sleep_until, timeout, timeout_at,
};

use crate::connection::{Connection, LinkError, Origin};
use crate::context::Context;
use crate::context::contacts::Contact;
use crate::dns::Resolver;
use crate::sender::queue::{Address, Batch, Queue};
use crate::sender::silence::{Dial, Silence, Successor};
use crate::streams::retry::jittered;

/// A lane of messages to one peer.
#[derive(Clone)]
pub(crate) struct Sender {
    context: Arc<Context>,
    peer: NodeId,
    lane: Lane,
    queue: Arc<Queue>,
    contact: Arc<Contact>,
    pause: Duration,
    /// On the control lane: the first failure since the last successful dial.
    lost_at: Option<Instant>,
}

/// The size up to which messages are encoded before they are written.
const WRITE_BYTES: usize = 1 << 20;
/// The number of keepalive intervals after which an unused connection is closed.
const UNUSED_TICKS_MAX: u32 = 60;

impl Sender {
    pub(crate) fn new(context: Arc<Context>, peer: NodeId, lane: Lane, queue: Arc<Queue>) -> Self {
        Self {
            pause: context.config.backoff_min.0,
            lost_at: None,
            contact: context.contacts.of(peer),
            context,
            peer,
            lane,
            queue,
        }
    }

    /// Serves the lane until the transport is stopped.
    pub(crate) async fn run(mut self) {
        loop {
            self.queue.ready().await;
            self.attempt().await;
        }
    }

    /// Serves the lane until it has had neither a connection nor a message for `idle_timeout`.
    pub(crate) async fn run_while_used(&mut self) {
        let unused = self.context.config.idle_timeout.0;
        while timeout(unused, self.queue.ready()).await.is_ok() {
            self.attempt().await;
        }
    }

    /// Makes one connection and serves it. After a failure, waits until the next one may be made.
    async fn attempt(&mut self) {
        let (began, calls) = (Instant::now(), self.contact.calls());
        let address = self.queue.address();

        let mut lost_at = self.lost_at;
        let served = self.serve(&address, &mut lost_at).await;
        self.lost_at = lost_at;

        match served {
            Ok(()) => {}
            Err(LinkError::OtherGroup(group)) => {
                let rest = host::rest(&self.context, &self.queue, (self.peer, group));
                tokio::select! {
                    () = rest => {}
                    () = self.contact.called_since(calls) => {}
                }
            }
            Err(error) => {
                if began.elapsed() > self.context.config.backoff_max.0 {
                    // The next dial after a connection that lasted is not delayed, and a dial that
                    // timed out has taken long enough.
                    self.pause = self.context.config.backoff_min.0;
                }
                self.note_loss();
                self.report(&address.text, &error);
                self.back_off(address.version, calls).await;
            }
        }
    }

    /// Records a failure. Only the control lane watches for silence, so it does that for all lanes.
    /// If the peer's machine is gone, the others would notice only after `write_timeout` or
    /// `idle_timeout`.
    fn note_loss(&mut self) {
        if self.lane == Lane::Control && self.lost_at.is_none() {
            self.lost_at = Some(Instant::now());
            self.context.streams.abandon(self.peer);
        }
    }

    /// Connects, and writes until the connection ends, also if nothing uses it any more. A
    /// successful dial takes `lost_at`.
    async fn serve(
        &self,
        address: &Address,
        lost_at: &mut Option<Instant>,
    ) -> Result<(), LinkError> {
        let counters = &self.context.counters;
        let mut began = Instant::now();
        let mut link = self.dial(address).await?;
        if let Some(lost_at) = lost_at.take() {
            // Only now mark the other lanes' connections as stale. An old connection that works is
            // useful while no new one can be made.
            self.contact.was_silent_since(lost_at);
        }

        let _open = counters.outbound_open.raise();
        // The count survives a cut, or a proxy's time limit would keep an unused lane connected.
        let mut unused_ticks = 0;

        loop {
            // If each new connection had to be replaced at once, this would loop without a pause.
            let rested = began + self.context.config.backoff_min.0;

            match self.write(&mut link, address, &mut unused_ticks).await {
                Ok(None) => return Ok(()),
                Ok(Some((successor, since))) => {
                    self.contact.was_silent_since(since);
                    tracing::debug!(peer = %self.peer, "replaced an unresponsive connection");
                    self.context.inbox.unreachable(self.peer);
                    link = successor;
                }
                Err(LinkError::Stale) => {
                    self.context.inbox.unreachable(self.peer);
                    return Ok(());
                }
                Err(error) if error.is_renewal() => {
                    // The other end reads all sent data before it closes. Waiting messages go over
                    // the next connection.
                    counters.renewed.add(1);
                    tracing::debug!(peer = %self.peer, lane = ?self.lane, "renewed: {error}");
                    link.finish().await;
                    // Continue in either case.
                    let _ = timeout_at(rested, self.queue.readdressed(address.version)).await;
                    return Ok(());
                }
                Err(error) if error.is_cut() => {
                    tracing::debug!(peer = %self.peer, lane = ?self.lane, "dialing again: {error}");
                    drop(link);
                    sleep_until(rested).await;

                    began = Instant::now();
                    link = self.dial_after_cut(address).await?;
                }
                Err(error) => {
                    link.conclude(&error).await;
                    return Err(error);
                }
            }
        }
    }

    async fn dial(&self, address: &Address) -> Result<Connection<'_>, LinkError> {
        let to = (self.peer, address.text.as_str());
        let dialed = if self.context.is_host {
            host::dial(&self.context, &self.queue, to, self.lane).await
        } else {
            let (local, seeks) = (self.context.identity(), None);
            self.context
                .dial(Origin { local, seeks }, to, self.lane)
                .await
        };
        dialed.inspect_err(|_| self.context.counters.dials_failed.add(1))
    }

    /// Replaces a call that a proxy may have cut. The node hears of it only if this dial fails or
    /// hangs, because a follower campaigns at once when its leader is unreachable. Raft notices
    /// lost messages by itself.
    async fn dial_after_cut(&self, address: &Address) -> Result<Connection<'_>, LinkError> {
        let mut dial = Box::pin(self.dial(address));
        if let Ok(dialed) = timeout(self.context.config.answer_timeout.0, &mut dial).await {
            return dialed;
        }

        self.context.inbox.unreachable(self.peer);
        dial.await
    }

    /// Makes a connection that does not depend on the existing one.
    fn dial_again<'a>(&'a self, address: &'a Address) -> Dial<'a> {
        self.context.streams.abandon(self.peer);
        Box::pin(self.dial(address))
    }

    /// Writes all waiting messages in as few writes as possible, and watches the other end while
    /// there are none. Returns the connection that replaces this one, if this one has fallen
    /// silent.
    async fn write<'a>(
        &'a self,
        link: &mut Connection<'_>,
        address: &'a Address,
        unused_ticks: &mut u32,
    ) -> Result<Option<Successor<'a>>, LinkError> {
        let (config, version) = (&self.context.config, address.version);
        let keepalive = config.keepalive.0;
        let mut ticks = interval_at(Instant::now() + keepalive, keepalive);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let progress = link.progress.clone();
        let idle = progress.idle(config.idle_timeout.0);
        let due = link.renewals.clone().due();
        let stale = self.stale();
        tokio::pin!(idle, due, stale);

        let mut silence = Silence::new(&self.contact, config.answer_timeout.0);
        let mut batch = Batch::default();
        let group = link.local.group;

        loop {
            tokio::select! {
                // Input comes first, because under load there is always something to write.
                biased;
                () = &mut due => return Err(LinkError::Renewed),
                frame = link.next_frame() => match frame {
                    // The other end closes this connection because it already has the new one.
                    Err(_) if silence.lasts() => return silence.succeeded().await.map(Some),
                    frame => {
                        expect_ping(&frame?)?;
                        silence.is_broken();
                    }
                },
                () = &mut stale => return Err(LinkError::Stale),
                step = silence.step(|| self.dial_again(address)) => {
                    if let Some(successor) = step? {
                        return Ok(Some(successor));
                    }
                    silence.ask(link, group);
                    link.flush().await?;
                }
                // Waiting messages go over the connection that is answered first.
                () = self.queue.readdressed(version), if silence.lasts() => return Ok(None),
                () = self.queue.changed(version), if !silence.lasts() => {
                    if link.is_of_former_epoch() || !self.queue.take(version, &mut batch, WRITE_BYTES) {
                        return Ok(None);
                    }
                    *unused_ticks = 0;
                    let is_misbound = host::keep_deliverable(&self.context, link, self.peer, &mut batch);
                    let count = self.encode(link, &mut batch);
                    if self.lane == Lane::Control {
                        silence.ask(link, group);
                    }
                    tokio::select! {
                        written = self.flush(link, count) => written?,
                        () = &mut stale => {
                            self.lose(count);
                            return Err(LinkError::Stale);
                        }
                    }
                    if is_misbound {
                        return Err(LinkError::Misbound);
                    }
                }
                _ = ticks.tick() => {
                    self.queue.shrink();
                    *unused_ticks += 1;
                    if *unused_ticks > UNUSED_TICKS_MAX {
                        return Ok(None);
                    }
                    link.out.put_ping(group);
                    link.flush().await?;
                }
                () = &mut idle => return Err(LinkError::TimedOut("a keepalive")),
            }
        }
    }

    /// Waits until the current connection is found stale. Meanwhile logs that the peer is back, if
    /// an outage was logged.
    async fn stale(&self) {
        let made = Instant::now();
        let reached = async {
            // If it breaks again at once, nothing has changed.
            sleep(self.context.config.backoff_max.0).await;
            if self.contact.is_reached() {
                tracing::info!(node = %self.context.local.node, peer = %self.peer, "reconnected to the peer");
            }
            pending::<()>().await;
        };
        tokio::select! {
            () = reached => {}
            () = self.contact.is_stale(made) => {}
        }
    }

    /// Encodes messages, and returns their number.
    fn encode(&self, link: &mut Connection<'_>, batch: &mut Batch) -> usize {
        let count = batch.of_host.len() + batch.of_groups.len();
        let check = |encoded: Result<(), FrameError>| {
            if let Err(error) = encoded {
                self.context.counters.dropped_too_large.add(1);
                tracing::error!(peer = %self.peer, %error, "dropped a message");
            }
        };
        for data in batch.of_host.drain(..) {
            check(link.out.put_host_message(data));
        }
        for (epoch, message) in batch.of_groups.drain(..) {
            check(match link.joins_hosts {
                true => link.out.put_envelope(epoch, &message),
                false => link.out.put_message(&message),
            });
        }
        count
    }

    async fn flush(&self, link: &mut Connection<'_>, count: usize) -> Result<(), LinkError> {
        match link.flush().await {
            Ok(()) => {
                self.context.counters.messages_sent.add(count);
                Ok(())
            }
            Err(error) => {
                self.lose(count);
                Err(error)
            }
        }
    }

    /// Tells the node that messages may be lost, and logs the problem once until the peer is
    /// reached again.
    fn report(&self, address: &str, error: &LinkError) {
        self.lose(self.queue.clear());
        self.context.inbox.unreachable(self.peer);
        if self.lane == Lane::Bulk && error.is_timeout() {
            self.context.inbox.timed_out(self.peer);
        }

        let (node, peer, lane) = (self.context.local.node, self.peer, self.lane);

        let resolver = Resolver::shared();
        let text = resolver.explain(address, error);
        let trouble = match error.is_absence() {
            // A peer that was absent for a different reason may be back, and only DNS hides it.
            true if resolver.is_troubled(address) => "DNS",
            true => "absence",
            false => text.as_str(),
        };

        // The context has logged a different recovery epoch already, once for all lanes.
        if error.other_epoch().is_some() || error.is_cut() || !self.contact.is_news(trouble) {
            tracing::debug!(%node, %peer, address, ?lane, "peer unreachable: {text}");
        } else if error.is_stop() {
            tracing::info!(%node, %peer, "the peer has stopped");
        } else {
            tracing::warn!(%node, %peer, address, ?lane, "peer unreachable: {text}");
        }
    }

    fn lose(&self, messages: usize) {
        self.context.counters.dropped_unreachable.add(messages);
    }

    /// Waits, longer after each failure. The wait ends early if the address changes, or if the peer
    /// dials, which shows that the network works again.
    async fn back_off(&mut self, version: u64, calls: u64) {
        let pause = self.pause;
        self.pause = (pause * 2).min(self.context.config.backoff_max.0);
        let reason_to_hurry = async {
            tokio::select! {
                () = self.queue.readdressed(version) => {}
                () = self.contact.called_since(calls) => {}
            }
        };
        if timeout(jittered(pause), reason_to_hurry).await.is_ok() {
            self.pause = self.context.config.backoff_min.0;
        }
    }
}

/// After its hello, a receiver of messages sends only pings.
fn expect_ping(frame: &Frame) -> Result<(), LinkError> {
    match frame.kind() {
        FrameKind::Ping => Ok(()),
        FrameKind::Refusal => Err(LinkError::RefusedByPeer(frame.refusal()?)),
        kind => {
            let text = format!("a receiver of messages sent a frame of kind {kind:?}");
            Err(LinkError::refused(RefusalReason::Malformed, &text))
        }
    }
}
