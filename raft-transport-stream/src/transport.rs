//! [`StreamTransport`]: implements [`Transport`] on any kind of byte stream ([`Streams`]).
//!
//! A node must never wait for the network, and a large message must not delay a heartbeat. So
//! sending only puts the message into a bounded queue, or drops it if the queue is full. Raft
//! retries what is lost. For each queue, a background task dials the peer and writes the messages.
//!
//! Traffic is split into [*lanes*](Lane), each with its own stream. A peer has one queue for the
//! control lane (heartbeats, votes, replies) and one for the bulk lane (entries). A snapshot
//! bypasses these queues, and gets its own task. A listener task accepts the peers' streams, whose
//! messages go to the node's [`Inbox`].
//!
//! The transport serves either a *lone node*, which runs one replica of one group, or a
//! [*host*](raft_core::host::Host), which runs replicas of many groups over shared streams.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use raft_core::Identity;
use raft_core::id::{GroupId, Incarnation, NodeId, RecoveryEpoch};
use raft_core::internal::tasks::keep_running;
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::transport::{
    AddressProbe, Envelope, HOST_MESSAGE_BYTES_MAX, HostIdentity, Inbox, OutboundSnapshot,
    Transport,
};
use raft_core::wire::Lane;
use tokio::runtime::Handle;

use crate::config::TransportConfig;
use crate::context::Context;
use crate::context::EpochWarnings;
use crate::context::contacts::Contacts;
use crate::context::snapshot_rate::SnapshotStreams;
use crate::context::spare_streams::SpareStreams;
use crate::listener::IncomingStreams;
use crate::sender::Sender;
use crate::sender::queue::Queue;
use crate::sender::routes::Routes;
use crate::snapshot;
use crate::stats::{Counters, TransportStats};
use crate::streams::Streams;
use crate::streams::tasks::Tasks;

/// A [`Transport`] over the byte streams of a [`Streams`] implementation. It adds the handshake,
/// bounded queues, reconnection and snapshot transfer: see the [crate's documentation](crate).
///
/// It can be started only once. Dropping it stops it.
pub struct StreamTransport {
    config: TransportConfig,
    streams: Arc<dyn Streams>,
    counters: Arc<Counters>,
    state: Mutex<Lifecycle>,
}

enum Lifecycle {
    New,
    Running(Running),
    /// Keeps the tasks, so that `ended` can wait for them. `None` if there never were any.
    Stopped(Option<Tasks>),
}

struct Running {
    context: Arc<Context>,
    /// A lone node's outgoing queues, by peer and lane. Empty in a host.
    queues: BTreeMap<(NodeId, Lane), Arc<Queue>>,
    /// A host's outgoing queues. Empty in a lone node.
    routes: Routes,
    /// Whether [`Transport::set_members`] was called. An application's wrapper around this
    /// transport may not forward that call. The members' addresses are then taken from the
    /// outgoing messages.
    knows_members: bool,
}

impl StreamTransport {
    /// A transport over these streams. Incoming connections wait until the node has started.
    ///
    /// # Errors
    /// `InvalidInput` for settings that contradict each other.
    pub fn new(streams: Arc<dyn Streams>, config: TransportConfig) -> io::Result<Self> {
        config
            .validate()
            .map_err(|text| io::Error::new(io::ErrorKind::InvalidInput, text))?;
        Ok(Self {
            config,
            streams,
            counters: Arc::default(),
            state: Mutex::new(Lifecycle::New),
        })
    }

    /// The counters so far.
    pub fn stats(&self) -> TransportStats {
        let mut stats = self.counters.snapshot();
        self.streams.count(&mut stats);
        stats
    }

    /// Waits until the transport was stopped, its last task has ended, and its address is free.
    /// Returns at once if it was never started.
    pub async fn ended(&self) {
        let tasks = match &*self.state() {
            Lifecycle::New | Lifecycle::Stopped(None) => return,
            Lifecycle::Running(running) => running.context.tasks.clone(),
            Lifecycle::Stopped(Some(tasks)) => tasks.clone(),
        };
        tasks.ended().await;
        self.streams.ended().await;
    }

