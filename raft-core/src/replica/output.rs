//! The I/O that a replica asks its driver to do, because it does none itself.

use tokio::sync::oneshot;

use super::api::events::NodeEvent;
use super::api::status::Status;
use super::verification::digesting::DigestJob;
use super::workers::applier::copying::CopyOrder;
use super::workers::jobs::{Delivery, Frozen, Job, UnstoredState};
use super::workers::log_reader::{Fetch, LogRead};
use super::workers::trial::Trial;
use crate::consensus::Write;
use crate::id::{LogIndex, NodeId, RecoveryEpoch};
use crate::membership::Peer;
use crate::message::Message;

/// One piece of work for the driver. It may be performed at once. Outputs for the same worker must
/// stay in order.
#[derive(Debug)]
#[non_exhaustive]
pub enum Output {
    /// Send the message to its [receiver](super::Replica::with_peer).
    Send(Message),
    /// Connect to the node, so that it learns this node's address.
    Connect(NodeId),
    /// The members are at these addresses.
    Members(Vec<Peer>),
    /// From now on, exchange messages only with the nodes of this recovery epoch.
    JoinEpoch(RecoveryEpoch),
    /// Make the write durable. Boxed because it is the largest output, and each is moved several times.
    Write(Box<Write>),
    /// Read entries for the core.
    Fetch(Fetch),
    /// Read entries for a subscription, at most through the index.
    ReadLog(LogRead, LogIndex),
    /// Give the job to the state machine.
    Apply(Job),
    /// Store a view of the state as a snapshot.
    WriteSnapshot(Box<Frozen>),
    /// Compute the digest of a frozen state.
    Digest(Box<DigestJob>),
    /// Save a copy of a diverged state that is about to be replaced.
    KeepCopy(Box<CopyOrder>),
    /// Check that a completely received backup loads, without changing the state.
    TryBackup(Box<Trial>),
    /// Send the newest snapshot to a member.
    SendSnapshot(Delivery),
    /// Stream a state to a member without storing it, because the disk has no room for a snapshot.
    SendState(Box<UnstoredState>),
    /// Remove old snapshots.
    RetainSnapshots {
        /// The number of snapshots that stay, of those that end at `through` or before.
        count: usize,
        /// All snapshots after this index stay.
        through: LogIndex,
        /// The snapshot that ends here is kept instead of the oldest of those `count`, if it is
        /// older.
        spared: Option<LogIndex>,
    },
    /// Reserve this many bytes of disk space for a restore.
    ClaimSpace(u64),
    /// Publish the event to the node's listeners.
    Event(Box<NodeEvent>),
    /// Add the facts that only the driver knows, and answer the caller.
    Status(Box<Status>, oneshot::Sender<Box<Status>>),
}

impl Output {
    /// The request that this output serves, if it sends a state to a member.
    pub(crate) fn delivery_mut(&mut self) -> Option<&mut Delivery> {
        match self {
            Self::SendSnapshot(delivery) => Some(delivery),
            Self::SendState(state) => Some(&mut state.delivery),
            _ => None,
        }
    }
}
