//! Tracks the recovery epochs that a group's nodes announce, to learn whether a recovery has left
//! this node out.
//!
//! A higher epoch alone does not prove that. An operator may have recovered a copy of the data as a
//! drill, and the real group must keep serving then.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::api::NodeReport;

/// The recent announcements in one group.
#[derive(Debug, Default)]
pub(super) struct Epochs {
    heard: Mutex<Heard>,
}

/// The first and the last time that each node announced each recovery epoch. A node id may appear
/// with two epochs, because two processes may use it.
type Heard = BTreeMap<(u64, u64), (Instant, Instant)>;

/// Bounds the table. No group is that large.
const HEARD_MAX: usize = 1000;
/// How long an announced recovery epoch counts: three rounds of announcements. So a group becomes
/// ready again by itself once a node that was recovered by mistake has been stopped.
const EPOCH_LASTS: Duration = Duration::from_secs(90);

impl Epochs {
    /// Records the recovery epoch that `node` has just announced. `own` is this node's report.
    ///
    /// Returns whether to accept the URLs in that announcement. Those of a recovered copy would
    /// replace the real members' URLs.
    pub(super) fn learn(&self, node: u64, epoch: u64, own: &NodeReport) -> bool {
        let (mut epochs, now) = (self.heard(), Instant::now());
        let first = epochs.get(&(node, epoch)).map(|(first, _)| *first);
        if epochs.len() < HEARD_MAX || first.is_some() {
            epochs.insert((node, epoch), (first.unwrap_or(now), now));
        }
        if epoch > own.recovery_epoch && first.is_none() {
            // Only the next round of announcements can show whether it is a copy.
            return false;
        }
        !is_recovery_drill(&epochs, epoch, own)
    }

    /// The newest recovery epoch that a node has announced recently, unless it is that of a copy.
    pub(super) fn newest(&self, own: &NodeReport) -> u64 {
        let epochs = self.heard();
        let all = epochs.keys().map(|(_, epoch)| *epoch);
        let real = all.filter(|epoch| !is_recovery_drill(&epochs, *epoch, own));
        real.max().unwrap_or(0)
    }

    /// Whether a node has recently announced a later epoch than this one, even that of a copy.
    pub(super) fn has_later_than(&self, epoch: u64) -> bool {
        self.heard().keys().any(|(_, heard)| *heard > epoch)
    }

    fn heard(&self) -> MutexGuard<'_, Heard> {
        let mut epochs = self.heard.lock();
        epochs.retain(|_, (_, last)| last.elapsed() < EPOCH_LASTS);
        epochs
    }
}

/// Whether a newer epoch comes from the recovery of a copy of the group's data, as in a drill.
///
/// A real recovery takes a member out of the old group. So it is a copy if a member announces the epoch, and yet every
/// such member and every voter has announced the old epoch since.
fn is_recovery_drill(epochs: &Heard, epoch: u64, own: &NodeReport) -> bool {
    let claims = own
        .members
        .iter()
        .filter_map(|it| epochs.get(&(it.id, epoch)));
    let Some(since) = claims.map(|(first, _)| *first).min() else {
        return false;
    };
    let is_running = |id| {
        let heard = epochs.get(&(id, own.recovery_epoch));
        id == own.id || heard.is_some_and(|(_, last)| *last > since)
    };
    let members = own.members.iter();
    let mut needed = members.filter(|it| it.voter || epochs.contains_key(&(it.id, epoch)));
    epoch > own.recovery_epoch && needed.all(|member| is_running(member.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::leader;

    /// No epochs, and the report of node 1, in a group of three voters.
    fn of_three() -> (Epochs, NodeReport) {
        (Epochs::default(), leader([0, 0]))
    }

    #[tokio::test(start_paused = true)]
    async fn a_recovery_epoch_counts_while_a_node_announces_it() {
        let (epochs, own) = of_three();
        epochs.learn(3, 0, &own);
        epochs.learn(3, 7, &own);
        tokio::time::advance(Duration::from_secs(1)).await;
        epochs.learn(2, 0, &own);
        assert_eq!(epochs.newest(&own), 7);
        assert!(epochs.learn(3, 7, &own), "its URLs count");
        tokio::time::advance(EPOCH_LASTS).await;
        assert_eq!(epochs.newest(&own), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_epoch_of_a_recovered_copy_does_not_count_while_every_voter_runs() {
        let (epochs, own) = of_three();
        assert!(!epochs.learn(3, 7, &own));
        tokio::time::advance(Duration::from_secs(1)).await;
        epochs.learn(3, 0, &own);
        assert_eq!(epochs.newest(&own), 7, "node 2 may be recovered");
        epochs.learn(2, 0, &own);
        assert_eq!(epochs.newest(&own), 0);
        assert!(!epochs.learn(3, 7, &own), "its URLs do not count");
        epochs.learn(4, 9, &own);
        assert_eq!(epochs.newest(&own), 9, "no member exists twice");
    }
}
