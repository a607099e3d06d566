//! [`Transport`], the trait that carries messages and snapshots between nodes, and the [`Inbox`]
//! into which it delivers them.
//!
//! If your network carries byte streams, implement `Streams` of the crate `raft-transport-stream`,
//! which does all of the following. If it carries messages, implement [`Transport`]:
//!
//! - Keep three *lanes* apart: heartbeats and votes, entries, and snapshots. With a single queue,
//!   every snapshot delays the heartbeats and causes a leader election.
//! - Bound the data that is queued for each peer, in bytes.
//! - Encode with [`wire`](crate::wire), which verifies each frame and limits its size before it
//!   allocates. Its handshake rejects nodes of a different cluster or group, and unexpected node
//!   ids.
//! - Let `stop` return promptly, even if a peer does not answer.
//! - Return `AddressForm::HostPort` from `address_form` if the addresses are `HOST:PORT`. Before
//!   you report a member's new address, check that no different process answers at the address from
//!   `set_members`.
//! - If you reject a node for its later recovery epoch, call [`Inbox::later_epoch`], and take this
//!   node's own epoch from [`Inbox::identity`].
//! - If you keep messages in order, say so in `TransportBackend::delivery` of `raft-conformance`,
//!   and the suite tests it.
//!
//! A transport serves only lone nodes until it implements [`Transport::start_host`] and
//! [`Transport::send_envelope`]. A host sends thousands of small messages at once, so the queues
//! must hold them. Host messages do not replace each other. An unknown group or a different
//! recovery epoch breaks no connection. Snapshots, and everything from a lone node, go to
//! [`Inbox::of_group`].

mod host;
mod inbox;
mod incoming;
mod outgoing;
mod probe;

pub use host::{Envelope, HOST_MESSAGE_BYTES_MAX, HostIdentity};
pub use inbox::{Inbound, Inbox, InboxReceiver, Stopped};
pub use incoming::{IncomingSnapshot, SnapshotReceiver};
pub use outgoing::{OutboundSnapshot, SnapshotPart, SnapshotParts};
pub use probe::AddressProbe;

use std::io;

use crate::address::AddressForm;
use crate::hard_state::Identity;
use crate::membership::Peer;
use crate::message::Message;

