//! Tracks the groups of this process for which a recovery was announced, and sets their fences.
//!
//! A replica that hears of a later recovery epoch was probably left out. It is fenced after one
//! more round of polling has ruled out a drill (see `epochs`). Other groups need no memory here.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::id::GroupId;
use tokio::sync::Notify;

use super::epochs::Epochs;
use super::fence::Fence;
use crate::api::NodeReport;

#[derive(Debug, Default)]
pub(super) struct Recoveries {
    heard: Mutex<BTreeMap<GroupId, Recovery>>,
    announced: Mutex<BTreeMap<u64, u64>>,
    /// The fence that the service of a lone node holds from its start.
    lone_fence: Option<Fence>,
    /// Notified when a node begins to announce a later recovery epoch than that of a replica here.
    pub(super) news: Arc<Notify>,
}

/// The epochs that one replica has heard, and what follows from them.
#[derive(Debug, Default)]
struct Recovery {
    epochs: Epochs,
    fence: Fence,
    /// Whether the last round found the replica to be in the newest epoch. `None` before the first
    /// round.
    was_current: Option<bool>,
}

/// The consequences of an announced epoch.
pub(super) struct Learnt {
    /// Whether the group was not tracked before. The caller must then watch it until
    /// [`Recoveries::forget_if_over`] returns true.
    pub(super) is_new: bool,
    /// Whether to accept the URLs in the announcement. Those of a recovered copy would replace the
    /// real members' URLs.
    pub(super) urls_count: bool,
}

impl Recoveries {
    pub(super) fn new(lone_fence: Option<Fence>) -> Self {
        Self {
            lone_fence,
            ..Self::default()
        }
    }

    pub(super) fn fence(&self, group: GroupId) -> Fence {
        self.heard
            .lock()
            .get(&group)
            .map(|it| it.fence.clone())
            .unwrap_or_default()
    }

    /// The newest recovery epoch that the replica with the report `own` has heard of, unless it is that of a copy.
    pub(super) fn newest_epoch(&self, own: &NodeReport) -> u64 {
        self.heard
            .lock()
            .get(&GroupId::new(own.group))
            .map_or(0, |it| it.epochs.newest(own))
    }

    /// Whether a later epoch was announced, and no round has shown it to be a drill. This becomes
    /// true before the fence closes.
    pub(super) fn seems_given_up(&self, group: GroupId) -> bool {
        self.heard
            .lock()
            .get(&group)
            .is_some_and(|it| it.was_current != Some(true))
    }

    /// The groups whose fence is closed.
    pub(super) fn fenced(&self) -> Vec<GroupId> {
        let all = self.heard.lock();
        let fenced = all.iter().filter(|(_, it)| it.fence.check().is_err());
        fenced.map(|(group, _)| *group).collect()
    }

    /// Records the epoch that `node` has announced to the replica with the report `own`.
    pub(super) fn learn(&self, node: u64, epoch: u64, own: &NodeReport) -> Learnt {
        let mut all = self.heard.lock();
        let group = GroupId::new(own.group);
        let is_new = epoch > own.recovery_epoch && !all.contains_key(&group);
        if is_new {
            all.entry(group).or_default().fence = self.lone_fence.clone().unwrap_or_default();
            self.news.notify_one();
        }
        let urls_count = all
            .get(&group)
            .is_none_or(|it| it.epochs.learn(node, epoch, own));
        Learnt { is_new, urls_count }
    }

    /// Sets the fence of the replica with the report `own`, after all members were asked for their epochs.
    pub(super) fn end_round(&self, own: &NodeReport) {
        if let Some(recovery) = self.heard.lock().get_mut(&GroupId::new(own.group)) {
            let is_current = recovery.epochs.newest(own) <= own.recovery_epoch;
            let was_current = recovery.was_current.replace(is_current);
            // Close the fence only in the second round, because it takes a whole round to rule out
            // a drill.
            recovery
                .fence
                .set(!is_current && was_current == Some(false));
        }
    }

    /// Stops tracking the group, unless a later epoch than `own` was announced recently. Returns
    /// whether it has stopped.
    pub(super) fn forget_if_over(&self, group: GroupId, own: u64) -> bool {
        let mut all = self.heard.lock();
        let goes_on = (all.get(&group)).is_some_and(|it| it.epochs.has_later_than(own));
        if !goes_on && let Some(recovery) = all.remove(&group) {
            recovery.fence.set(false);
        }
        !goes_on
    }

    /// The recovery epochs that this host announces, by group.
    pub(super) fn announced(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.announced.lock()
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
        assert!(!recoveries.learn(3, 0, &own).is_new && recoveries.heard.lock().is_empty());
        assert!(recoveries.learn(3, 7, &own).is_new && !recoveries.learn(2, 7, &own).is_new);
        let fence = recoveries.fence(group);
        recoveries.end_round(&own);
        assert!(recoveries.seems_given_up(group) && fence.check().is_ok());
        recoveries.end_round(&own);
        assert!(fence.check().is_err());
        assert!(!recoveries.forget_if_over(group, 0));
        tokio::time::advance(Duration::from_secs(90)).await;
        assert!(recoveries.forget_if_over(group, 0));
        assert!(recoveries.heard.lock().is_empty() && fence.check().is_ok());
    }
}
