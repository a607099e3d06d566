//! The random faults of hosts, disks and links.

use std::time::Duration;

use raft_core::id::{GroupId, NodeId};
use raft_core::transport::Inbound;

use super::world::{Input, World};

/// The time between two draws of faults, in milliseconds.
pub(super) const TICK_MILLIS: u64 = 20;
pub(super) const TICK: Duration = Duration::from_millis(TICK_MILLIS);

impl World {
    /// Whether something with this rate for each millisecond happens in this tick.
    pub(super) fn is_time_for(&mut self, rate: u64) -> bool {
        self.strikes(rate * TICK_MILLIS)
    }

    pub(super) fn draw_faults(&mut self) {
        if self.is_time_for(self.plan.common.partition) {
            let kind = match self.network.cut_some(&self.ids()) {
                true => "one-way partitions",
                false => "partitions",
            };
            self.announce(None, kind, self.cuts());
            let lasts = self.a_while(20);
            self.after(lasts, |world| {
                if world.has_faults {
                    world.announce(None, "partitions healed", "");
                    world.network.heal();
                }
                Ok(())
            });
        }
        let awake = self.awake();
        let Some(&id) = self.chance.pick(&awake) else {
            return;
        };
        if self.is_time_for(self.plan.common.crash) {
            self.announce(Some(id), "crashes", "");
            self.crash(id);
        } else if self.is_time_for(self.plan.common.pause) {
            let until = self.now + self.a_while(10);
            self.announce(Some(id), "pauses", until);
            if let Some(process) = self.process(id) {
                process.paused_until = until;
            }
        } else if self.is_time_for(self.plan.wipe) {
            self.wipe(id);
        } else if self.is_time_for(self.plan.full_disk) {
            let is_full = !self.host(id).disk_is_full;
            self.announce(Some(id), "nearly full disks", is_full);
            self.set_disk_full(id, is_full);
        } else if self.is_time_for(self.plan.false_hint) {
            let peer = NodeId::new(self.chance.between(1, self.plan.common.nodes));
            self.announce(Some(id), "broken connections", peer);
            self.give(id, Input::Inbound(Inbound::Unreachable(peer)));
        } else if self.is_lone(id) && self.is_time_in_variant(self.plan.variant.upgrade) {
            self.upgrade(id);
        } else if self.is_time_in_variant(self.plan.variant.corruption) {
            self.corrupt(id);
        } else if self.is_time_in_variant(self.plan.variant.moving) {
            self.relocate(id);
        } else if self.is_time_in_variant(self.plan.variant.replica_corruption) {
            self.corrupt_replica(id);
        }
    }

    fn is_time_in_variant(&mut self, rate: u64) -> bool {
        rate > 0 && self.is_time_for(rate)
    }

    /// Starts a host again at a different address. An operator does that only when the earlier moves are recorded, because
    /// two hosts that have both moved cannot find each other.
    fn relocate(&mut self, id: NodeId) {
        let is_ready = |group: GroupId| {
            let is_doomed = self.run_state().ledger(group).destroy_state.is_some();
            is_doomed || self.flaw_of(group).is_none()
        };
        if self.group_ids().into_iter().all(is_ready) {
            let start = self.host(id).starts + 1;
            let address = format!("host-{id}.{start}");
            self.announce(Some(id), "hosts moved", &address);
            self.crash(id);
            self.host(id).moved_in = start;
            self.run_state().moved.insert(id, address);
        }
    }

    /// The directions in which messages are dropped.
    pub(super) fn cuts(&self) -> String {
        let ids = self.ids();
        let links = ids.iter().flat_map(|a| ids.iter().map(move |b| (*a, *b)));
        let cut = links.filter(|(from, to)| self.network.is_cut(*from, *to));
        cut.map(|(from, to)| format!("{from}>{to} ")).collect()
    }

    /// Replaces the disk of a host, if every group keeps a quorum.
    fn wipe(&mut self, id: NodeId) {
        let store = self.run_state().store(id);
        let has_remains = |world: &Self, group| {
            let run_state = world.run_state();
            let is_stored = (run_state.stores.values()).any(|it| it.incarnation(group).is_some());
            is_stored || (world.ids().iter()).any(|it| world.state_of(*it, group).is_some())
        };
        let is_safe = self.group_ids().into_iter().all(|group| {
            let is_doomed = self.run_state().ledger(group).destroy_state.is_some();
            // The disk may have the only tombstone.
            match is_doomed {
                true => !has_remains(self, group),
                false => self.run_state().can_lose(group, id),
            }
        });
        if is_safe {
            self.announce(Some(id), "disks wiped", "");
            self.crash(id);
            for (group, ledger) in &mut self.run_state().ledgers {
                ledger.lose(id, store.incarnation(*group));
            }
            self.run_state().machines.retain(|(host, _)| *host != id);
            store.wipe();
        }
    }
}
