//! The contract of a transport, and the inbox through which it reaches the node.

mod incoming;
mod outgoing;

pub use crate::deprecated::transport::*;
pub use incoming::{IncomingSnapshot, SnapshotReceiver};
pub use outgoing::{OutboundSnapshot, SnapshotPart, SnapshotParts};

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::{fmt, io};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::address::AddressForm;
use crate::hard_state::Identity;
use crate::id::{LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Peer;
use crate::message::Message;
use crate::snapshot::SnapshotMeta;
use crate::store::SnapshotStore;

/// Carries messages between nodes.
///
/// **Promise.** A message may be lost, repeated, delayed or reordered, also across restarts of either end.
/// It is never altered, and never reaches a node of a different name, cluster or group.
///
/// **Order.** A transport need not keep any order, neither among lanes nor within one: Raft recognises
/// repeated and late messages. Order still helps, because a leader that sees entries arrive out of order
/// has to step back. The transports of this workspace deliver a message at most once, and the messages of a
/// lane in the order in which they were sent, with gaps. Only the parts of a snapshot must arrive in order.
/// [`IncomingSnapshot::take`] checks this: a part that is repeated, missing or early ends the stream.
///
/// **Thread.** `start` is called once, on the node's runtime, so tasks spawned there share its thread.
/// `send` is called on the event loop: it never blocks and never waits. If a bounded queue is full, the
/// message is dropped and counted; Raft sends again what matters.
///
/// **Lanes.** Messages whose body [is control](crate::message::Body::is_control) never queue behind
/// entries, and neither kind queues behind a snapshot (rule 7).
#[doc(alias("RaftNetwork", "RaftNetworkFactory"))]
pub trait Transport: Send + Sync + 'static {
    /// Begins to listen, and to deliver into `inbox`.
    ///
    /// # Errors
    /// Those of the system, for instance an address in use. After an error the node drops the transport and
    /// does not call [`Transport::stop`], so a second start must leave the first one running.
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()>;

    /// Sends a message to `to`, and connects first if necessary. If the address of `to` has changed, the
    /// old connection is closed.
    fn send(&self, to: &Peer, message: Message);

    /// Connects to `to`, unless a working connection exists. The other end learns where this node is
    /// reached ([`Inbox::address_stated`]), even if this node has nothing to send. Like `send`, it never
    /// waits.
    ///
    /// Does nothing by default, which is enough for a transport that finds nodes without addresses.
    fn connect(&self, _to: &Peer) {}

    /// Tells the transport the addresses in the membership: after `start`, and after each change. A transport
    /// that reports [stated addresses](Inbox::address_stated) needs them to tell a member that has moved from a
    /// copy of it. Never waits. Does nothing by default.
    fn set_members(&self, members: &[Peer]) {
        let _ = members;
    }

    /// Tells the transport the addresses in the node's configuration, once, after `start`. It should dial them
    /// when the addresses in the membership fail, because all members may have moved at once. Never waits. Does
    /// nothing by default.
    fn set_fallback_addresses(&self, configured: &[Peer]) {
        let _ = configured;
    }

    /// The form of the addresses that the transport dials. The node rejects a new address of a different form.
    fn address_form(&self) -> AddressForm {
        AddressForm::Opaque
    }

    /// Streams a snapshot to `to` on a lane of its own, on a thread that may block. A receiver that has
    /// part of it already is sent the rest.
    ///
    /// Each time the receiver confirms more of it, the transport calls [`Inbox::snapshot_progressed`]. At
    /// the end it calls [`Inbox::snapshot_sent`]: success means that the receiver has the snapshot durably,
    /// or does not need it because it has everything that the snapshot contains.
    #[doc(alias = "InstallSnapshot")]
    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot);

    /// Limits the snapshot data that is sent per second, to all receivers together. `None` removes the limit. It
    /// also applies to snapshots that are on their way. A transport without such a limit ignores this.
    fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        let _ = bytes_per_second;
    }

    /// Stops listening, closes every connection and ends every task. Idempotent. Later sends do
    /// nothing.
    fn stop(&self);

    /// The size of the largest message that the transport carries, as counted by [`Message::bytes`]; `None`
    /// if there is no limit. A node whose entries may be larger does not start.
    fn message_bytes_max(&self) -> Option<usize> {
        None
    }

    /// The address at which the transport listens; `None` if it has none.
    fn local_address(&self) -> Option<String> {
        None
    }

    /// The address at which others reach this node, according to the transport's settings; `None` if the
    /// settings leave it to be guessed. The leader records it in the membership.
    fn stated_address(&self) -> Option<String> {
        None
    }

    /// The number of open connections with other nodes, in both directions; `None` if the transport has no
    /// connections.
    fn connections(&self) -> Option<u64> {
        None
    }
}

/// The place where a transport delivers. A clone is another handle to the same inbox.
#[derive(Clone)]
pub struct Inbox {
    control: mpsc::Sender<Inbound>,
    bulk: mpsc::Sender<Inbound>,
    bulk_bytes: Arc<Semaphore>,
    bulk_bytes_max: Arc<AtomicU32>,
    snapshots: Arc<dyn SnapshotStore>,
    term_and_commit: Arc<Horizon>,
}

