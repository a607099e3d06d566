//! Corrupt data: of a store, which is rebuilt when its host starts, or of one replica, which its leader creates again.

use std::sync::Arc;

use raft_core::host::GroupState;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::{Completion, Report};
use raft_core::node::StopReason;

use super::store::corruption;
use super::world::{Input, World};
use crate::check::CheckResult;

/// A host repairs no replica more often while it runs.
const REPAIRS_MAX: usize = 3;

impl World {
    /// Corrupts the data of some groups of a host or of all, as far as they keep a quorum. The store is then rebuilt.
    pub(super) fn corrupt(&mut self, id: NodeId) {
        let hits_all = self.chance.coin();
        let store = self.run_state().store(id);
        let mut groups = self.group_ids();
        groups.retain(|group| store.incarnation(*group).is_some());
        let stored = groups.len();
        groups.retain(|group| {
            let is_hit = hits_all || self.chance.coin();
            let mut run_state = self.run_state();
            is_hit
                && run_state.ledger(*group).destroy_state.is_none()
                && run_state.can_lose(*group, id)
        });
        let what = match groups.len() {
            0 => return,
            count if count == stored => "disks corrupt in all groups",
            _ => "disks corrupt in some groups",
        };
        self.announce(Some(id), what, format_args!("{groups:?}"));
        self.crash(id);
        for group in groups {
            self.run_state()
                .ledger(group)
                .lose(id, store.incarnation(group));
            if self.chance.below(4) == 0 {
                self.run_state().machines.remove(&(id, group));
                store.forget(group);
            } else {
                store.rebuild(group, &mut self.chance);
                // A lone node has no label to tell.
                if !self.has_lone_nodes(group) && !self.is_lone(id) && self.chance.coin() {
                    self.announce(Some(id), "records lost", group);
                    store.lose_record(group);
                }
            }
        }
    }

    /// Corrupts one replica until it is erased, if its group keeps a quorum. A read finds that, or the next start.
    pub(super) fn corrupt_replica(&mut self, id: NodeId) {
        let groups = self.group_ids();
        let Some(&group) = self.chance.pick(&groups) else {
            return;
        };
        let running = self.process(id).and_then(|it| it.groups.replica(group));
        let Some(key) = running.map(|(key, ..)| key) else {
            return;
        };
        // A lone leader creates no replica.
        if self.is_lone(id) || self.has_lone_nodes(group) {
            return;
        }
        {
            let mut run_state = self.run_state();
            let (store, may_lose) = (run_state.store(id), run_state.can_lose(group, id));
            let ledger = run_state.ledger(group);
            let losses = ledger.lost.iter().filter(|(host, _)| *host == id).count();
            if !may_lose || ledger.destroy_state.is_some() || losses >= REPAIRS_MAX {
                return;
            }
            ledger.lose(id, store.incarnation(group));
            store.corrupt(group);
        }
        self.announce(Some(id), "replicas corrupt", group);
        if self.chance.below(4) == 0 {
            return self.crash(id);
        }
        let failed = Completion::Failed(StopReason::Store(Arc::new(corruption())));
        self.give(id, Input::Report(Report::Completed(key, failed)));
    }

    /// Discards a corrupt replica that no leader will invite.
    pub(super) fn discard_if_forsaken(&mut self, id: NodeId, group: GroupId) -> CheckResult {
        let is_forsaken = self.state_of(id, group) == Some(GroupState::Stopped) && {
            let mut run_state = self.run_state();
            let store = run_state.store(id);
            let is_corrupt = store.is_corrupt(group) || store.has_lost_record(group);
            let ledger = run_state.ledger(group);
            let is_removed = ledger.is_settled() && !ledger.membership().contains(id);
            is_corrupt && (is_removed || ledger.destroy_state.is_some())
        };
        if !is_forsaken {
            return Ok(());
        }
        self.announce(Some(id), "corrupt replicas discarded", group);
        self.turn(id, |groups| drop(groups.discard(group)))
    }
}