    fn state(&self) -> MutexGuard<'_, Lifecycle> {
        self.state.lock()
    }

    /// Starts the streams and the listener task, for a lone node or a host.
    fn begin(&self, local: Identity, is_host: bool, inbox: Inbox) -> io::Result<()> {
        let misuse = |text: String| io::Error::new(io::ErrorKind::InvalidInput, text);
        let runtime = Handle::try_current().map_err(|error| misuse(error.to_string()))?;
        let mut state = self.state();
        if !matches!(*state, Lifecycle::New) {
            return Err(misuse("a transport can be started only once".into()));
        }

        let tasks = Tasks::new(runtime);
        if let Err(error) = self.streams.start(local, &tasks) {
            // Frees the port, even if the caller keeps a clone of the transport.
            tasks.stop();
            self.streams.stop();
            *state = Lifecycle::Stopped(Some(tasks));
            return Err(error);
        }

        let context = Arc::new(Context {
            epoch_warnings: EpochWarnings::default(),
            config: self.config.clone(),
            local,
            is_host,
            streams: Arc::clone(&self.streams),
            contacts: Contacts::default(),
            inbox,
            counters: Arc::clone(&self.counters),
            tasks,
            snapshots: SnapshotStreams::new(&self.config),
            spare_streams: SpareStreams::default(),
        });
        let callers = Arc::new(IncomingStreams::new(Arc::clone(&context)));
        let accept = move || Arc::clone(&callers).run();
        context.tasks.spawn(keep_running("listener", accept, drop));

        *state = Lifecycle::Running(Running {
            context,
            queues: BTreeMap::new(),
            routes: Routes::default(),
            knows_members: false,
        });
        Ok(())
    }
}

impl Transport for StreamTransport {
    /// # Errors
    /// `InvalidInput` outside a tokio runtime, or if it was started before.
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.begin(local, false, inbox)
    }

    /// # Errors
    /// As [`Self::start`].
    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        let local = Identity {
            cluster: local.cluster,
            group: GroupId::default(),
            node: local.node,
            incarnation: Incarnation::default(),
            epoch: RecoveryEpoch::default(),
        };
        self.begin(local, true, inbox)
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        if let Lifecycle::Running(running) = &mut *self.state()
            && running.context.is_host
        {
            match envelope {
                Envelope::Message { epoch, message } => running.send(to, epoch, message),
                Envelope::Host(data) => running.send_host_message(to, data),
                Envelope::Snapshot {
                    identity,
                    inbox,
                    snapshot,
                } => {
                    running.send_snapshot((identity, inbox), to, *snapshot);
                }
                _ => running.context.counters.unknown.add(1),
            }
        }
    }

    fn send(&self, to: &Peer, message: Message) {
        if let Lifecycle::Running(running) = &mut *self.state() {
            running.send(to, running.context.identity().epoch, message);
        }
    }

    fn connect(&self, to: &Peer) {
        if let Lifecycle::Running(running) = &mut *self.state() {
            running.with_queue((to, None), Lane::Control, Queue::connect);
        }
    }

    fn set_members(&self, members: &[Peer]) {
        if let Lifecycle::Running(running) = &mut *self.state() {
            running.knows_members = true;
            running.context.contacts.set_members(members);
        }
    }

    fn set_fallback_addresses(&self, configured: &[Peer]) {
        if let Lifecycle::Running(running) = &*self.state() {
            running.context.contacts.set_fallbacks(configured);
        }
    }

    fn probe_address(&self, probe: AddressProbe) {
        if let Lifecycle::Running(running) = &*self.state() {
            let context = Arc::clone(&running.context);
            let probing = async move { context.probe_address(probe).await };
            running.context.tasks.spawn(probing);
        }
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        if let Lifecycle::Running(running) = &*self.state() {
            let replica = (running.context.identity(), running.context.inbox.clone());
            running.send_snapshot(replica, to, snapshot);
        }
    }

    fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        if let Lifecycle::Running(running) = &*self.state() {
            running.context.snapshots.pace.set_rate(bytes_per_second);
        }
    }

    fn stop(&self) {
        let mut state = self.state();
        let tasks = match &*state {
            Lifecycle::New => None,
            Lifecycle::Stopped(_) => return,
            Lifecycle::Running(running) => {
                running.context.tasks.stop();
                Some(running.context.tasks.clone())
            }
        };
        self.streams.stop();
        *state = Lifecycle::Stopped(tasks);
    }

    fn message_bytes_max(&self) -> Option<usize> {
        Some(self.config.frame_max.in_memory())
    }

    fn local_address(&self) -> Option<String> {
        Some(self.streams.local_address())
    }

    fn stated_address(&self) -> Option<String> {
        self.config.stated_address().map(str::to_owned)
    }

    fn connections(&self) -> Option<u64> {
        Some(self.counters.connections())
    }
}

