//! The identity of a host, and the envelopes that a transport carries for it.

use std::fmt;

use bytes::Bytes;

use super::inbox::Inbox;
use super::outgoing::OutboundSnapshot;
use crate::hard_state::Identity;
use crate::id::{ClusterId, NodeId, RecoveryEpoch};
use crate::message::Message;

/// Identifies a host. Each of its replicas has the host's node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct HostIdentity {
    /// The cluster. Hosts of different clusters reject each other.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

impl HostIdentity {
    /// The host `node` of `cluster`.
    pub fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self { cluster, node }
    }
}

impl fmt::Display for HostIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "host {} in cluster {}", self.node, self.cluster)
    }
}

/// What a host [sends](super::Transport::send_envelope): a group's message, a snapshot, or a
/// message of the host itself.
#[derive(Debug)]
#[non_exhaustive]
pub enum Envelope {
    /// A message of one group, with the promises of [`Transport::send`](super::Transport::send). A
    /// host gets it by [`Inbox::deliver_envelope`]. A lone node gets it by [`Inbox::deliver`], if
    /// group and epoch are its own.
    Message {
        /// The recovery epoch of the sender's replica.
        epoch: RecoveryEpoch,
        /// The message, which names its group.
        message: Message,
    },
    /// A snapshot of one group, with the promises of
    /// [`Transport::send_snapshot`](super::Transport::send_snapshot). A host receives it through
    /// [`Inbox::of_group`]; if it lacks the group or has a different epoch, the transfer fails.
    Snapshot {
        /// The sender's replica.
        identity: Identity,
        /// The inbox of that replica, which gets the progress and the outcome.
        inbox: Inbox,
        /// The snapshot.
        snapshot: Box<OutboundSnapshot>,
    },
    /// A message from this host to the other one, which gets it by [`Inbox::host_message`]. It is
    /// opaque, has at most [`HOST_MESSAGE_BYTES_MAX`] bytes, and may be lost. It never queues
    /// behind the messages of groups, because it shows that this host is alive. If the other end is
    /// a lone node, the transport drops it and calls [`Inbox::lone_node`].
    Host(Bytes),
}

/// The largest size of an [`Envelope::Host`], in bytes.
pub const HOST_MESSAGE_BYTES_MAX: usize = 1 << 20;