/// The node's end of an [`Inbox`].
#[derive(Debug)]
pub struct InboxReceiver {
    /// Heartbeats, votes, replies and notices. The node reads them first.
    pub control: mpsc::Receiver<Inbound>,
    /// Entries.
    pub bulk: mpsc::Receiver<Inbound>,
}

/// A message or a notice that a transport delivered.
#[derive(Debug)]
#[non_exhaustive]
pub enum Inbound {
    /// A message, with its share of the inbox. Dropping the permit gives the share back.
    Message(Message, Option<OwnedSemaphorePermit>),
    /// The connection to a peer broke, or cannot be made: messages to it may be lost.
    Unreachable(NodeId),
    /// A member has stated the address at which it is reached.
    AddressStated {
        /// The member. The transport has verified its identity like that of the sender of a message.
        node: NodeId,
        /// The address, in the form of [`Member::address`](crate::membership::Member::address).
        address: String,
    },
    /// A second process claims to be a member that still answers. The transport has rejected it.
    DuplicateNode {
        /// The member.
        node: NodeId,
        /// The address at which the member answers.
        address: String,
        /// The address that the second process has stated.
        duplicate: String,
    },
    /// A node of this group with a later recovery epoch has dialed this node. The transport has rejected it.
    LaterEpoch(RecoveryEpoch),
    /// A snapshot arrived and is durable.
    SnapshotReceived {
        /// The sender.
        from: NodeId,
        /// The sender's term.
        term: Term,
        /// The description of the snapshot.
        meta: SnapshotMeta,
    },
    /// The receiver of a snapshot has more of it than before.
    SnapshotProgressed {
        /// The receiver.
        to: NodeId,
        /// The leader's term in which it is sent.
        term: Term,
        /// The number of bytes of the snapshot that the receiver has.
        confirmed: u64,
    },
    /// The sending of a snapshot has ended.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// The term in which it was sent ([`OutboundSnapshot::term`]).
        term: Term,
        /// The last entry of the snapshot.
        last: LogId,
        /// `Ok` if the snapshot is durable at the receiver, otherwise the reason why it is not.
        outcome: Result<(), String>,
    },
}

/// The inbox is closed, because the node has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped")]
pub struct Stopped;

const CONTROL_MESSAGES_MAX: usize = 16_384;
const BULK_MESSAGES_MAX: usize = 4_096;

impl Inbox {
    /// Makes an inbox for up to `bytes_max` bytes of entries, and its receiving end. Snapshots are stored
    /// in `snapshots`.
    pub fn new(bytes_max: u32, snapshots: Arc<dyn SnapshotStore>) -> (Self, InboxReceiver) {
        let (control, control_receiver) = mpsc::channel(CONTROL_MESSAGES_MAX);
        let (bulk, bulk_receiver) = mpsc::channel(BULK_MESSAGES_MAX);
        let bulk_bytes = Arc::new(Semaphore::new(bytes_max as usize));
        let inbox = Self {
            control,
            bulk,
            bulk_bytes,
            bulk_bytes_max: Arc::new(AtomicU32::new(bytes_max)),
            snapshots,
            term_and_commit: Arc::default(),
        };
        (
            inbox,
            InboxReceiver {
                control: control_receiver,
                bulk: bulk_receiver,
            },
        )
    }