impl Running {
    /// Queues a Raft message on its lane. Drops and counts it if it cannot be queued.
    fn send(&mut self, to: &Peer, epoch: RecoveryEpoch, message: Message) {
        let (context, config) = (&self.context, &self.context.config);
        let lane = if message.body.is_control() {
            Lane::Control
        } else {
            Lane::Bulk
        };
        if message.bytes() > config.frame_max.in_memory() {
            context.counters.dropped_too_large.add(1);
            tracing::error!(
                node = %context.local.node, peer = %to.id, bytes = message.bytes(),
                frame_max = %config.frame_max,
                "dropped a message: raise frame_max, or these entries are never replicated"
            );
            return;
        }
        let group = Some(message.group);
        let push = |queue: &Queue, address: &str| queue.push(address, epoch, message);
        let is_queued = self.with_queue((to, group), lane, push);
        self.count_loss(to, is_queued);
    }

    /// Queues a message from this host to a different host, which is not addressed to any group.
    fn send_host_message(&mut self, to: &Peer, data: Bytes) {
        if data.len() > HOST_MESSAGE_BYTES_MAX {
            self.context.counters.dropped_too_large.add(1);
            tracing::error!(peer = %to.id, bytes = data.len(), "dropped a host message: it is too large");
            return;
        }
        let push = |queue: &Queue, _: &str| queue.push_host_message(data);
        let is_queued = self.with_queue((to, None), Lane::Control, push);
        self.count_loss(to, is_queued);
    }

    fn send_snapshot(&self, replica: (Identity, Inbox), to: &Peer, snapshot: OutboundSnapshot) {
        let sending = snapshot::send(Arc::clone(&self.context), replica, to.clone(), snapshot);
        self.context.tasks.spawn(sending);
    }

    /// Counts a message that was dropped. `is_queued` is `Some(false)` if the queue was full, and
    /// `None` if the peer has no known address.
    fn count_loss(&self, to: &Peer, is_queued: Option<bool>) {
        match is_queued {
            Some(true) => {}
            Some(false) => self.context.counters.dropped_full.add(1),
            None => {
                self.context.counters.dropped_unreachable.add(1);
                tracing::debug!(peer = %to.id, "dropped a message: the peer has no known address");
            }
        }
    }

    /// Calls `put` with the queue for `to` on this lane, and that peer's address. The first use
    /// creates the queue and its sender task. Returns `None` if no address is known.
    fn with_queue<T>(
        &mut self,
        (to, group): (&Peer, Option<GroupId>),
        lane: Lane,
        put: impl FnOnce(&Queue, &str) -> T,
    ) -> Option<T> {
        let Self {
            context,
            queues,
            routes,
            knows_members,
        } = self;

        if context.is_host {
            return routes.with_queue(context, (to, group), lane, put);
        }
        if !*knows_members && !to.address.is_empty() {
            // Otherwise a second process with the member's ID could dial first and be mistaken for
            // the member, and the real member would be rejected.
            context.contacts.of(to.id).set_recorded(&to.address);
        }

        let address = context.address_of(to)?;
        let queue = queues.entry((to.id, lane)).or_insert_with(|| {
            let config = &context.config;
            let (messages_max, bytes_max) =
                (config.queue_messages_max, config.queue_max.in_memory());
            let queue = Arc::new(Queue::new(&address, messages_max, bytes_max));
            let sender = Sender::new(Arc::clone(context), to.id, lane, Arc::clone(&queue));
            let send = move || sender.clone().run();
            context.tasks.spawn(keep_running("sender", send, drop));
            queue
        });
        Some(put(queue, &address))
    }
}

impl Drop for StreamTransport {
    fn drop(&mut self) {
        self.stop();
    }
}

impl fmt::Debug for StreamTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamTransport")
            .field("streams", &self.streams)
            .finish_non_exhaustive()
    }
}