/// Carries messages between nodes.
///
/// **Promise.** A message may be lost, repeated, delayed or reordered, also across restarts of
/// either end. It is never altered, and never reaches a node of a different ID, cluster or group.
///
/// **Order.** A transport need not keep any order, neither among lanes nor within one: Raft
/// recognises repeated and late messages. Order still helps, because a leader that sees entries
/// arrive out of order has to send some again. The transports of this workspace deliver a message
/// at most once, and the messages of a lane in the order in which they were sent, with gaps. Only
/// the parts of a snapshot must arrive in order. [`IncomingSnapshot::take`] checks this: a part
/// that is repeated, missing or early ends the stream.
///
/// **Thread.** `start` is called once, on the node's runtime, so tasks spawned there share its
/// thread. `send` is called on the event loop: it never blocks and never waits. If a bounded queue
/// is full, the message is dropped and counted; Raft sends again what matters.
///
/// **Connections.** A working connection delivers a message without waiting for a later one. A
/// client that stays silent or sends garbage must not keep nodes from connecting. A node that joins
/// knows no addresses yet, so the transport must reach a peer with an empty address if that peer
/// has connected to this node.
///
/// **Lanes.** [Control messages](crate::message::Body::is_control), such as heartbeats and votes,
/// never queue behind entries. Neither kind queues behind a snapshot. Otherwise heavy traffic would
/// cause elections.
#[doc(alias("RaftNetwork", "RaftNetworkFactory"))]
pub trait Transport: Send + Sync + 'static {
    /// Begins to listen, and to deliver into `inbox`.
    ///
    /// # Errors
    /// I/O errors, for instance an address in use. After an error the node drops the transport and
    /// does not call [`Transport::stop`], so a second start must leave the first one running.
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()>;

    /// As [`Transport::start`], for a [`Host`](crate::host::Host): one listener and one set of
    /// connections serve all its groups. A host then sends only by [`Transport::send_envelope`],
    /// and calls [`Transport::set_members`] with the other hosts. The other end of a connection may
    /// be a host, or a lone node of one group.
    ///
    /// # Errors
    /// As [`Transport::start`]. By default `Unsupported`: the transport serves only lone nodes.
    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        let _ = (local, inbox);
        let text = "this transport serves only a lone node: implement Transport::start_host and \
                    Transport::send_envelope, or use raft-transport-tcp or raft-transport-quic";
        Err(io::Error::new(io::ErrorKind::Unsupported, text))
    }

    /// Sends an envelope for a host, and connects first if necessary. Never waits, as
    /// [`Transport::send`]. Lone nodes of one id may listen at several addresses, one for each
    /// group, so an envelope for a different address closes no connection.
    ///
    /// Does nothing by default, because it is called only after [`Transport::start_host`].
    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        let _ = (to, envelope);
    }

    /// Sends a message to `to`, and connects first if necessary. If the address of `to` has
    /// changed, the old connection is closed.
    fn send(&self, to: &Peer, message: Message);

    /// Connects to `to`, unless a working connection exists. The other end learns where this node
    /// is reached ([`Inbox::address_stated`]), even if this node has nothing to send. Like `send`,
    /// it never waits.
    ///
    /// Does nothing by default, which is enough for a transport that finds nodes without addresses.
    fn connect(&self, _to: &Peer) {}

    /// Tells the transport the addresses in the membership: after `start`, and after each change. A
    /// transport that reports [stated addresses](Inbox::address_stated) needs them to distinguish a
    /// member that has moved from a duplicate process with its ID. Never waits. Does nothing by
    /// default.
    fn set_members(&self, members: &[Peer]) {
        let _ = members;
    }

    /// Tells the transport the addresses in the node's configuration, once, after `start`. It
    /// should dial them when the addresses in the membership fail, because all members may have
    /// moved at once. Never waits. Does nothing by default.
    fn set_fallback_addresses(&self, configured: &[Peer]) {
        let _ = configured;
    }

    /// Checks whether a running member is reachable at a new address, before a membership change
    /// gives it that address. Never waits. The transport must confirm or drop `probe` within its
    /// connect timeout. May be called on any thread.
    ///
    /// By default nothing is confirmed, so a member gets a new address only while it is stopped, or
    /// by [stating it](Inbox::address_stated).
    fn probe_address(&self, probe: AddressProbe) {
        drop(probe);
    }

    /// The form of the addresses that the transport dials. The node rejects a new address of a
    /// different form.
    fn address_form(&self) -> AddressForm {
        AddressForm::Opaque
    }

    /// Streams a snapshot to `to` on a lane of its own, on a thread that may block. A receiver that
    /// has part of it already is sent the rest.
    ///
    /// Each time the receiver confirms more of it, the transport calls
    /// [`Inbox::snapshot_progressed`]. At the end it calls [`Inbox::snapshot_sent`]: success means
    /// that the receiver has the snapshot durably, or does not need it because it has everything
    /// that the snapshot contains.
    #[doc(alias = "InstallSnapshot")]
    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot);

    /// Limits the snapshot data that is sent per second, to all receivers together. `None` removes
    /// the limit. It also applies to snapshots that are on their way. A transport without such a
    /// limit ignores this.
    fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        let _ = bytes_per_second;
    }

    /// Stops listening, closes every connection and ends every task. Idempotent. Later sends do
    /// nothing.
    fn stop(&self);

    /// The size of the largest message that the transport carries, as counted by
    /// [`Message::bytes`]; `None` if there is no limit. A node whose entries may be larger does not
    /// start.
    fn message_bytes_max(&self) -> Option<usize> {
        None
    }

    /// The address at which the transport listens; `None` if it has none.
    fn local_address(&self) -> Option<String> {
        None
    }

    /// The address that this node advertises to others, from the transport's settings. `None` if
    /// the settings have none. The leader records it in the membership.
    fn stated_address(&self) -> Option<String> {
        None
    }

    /// The number of open connections with other nodes, in both directions; `None` if the transport
    /// has no connections.
    fn connections(&self) -> Option<u64> {
        None
    }
}

/// For a transport that is chosen at run time.
#[warn(clippy::missing_trait_methods)]
impl Transport for Box<dyn Transport> {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        (**self).start(local, inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        (**self).start_host(local, inbox)
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        (**self).send_envelope(to, envelope);
    }

    fn send(&self, to: &Peer, message: Message) {
        (**self).send(to, message);
    }

    fn connect(&self, to: &Peer) {
        (**self).connect(to);
    }

    fn set_members(&self, members: &[Peer]) {
        (**self).set_members(members);
    }

    fn set_fallback_addresses(&self, configured: &[Peer]) {
        (**self).set_fallback_addresses(configured);
    }

    fn probe_address(&self, probe: AddressProbe) {
        (**self).probe_address(probe);
    }

    fn address_form(&self) -> AddressForm {
        (**self).address_form()
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        (**self).send_snapshot(to, snapshot);
    }

    fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        (**self).set_snapshot_rate(bytes_per_second);
    }

    fn stop(&self) {
        (**self).stop();
    }

    fn message_bytes_max(&self) -> Option<usize> {
        (**self).message_bytes_max()
    }

    fn local_address(&self) -> Option<String> {
        (**self).local_address()
    }

    fn stated_address(&self) -> Option<String> {
        (**self).stated_address()
    }

    fn connections(&self) -> Option<u64> {
        (**self).connections()
    }
}
