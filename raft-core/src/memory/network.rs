//! A network within one process: messages are passed from node to node without encoding.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::runtime::Handle;

use crate::hard_state::Identity;
use crate::id::{ClusterId, GroupId, NodeId, RecoveryEpoch};
use crate::membership::Peer;
use crate::message::Message;
use crate::transport::{
    AddressProbe, Envelope, HostIdentity, Inbox, OutboundSnapshot, SnapshotReceiver, Transport,
};

/// Connects nodes of one process, and can disconnect them: for tests, for benchmarks without a
/// network, and for whole clusters in one program.
///
/// A message goes straight into the receiver's [`Inbox`], on the sender's thread, without a task,
/// encoding or copy. Nodes are found by their id, and addresses are ignored. Nodes of different
/// clusters, groups or recovery epochs may share a network, and never hear each other. A
/// [`Host`](crate::host::Host) is attached like a node.
///
/// A clone is another handle to the same network. Every method may be called on any thread.
#[derive(Clone, Default)]
#[doc(alias = "InmemTransport")]
pub struct Network {
    switch: Arc<Switch>,
}

/// The [`Transport`] of one node on a [`Network`].
///
/// A node that restarts needs a new one from [`Network::transport`]. When it starts, it replaces
/// the earlier transport of that id.
#[derive(Debug)]
pub struct NetworkTransport {
    id: NodeId,
    switch: Arc<Switch>,
    /// Identifies this attachment to the network. Zero before `start`. Numbers are never reused.
    port: AtomicU64,
}

/// The messages that a [`Network`] has handled so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkCounts {
    /// The number of messages that reached an inbox.
    pub delivered: u64,
    /// The number of lost messages: the link was cut, the receiver was absent or its inbox full, or
    /// [`Network::lose_when`] selected them.
    pub dropped: u64,
}

#[derive(Default)]
struct Switch {
    state: RwLock<Topology>,
    last_port: AtomicU64,
    delivered: AtomicU64,
    dropped: AtomicU64,
}

#[derive(Default)]
struct Topology {
    attached: BTreeMap<NodeId, Attached>,
    /// The nodes that have ever been attached.
    seen: BTreeSet<NodeId>,
    /// Links that lose everything, each in one direction.
    cut: BTreeSet<(NodeId, NodeId)>,
    loses: Option<Loses>,
}

#[derive(Clone)]
struct Attached {
    port: u64,
    cluster: ClusterId,
    /// The identity of a node that runs outside a host. `None` for a host.
    lone: Option<Identity>,
    inbox: Inbox,
    runtime: Handle,
}

