//! The fault in which a leader loses its leadership and regains it, all within one stalled fsync of
//! a follower. When the fsync ends, the follower must not let the new term's leader count it as an
//! acknowledgement of different entries.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::node::TransferTarget;
use raft_core::time::Timestamp;

use super::actions::{burst_at, hurry_succession, on_hardware, reach_only};
use super::moments::Moments;
use super::partitions::PartitionTimer;
use crate::check::CheckResult;
use crate::rng::SharedChance;
use crate::world::{Cluster, Fault, Happening};

/// Active together with [`Moments`], whose random numbers it shares.
pub(super) struct StalledSync {
    chance: SharedChance,
    happens: bool,
    partitions: Rc<PartitionTimer>,
    /// A leader that will soon lead again.
    returning: Cell<Option<Returning>>,
}

/// A leader that is made to transfer its leadership away and get it back, before a follower's
/// stalled fsync ends at `until`.
#[derive(Clone, Copy, Debug)]
struct Returning {
    leader: NodeId,
    has_left: bool,
    until: Timestamp,
    /// When a transfer was last requested.
    asked_at: Timestamp,
}

/// How often this fault starts, per million milliseconds.
const RETURNS: u64 = 500;

/// The time after which a transfer is requested again.
const ASKS: Duration = Duration::from_millis(150);

impl StalledSync {
    pub(super) fn new(moments: &Moments, partitions: Rc<PartitionTimer>) -> Self {
        Self {
            chance: moments.chance.clone(),
            happens: moments.happens,
            partitions,
            returning: Cell::new(None),
        }
    }

    /// Makes this leader lose its leadership, and lead again before `until`.
    pub(super) fn return_soon(&self, cluster: &Cluster, leader: NodeId, until: Timestamp) {
        if !self.happens {
            return;
        }
        self.returning.set(Some(Returning {
            leader,
            has_left: false,
            until,
            asked_at: cluster.now,
        }));
    }

    fn go_on_returning(&self, cluster: &mut Cluster, mut returning: Returning) -> CheckResult {
        let Returning {
            leader,
            has_left,
            until,
            asked_at,
        } = returning;
        let present = cluster.newest_leadership().map(|(_, id)| id);
        let is_back = has_left && present == Some(leader);
        if is_back || until <= cluster.now {
            self.returning.set(None);
            return Ok(());
        }
        let Some(present) = present.filter(|_| cluster.now.since(asked_at) >= ASKS) else {
            return Ok(());
        };
        returning.has_left = present != leader;
        returning.asked_at = cluster.now;
        self.returning.set(Some(returning));
        let to = match returning.has_left {
            true => TransferTarget::Node(leader),
            false => TransferTarget::Best,
        };
        cluster.request_transfer(present, to)
    }
}

impl Fault for StalledSync {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        if let Some(returning) = self.returning.get() {
            return self.go_on_returning(cluster, returning);
        }

        let is_free = self.partitions.holds(cluster.now).is_none();
        if !self.happens || !self.chance.is_time_for(RETURNS) || !is_free {
            return Ok(());
        }

        let Some((_, leader)) = cluster.newest_leadership() else {
            return Ok(());
        };
        let others = cluster
            .group
            .nodes
            .keys()
            .copied()
            .filter(|id| *id != leader);
        let others: Vec<NodeId> = others.collect();
        let Some(follower) = self.chance.pick(&others).copied() else {
            return Ok(());
        };

        let timeout = cluster.plan.config.election_timeout;
        let (gathers_until, until) = (cluster.now + 5 * timeout, cluster.now + 6 * timeout);
        cluster.count("disks stalled by aim");
        cluster.mark(follower, "its disk stalls for two elections");
        on_hardware(cluster, follower, |hardware| {
            hardware.gathers_until = gathers_until;
            hardware.stands_until = until;
        });

        if self.chance.coin() {
            self.return_soon(cluster, leader, until);
            return burst_at(cluster, leader);
        }

        // The leader crashes before its own disk has the entries that it has sent only to this follower. It
        // is elected again without them, and replaces them before the follower's disk has stored any.
        reach_only(cluster, leader, follower);
        burst_at(cluster, leader)?;
        cluster.network.heal();
        cluster.count("aimed crashes");
        cluster.crash(leader);
        cluster.schedule(Duration::from_millis(1), Happening::Restart(leader));
        hurry_succession(cluster, follower, &[leader]);
        Ok(())
    }
}
