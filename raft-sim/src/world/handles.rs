//! Connects the product's `Node` handles to their replicas, in the runs that simulate application
//! tasks such as subscriptions (see `programs`). No async runtime does that here, so a handle's
//! requests are passed on in an explicit turn, and thread work is scheduled on the timeline.

use std::iter;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::internal::sim::{Completion, ManualNode};
use raft_core::node::Node;

use super::{Cluster, Happening, Work};
use crate::check::CheckResult;
use crate::node::SimNode;

impl Cluster {
    /// The product's handle to the replica on `id`. `None` unless the replica runs.
    pub(crate) fn handle(&self, id: NodeId) -> Option<Node> {
        Some(self.group.nodes.get(&id)?.handle.as_ref()?.node().clone())
    }

    /// Passes the waiting requests of a node's handles to its replica, in one turn of the event
    /// loop. Does nothing if there are none.
    pub(crate) fn pass_requests_on(&mut self, id: NodeId) -> CheckResult {
        let Some(node) = self.group.nodes.get(&id) else {
            return Ok(());
        };
        let count = node.handle.as_deref().map_or(0, ManualNode::requests);
        let Some(key) = node.key.filter(|_| count > 0) else {
            return Ok(());
        };
        self.take_turn(id, |groups| {
            groups.input(
                key,
                &mut iter::repeat_n((), count),
                |io, group, replica, ()| {
                    io.cluster.focus(*group);
                    if let Some(node) = io.cluster.group.nodes.get_mut(&id)
                        && let Some(handle) = &mut node.handle
                    {
                        node.lent.during(&mut node.disk, || handle.pass_on(replica));
                    }
                },
            );
        })
    }

    pub(super) fn read_later(
        &mut self,
        id: NodeId,
        read: impl FnOnce(&mut SimNode) -> Option<Completion> + 'static,
    ) {
        let usual = self.latency();
        let after = self.time_of(Work::Fetch, usual);
        self.work_later(id, after, read);
    }

    /// Schedules work that a thread does for a replica. It is dropped if the replica stops first.
    pub(super) fn work_later(
        &mut self,
        id: NodeId,
        after: Duration,
        work: impl FnOnce(&mut SimNode) -> Option<Completion> + 'static,
    ) {
        let start = self.group.nodes.get(&id).map(|node| node.process);
        let run = move |cluster: &mut Self| {
            let node = cluster.group.nodes.get_mut(&id);
            match node
                .filter(|node| node.runs() && Some(node.process) == start)
                .and_then(work)
            {
                Some(Completion::Failed(reason)) => cluster.work_failed(id, reason),
                Some(completion) => cluster.complete(id, completion),
                None => Ok(()),
            }
        };
        self.schedule(after, Happening::Action(Some(id), Box::new(run)));
    }
}
