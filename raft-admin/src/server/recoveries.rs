//! The groups of a host that were recovered, with it or without it. Other groups need no memory here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::id::GroupId;

use super::epochs::Epochs;
use super::fence::Fence;
use crate::api::NodeReport;

#[derive(Debug, Default)]
pub(super) struct Recoveries {
    heard: Mutex<BTreeMap<GroupId, Recovery>>,
    announced: Mutex<BTreeMap<u64, u64>>,
}

/// The epochs that one replica has heard, and its fence.
#[derive(Clone, Debug, Default)]
pub(super) struct Recovery {
    pub(super) epochs: Arc<Epochs>,
    pub(super) fence: Fence,
}

impl Recoveries {
    pub(super) fn of(&self, group: GroupId) -> Option<Recovery> {
        self.all().get(&group).cloned()
    }

    /// The groups whose replica on this host was given up.
    pub(super) fn fenced(&self) -> Vec<GroupId> {
        let all = self.all();
        let fenced = all.iter().filter(|(_, it)| it.fence.check().is_err());
        fenced.map(|(group, _)| *group).collect()
    }

    /// Records the epoch that `node` has announced to the replica with the report `own`. Returns whether the group is new
    /// here. The caller must then watch it until [`Self::forget_if_over`].
    pub(super) fn learn(&self, node: u64, epoch: u64, own: &NodeReport) -> bool {
        let (mut all, group) = (self.all(), GroupId::new(own.group));
        let is_new = epoch > own.recovery_epoch && !all.contains_key(&group);
        if is_new {
            all.insert(group, Recovery::default());
        }
        if let Some(recovery) = all.get(&group) {
            recovery.epochs.learn(node, epoch, own);
        }
        is_new
    }

    /// Forgets the group, unless a later epoch than `own` was announced recently. Returns whether it has.
    pub(super) fn forget_if_over(&self, group: GroupId, own: u64) -> bool {
        let mut all = self.all();
        let goes_on = (all.get(&group)).is_some_and(|it| it.epochs.has_later_than(own));
        if !goes_on && let Some(recovery) = all.remove(&group) {
            recovery.fence.set(false);
        }
        !goes_on
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<GroupId, Recovery>> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The recovery epochs that this host announces, by group.
    pub(super) fn announced(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        (self.announced.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::api::samples::leader;

    #[tokio::test(start_paused = true)]
    async fn a_group_is_remembered_only_while_a_later_epoch_is_announced() {
        let (recoveries, own) = (Recoveries::default(), leader([0, 0]));
        let group = GroupId::new(own.group);
        assert!(!recoveries.learn(3, 0, &own) && recoveries.of(group).is_none());
        assert!(recoveries.learn(3, 7, &own) && !recoveries.learn(2, 7, &own));
        let fence = recoveries.of(group).unwrap().fence;
        fence.set(true);
        assert!(!recoveries.forget_if_over(group, 0));
        tokio::time::advance(Duration::from_secs(90)).await;
        assert!(recoveries.forget_if_over(group, 0));
        assert!(recoveries.of(group).is_none() && fence.check().is_ok());
    }
}
