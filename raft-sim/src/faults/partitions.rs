//! Ends network partitions. Several faults cut links, and one may need its partition to last, so
//! they all schedule the end here. This is unrelated to the healing of diverged states.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use super::actions::{crash_and_restart, force_campaign_after};
use crate::world::Cluster;

/// Decides when a partition ends. All faults that cut links share one.
#[derive(Debug, Default)]
pub(super) struct PartitionTimer {
    /// The leader that `overtaking.rs` has cut off, and the latest end of that partition. It ends
    /// earlier when the new leader takes a snapshot.
    pub(super) cut_off: Cell<Option<(NodeId, Timestamp)>>,
    held_until: Cell<Timestamp>,
}

impl PartitionTimer {
    /// Keeps the network as it is until this time.
    pub(super) fn hold(&self, until: Timestamp) {
        self.held_until.set(until);
    }

    /// The time until which a fault needs the network to stay as it is. `None` if none does.
    pub(super) fn holds(&self, now: Timestamp) -> Option<Timestamp> {
        let cut_off = self
            .cut_off
            .get()
            .map(|(_, until)| until)
            .unwrap_or_default();
        let until = cut_off.max(self.held_until.get());
        (until > now).then_some(until)
    }

    pub(super) fn heal_after(self: &Rc<Self>, cluster: &mut Cluster, after: Duration) {
        let partitions = Rc::clone(self);
        cluster.after(after, move |cluster| {
            if let Some(until) = partitions.holds(cluster.now) {
                partitions.heal_after(cluster, until.since(cluster.now));
                return Ok(());
            }
            let victims = cluster.network.heal();
            cluster.mark(None, "the network heals");
            strike_at_healing(cluster, &victims);
            Ok(())
        });
    }
}

/// Attacks the moment at which a partition ends: crashes the leader, and makes the nodes that were
/// cut off campaign before they learn what they have missed.
fn strike_at_healing(cluster: &mut Cluster, victims: &BTreeSet<NodeId>) {
    if !cluster.faults_go_on() || !cluster.plan.adversary.strikes_at_healing {
        return;
    }
    if let Some((_, leader)) = cluster.newest_leadership()
        && !victims.contains(&leader)
    {
        cluster.count("aimed crashes");
        crash_and_restart(cluster, leader);
    }
    for victim in victims.iter().copied() {
        for kick in 0..4 {
            let after = (kick * 2 + 1) * cluster.plan.config.election_timeout / 2;
            force_campaign_after(cluster, after, victim);
        }
    }
}
