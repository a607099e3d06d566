//! The bandwidth of links. In some runs a link behaves like a connection: messages on one lane arrive in
//! order, and take the time that their bytes need.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use crate::plan::bandwidth::Bandwidth;

/// How many snapshots a follower may need to catch up. One may be in flight when the faults end,
/// and a further one may follow if the sender is replaced.
const SNAPSHOTS: u32 = 3;

/// The sender, the receiver, and whether it is the lane for control messages.
type Lane = (NodeId, NodeId, bool);

/// The lanes of all links with a bandwidth.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lanes {
    /// When each lane has finished sending its queued bytes.
    busy_until: BTreeMap<Lane, Timestamp>,
    /// The arrival time of each lane's last message, which no later message overtakes.
    newest: BTreeMap<Lane, Timestamp>,
    /// The bytes that were sent on all lanes, except on those for control messages.
    bytes: u64,
}

impl Lanes {
    /// The time from `now` until a message arrives. It waits for its lane, is transmitted, and then
    /// travels for `delay`. `bulk` is its size, or `None` for a control message.
    pub(crate) fn travel(
        &mut self,
        bandwidth: &Bandwidth,
        (from, to): (NodeId, NodeId),
        bulk: Option<usize>,
        now: Timestamp,
        delay: Duration,
    ) -> Duration {
        if bandwidth.entries.is_none() {
            return delay;
        }
        let lane = (from, to, bulk.is_none());
        let busy_until = self.busy_until.entry(lane).or_default();
        let mut leaves = now.max(*busy_until);
        if let Some(bytes) = bulk {
            let bytes = bytes as u64;
            self.bytes = self.bytes.saturating_add(bytes);
            leaves = leaves + bandwidth.time_of(bytes);
        }
        *busy_until = leaves;
        let newest = self.newest.entry(lane).or_default();
        *newest = (leaves + delay).max(*newest);
        newest.since(now)
    }

    /// A time in which a link can carry everything that was ever sent, and some snapshots. After that, an
    /// empty follower has caught up.
    pub(crate) fn time_to_catch_up(&self, bandwidth: &Bandwidth) -> Duration {
        bandwidth.time_of(self.bytes) + SNAPSHOTS * bandwidth.snapshot_time.unwrap_or_default()
    }

    /// Closes the connections of a node that has stopped. Later messages use new ones.
    pub(crate) fn close(&mut self, node: NodeId) {
        let is_open = |lane: &Lane| lane.0 != node && lane.1 != node;
        self.busy_until.retain(|lane, _| is_open(lane));
        self.newest.retain(|lane, _| is_open(lane));
    }
}
