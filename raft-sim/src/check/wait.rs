//! A stopwatch for liveness checks. A pause or a reconfiguration excuses a node for being late, and
//! restarts the watch. Only a few restarts are allowed, so a node that never acts is found even if
//! it is interrupted regularly.

use std::time::Duration;

use raft_core::time::Timestamp;

/// A running stopwatch: when it was last started, and how many restarts it has had.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wait {
    since: Timestamp,
    excuses: u32,
}

/// Enough for a pause, a change of settings, and the two steps of a membership change.
const EXCUSES_MAX: u32 = 4;

impl Wait {
    pub(super) fn new(since: Timestamp) -> Self {
        Self { since, excuses: 0 }
    }

    /// If the awaited action last happened at `done`, during this wait, returns a fresh wait that
    /// starts then. Otherwise returns this wait.
    pub(super) fn after(self, done: Timestamp) -> Self {
        if done >= self.since {
            Self::new(done)
        } else {
            self
        }
    }

    /// Restarts the clock, unless it was restarted too often.
    pub(super) fn excuse(&mut self, now: Timestamp) {
        if self.excuses < EXCUSES_MAX {
            self.excuses += 1;
            self.since = now;
        }
    }

    pub(super) fn length(self, now: Timestamp) -> Duration {
        now.since(self.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excuses_run_out_until_the_duty_is_done() {
        let at = Timestamp::from_millis;
        let mut wait = Wait::new(at(0));
        for millis in 1..=10 {
            wait.excuse(at(millis));
        }
        assert_eq!(wait.length(at(10)), Duration::from_millis(6));
        wait = wait.after(at(3));
        assert_eq!(wait.length(at(10)), Duration::from_millis(6));
        wait = wait.after(at(11));
        wait.excuse(at(12));
        assert_eq!(wait.length(at(12)), Duration::ZERO);
    }

    #[test]
    fn a_duty_that_is_done_in_the_instant_of_the_last_excuse_renews_the_excuses() {
        let at = Timestamp::from_millis;
        let mut wait = Wait::new(at(0));
        (0..EXCUSES_MAX).for_each(|_| wait.excuse(at(5)));
        wait = wait.after(at(5));
        wait.excuse(at(9));
        assert_eq!(wait.length(at(9)), Duration::ZERO);
    }
}
