//! A network within one process: messages are passed from node to node without encoding.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use tokio::runtime::Handle;

use crate::hard_state::Identity;
use crate::id::NodeId;
use crate::membership::Peer;
use crate::message::Message;
use crate::transport::{Inbox, OutboundSnapshot, SnapshotReceiver, Transport};

/// Connects nodes of one process, and can disconnect them: for tests, for benchmarks without a network, and
/// for whole clusters in one program.
///
/// A message goes straight into the receiver's [`Inbox`], on the sender's thread, without a task, encoding
/// or copy. Nodes are found by their id, and addresses are ignored. Nodes of different clusters, groups or
/// recovery epochs may share a network, and never hear each other.
///
/// A clone is another handle to the same network. Every method may be called on any thread.
#[derive(Clone, Default)]
#[doc(alias = "InmemTransport")]
pub struct Network {
    switch: Arc<Switch>,
}

/// The [`Transport`] of one node on a [`Network`].
///
/// A node that restarts needs a new one from [`Network::transport`]. When it starts, it replaces the
/// earlier transport of that id.
#[derive(Debug)]
pub struct NetworkTransport {
    id: NodeId,
    switch: Arc<Switch>,
    /// The number of this attachment; zero before `start`. Numbers are never used twice.
    port: AtomicU64,
}

/// The messages that a [`Network`] has handled so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkCounts {
    /// The number of messages that reached an inbox.
    pub delivered: u64,
    /// The number of lost messages. The link was cut, the receiver was absent or its inbox full, or a test
    /// asked for it.
    pub dropped: u64,
}

#[derive(Default)]
struct Switch {
    state: RwLock<State>,
    last_port: AtomicU64,
    delivered: AtomicU64,
    dropped: AtomicU64,
}

#[derive(Default)]
struct State {
    attached: BTreeMap<NodeId, Attached>,
    /// Links that lose everything, each in one direction.
    cut: BTreeSet<(NodeId, NodeId)>,
    loses: Option<Loses>,
}

#[derive(Clone)]
struct Attached {
    port: u64,
    local: Identity,
    inbox: Inbox,
    runtime: Handle,
}

type Loses = Box<dyn Fn(&Message) -> bool + Send + Sync>;

impl Network {
    /// A network without nodes, on which every link works.
    pub fn new() -> Self {
        Self::default()
    }

    /// The transport of one node. The node is attached when it starts the transport.
    pub fn transport(&self, node: impl Into<NodeId>) -> NetworkTransport {
        NetworkTransport {
            id: node.into(),
            switch: Arc::clone(&self.switch),
            port: AtomicU64::new(0),
        }
    }

    /// Loses everything that `from` sends to `to`, until the link is healed. The other direction is not
    /// affected.
    pub fn cut_one_way(&self, from: impl Into<NodeId>, to: impl Into<NodeId>) {
        self.switch.write().cut.insert((from.into(), to.into()));
    }

    /// Loses everything between two nodes, in both directions.
    pub fn cut(&self, one: impl Into<NodeId>, other: impl Into<NodeId>) {
        let (one, other) = (one.into(), other.into());
        self.switch.write().cut.extend([(one, other), (other, one)]);
    }

    /// Cuts every link between the nodes of `one` and the nodes of `other`, in both directions.
    pub fn partition<N: Into<NodeId>>(
        &self,
        one: impl IntoIterator<Item = N>,
        other: impl IntoIterator<Item = N>,
    ) {
        let other: Vec<NodeId> = other.into_iter().map(Into::into).collect();
        for near in one.into_iter().map(Into::into) {
            for far in &other {
                self.cut(near, *far);
            }
        }
    }

    /// Cuts a node off from every node that is attached now.
    pub fn isolate(&self, node: impl Into<NodeId>) {
        let node = node.into();
        let others: Vec<NodeId> = self.switch.read().attached.keys().copied().collect();
        for other in others.into_iter().filter(|other| *other != node) {
            self.cut(node, other);
        }
    }

    /// Loses every message for which `loses` returns true. Replaces an earlier function. It is called on
    /// the senders' threads and must not use this network.
    pub fn lose_when(&self, loses: impl Fn(&Message) -> bool + Send + Sync + 'static) {
        self.switch.write().loses = Some(Box::new(loses));
    }

    /// Makes every link work again and ends [`Network::lose_when`].
    pub fn heal(&self) {
        let mut state = self.switch.write();
        state.cut.clear();
        state.loses = None;
    }

    /// Whether a node is attached.
    pub fn is_attached(&self, node: impl Into<NodeId>) -> bool {
        self.switch.read().attached.contains_key(&node.into())
    }

    /// The numbers of delivered and lost messages so far.
    pub fn counts(&self) -> NetworkCounts {
        NetworkCounts {
            delivered: self.switch.delivered.load(Ordering::Relaxed),
            dropped: self.switch.dropped.load(Ordering::Relaxed),
        }
    }
}

impl Transport for NetworkTransport {
    /// Attaches the node under its id, and replaces an earlier attachment of that id.
    ///
    /// # Errors
    /// `InvalidInput` if `local` is the identity of another node, or outside a tokio runtime.
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        if local.node != self.id {
            let text = format!("the transport of node {} was given to {local}", self.id);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let runtime = Handle::try_current()
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let port = self.switch.last_port.fetch_add(1, Ordering::Relaxed) + 1;
        self.port.store(port, Ordering::Release);
        let attached = Attached {
            port,
            local,
            inbox,
            runtime,
        };
        let mut state = self.switch.write();
        if state.attached.insert(self.id, attached).is_some() {
            state.say_unreachable(self.id);
        }
        Ok(())
    }

