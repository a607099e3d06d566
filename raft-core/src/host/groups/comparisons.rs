//! Paces the scheduled verifications, called *comparisons* here, which compare the data of the
//! members' state machines. Each reads all the data of a group, and a host may lead thousands of
//! groups. So they run one at a time, and together take at most 1% of the time.

use std::time::Duration;

use super::driver::Driver;
use super::slots::Hosted;
use super::state::Groups;
use crate::time::Timestamp;

/// The pause after a comparison is this many times its *cost*, the time that it took.
const PAUSE_FACTOR: u32 = 100;
/// If a comparison reports no cost within this time, for example because its replica has stopped,
/// the next one begins. A longer comparison still adds its pause when it ends.
const TURN_MAX: Duration = Duration::from_secs(60);

impl<D: Driver> Groups<D> {
    /// After a replica has handled its input: schedules the pause for a comparison that has
    /// finished, and queues the replica if its next one is due.
    #[inline]
    pub(super) fn review_comparison(&mut self, hosted: &mut Hosted<D::Workers>) {
        if let Some(cost) = hosted.replica.take_comparison_cost() {
            self.charge_comparison(hosted, cost);
        }
        if hosted.replica.joins_comparison_queue() {
            self.comparisons.queue.push_back(hosted.key);
        }
    }

    #[cold]
    fn charge_comparison(&mut self, hosted: &Hosted<D::Workers>, cost: Duration) {
        // A host also takes part in the comparisons that other hosts lead. So each leader
        // multiplies its pause by the number of members, to account for their work too.
        let members = match self.lone {
            Some(_) => 1,
            None => hosted
                .replica
                .raft()
                .membership_in_force()
                .1
                .members()
                .len(),
        };
        let factor = PAUSE_FACTOR.saturating_mul(members.try_into().unwrap_or(u32::MAX));

        let comparisons = &mut self.comparisons;
        let from = match comparisons.current.take_if(|key| *key == hosted.key) {
            Some(_) => self.now,
            None => self.now.max(comparisons.free_at),
        };
        comparisons.free_at = from + cost.saturating_mul(factor);
    }

    pub(super) fn comparisons_deadline(&self) -> Option<Timestamp> {
        let comparisons = &self.comparisons;
        (!comparisons.queue.is_empty()).then_some(comparisons.free_at)
    }

    /// Begins the next comparison, if it is time.
    pub(super) fn wake_comparisons(&mut self) {
        for _ in 0..self.settings.slice {
            if self.now < self.comparisons.free_at {
                return;
            }
            let Some(key) = self.comparisons.queue.pop_front() else {
                return;
            };

            if self.visit(key, |_, hosted| hosted.replica.take_comparison_turn()) == Some(true) {
                self.comparisons.current = Some(key);
                self.comparisons.free_at = self.now + TURN_MAX;
            }
        }
    }
}
