//! The receiving side: accepts connections, completes their handshakes, and delivers their messages
//! to the node.
//!
//! Messages of a lane must arrive in order, so only the newest connection of each peer and lane is
//! read. Each message is checked against the identity in its connection's hello.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::message::Message;
use raft_core::transport::HOST_MESSAGE_BYTES_MAX;
use raft_core::wire::{
    Frame, FrameError, FrameKind, FrameLimits, Hello, Lane, Refusal, RefusalReason,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep, timeout};

use crate::auth_failure::HandshakeFailed;
use crate::auth_warnings::AuthWarnings;
use crate::config::SNAPSHOT_CHUNK_BYTES_LIMIT;
use crate::connection::handshake;
use crate::connection::{Connection, LinkError};
use crate::context::Context;
use crate::context::contacts::Caller;
use crate::snapshot;
use crate::streams::connection_limit::{ConnectionLimit, ConnectionPermit, LimitReached};
use crate::streams::renewal::RENEWAL_GRACE;
use crate::streams::{Established, IncomingStream};

/// Accepts a bounded number of connections, one for each peer and lane.
#[derive(Debug)]
pub(crate) struct IncomingStreams {
    context: Arc<Context>,
    permits: Arc<ConnectionLimit>,
    /// Bounds the connections over the limit that are being sent a refusal.
    waiting_room: Arc<Semaphore>,
    /// The newest connection of each peer and lane. Dropping the sender ends the older one.
    current: Mutex<BTreeMap<(Caller, Lane), oneshot::Sender<()>>>,
    auth_warnings: AuthWarnings,
}

/// Further connections over the limit are closed without a reason.
const WAITING_ROOM: usize = 16;
/// The pause after the system has refused to accept a connection, most likely because it has no
/// file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// If one read brings this many frames, more are probably waiting.
const BACKLOG_FRAMES: usize = 32;

