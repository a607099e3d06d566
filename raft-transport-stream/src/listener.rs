//! Accepts incoming connections, completes their handshakes, and reads from them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::message::Message;
use raft_core::wire::{
    Frame, FrameError, FrameKind, FrameLimits, Hello, Lane, Refusal, RefusalReason,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use crate::auth_failure::HandshakeFailed;
use crate::config::SNAPSHOT_CHUNK_BYTES_LIMIT;
use crate::connection::handshake;
use crate::connection::{Connection, LinkError};
use crate::context::Context;
use crate::snapshot;
use crate::streams::connection_limit::{ConnectionLimit, ConnectionPermit, LimitReached};
use crate::streams::renewal::PATIENCE;
use crate::streams::{Established, IncomingStream};

/// Accepts a bounded number of connections, one for each peer and lane.
#[derive(Debug)]
pub(crate) struct IncomingStreams {
    context: Arc<Context>,
    permits: Arc<ConnectionLimit>,
    /// Connections over the limit that are being told so.
    waiting_room: Arc<Semaphore>,
    /// The newest connection of each peer and lane. Dropping the sender ends the older one.
    current: Mutex<BTreeMap<(NodeId, Lane), oneshot::Sender<()>>>,
}

/// Further connections over the limit are closed without a reason.
const WAITING_ROOM: usize = 16;
/// The pause after the system has refused to accept a connection, most likely because it has no file
/// descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

impl IncomingStreams {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            permits: Arc::new(ConnectionLimit::new(&context.config)),
            waiting_room: Arc::new(Semaphore::new(WAITING_ROOM)),
            current: Mutex::default(),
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
        context
            .contacts
            .called(hello.from.node, &hello.address, hello.is_stated);
        if hello.is_stated {
            let (caller, address) = (hello.from.node, hello.address.clone());
            context.inbox.address_stated(caller, address);
        }
        tracing::debug!(
            node = %context.local.node, peer = %hello.from.node, %from, lane = ?hello.lane,
            "accepted"
        );
        let (newest, replaced) = oneshot::channel();
        {
            let mut current = self.current();
            current.retain(|_, replaces| !replaces.is_closed());
            current.insert((hello.from.node, hello.lane), newest);
        }
        let ended = tokio::select! {
            // Checked first, so that no message of the older connection is read after one of the newer.
            biased;
            _ = replaced => Err(LinkError::Replaced),
            ended = self.listen(&mut link, &hello) => ended,
            () = progress.idle(context.config.idle_timeout.0) => {
                Err(LinkError::TimedOut("a keepalive"))
            }
        };
        if let Err(error) = ended {
            self.log(&from, Some(&hello), &error);
            link.conclude(&error).await;
        }
    }

    /// The hello of a dialer that may send messages. `None` if it was a probe.
    async fn greet(&self, link: &mut Connection<'_>) -> Result<Option<Hello>, LinkError> {
        let hello = handshake::accept(link, &self.context).await?;
        // Checked after the answer, because a probe may take as long as the dialer waits for it.
        if let Some(hello) = &hello {
            self.context.check_claim(hello).await?;
        }
        Ok(hello)
    }

    async fn listen(&self, link: &mut Connection<'_>, hello: &Hello) -> Result<(), LinkError> {
        let due = link.renewals.clone().due();
        tokio::pin!(due);
        let config = &self.context.config;
        let tail_bytes_max = match hello.lane {
            Lane::Bulk => config.frame_bytes_max(),
            Lane::Snapshot => SNAPSHOT_CHUNK_BYTES_LIMIT,
            _ => 0,
        };
        link.set_limits(FrameLimits::of_tail(tail_bytes_max));
        if hello.lane == Lane::Snapshot {
            return tokio::select! {
                received = snapshot::receive(&self.context, link, hello.from.node) => received,
                () = &mut due => Err(LinkError::Refused(renewed())),
            };
        }
        let contact = self.context.contacts.find(hello.from.node);
        let contact = contact.filter(|_| hello.lane == Lane::Control);
        loop {
            let frame = tokio::select! {
                biased;
                () = &mut due => return self.see_off(link, hello).await,
                frame = link.next_frame() => frame?,
            };
            if let Some(contact) = &contact {
                contact.heard().note(frame.kind());
            }
            self.take(link, hello, &frame).await?;
        }
    }

    async fn take(
        &self,
        link: &mut Connection<'_>,
        hello: &Hello,
        frame: &Frame,
    ) -> Result<(), LinkError> {
        match frame.kind() {
            FrameKind::Message => {
                let message = match frame.message() {
                    Err(FrameError::Control(error)) => {
                        tracing::debug!(from = %hello.from.node, %error, "ignored a message from a newer version");
                        self.context.counters.unknown.add(1);
                        return Ok(());
                    }
                    read => self.checked(read?, hello)?,
                };
                let _busy = link.progress.busy();
                let delivered = self.context.inbox.deliver(message).await;
                delivered.map_err(|_| LinkError::Stopped)?;
                self.context.counters.messages_received.add(1);
                Ok(())
            }
            FrameKind::Ping => {
                link.out.put_ping(self.context.local.group);
                link.flush().await
            }
            FrameKind::Refusal => Err(LinkError::RefusedByPeer(frame.refusal()?)),
            kind => Err(LinkError::unexpected(kind)),
        }
    }

    /// Asks the dialer to dial again, and reads everything that it has sent before it knew.
    async fn see_off(&self, link: &mut Connection<'_>, hello: &Hello) -> Result<(), LinkError> {
        link.out.put_refusal(self.context.local.group, &renewed());
        link.flush().await?;
        let rest = async {
            loop {
                let frame = link.next_frame().await?;
                self.take(link, hello, &frame).await?;
            }
        };
        timeout(PATIENCE, rest)
            .await
            .unwrap_or(Err(LinkError::TimedOut("a new connection")))
    }

    /// Checks that a message comes from the peer that has introduced itself, is for this node, and uses its
    /// own lane.
    fn checked(&self, message: Message, hello: &Hello) -> Result<Message, LinkError> {
        let local = self.context.local;
        if message.group != local.group {
            let text = format!("a message for group {}", message.group);
            return Err(LinkError::refused(RefusalReason::WrongGroup, &text));
        }
        if (message.from, message.to) != (hello.from.node, local.node) {
            let text = format!("a message of {} to {}", message.from, message.to);
            return Err(LinkError::refused(RefusalReason::WrongNode, &text));
        }
        if message.body.is_control() != (hello.lane == Lane::Control) {
            let text = format!("{} on the wrong lane", message.body.name());
            return Err(LinkError::refused(RefusalReason::Malformed, &text));
        }
        Ok(message)
    }

    fn log(&self, from: &str, hello: Option<&Hello>, error: &LinkError) {
        let node = self.context.local.node;
        let peer = hello.map(|hello| hello.from.node.get());
        let lane = hello.map(|hello| hello.lane);
        let auth_failure =
            matches!(error, LinkError::Io(error) if HandshakeFailed::within(error).is_some());
        let refused = error.refusal().is_some()
            || (matches!(error, LinkError::RefusedByPeer(_)) && !error.is_stop());
        // The context logs a different recovery epoch once, and the node logs a duplicate.
        let is_duplicate = error
            .refusal()
            .is_some_and(|refusal| refusal.reason == RefusalReason::DuplicateNode);
        if (refused && error.other_epoch().is_none() && !is_duplicate) || auth_failure {
            tracing::warn!(%node, peer, %from, ?lane, "refused an incoming connection: {error}");
        } else {
            tracing::debug!(%node, peer, %from, ?lane, "an incoming connection closed: {error}");
        }
    }

    fn current(&self) -> MutexGuard<'_, BTreeMap<(NodeId, Lane), oneshot::Sender<()>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The refusal for connections that were made with old certificates.
fn renewed() -> Refusal {
    let text = "certificates were reloaded or have expired: connect again";
    Refusal::new(RefusalReason::Renewed, text)
}