    /// Delivers a message, and waits while the inbox is full. Call it from one task for each lane, so that
    /// waiting entries do not delay heartbeats.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn deliver(&self, message: Message) -> Result<(), Stopped> {
        let (lane, permit) = if message.body.is_control() {
            (&self.control, None)
        } else {
            let bytes = Arc::clone(&self.bulk_bytes);
            let permit = bytes.acquire_many_owned(self.permits(&message)).await;
            (&self.bulk, Some(permit.map_err(|_| Stopped)?))
        };
        lane.send(Inbound::Message(message, permit))
            .await
            .map_err(|_| Stopped)
    }

    /// Delivers a message if there is room for it now. Returns whether it did.
    pub fn try_deliver(&self, message: Message) -> bool {
        let (lane, permit) = if message.body.is_control() {
            (&self.control, None)
        } else {
            let bytes = Arc::clone(&self.bulk_bytes);
            match bytes.try_acquire_many_owned(self.permits(&message)) {
                Ok(permit) => (&self.bulk, Some(permit)),
                Err(_) => return false,
            }
        };
        lane.try_send(Inbound::Message(message, permit)).is_ok()
    }

    /// Tells the node that messages to `peer` may be lost.
    pub fn unreachable(&self, peer: NodeId) {
        // If the lane is full, the hint is lost. Timeouts notice the loss too.
        let _ = self.control.try_send(Inbound::Unreachable(peer));
    }

    /// Tells the node where `node` is reached, according to that node. If the membership has another
    /// address, the leader changes it. Call this for every new connection, and only with an address from
    /// that node's settings, never with one that was guessed from the connection. If the member still answers
    /// at its former address, reject the connection and call [`Inbox::duplicate_node`] instead.
    pub fn address_stated(&self, node: NodeId, address: String) {
        // If the lane is full, this is lost. The next connection states the address again.
        let _ = self
            .control
            .try_send(Inbound::AddressStated { node, address });
    }

    /// Tells the node that a process at `duplicate` claims to be `node`, which still answers at `address`.
    /// The node logs each call, so do not repeat it for every connection.
    pub fn duplicate_node(&self, node: NodeId, address: String, duplicate: String) {
        // If the lane is full, this is lost. The transport reports a lasting duplicate again.
        let _ = self.control.try_send(Inbound::DuplicateNode {
            node,
            address,
            duplicate,
        });
    }

    /// Tells the node that a node of its cluster and group has dialed it, and was rejected because it has this
    /// later recovery epoch. A node without data can then [join that epoch](crate::node::Node::later_epoch).
    pub fn later_epoch(&self, epoch: RecoveryEpoch) {
        // If the lane is full, this is lost. The other node dials again.
        let _ = self.control.try_send(Inbound::LaterEpoch(epoch));
    }

    /// Tells the node that the receiver of a snapshot has confirmed `confirmed` bytes of it, more than
    /// before. So the receiver is alive, and the stream is moving.
    pub fn snapshot_progressed(&self, to: NodeId, term: Term, confirmed: u64) {
        let progressed = Inbound::SnapshotProgressed {
            to,
            term,
            confirmed,
        };
        // If the lane is full, this is lost. The next report includes it.
        let _ = self.control.try_send(progressed);
    }

    /// Sets the node's term and commit index, by which snapshots that the node does not need are rejected.
    #[cfg_attr(not(api_check), doc(hidden))]
    pub fn set_term_and_commit(&self, term: Term, committed: LogIndex) {
        self.term_and_commit.set(term, committed);
    }

    /// Makes room for up to `bytes_max` bytes of entries, if there is less. Only the node itself may call this.
    pub(crate) fn make_room_for(&self, bytes_max: u32) {
        let present = self.bulk_bytes_max.load(Ordering::Relaxed);
        if bytes_max > present {
            // First the room, then the limit: a message never asks for more than there is.
            self.bulk_bytes.add_permits((bytes_max - present) as usize);
            self.bulk_bytes_max.store(bytes_max, Ordering::Release);
        }
    }

    /// Tells the node how the sending of a snapshot in `term` ended. Waits for room, so that the outcome is
    /// never lost.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn snapshot_sent(
        &self,
        to: NodeId,
        term: Term,
        last: LogId,
        outcome: Result<(), String>,
    ) -> Result<(), Stopped> {
        let sent = Inbound::SnapshotSent {
            to,
            term,
            last,
            outcome,
        };
        self.control.send(sent).await.map_err(|_| Stopped)
    }

    fn permits(&self, message: &Message) -> u32 {
        // A message larger than the whole inbox passes alone (rule 5).
        u32::try_from(message.bytes())
            .unwrap_or(u32::MAX)
            .min(self.bulk_bytes_max.load(Ordering::Relaxed))
    }
}

/// The node's term and commit index, by which an incoming snapshot is judged. The event loop sets them a
/// little late.
#[derive(Debug, Default)]
struct Horizon {
    term: AtomicU64,
    committed: AtomicU64,
}

impl Horizon {
    fn set(&self, term: Term, committed: LogIndex) {
        self.term.store(term.get(), Ordering::Relaxed);
        self.committed.store(committed.get(), Ordering::Relaxed);
    }

    fn term(&self) -> Term {
        Term::new(self.term.load(Ordering::Relaxed))
    }

    fn committed(&self) -> LogIndex {
        LogIndex::new(self.committed.load(Ordering::Relaxed))
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Entries;
    use crate::id::{GroupId, Incarnation};
    use crate::memory::MemoryStores;
    use crate::message::Body;

    #[test]
    fn an_inbox_that_grows_takes_more_and_none_shrinks() {
        let append = || Message {
            group: GroupId::default(),
            from: NodeId::new(1),
            incarnation: Incarnation::default(),
            founding: None,
            to: NodeId::new(2),
            term: Term::new(1),
            body: Body::Append {
                previous: LogId::ORIGIN,
                entries: Entries::default(),
                commit: LogIndex::ZERO,
            },
        };
        let bytes = u32::try_from(append().bytes()).unwrap();
        let (inbox, _receiver) = Inbox::new(bytes, MemoryStores::new().open().snapshots);
        assert!(inbox.try_deliver(append()));
        assert!(!inbox.try_deliver(append()), "the inbox is full");
        inbox.make_room_for(3 * bytes);
        inbox.make_room_for(bytes);
        assert!(inbox.try_deliver(append()) && inbox.try_deliver(append()));
        assert!(!inbox.try_deliver(append()), "the inbox is full again");
    }
}
