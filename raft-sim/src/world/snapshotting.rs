//! Snapshots that the core or callers request. The node's own bookkeeping decides which one is taken, and who
//! waits for it (`node::snapshotting`).

use raft_core::consensus::Event;
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::{Job, SnapshotResult};
use raft_core::node::StopReason;
use raft_core::snapshot::SnapshotMeta;

use super::{Cluster, Occasion};
use crate::check::{Asked, Held, broken};
use crate::node::SimNode;
use crate::node::calls::Caller;

impl Cluster {
    pub(crate) fn core_asks_for_snapshot(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).filter(|node| node.raft.is_some());
        if node.is_some_and(|node| node.snapshotting.own.core_asks()) {
            self.give_to_machine(id, vec![Job::SnapshotForPurge]);
        }
    }

    /// A caller requests a snapshot of everything that this node has applied.
    pub(crate) fn ask_for_snapshot(&mut self, id: NodeId) -> Held {
        let call = self.asks.number();
        let is_up = |node: &&mut SimNode| node.raft.is_some();
        let Some(node) = self.nodes.get_mut(&id).filter(is_up) else {
            return Ok(());
        };
        let applied = node.machine.applied();
        let reply = node.snapshotting.callers.open(Caller { call, applied });
        let begins = node.snapshotting.own.caller_asks(applied, reply);
        self.count("snapshots asked for");
        self.futures.ask(id, Asked::Snapshot(call), self.now);
        if begins {
            self.give_to_machine(id, vec![Job::TakeSnapshot]);
        }
        self.hear_of_snapshots(id)
    }

    /// Checks that a snapshot in progress ends, except while a restoration delays it. Without snapshots the
    /// log would grow without limit.
    pub(crate) fn follow_snapshot(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(&id).filter(|node| node.raft.is_some()) else {
            return;
        };
        if !node.is_taking_snapshot() {
            self.futures.answer(id, Asked::SnapshotEnd);
        } else {
            self.futures.ask(id, Asked::SnapshotEnd, self.now);
        }
    }

    /// The snapshot in progress waits for the end of a restoration. Its callers are told, and stop waiting.
    pub(crate) fn snapshot_delayed(&mut self, id: NodeId) -> Held {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.snapshotting.own.delayed();
        }
        self.hear_of_snapshots(id)
    }

    /// A snapshot is stored, or could not be taken.
    pub(crate) fn snapshot_ended(&mut self, id: NodeId, result: SnapshotResult) -> Held {
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let ended = node.snapshotting.own.ended(&result);
        self.futures.answer(id, Asked::SnapshotEnd);
        self.follow_snapshot(id);
        self.hear_of_snapshots(id)?;
        for delivery in ended.deliveries {
            self.deliver(id, &delivery, result.is_ok())?;
        }
        if ended.again {
            self.give_to_machine(id, vec![Job::TakeSnapshot]);
        }
        match result {
            Ok(meta) => {
                self.announce(Occasion::SnapshotTaken(id))?;
                self.step(id, Event::SnapshotTaken(meta))
            }
            Err(_) if ended.for_core => self.step(id, Event::SnapshotNotTaken),
            Err(_) => Ok(()),
        }
    }

    /// The node stops, and tells all callers that wait for a snapshot.
    pub(crate) fn fail_snapshots(&mut self, id: NodeId, reason: &StopReason) -> Held {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.snapshotting.own.fail_all(reason);
        }
        self.hear_of_snapshots(id)
    }

    fn hear_of_snapshots(&mut self, id: NodeId) -> Held {
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        for (Caller { call, applied }, answer) in node.snapshotting.callers.heard() {
            self.end_call(id, Asked::Snapshot(call), answer.is_some())?;
            let taken = answer.and_then(Result::ok);
            holds_what_was_asked_for(id, taken.as_ref(), applied)?;
            if let Some(meta) = taken {
                self.back_up(id, meta.id())?;
            }
        }
        Ok(())
    }
}

fn holds_what_was_asked_for(node: NodeId, taken: Option<&SnapshotMeta>, applied: LogIndex) -> Held {
    match taken {
        Some(meta) if meta.id().index < applied => broken(
            "a snapshot holds what was applied when it was asked for",
            format!("node {node} had applied {applied}, and answers with {meta}"),
        ),
        Some(_) | None => Ok(()),
    }
}
