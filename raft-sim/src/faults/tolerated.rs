//! Mild faults that a group must tolerate without an outage: a slow minority, and a single lost
//! message. `run::tolerated` injects them after the other faults have ended, and checks that
//! clients are still served.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::id::NodeId;

use crate::check::Broken;
use crate::rng::SharedChance;
use crate::world::{Cluster, Fault, Work};

/// Every fsync of these nodes is slow, and so is every message from or to them.
pub(crate) struct Slowness {
    pub(crate) chance: SharedChance,
    pub(crate) nodes: BTreeSet<NodeId>,
    /// The greatest additional time of an fsync.
    pub(crate) sync: Duration,
    /// The greatest additional delay of a message.
    pub(crate) link: Duration,
}

impl Fault for Slowness {
    fn delays(&self, _: &mut Cluster, work: Work<'_>, usual: Duration) -> Duration {
        let is_slow = |id: NodeId| self.nodes.contains(&id);
        let most = match work {
            Work::Sync(id) if is_slow(id) => self.sync,
            Work::Send(message) if is_slow(message.from) || is_slow(message.to) => self.link,
            Work::Heartbeat(from, to) if is_slow(from) || is_slow(to) => self.link,
            _ => return usual,
        };
        usual + self.chance.duration(most / 2, most)
    }
}

/// Loses one message.
#[derive(Default)]
pub(crate) struct SingleLoss {
    /// The number of messages that pass before the lost one. `None` if none will be lost.
    pub(crate) after: Cell<Option<u64>>,
}

impl Fault for SingleLoss {
    fn prevents(&self, cluster: &mut Cluster, work: Work<'_>) -> Result<bool, Broken> {
        let (Work::Send(_), Some(left)) = (work, self.after.get()) else {
            return Ok(false);
        };
        self.after.set(left.checked_sub(1));
        if left == 0 {
            cluster.count("single lost messages");
        }
        Ok(left == 0)
    }
}