impl IncomingStreams {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            permits: Arc::new(ConnectionLimit::new(&context.config)),
            waiting_room: Arc::new(Semaphore::new(WAITING_ROOM)),
            current: Mutex::default(),
            auth_warnings: AuthWarnings::default(),
            context,
        }
    }

    /// Accepts until the transport is stopped.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            match self.context.streams.accept().await {
                Ok(caller) => self.admit(caller),
                Err(error) => {
                    tracing::warn!(node = %self.context.local.node, %error, "failed to accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn admit(self: &Arc<Self>, caller: IncomingStream) {
        let this = Arc::clone(self);
        match self.permits.take(caller.address) {
            Ok(permit) => {
                let served = async move { this.serve(caller, permit).await };
                self.context.tasks.spawn(served);
            }
            Err(full) => {
                if let Ok(place) = Arc::clone(&self.waiting_room).try_acquire_owned() {
                    let refused = async move { this.turn_away(caller, full, place).await };
                    self.context.tasks.spawn(refused);
                }
            }
        }
    }

    async fn turn_away(
        &self,
        caller: IncomingStream,
        LimitReached(setting): LimitReached,
        _place: OwnedSemaphorePermit,
    ) {
        let text = format!("as many connections are open here as {setting} allows");
        let refusal = Refusal::new(RefusalReason::TooManyConnections, &text);
        self.log(&caller.from, None, &LinkError::Refused(refusal.clone()));
        let Ok(stream) = self.establish(caller).await else {
            return;
        };
        let mut link = Connection::new(&self.context, stream);
        link.refuse(self.context.local.group, &refusal).await;
    }

    /// Completes the network's handshake, before the first frame can come.
    async fn establish(&self, caller: IncomingStream) -> Result<Established, LinkError> {
        let within = self.context.config.handshake_timeout.0;
        match timeout(within, caller.established).await {
            Ok(established) => established
                .inspect_err(|error| self.context.counters.auth_failure(error))
                .map_err(LinkError::Io),
            Err(_) => Err(LinkError::TimedOut("the handshake")),
        }
    }

    async fn serve(&self, caller: IncomingStream, _permit: ConnectionPermit) {
        let context = &*self.context;
        let _open = context.counters.inbound_open.raise();
        let from = caller.from.clone();
        let stream = match self.establish(caller).await {
            Ok(stream) => stream,
            Err(error) => {
                context.counters.handshakes_failed.add(1);
                return self.log(&from, None, &error);
            }
        };

        let mut link = Connection::new(context, stream);
        let progress = link.progress.clone();
        let hello = match self.greet(&mut link).await {
            Ok(Some(hello)) => hello,
            Ok(None) => return link.finish().await,
            Err(error) => {
                self.log(&from, None, &error);
                return link.conclude(&error).await;
            }
        };

        context.counters.accepted.add(1);
        self.note_call(&link, &hello);
        tracing::debug!(
            node = %context.local.node, peer = %hello.from.node, %from, lane = ?hello.lane,
            "accepted"
        );

        let (idle, due) = (
            progress.idle(context.config.idle_timeout.0),
            link.renewals.clone().due(),
        );
        let served = async {
            if link.joins_hosts && hello.lane != Lane::Snapshot {
                // Wait for data before replacing the old connection. A dialer abandons a new
                // connection if the old one is answered after all, and the old one may hold the
                // messages of many groups.
                link.input().await?;
            }
            let replaced = self.register(&link, &hello);
            let first = tokio::select! {
                // Checked first, so that no message of the older connection is read after one of
                // the newer.
                biased;
                _ = replaced => Err(LinkError::Replaced),
                ended = self.listen(&mut link, &hello) => ended,
            };
            let Some(first) = first? else {
                return Ok(());
            };
            // From here on it serves all groups, so a connection for the group in its hello does
            // not replace it.
            tokio::select! {
                ended = snapshot::receive_whole(context, &mut link, hello.from.node, first) => ended,
                () = due => Err(LinkError::Refused(renewed())),
            }
        };

        let ended = tokio::select! {
            biased;
            ended = served => ended,
            () = idle => Err(LinkError::TimedOut("a keepalive")),
        };
        if let Err(error) = ended {
            self.log(&from, Some(&hello), &error);
            link.conclude(&error).await;
        }
    }

    /// Makes this the newest connection of its peer and lane. The result resolves when it no longer
    /// is.
    fn register(&self, link: &Connection<'_>, hello: &Hello) -> oneshot::Receiver<()> {
        let (newest, replaced) = oneshot::channel();
        let is_of_group = !link.joins_hosts || hello.lane == Lane::Snapshot;
        let group = is_of_group.then_some(link.local.group);
        let mut current = self.current.lock();
        current.retain(|_, replaces| !replaces.is_closed());
        current.insert(((hello.from.node, group), hello.lane), newest);
        replaced
    }

    /// Records the dialer's address, and tells the node or host what the hello has shown.
    fn note_call(&self, link: &Connection<'_>, hello: &Hello) {
        let (context, node, group) = (&*self.context, hello.from.node, link.lone_group());
        (context.contacts).called((node, group), &hello.address, hello.is_stated);
        let inbox = match group {
            // The address of a lone node is valid only in its group.
            Some(group) => {
                context.inbox.lone_node(node);
                context.replica(group).map(|(_, inbox)| inbox)
            }
            None => Some(context.inbox.clone()),
        };
        if let Some(inbox) = inbox.filter(|_| hello.is_stated) {
            inbox.address_stated(node, hello.address.clone());
        }
    }

    /// The hello of a dialer that may send messages. `None` if it was a probe.
    async fn greet(&self, link: &mut Connection<'_>) -> Result<Option<Hello>, LinkError> {
        let hello = handshake::accept(link, &self.context).await?;
        // Checked after the answer, because a probe may take as long as the dialer waits for it.
        if let Some(hello) = &hello {
            self.context.check_claim(link, hello).await?;
        }
        Ok(hello)
    }

    /// Serves a lane until it ends, or until its first frame is a whole snapshot, which is
    /// returned.
    async fn listen(
        &self,
        link: &mut Connection<'_>,
        hello: &Hello,
    ) -> Result<Option<Frame>, LinkError> {
        let due = link.renewals.clone().due();
        tokio::pin!(due);

        let config = &self.context.config;
        let tail_bytes_max = match hello.lane {
            Lane::Bulk => config.frame_bytes_max(),
            Lane::Snapshot => SNAPSHOT_CHUNK_BYTES_LIMIT,
            _ if link.joins_hosts => u32::try_from(HOST_MESSAGE_BYTES_MAX).unwrap_or(u32::MAX),
            _ => 0,
        };
        link.set_limits(FrameLimits::of_tail(tail_bytes_max));

        if hello.lane == Lane::Snapshot {
            return tokio::select! {
                received = snapshot::receive(&self.context, link, hello.from.node) => received,
                () = &mut due => Err(LinkError::Refused(renewed())),
            };
        }

        let contact = self
            .context
            .contacts
            .find((hello.from.node, link.lone_group()));
        let contact = contact.filter(|_| hello.lane == Lane::Control);
        let mut next_sign = Instant::now();
        let look = sleep(config.keepalive.0);
        tokio::pin!(look);
        loop {
            let frame = tokio::select! {
                biased;
                () = &mut due => return self.see_off(link, hello).await.map(|()| None),
                frame = link.next_frame() => frame?,
                // Ping unasked while data arrives. On a slow link the dialer's keepalive waits
                // behind its entries, and it would cut a working connection.
                () = &mut look, if hello.lane == Lane::Bulk => {
                    look.as_mut().reset(Instant::now() + config.keepalive.0);
                    if link.has_read_since_ping() {
                        link.ping().await?;
                    }
                    continue;
                }
            };
            if let Some(contact) = &contact {
                contact.heard().note(frame.kind());
            }
            self.take(link, hello, &frame).await?;

            let mut backlog = 0_usize;
            while link.joins_hosts
                && let Some(frame) = link.buffered_frame()?
            {
                if let Some(contact) = contact.as_ref().filter(|_| frame.kind() == FrameKind::Ping)
                {
                    contact.heard().note(frame.kind());
                }
                // Bypass Tokio's cooperative budget. It would let this task deliver about 100
                // messages per turn of the host, which sends thousands. The size of one read bounds
                // this loop.
                unconstrained(self.take(link, hello, &frame)).await?;
                backlog += 1;
            }

            // Ping unasked. The dialer's own ping may be far back in the backlog, and it would
            // replace a working connection.
            if backlog >= BACKLOG_FRAMES
                && hello.lane == Lane::Control
                && Instant::now() >= next_sign
            {
                next_sign = Instant::now() + config.answer_timeout.0 / 4;
                link.ping().await?;
            }
        }
    }

    async fn take(
        &self,
        link: &mut Connection<'_>,
        hello: &Hello,
        frame: &Frame,
    ) -> Result<(), LinkError> {
        let inbox = &self.context.inbox;
        let delivered = match frame.kind() {
            FrameKind::Message if !link.joins_hosts => {
                let Some(message) = self.known(frame.message(), hello)? else {
                    return Ok(());
                };
                self.check_group(&message, link, hello)?;
                self.check_route(&message, hello)?;
                let _busy = link.progress.busy();
                inbox.deliver(message).await
            }
            FrameKind::Envelope => {
                let Some((epoch, message)) = self.known(frame.envelope(), hello)? else {
                    return Ok(());
                };
                self.check_route(&message, hello)?;
                let _busy = link.progress.busy();
                inbox.deliver_envelope(epoch, message).await
            }
            FrameKind::HostMessage if hello.lane == Lane::Control => {
                let _busy = link.progress.busy();
                inbox
                    .host_message(hello.from.node, frame.host_message()?)
                    .await
            }
            FrameKind::Ping => return link.ping().await,
            FrameKind::Refusal => return Err(LinkError::RefusedByPeer(frame.refusal()?)),
            kind => return Err(LinkError::unexpected(kind)),
        };

        delivered.map_err(|_| LinkError::Stopped)?;
        self.context.counters.messages_received.add(1);
        Ok(())
    }

    /// The decoded message, or `None` if a later build has added its kind.
    fn known<T>(&self, read: Result<T, FrameError>, hello: &Hello) -> Result<Option<T>, LinkError> {
        match read {
            Err(FrameError::Control(error)) => {
                tracing::debug!(from = %hello.from.node, %error, "ignored a message from a newer version");
                self.context.counters.unknown.add(1);
                Ok(None)
            }
            read => Ok(Some(read?)),
        }
    }

    /// Asks the dialer to dial again, and reads everything that it has sent before it knew.
    async fn see_off(&self, link: &mut Connection<'_>, hello: &Hello) -> Result<(), LinkError> {
        link.out.put_refusal(link.local.group, &renewed());
        link.flush().await?;
        let rest = async {
            loop {
                let frame = link.next_frame().await?;
                self.take(link, hello, &frame).await?;
            }
        };
        timeout(RENEWAL_GRACE, rest)
            .await
            .unwrap_or(Err(LinkError::TimedOut("a new connection")))
    }

    /// Checks that a message belongs to the group and the recovery epoch of its connection.
    fn check_group(
        &self,
        message: &Message,
        link: &Connection<'_>,
        hello: &Hello,
    ) -> Result<(), LinkError> {
        if message.group != link.local.group {
            let text = format!("a message for group {}", message.group);
            return Err(LinkError::refused(RefusalReason::WrongGroup, &text));
        }
        if self.context.is_host || link.is_of_former_epoch() {
            // The replica may have been removed or replaced since the handshake.
            handshake::answer_in_group(&self.context, hello)?;
        }
        Ok(())
    }

    /// Checks that a message comes from the peer that has introduced itself, is for this node, and
    /// uses its own lane.
    fn check_route(&self, message: &Message, hello: &Hello) -> Result<(), LinkError> {
        let local = self.context.local;
        if (message.from, message.to) != (hello.from.node, local.node) {
            let text = format!("a message of {} to {}", message.from, message.to);
            return Err(LinkError::refused(RefusalReason::WrongNode, &text));
        }
        if message.body.is_control() != (hello.lane == Lane::Control) {
            let text = format!("{} on the wrong lane", message.body.name());
            return Err(LinkError::refused(RefusalReason::Malformed, &text));
        }
        Ok(())
    }

    fn log(&self, from: &str, hello: Option<&Hello>, error: &LinkError) {
        let node = self.context.local.node;
        let peer = hello.map(|hello| hello.from.node.get());
        let lane = hello.map(|hello| hello.lane);
        let auth_failure =
            matches!(error, LinkError::Io(error) if HandshakeFailed::within(error).is_some());
        let refused = error.refusal().is_some()
            || (matches!(error, LinkError::RefusedByPeer(_)) && !error.is_stop());
        // The context logs a different recovery epoch once, and the node logs a duplicate. A host
        // lacks a group while it starts and after a removal, and the dialer logs that.
        let is_expected = error.refusal().is_some_and(|refusal| match refusal.reason {
            RefusalReason::DuplicateNode => true,
            RefusalReason::WrongGroup => self.context.is_host,
            _ => false,
        });
        let is_news = if auth_failure {
            self.auth_warnings.is_due(error.to_string(), Instant::now())
        } else {
            refused && error.other_epoch().is_none() && !is_expected
        };

        if is_news {
            tracing::warn!(%node, peer, %from, ?lane, "refused an incoming connection: {error}");
        } else {
            tracing::debug!(%node, peer, %from, ?lane, "an incoming connection closed: {error}");
        }
    }
}

/// The refusal for connections that were made with old certificates.
fn renewed() -> Refusal {
    let text = "certificates were reloaded or have expired: connect again";
    Refusal::new(RefusalReason::Renewed, text)
}
