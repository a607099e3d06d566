//! Reuses connections for small snapshots between hosts.
//!
//! A host may send thousands of small snapshots to one peer, and a handshake for each would cost
//! more than the snapshot. So a task that has sent one offers its connection here, and the next
//! snapshot is handed to that task.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::id::{LogId, NodeId, Term};
use raft_core::membership::Peer;
use raft_core::transport::{Inbox, OutboundSnapshot};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// The sender and the receiver of a snapshot, and the term and entry under which its outcome is
/// reported.
pub(crate) struct Transfer {
    /// The sending replica.
    pub(crate) local: Identity,
    /// The inbox of that replica.
    pub(crate) inbox: Inbox,
    pub(crate) to: Peer,
    pub(crate) term: Term,
    pub(crate) last: LogId,
}

/// A snapshot that has its permit to be sent.
pub(crate) struct Job {
    pub(crate) transfer: Transfer,
    pub(crate) snapshot: OutboundSnapshot,
    pub(crate) turn: OwnedSemaphorePermit,
}

/// The tasks that have an idle connection, by the node and address of its other end.
#[derive(Default)]
pub(crate) struct SpareStreams(Mutex<Waiting>);

type Waiting = BTreeMap<(NodeId, String), Vec<oneshot::Sender<Job>>>;

impl SpareStreams {
    /// Announces an idle connection to `to`. Closing the result withdraws it.
    pub(crate) fn offer(&self, to: &Peer) -> oneshot::Receiver<Job> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.0.lock();
        waiting.retain(|_, tasks| {
            tasks.retain(|task| !task.is_closed());
            !tasks.is_empty()
        });
        let key = (to.id, to.address.clone());
        waiting.entry(key).or_default().push(sender);
        receiver
    }

    /// Gives the job to a task with an idle connection. Returns the job if there is none.
    pub(crate) fn hand_over(&self, mut job: Job) -> Option<Job> {
        let key = (job.transfer.to.id, job.transfer.to.address.clone());
        let mut waiting = self.0.lock();
        // The newest first, so that connections which are not needed stay idle and end.
        while let Some(task) = waiting.get_mut(&key).and_then(Vec::pop) {
            job = task.send(job).err()?;
        }
        Some(job)
    }
}

impl fmt::Debug for SpareStreams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpareStreams").finish_non_exhaustive()
    }
}
