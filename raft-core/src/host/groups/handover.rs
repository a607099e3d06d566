//! Decides which host should lead a group, and transfers the leadership for a rebalance, a drain, a
//! shutdown or a slow disk.
//!
//! Each group ranks its voters by priority, and then by a hash of group and node. So all hosts
//! agree on the ranks, and the leaders spread evenly without a coordinator.
//!
//! A leadership transfer is also called a *handover* here. A *drained* host gives up all its
//! leaderships, for maintenance. A *turn* is one iteration of the event loop.

use std::cmp::Reverse;

use super::driver::Driver;
use super::slots::Hosted;
use super::state::{Groups, Queue};
use crate::consensus::Event;
use crate::consensus::health::verdict::Fault;
use crate::host::status::LinkState;
use crate::id::NodeId;
use crate::membership::Priority;
use crate::node::StopReason;
use crate::report::{RoleName, TransferTarget};

/// A leader on a drained host tries this many transfers. It tries again when a link changes.
const DRAIN_ATTEMPTS: u8 = 2;
/// A shutdown waits for its transfers for at most this many election timeouts.
const SHUTDOWN_TIMEOUTS: u32 = 100;

impl<D: Driver> Groups<D> {
    /// Begins to transfer each leadership to the first voter by rank that is ready.
    pub fn rebalance(&mut self) {
        self.handover_change = self.announce();
        self.sums.handovers = 0;
    }

    /// Begins to transfer every leadership away, and accepts none. With `false`, accepts them
    /// again, unless the host is shutting down.
    pub fn set_draining(&mut self, is_draining: bool) {
        self.is_draining = is_draining || self.leaves_at.is_some();
        self.announce();
        self.sums.handovers = 0;
        // Send a host heartbeat now, so that the other hosts learn of the change at once.
        self.next_heartbeat = self.next_heartbeat.min(self.now);
    }

    /// The number of transfers that the last rebalance or drain has begun. `None` while any is
    /// still waiting or running.
    pub fn handed_over(&self) -> Option<usize> {
        let is_over = self.sweep_deadline().is_none()
            && self.pacing.waiting(Queue::Handovers) == 0
            && self.sums.handing_over == 0;
        is_over.then_some(self.sums.handovers)
    }

    /// Begins a shutdown: drains the host, and then stops it.
    pub fn shut_down(&mut self) {
        if let Some(key) = self.lone {
            self.visit(key, |_, hosted| hosted.replica.shut_down());
        } else if self.leaves_at.is_none() {
            self.leaves_at =
                Some(self.now + SHUTDOWN_TIMEOUTS * self.settings.config.election_timeout);
            self.set_draining(true);
        }
    }

    pub(super) fn leave_if_drained(&mut self) {
        if (self.leaves_at).is_some_and(|at| at <= self.now || self.handed_over().is_some()) {
            self.stop_all(&StopReason::Shutdown);
        }
    }

    pub(super) fn allow_handovers(&self, hosted: &mut Hosted<D::Workers>) {
        hosted.pace.handovers = if self.is_draining { DRAIN_ATTEMPTS } else { 1 };
    }

    /// At the end of a turn: queues the transfer that a drain, a rebalance or a slow disk needs.
    pub(super) fn review_handover(&mut self, hosted: &mut Hosted<D::Workers>) {
        let raft = hosted.replica.raft();
        if raft.leadership().role != RoleName::Leader {
            // The replica may be elected later although its host is drained, and must then hand
            // over.
            hosted.pace.handovers = if self.is_draining { DRAIN_ATTEMPTS } else { 0 };
        } else if hosted.pace.handovers > 0 && !raft.hands_over() {
            match self.successor(hosted) {
                Some(_) => self.enqueue(hosted, Queue::Handovers),
                None if self.is_draining => {} // The leader has input when a voter becomes ready.
                None => hosted.pace.handovers = 0,
            }
        } else if raft.leads_with_slow_disk() && self.faster_successor(hosted).is_some() {
            self.enqueue(hosted, Queue::Handovers);
        }
    }

    /// Starts a leadership transfer, if one is needed and a successor is ready. Returns whether it
    /// did.
    pub(super) fn hand_over(&mut self, hosted: &mut Hosted<D::Workers>) -> bool {
        let may = hosted.pace.handovers > 0 && !hosted.replica.raft().hands_over();
        let requested = self.successor(hosted).filter(|_| may);
        let Some(successor) = requested.or_else(|| self.faster_successor(hosted)) else {
            return false;
        };
        if requested.is_some() {
            hosted.pace.handovers -= 1;
            self.sums.handovers += 1;
        }
        (hosted.replica).push_event(Event::TransferRequested(TransferTarget::Node(successor)));
        true
    }

    /// The voter that should lead because this replica's disk is slow, if there is one.
    fn faster_successor(&self, hosted: &Hosted<D::Workers>) -> Option<NodeId> {
        let faster = hosted.replica.raft().faster_voters();
        let willing = faster.filter(|node| !self.is_drained(*node));
        willing.min_by_key(|node| rank(hosted, *node))
    }

    fn is_drained(&self, node: NodeId) -> bool {
        self.neighbors
            .get(&node)
            .is_some_and(|neighbor| neighbor.is_draining)
    }

    /// The voter that should lead in place of this replica, if there is one.
    fn successor(&self, hosted: &Hosted<D::Workers>) -> Option<NodeId> {
        let faults = self.verdicts.faults(hosted.group);
        // Do not rebalance while a member lacks its vote or is behind. Fault tolerance comes first,
        // and a transfer would delay that vote, or restart that member's snapshot.
        let awaits_repair =
            |(_, fault): &(NodeId, Fault)| matches!(fault, Fault::NoVote | Fault::Behind(_));
        if !self.is_draining && faults.iter().any(awaits_repair) {
            return None;
        }
        let is_faulty = |node: NodeId| faults.iter().any(|(member, _)| *member == node);
        let successors = hosted.replica.raft().successors();
        let successors = successors.filter(|(node, _)| !self.is_drained(*node));
        // Only a drain avoids a voter that has just failed to take over. A rebalance often aims at
        // a host that has come back after a crash.
        let order = |(node, has_failed): &(NodeId, bool)| {
            (
                is_faulty(*node),
                *has_failed && self.is_draining,
                rank(hosted, *node),
            )
        };
        let (best, _) = successors.min_by_key(order)?;
        let is_better = !is_faulty(best) && rank(hosted, best) < rank(hosted, self.id());
        (self.is_draining || is_better).then_some(best)
    }

    /// Whether this node is the first by rank of the voters that can lead.
    pub(super) fn is_first(&self, hosted: &Hosted<D::Workers>) -> bool {
        let can_lead = |node: &&NodeId| match self.neighbors.get(*node) {
            Some(neighbor) => neighbor.state() != LinkState::Down && !neighbor.is_draining,
            None => **node == self.id(),
        };
        let voters = hosted.replica.raft().membership_in_force().1.voters();
        voters
            .iter()
            .filter(can_lead)
            .min_by_key(|node| rank(hosted, **node))
            == Some(&self.id())
    }
}

/// A voter's rank as leader; the smallest is preferred. Hosts of different releases must compute
/// the same rank, so do not change this function.
fn rank<W>(hosted: &Hosted<W>, node: NodeId) -> (Reverse<Priority>, u64) {
    let priority = hosted.replica.raft().membership_in_force().1.priority(node);
    let pair = (u128::from(hosted.group.get()) << 64 | u128::from(node.get())).to_le_bytes();
    (Reverse(priority), xxhash_rust::xxh3::xxh3_64(&pair))
}