    fn send(&self, to: &Peer, message: Message) {
        let state = self.switch.read();
        let counter = match state.route(self.id, self.port(), to.id) {
            Ok((_, receiver)) if !state.loses(&message) && receiver.inbox.try_deliver(message) => {
                &self.switch.delivered
            }
            Ok(_) => &self.switch.dropped,
            Err(_) => {
                state.tell_later_epoch(self.id, self.port(), to.id);
                &self.switch.dropped
            }
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        let (from, port, to) = (self.id, self.port(), to.id);
        let Some(sender) = self.switch.read().attached_at(from, port).cloned() else {
            return; // The sender has stopped and needs no outcome.
        };
        let (term, last) = (snapshot.term, snapshot.meta.id());
        let switch = Arc::clone(&self.switch);
        sender.runtime.spawn(async move {
            let copied = tokio::task::spawn_blocking(move || {
                switch.copy_snapshot((from, port), to, snapshot)
            });
            let outcome = match copied.await {
                Ok(outcome) => outcome.map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            // A sender that has stopped needs no outcome.
            let _ = sender.inbox.snapshot_sent(to, term, last, outcome).await;
        });
    }

    fn stop(&self) {
        let mut state = self.switch.write();
        if state.attached_at(self.id, self.port()).is_some() {
            state.attached.remove(&self.id);
            state.say_unreachable(self.id);
        }
    }

    fn local_address(&self) -> Option<String> {
        Some(format!("memory:{}", self.id))
    }
}

impl NetworkTransport {
    fn port(&self) -> u64 {
        self.port.load(Ordering::Acquire)
    }
}

impl Switch {
    fn read(&self) -> RwLockReadGuard<'_, State> {
        // No code panics while it holds the lock and has changed half of the state.
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies until the end, or until one of the nodes is gone or the link is cut.
    fn copy_snapshot(
        &self,
        (from, port): (NodeId, u64),
        to: NodeId,
        snapshot: OutboundSnapshot,
    ) -> io::Result<()> {
        const CHUNK_BYTES: u32 = 256 << 10;
        let receiver = self.receiver(from, port, to)?;
        let sender = self.read().attached_at(from, port).cloned();
        let sender = sender.ok_or_else(|| gone(from))?;
        let (inbox, term) = (&receiver.inbox, snapshot.term);
        let answer = inbox.receive_snapshot(from, term, snapshot.meta.clone());
        let mut incoming = match answer.map_err(io::Error::other)? {
            SnapshotReceiver::Wanted(incoming) => incoming,
            SnapshotReceiver::Unneeded => return Ok(()),
        };
        for part in snapshot.parts(incoming.kept(), CHUNK_BYTES)? {
            let part = part?;
            if self.receiver(from, port, to)?.port != receiver.port {
                return Err(gone(to));
            }
            if !incoming.is_wanted()? {
                incoming.discard();
                return Ok(());
            }
            incoming.take(part.offset, &part.data)?;
            let confirmed = part.offset + part.data.len() as u64;
            sender.inbox.snapshot_progressed(to, term, confirmed);
        }
        incoming.finish()
    }

    fn receiver(&self, from: NodeId, port: u64, to: NodeId) -> io::Result<Attached> {
        let state = self.read();
        let (_, receiver) = state.route(from, port, to)?;
        Ok(receiver.clone())
    }
}

impl State {
    fn attached_at(&self, node: NodeId, port: u64) -> Option<&Attached> {
        let attached = self.attached.get(&node)?;
        (attached.port == port).then_some(attached)
    }

    /// Both attachments, if a message sent now would arrive.
    fn route(&self, from: NodeId, port: u64, to: NodeId) -> io::Result<(&Attached, &Attached)> {
        let sender = self.attached_at(from, port).ok_or_else(|| gone(from))?;
        let receiver = self.attached.get(&to).ok_or_else(|| gone(to))?;
        let family = |of: Identity| (of.cluster, of.group, of.epoch);
        let related = family(sender.local) == family(receiver.local);
        if !related || self.cut.contains(&(from, to)) {
            let text = format!("the link from node {from} to node {to} is cut");
            return Err(io::Error::new(io::ErrorKind::NotConnected, text));
        }
        Ok((sender, receiver))
    }

    /// Tells the receiver what a handshake would tell it, if the sender has a later recovery epoch.
    fn tell_later_epoch(&self, from: NodeId, port: u64, to: NodeId) {
        let group = |of: Identity| (of.cluster, of.group);
        if let (Some(sender), Some(receiver)) =
            (self.attached_at(from, port), self.attached.get(&to))
            && group(sender.local) == group(receiver.local)
            && sender.local.epoch > receiver.local.epoch
            && !self.cut.contains(&(from, to))
        {
            receiver.inbox.later_epoch(sender.local.epoch);
        }
    }

    fn loses(&self, message: &Message) -> bool {
        self.loses.as_ref().is_some_and(|loses| loses(message))
    }

    /// Tells the other nodes what a broken connection would tell them.
    fn say_unreachable(&self, node: NodeId) {
        for (_, other) in self.attached.iter().filter(|(id, _)| **id != node) {
            other.inbox.unreachable(node);
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.switch.fmt(f)
    }
}

impl fmt::Debug for Switch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.read();
        f.debug_struct("Network")
            .field("attached", &state.attached.keys())
            .field("cut", &state.cut)
            .finish_non_exhaustive()
    }
}

fn gone(node: NodeId) -> io::Error {
    let text = format!("node {node} is not attached");
    io::Error::new(io::ErrorKind::NotConnected, text)
}