/// A group and a recovery epoch. Only replicas of the same family hear each other.
type Family = (GroupId, RecoveryEpoch);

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

    /// Loses everything that `from` sends to `to`, until the link is healed. The other direction is
    /// not affected.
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

    /// Loses every message for which `loses` returns true. Replaces an earlier function. It is
    /// called on the senders' threads and must not use this network.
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
        let node = HostIdentity::new(local.cluster, local.node);
        self.attach(node, Some(local), inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        self.attach(local, None, inbox)
    }

    fn send(&self, to: &Peer, message: Message) {
        self.send_message(to.id, None, message);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.stream(to.id, None, snapshot);
    }

    /// This network finds a node by its ID, at any address.
    fn probe_address(&self, probe: AddressProbe) {
        probe.confirm();
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        match envelope {
            Envelope::Message { epoch, message } => {
                self.send_message(to.id, Some((message.group, epoch)), message);
            }
            Envelope::Snapshot {
                identity,
                inbox,
                snapshot,
            } => {
                let family = (identity.group, identity.epoch);
                self.stream(to.id, Some((family, inbox)), *snapshot);
            }
            Envelope::Host(data) => self.send_host_message(to.id, data),
        }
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

    fn attach(&self, local: HostIdentity, lone: Option<Identity>, inbox: Inbox) -> io::Result<()> {
        if local.node != self.id {
            let (own, other) = (self.id, local.node);
            let text = format!("the transport of node {own} was given to node {other}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let runtime = Handle::try_current()
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let port = self.switch.last_port.fetch_add(1, Ordering::Relaxed) + 1;
        self.port.store(port, Ordering::Release);
        let attached = Attached {
            port,
            cluster: local.cluster,
            lone,
            inbox,
            runtime,
        };

        let mut state = self.switch.write();
        let is_first_start = state.seen.insert(self.id);
        if is_first_start || state.seen.len() == 1 {
            attached.inbox.mark_new_to_network();
        }

        if state.attached.insert(self.id, attached).is_some() {
            state.say_unreachable(self.id);
        }
        Ok(())
    }

    /// Delivers a message. `family` is that of the sending replica if this is a host, and `None`
    /// otherwise.
    fn send_message(&self, to: NodeId, family: Option<Family>, message: Message) {
        let state = self.switch.read();
        let route = state.route(self.id, self.port(), to);
        let is_delivered = route.is_ok_and(|(sender, receiver)| {
            let Some(family @ (_, epoch)) = family.or(sender.family()) else {
                return false;
            };
            match (sender.lone, receiver.lone) {
                (None, None) => {
                    !state.loses(&message) && receiver.inbox.try_deliver_envelope(epoch, message)
                }
                _ => {
                    receiver.inbox_of(family).is_some()
                        && !state.loses(&message)
                        && receiver.inbox.try_deliver(message)
                }
            }
        });
        self.switch.count(is_delivered);
    }

    fn send_host_message(&self, to: NodeId, data: Bytes) {
        let state = self.switch.read();
        let route = state.route(self.id, self.port(), to);
        let is_delivered = route.is_ok_and(|(sender, receiver)| {
            if receiver.lone.is_some() {
                sender.inbox.lone_node(to);
            }
            receiver.lone.is_none() && receiver.inbox.try_host_message(self.id, data)
        });
        self.switch.count(is_delivered);
    }

    /// Sends a snapshot in the background. `replica` has the sending replica's family and inbox if
    /// this is a host.
    fn stream(&self, to: NodeId, replica: Option<(Family, Inbox)>, snapshot: OutboundSnapshot) {
        let (from, port) = (self.id, self.port());
        let Some(sender) = self.switch.read().attached_at(from, port).cloned() else {
            return; // The sender has stopped and needs no outcome.
        };
        let Some((family, inbox)) = replica.or(sender.family().zip(Some(sender.inbox))) else {
            return;
        };
        let (term, last) = (snapshot.term, snapshot.meta.id());
        let (switch, progress) = (Arc::clone(&self.switch), inbox.clone());
        sender.runtime.spawn(async move {
            let copied = tokio::task::spawn_blocking(move || {
                switch.copy_snapshot((from, port), (to, family), &progress, snapshot)
            });
            let outcome = match copied.await {
                Ok(outcome) => outcome.map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            // A sender that has stopped needs no outcome.
            let _ = inbox.snapshot_sent(to, term, last, outcome).await;
        });
    }
}

impl Attached {
    /// The current family of a lone node. `None` for a host.
    fn family(&self) -> Option<Family> {
        let identity = self.inbox.identity(self.lone?);
        Some((identity.group, identity.epoch))
    }

    /// The inbox of the replica that belongs to this family. A replica of the same group with an
    /// earlier epoch is told of the later one, as a handshake would do.
    fn inbox_of(&self, (group, epoch): Family) -> Option<Cow<'_, Inbox>> {
        let (own, inbox) = match self.family() {
            Some((own, own_epoch)) => {
                (own == group).then_some((own_epoch, Cow::Borrowed(&self.inbox)))?
            }
            None => {
                let (identity, inbox) = self.inbox.of_group(group)?;
                (identity.epoch, Cow::Owned(inbox))
            }
        };
        if epoch > own {
            inbox.later_epoch(epoch);
        }
        (epoch == own).then_some(inbox)
    }
}

impl Switch {
    fn read(&self) -> RwLockReadGuard<'_, Topology> {
        self.state.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Topology> {
        self.state.write()
    }

    fn count(&self, is_delivered: bool) {
        let counter = match is_delivered {
            true => &self.delivered,
            false => &self.dropped,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Copies until the end, or until one of the nodes is gone or the link is cut.
    fn copy_snapshot(
        &self,
        (from, port): (NodeId, u64),
        (to, family): (NodeId, Family),
        sender: &Inbox,
        snapshot: OutboundSnapshot,
    ) -> io::Result<()> {
        const CHUNK_BYTES: u32 = 256 << 10;
        let receiver = self.receiver(from, port, to)?;
        let inbox = receiver.inbox_of(family).ok_or_else(|| cut(from, to))?;

        let term = snapshot.term;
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
            sender.snapshot_progressed(to, term, confirmed);
        }

        incoming.finish()
    }

    fn receiver(&self, from: NodeId, port: u64, to: NodeId) -> io::Result<Attached> {
        let state = self.read();
        let (_, receiver) = state.route(from, port, to)?;
        Ok(receiver.clone())
    }
}

impl Topology {
    fn attached_at(&self, node: NodeId, port: u64) -> Option<&Attached> {
        let attached = self.attached.get(&node)?;
        (attached.port == port).then_some(attached)
    }

    /// Both attachments, if the link between them works.
    fn route(&self, from: NodeId, port: u64, to: NodeId) -> io::Result<(&Attached, &Attached)> {
        let sender = self.attached_at(from, port).ok_or_else(|| gone(from))?;
        let receiver = self.attached.get(&to).ok_or_else(|| gone(to))?;
        if sender.cluster != receiver.cluster || self.cut.contains(&(from, to)) {
            return Err(cut(from, to));
        }
        Ok((sender, receiver))
    }

    fn loses(&self, message: &Message) -> bool {
        self.loses.as_ref().is_some_and(|loses| loses(message))
    }

    /// Reports `node` as unreachable to all other nodes, as a broken connection would.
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

fn cut(from: NodeId, to: NodeId) -> io::Error {
    let text = format!("the link from node {from} to node {to} is cut");
    io::Error::new(io::ErrorKind::NotConnected, text)
}
