//! [`Driver`], which separates a host's decisions from its I/O, so that the simulator can run the
//! same decisions as the event loop.

use std::fmt;
use std::sync::Arc;

use crate::checkpoint::store::NodeSnapshots;
use crate::consensus::{Effects, Event};
use crate::hard_state::Identity;
use crate::host::snapshot_gate::SnapshotGate;
use crate::host::status::HostEvent;
use crate::host::work::{LifecycleJob, LogJob};
use crate::id::{FoundingId, NodeId};
use crate::membership::Peer;
use crate::replica::Replica;
use crate::replica::output::Output;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::workers::applier::Applier;
use crate::replica::workers::completion::Completion;
use crate::snapshot::lineage::Lineage;
use crate::state_machine::{CommandVersions, RestoreCheck};
use crate::store::{LogReader, SnapshotStore};
use crate::time::Timestamp;
use crate::transport::Envelope;

/// Does the I/O of [`Groups`](super::Groups): the event loop, or the simulator. No method may
/// block. The results come back as [reports](super::Groups::report).
pub trait Driver {
    /// The driver's state for one running replica.
    type Workers;

    /// A replica begins to run.
    fn attach(&mut self, key: ReplicaKey, replica: &Replica, parts: Parts) -> Self::Workers;

    /// Gives the core an event. The simulator checks it before and after.
    #[inline]
    fn step(
        &mut self,
        _workers: &mut Self::Workers,
        replica: &mut Replica,
        event: Event,
        effects: &mut Effects,
    ) {
        replica.step(event, effects);
    }

    /// Performs an output, or queues it. Writes never come here, and the outputs for the transport
    /// only on a lone node.
    fn perform(&mut self, workers: &mut Self::Workers, replica: &Replica, output: Output);

    /// Does queued work of the replica that needs no thread. Returns its result, and the time after
    /// it.
    fn work(&mut self, _workers: &mut Self::Workers) -> Option<(Completion, Timestamp)> {
        None
    }

    /// The state machine has reported its progress.
    fn applied(&mut self, _workers: &mut Self::Workers) {}

    /// Whether a replica with this snapshot store can save a copy of a diverged state before that
    /// is replaced.
    fn has_place_for_copies(&self, _: &dyn SnapshotStore) -> bool {
        true
    }

    /// The free space of the disk at its last measurement. `None` if it is not watched.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Calls [`Inbox::admit_snapshots`](crate::transport::Inbox::admit_snapshots) on the replica's
    /// inbox.
    fn admit_snapshots(&mut self, workers: &mut Self::Workers, founding: Option<FoundingId>);

    /// Calls [`Inbox::set_lineage`](crate::transport::Inbox::set_lineage) on the replica's inbox,
    /// if it has one.
    fn set_lineage(&mut self, _workers: &mut Self::Workers, _lineage: Lineage) {}

    /// The replica has had its last input of the turn.
    fn end_turn(&mut self, _workers: &mut Self::Workers, _replica: &Replica) {}

    /// The replica has stopped. Drop its parts and close its gate, and then report
    /// [`Report::Released`](crate::host::work::Report::Released).
    fn release(&mut self, workers: Self::Workers);

    /// Sends to a different host.
    fn send(&mut self, to: &Peer, envelope: Envelope);

    /// The hosts that share a group with this one are at these addresses.
    fn set_peers(&mut self, _peers: &[Peer]) {}

    /// The link with `peer` has worked at this time.
    fn heard(&mut self, _peer: NodeId, _now: Timestamp) {}

    /// Queues a job for the log. Jobs stay in order.
    fn log(&mut self, job: LogJob);

    /// Queues a step in the start or the deletion of a replica.
    fn run(&mut self, job: LifecycleJob);

    /// Tells the listeners.
    fn publish(&mut self, event: HostEvent);
}

/// The parts of a replica that its driver works with.
#[non_exhaustive]
pub struct Parts {
    /// The owner of the stores.
    pub identity: Identity,
    /// Reads the log beside its writer.
    pub reader: Box<dyn LogReader>,
    /// The snapshots.
    pub snapshots: Arc<NodeSnapshots>,
    /// The gate through which the transport reaches the snapshot store (see `snapshot_gate`).
    /// `None` for a lone node, whose driver has already made the gate together with its inbox.
    pub gate: Option<Arc<SnapshotGate>>,
    /// The state machine.
    pub applier: Applier,
    pub(in crate::host) restore_check: Option<RestoreCheck>,
    pub(in crate::host) command_versions: CommandVersions,
}

impl fmt::Debug for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parts")
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
}
