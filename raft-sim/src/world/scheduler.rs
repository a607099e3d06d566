//! The interface through which a scenario test takes control of time. With a [`Scheduler`], the
//! cluster hands over each event instead of putting it on the timeline.

use raft_core::internal::sim::Progress;

use super::Happening;
use super::connections::StreamEnd;
use crate::node::SimNode;

/// Receives the events that would go on the timeline, and decides when each is given to
/// [`Cluster::happen`](super::Cluster::happen). The other methods report the cause of an event
/// before it is scheduled. Timers are not scheduled: the scenario asks the cores for their
/// deadlines when it lets time pass.
pub(crate) trait Scheduler {
    fn schedule(&self, happening: Happening);

    /// The node has executed this effect, and its outputs come next.
    #[cfg(test)]
    fn executes(&self, node: raft_core::id::NodeId, effect: &raft_core::consensus::Effect);

    /// The state machine of the node has done its jobs, and its core does not know that yet.
    fn has_worked(&self, node: &SimNode, progress: &Progress);

    /// A stream of a snapshot ends, and the cores at its ends do not know that yet.
    fn stream_ends(&self, end: &StreamEnd);
}
