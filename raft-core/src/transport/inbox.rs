//! The queues from a transport to its node or host. They are bounded, which gives backpressure, and
//! control messages have a queue of their own, so that entries never delay them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::hard_state::Identity;
use crate::id::{FoundingId, GroupId, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::message::Message;
use crate::snapshot::SnapshotMeta;
use crate::snapshot::lineage::Lineage;
use crate::store::SnapshotStore;

/// The handle through which a transport delivers messages, snapshots and notices to its node.
/// Clones deliver to the same node.
///
/// The inbox of a host takes [envelopes](Inbox::deliver_envelope), [host
/// messages](Inbox::host_message) and the notices about other hosts. Snapshots, and everything from
/// a connection with a lone node, go to the [inbox of their group](Inbox::of_group), which is used
/// like that of a lone node.
#[derive(Clone)]
pub struct Inbox {
    lanes: Arc<Lanes>,
    /// `None` in the inbox of a host.
    pub(super) replica: Option<Arc<Recipient>>,
}

/// The part that all inboxes of a host share.
struct Lanes {
    control: mpsc::Sender<Inbound>,
    bulk: mpsc::Sender<Inbound>,
    bulk_bytes: Arc<Semaphore>,
    bulk_bytes_max: AtomicU32,
    groups: RwLock<Recipients>,
    is_new_to_network: AtomicBool,
    /// The recovery epoch that a lone node has joined since its start, or zero.
    joined_epoch: AtomicU64,
}

type Recipients = BTreeMap<GroupId, Arc<Recipient>>;

/// The replica that an inbox belongs to.
pub(super) struct Recipient {
    pub(super) snapshots: Arc<dyn SnapshotStore>,
    pub(super) term_and_commit: TermAndCommit,
    /// In a host: the replica's identity, and the serial number that distinguishes it from earlier
    /// replicas of its group.
    hosted: Option<(Identity, u32)>,
    admission: Mutex<Admission>,
    lineage: Mutex<Lineage>,
}

/// Which snapshots a replica accepts, by the bootstrap ID of their group. This keeps out the data
/// of a separately bootstrapped group (rule 203).
#[derive(Clone, Copy)]
enum Admission {
    /// A lone node without data joins the first group that reaches it.
    All,
    /// A replica on a host accepts none until its group's label has been compared with the
    /// sender's.
    Nothing,
    /// Only snapshots with this bootstrap ID, or with none.
    Only(FoundingId),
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
    /// A message, with the permit for the inbox space that it takes. Dropping the permit frees that
    /// space.
    Message(Message, Option<OwnedSemaphorePermit>),
    /// The connection to a peer broke, or cannot be made: messages to it may be lost.
    Unreachable(NodeId),
    /// The connection for entries to a peer has delivered nothing until it timed out.
    TimedOut(NodeId),
    /// A member has advertised its address.
    AddressStated {
        /// The member. The transport has verified its identity like that of the sender of a
        /// message.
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
    /// A node of this group with a later recovery epoch has dialed this node. The transport has
    /// rejected it.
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
        /// The term in which it was sent ([`term`](super::OutboundSnapshot::term)).
        term: Term,
        /// The last entry of the snapshot.
        last: LogId,
        /// `Ok` if the snapshot is durable at the receiver, otherwise the reason why it is not.
        outcome: Result<(), String>,
    },
    /// In a host: a message from a different host.
    Envelope {
        /// The recovery epoch of the sender's replica.
        epoch: RecoveryEpoch,
        /// The message.
        message: Message,
        /// The permit for the inbox space that it takes.
        share: Option<OwnedSemaphorePermit>,
    },
    /// In a host: the content of an [`Envelope::Host`](super::Envelope::Host).
    HostMessage {
        /// The host that has sent it.
        from: NodeId,
        /// The content.
        data: Bytes,
    },
    /// In a host: a lone node answers under this id.
    LoneNode(NodeId),
    /// In a host: a notice that was given to the [inbox of a group](Inbox::of_group). Messages name
    /// their group themselves, so they are not wrapped in this.
    OfGroup {
        /// The group.
        group: GroupId,
        /// The number that [`Inbox::add_group`] was given.
        serial: u32,
        /// The notice.
        notice: Box<Inbound>,
    },
    /// A snapshot was not stored, because it does not continue the node's history.
    SnapshotRejected {
        /// The sender's term.
        term: Term,
        /// The description of the snapshot.
        meta: SnapshotMeta,
    },
}

/// The inbox is closed, because the node has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped")]
pub struct Stopped;

const CONTROL_MESSAGES_MAX: usize = 16_384;
const BULK_MESSAGES_MAX: usize = 4_096;

impl Inbox {
    /// Makes an inbox for up to `bytes_max` bytes of entries, and its receiving end. Snapshots are
    /// stored in `snapshots`.
    pub fn new(bytes_max: u32, snapshots: Arc<dyn SnapshotStore>) -> (Self, InboxReceiver) {
        let (inbox, receiver) = Self::for_host(bytes_max);
        (inbox.of(Recipient::new(snapshots, None)), receiver)
    }

    /// As [`Inbox::new`], for a host without groups.
    pub fn for_host(bytes_max: u32) -> (Self, InboxReceiver) {
        let (control, control_receiver) = mpsc::channel(CONTROL_MESSAGES_MAX);
        let (bulk, bulk_receiver) = mpsc::channel(BULK_MESSAGES_MAX);
        let lanes = Arc::new(Lanes {
            control,
            bulk,
            bulk_bytes: Arc::new(Semaphore::new(bytes_max as usize)),
            bulk_bytes_max: AtomicU32::new(bytes_max),
            groups: RwLock::default(),
            is_new_to_network: AtomicBool::new(false),
            joined_epoch: AtomicU64::new(0),
        });
        let receiver = InboxReceiver {
            control: control_receiver,
            bulk: bulk_receiver,
        };
        let replica = None;
        (Self { lanes, replica }, receiver)
    }

    /// Adds a running replica to the inbox of a host, and returns its inbox. `serial` distinguishes
    /// it from earlier replicas of the group, which it replaces. For hosts, and for tests of
    /// transports.
    pub fn add_group(
        &self,
        identity: Identity,
        serial: u32,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Self {
        let replica = Recipient::new(snapshots, Some((identity, serial)));
        self.lanes
            .groups
            .write()
            .insert(identity.group, Arc::clone(&replica));
        self.of(replica)
    }

    /// As [`Inbox::add_group`], but no snapshot arrives until its bootstrap ID is admitted.
    pub(crate) fn add_unidentified(
        &self,
        identity: Identity,
        serial: u32,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Self {
        let replica = Recipient::new(snapshots, Some((identity, serial)));
        *replica.admission.lock() = Admission::Nothing;
        self.lanes
            .groups
            .write()
            .insert(identity.group, Arc::clone(&replica));
        self.of(replica)
    }

    /// Undoes [`Inbox::add_group`].
    pub fn remove_group(&self, group: GroupId) {
        self.lanes.groups.write().remove(&group);
    }

    /// In a host: the identity and the inbox of the group's replica, if one is running. A replica
    /// that is started again may have a different identity, and ignores the notices to its former
    /// inbox. So do not keep the result longer than one handshake, notice or snapshot takes.
    pub fn of_group(&self, group: GroupId) -> Option<(Identity, Self)> {
        let groups = self.lanes.groups.read();
        let replica = groups.get(&group)?;
        let (identity, _) = replica.hosted?;
        Some((identity, self.of(Arc::clone(replica))))
    }

    /// Delivers a message, and waits while the inbox is full. Call it from one task for each lane,
    /// so that waiting entries do not delay heartbeats.
    ///
    /// # Errors
    /// [`Stopped`] if the node has stopped.
    pub async fn deliver(&self, message: Message) -> Result<(), Stopped> {
        self.enter(message, Inbound::Message).await
    }

    /// Delivers a message if there is room for it now. Returns whether it did.
    pub fn try_deliver(&self, message: Message) -> bool {
        self.try_enter(message, Inbound::Message)
    }

    /// In a host: as [`Inbox::deliver`], for a message from a different host. The host itself deals
    /// with a group that it lacks, and with a different epoch.
    ///
    /// # Errors
    /// [`Stopped`] if the host has stopped.
    pub async fn deliver_envelope(
        &self,
        epoch: RecoveryEpoch,
        message: Message,
    ) -> Result<(), Stopped> {
        self.enter(message, envelope(epoch)).await
    }

    /// As [`Inbox::deliver_envelope`], if there is room now. Returns whether there was.
    pub fn try_deliver_envelope(&self, epoch: RecoveryEpoch, message: Message) -> bool {
        self.try_enter(message, envelope(epoch))
    }

    /// In a host: delivers the content of an [`Envelope::Host`](super::Envelope::Host), and waits
    /// while the inbox is full.
    ///
    /// # Errors
    /// [`Stopped`] if the host has stopped.
    pub async fn host_message(&self, from: NodeId, data: Bytes) -> Result<(), Stopped> {
        let message = Inbound::HostMessage { from, data };
        self.lanes.control.send(message).await.map_err(|_| Stopped)
    }

    /// As [`Inbox::host_message`], if there is room now. Returns whether there was.
    pub fn try_host_message(&self, from: NodeId, data: Bytes) -> bool {
        let message = Inbound::HostMessage { from, data };
        self.lanes.control.try_send(message).is_ok()
    }

    /// In a host: tells it that `node` is a lone node. That node takes no host messages, so it
    /// needs the heartbeats of its group. Call this whenever a handshake or a host message finds
    /// one.
    pub fn lone_node(&self, node: NodeId) {
        // If the lane is full, this notice is lost. The node's next handshake or message repeats
        // it.
        let _ = self.lanes.control.try_send(Inbound::LoneNode(node));
    }

    async fn enter(&self, message: Message, wrap: impl Wrap) -> Result<(), Stopped> {
        let (lane, permit) = if message.body.is_control() {
            (&self.lanes.control, None)
        } else {
            let bytes = Arc::clone(&self.lanes.bulk_bytes);
            let permit = bytes.acquire_many_owned(self.permits(&message)).await;
            (&self.lanes.bulk, Some(permit.map_err(|_| Stopped)?))
        };
        lane.send(wrap(message, permit)).await.map_err(|_| Stopped)
    }

    fn try_enter(&self, message: Message, wrap: impl Wrap) -> bool {
        let (lane, permit) = if message.body.is_control() {
            (&self.lanes.control, None)
        } else {
            let bytes = Arc::clone(&self.lanes.bulk_bytes);
            match bytes.try_acquire_many_owned(self.permits(&message)) {
                Ok(permit) => (&self.lanes.bulk, Some(permit)),
                Err(_) => return false,
            }
        };
        lane.try_send(wrap(message, permit)).is_ok()
    }

    /// Tells the node that messages to `peer` may be lost.
    pub fn unreachable(&self, peer: NodeId) {
        // If the lane is full, the hint is lost. Timeouts notice the loss too.
        self.hint(Inbound::Unreachable(peer));
    }

    /// Tells the node that the connection for entries to `peer` has timed out, in addition to
    /// [`Inbox::unreachable`]. A leader that cannot commit for this reason then steps down at once.
    /// Without this call it waits until its entries are lost a second time.
    pub fn timed_out(&self, peer: NodeId) {
        // If the lane is full, the hint is lost. The next loss of entries has the same effect.
        self.hint(Inbound::TimedOut(peer));
    }

    /// Tells the node the address that its peer `node` advertises. If the membership has a
    /// different address, the leader changes it. Call this for every new connection, and only with
    /// an address from that node's settings, never with one that was guessed from the connection.
    /// If the member still answers at its former address, reject the connection and call
    /// [`Inbox::duplicate_node`] instead.
    pub fn address_stated(&self, node: NodeId, address: String) {
        // If the lane is full, this is lost. The next connection states the address again.
        self.hint(Inbound::AddressStated { node, address });
    }

    /// Tells the node that a process at `duplicate` claims to be `node`, which still answers at
    /// `address`. The node logs each call, so do not repeat it for every connection.
    pub fn duplicate_node(&self, node: NodeId, address: String, duplicate: String) {
        // If the lane is full, this notice is lost. The transport reports the duplicate again if it
        // persists.
        self.hint(Inbound::DuplicateNode {
            node,
            address,
            duplicate,
        });
    }

    /// Tells the node that a node of its cluster and group has dialed it, and was rejected because
    /// it has this later recovery epoch. A node without data then joins that epoch, which changes
    /// its [identity](Inbox::identity).
    pub fn later_epoch(&self, epoch: RecoveryEpoch) {
        // If the lane is full, this is lost. The other node dials again.
        self.hint(Inbound::LaterEpoch(epoch));
    }

    /// The current identity of the lone node whose transport was started as `started`. The two
    /// differ only after the node has joined a [later recovery epoch](Inbox::later_epoch). Use this
    /// one in each handshake, and close connections that were made with an earlier one.
    pub fn identity(&self, started: Identity) -> Identity {
        let joined = RecoveryEpoch::new(self.lanes.joined_epoch.load(Ordering::Relaxed));
        let epoch = joined.max(started.epoch);
        Identity { epoch, ..started }
    }

    /// Changes the lone node's [identity](Inbox::identity). For the node, and for tests of
    /// transports.
    #[doc(hidden)]
    pub fn join_epoch(&self, epoch: RecoveryEpoch) {
        let joined = &self.lanes.joined_epoch;
        joined.store(epoch.get(), Ordering::Relaxed);
    }

    /// Tells the node that the receiver of a snapshot has confirmed `confirmed` bytes of it, more
    /// than before. So the receiver is alive, and the stream is moving.
    pub fn snapshot_progressed(&self, to: NodeId, term: Term, confirmed: u64) {
        let progressed = Inbound::SnapshotProgressed {
            to,
            term,
            confirmed,
        };
        // If the lane is full, this is lost. The next report includes it.
        self.hint(progressed);
    }

    /// Sets the node's term and commit index, by which snapshots that the node does not need are
    /// rejected.
    #[doc(hidden)]
    pub fn set_term_and_commit(&self, term: Term, committed: LogIndex) {
        if let Some(replica) = &self.replica {
            replica.term_and_commit.set(term, committed);
        }
    }

    /// Records that this node is new to its network, so that no other node can have it as a member.
    /// Only the in-memory network can know that.
    pub(crate) fn mark_new_to_network(&self) {
        self.lanes.is_new_to_network.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_new_to_network(&self) -> bool {
        self.lanes.is_new_to_network.load(Ordering::Relaxed)
    }

    /// Lets only the snapshots with this bootstrap ID arrive. `None` rejects all.
    #[doc(hidden)]
    pub fn admit_snapshots(&self, founding: Option<FoundingId>) {
        if let Some(replica) = &self.replica {
            *replica.admission.lock() = founding.map_or(Admission::Nothing, Admission::Only);
        }
    }

    /// Admits only the snapshots that continue this history.
    #[doc(hidden)]
    pub fn set_lineage(&self, lineage: Lineage) {
        if let Some(replica) = &self.replica {
            *replica.lineage() = lineage;
        }
    }

    /// Makes room for up to `bytes_max` bytes of entries, if there is less. Only the node itself
    /// may call this.
    pub(crate) fn make_room_for(&self, bytes_max: u32) {
        let present = self.lanes.bulk_bytes_max.load(Ordering::Relaxed);
        if bytes_max > present {
            // Add the permits before raising the limit, so that no message asks for more than
            // exist.
            self.lanes
                .bulk_bytes
                .add_permits((bytes_max - present) as usize);
            self.lanes
                .bulk_bytes_max
                .store(bytes_max, Ordering::Release);
        }
    }

    /// Tells the node how the sending of a snapshot in `term` ended. Waits for room, so that the
    /// outcome is never lost.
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
        let sent = self.addressed(sent);
        self.lanes.control.send(sent).await.map_err(|_| Stopped)
    }

    /// Tells the node something that must not be lost. Blocks while the lane is full.
    pub(super) fn tell(&self, notice: Inbound) -> Result<(), Stopped> {
        let told = self.lanes.control.blocking_send(self.addressed(notice));
        told.map_err(|_| Stopped)
    }

    /// Tells the node something, unless the lane is full.
    pub(super) fn hint(&self, notice: Inbound) {
        let _ = self.lanes.control.try_send(self.addressed(notice));
    }

    fn addressed(&self, notice: Inbound) -> Inbound {
        match self.replica.as_ref().and_then(|replica| replica.hosted) {
            Some((identity, serial)) => Inbound::OfGroup {
                group: identity.group,
                serial,
                notice: Box::new(notice),
            },
            None => notice,
        }
    }

    fn of(&self, replica: Arc<Recipient>) -> Self {
        Self {
            lanes: Arc::clone(&self.lanes),
            replica: Some(replica),
        }
    }

    fn permits(&self, message: &Message) -> u32 {
        // Cap the permits, so that a message larger than the whole inbox can still enter it alone
        // (rule 5).
        u32::try_from(message.bytes())
            .unwrap_or(u32::MAX)
            .min(self.lanes.bulk_bytes_max.load(Ordering::Relaxed))
    }
}

/// Makes the input of a node from a message and its share of the inbox.
trait Wrap: FnOnce(Message, Option<OwnedSemaphorePermit>) -> Inbound {}

impl<F: FnOnce(Message, Option<OwnedSemaphorePermit>) -> Inbound> Wrap for F {}

fn envelope(epoch: RecoveryEpoch) -> impl Wrap {
    move |message, share| Inbound::Envelope {
        epoch,
        message,
        share,
    }
}

impl Recipient {
    fn new(snapshots: Arc<dyn SnapshotStore>, hosted: Option<(Identity, u32)>) -> Arc<Self> {
        Arc::new(Self {
            snapshots,
            term_and_commit: TermAndCommit::default(),
            hosted,
            admission: Mutex::new(Admission::All),
            lineage: Mutex::default(),
        })
    }

    pub(super) fn admits(&self, meta: &SnapshotMeta) -> bool {
        match *self.admission.lock() {
            Admission::All => true,
            Admission::Nothing => false,
            // A snapshot from before the bootstrap has no id.
            Admission::Only(own) => meta
                .header
                .membership
                .founding()
                .is_none_or(|theirs| theirs == own),
        }
    }

    pub(super) fn lineage(&self) -> MutexGuard<'_, Lineage> {
        self.lineage.lock()
    }
}

/// The node's term and commit index, for rejecting a stale or needless snapshot early. They may lag
/// a little behind the event loop.
#[derive(Debug, Default)]
pub(super) struct TermAndCommit {
    term: AtomicU64,
    committed: AtomicU64,
}

impl TermAndCommit {
    fn set(&self, term: Term, committed: LogIndex) {
        self.term.store(term.get(), Ordering::Relaxed);
        self.committed.store(committed.get(), Ordering::Relaxed);
    }

    pub(super) fn term(&self) -> Term {
        Term::new(self.term.load(Ordering::Relaxed))
    }

    pub(super) fn committed(&self) -> LogIndex {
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
    use crate::id::Incarnation;
    use crate::memory::MemoryStores;
    use crate::memory::fixtures::{link, meta_of};
    use crate::message::Body;

    #[test]
    fn only_the_snapshots_of_the_admitted_bootstrap_arrive() {
        let (inbox, _receiver) = Inbox::new(1, MemoryStores::new().open().snapshots);
        let mut meta = meta_of(link(1, 5, 0), b"state");
        let membership = Arc::unwrap_or_clone(meta.header.membership);
        meta.header.membership = membership.founded(FoundingId::new(5)).into();
        let offer = || inbox.receive_snapshot(NodeId::new(2), Term::new(2), meta.clone());
        offer().unwrap();
        for (admitted, arrives) in [(None, false), (Some(6), false), (Some(5), true)] {
            inbox.admit_snapshots(admitted.map(FoundingId::new));
            assert_eq!(offer().is_ok(), arrives, "{admitted:?}");
        }
    }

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
