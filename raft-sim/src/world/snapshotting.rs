//! Requests and writes a replica's own snapshots. It checks that a snapshot in progress ends, and
//! that a requested one contains everything that was applied at the request.

use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::sim::{Completion, Frozen, Replica, SnapshotResult};
use raft_core::snapshot::SnapshotMeta;

use super::{Cluster, Happening, Occasion, ReplicaEvent};
use crate::check::{Asked, Broken, CheckResult, broken};
use crate::node::SimNode;
use crate::node::calls::Caller;
use crate::node::machine::Machine;

impl Cluster {
    /// A caller requests a snapshot of everything that this node has applied.
    pub(crate) fn ask_for_snapshot(&mut self, id: NodeId) -> CheckResult {
        let call = self.asks.number();
        if self.is_about_to_fail(id) {
            return Ok(());
        }
        let is_up = |node: &&mut SimNode| node.runs();
        let Some(node) = self.group.nodes.get_mut(&id).filter(is_up) else {
            return Ok(());
        };
        let applied = node.machine.applied();
        let reply = node.calls.snapshots.open(Caller { call, applied });
        self.count("snapshots asked for");
        self.group.futures.ask(id, Asked::Snapshot(call), self.now);
        self.turn(id, |replica| replica.snapshot(reply))
    }

    /// Tracks a snapshot in progress like an open request, so that the liveness check fails if it
    /// never ends: the log would then grow without limit. A snapshot that waits for the restore of
    /// a backup does not count.
    pub(crate) fn follow_snapshot(&mut self, id: NodeId, replica: &Replica) {
        let Some(node) = self.group.nodes.get(&id) else {
            return;
        };
        if !node.is_taking_snapshot(replica) {
            self.group.futures.answer(id, Asked::SnapshotEnd);
        } else {
            self.group.futures.ask(id, Asked::SnapshotEnd, self.now);
        }
    }

    /// Schedules the writing of a snapshot that the state machine has frozen.
    pub(super) fn write_snapshot(
        &mut self,
        id: NodeId,
        process: u64,
        frozen: Frozen,
    ) -> CheckResult {
        let (header, view) = frozen;
        self.count("snapshots taken");
        if let Some(node) = self
            .group
            .nodes
            .get_mut(&id)
            .filter(|node| node.snapshots.is_some())
        {
            node.frozen = Some((header, view));
            let after = 4 * self.latency();
            self.schedule(
                after,
                Happening::ReplicaEvent(id, process, ReplicaEvent::StoreView),
            );
            return Ok(());
        }

        let mut bytes = Vec::new();
        view.write(&mut bytes).map_err(|error| Broken {
            property: "the machine goes on",
            detail: format!("node {id}: its snapshot cannot be written: {error}"),
        })?;
        let snapshot = Box::new(Machine::saved(header, bytes.into()));

        let after = 4 * self.latency();
        self.schedule(
            after,
            Happening::ReplicaEvent(id, process, ReplicaEvent::SnapshotWritten(snapshot)),
        );
        Ok(())
    }

    /// A snapshot is stored, or could not be written.
    pub(crate) fn snapshot_ended(
        &mut self,
        id: NodeId,
        result: Result<SnapshotMeta, String>,
    ) -> CheckResult {
        self.group.futures.answer(id, Asked::SnapshotEnd);
        if result.is_ok() {
            self.announce(Occasion::SnapshotTaken(id))?;
        }
        self.complete(id, Completion::SnapshotWritten(result))
    }

    pub(super) fn snapshot_answered(
        &mut self,
        id: NodeId,
        Caller { call, applied }: Caller,
        answer: Option<SnapshotResult>,
    ) -> CheckResult {
        self.end_call(id, Asked::Snapshot(call), answer.is_some())?;
        let taken = answer.and_then(Result::ok);
        holds_what_was_asked_for(id, taken.as_ref(), applied)?;
        taken.map_or(Ok(()), |meta| self.back_up(id, meta.id()))
    }
}

fn holds_what_was_asked_for(
    node: NodeId,
    taken: Option<&SnapshotMeta>,
    applied: LogIndex,
) -> CheckResult {
    match taken {
        Some(meta) if meta.id().index < applied => broken(
            "a snapshot holds what was applied when it was asked for",
            format!("node {node} had applied {applied}, and answers with {meta}"),
        ),
        Some(_) | None => Ok(()),
    }
}
