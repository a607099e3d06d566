//! Waits briefly for the next calls of callers that were just answered
//! ([`Config::spin_timeout`](crate::config::Config::spin_timeout)).
//!
//! Many callers call again as soon as they have their answer. If the event loop sleeps meanwhile,
//! the first of them has to wake it. That takes longer than a whole write in memory, and the others
//! may miss the batch of the first.

use std::time::Duration;

use crate::replica::clock::stopwatch;

/// Busy-waits, and backs off exponentially while no call arrives in time.
pub(super) struct Spin {
    timeout: Duration,
    /// The number of spins to skip after the next spin in which no call arrives.
    backoff: u32,
    /// The number of spins still to skip.
    skips: u32,
}

/// With callers that never come back in time, the thread spins once in this many waits.
const BACKOFF_MAX: u32 = 1_000;

impl Spin {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            backoff: 0,
            skips: 0,
        }
    }

    /// Blocks until `arrived` returns `expected` or more, but at most for the timeout. May return
    /// at once if nothing has arrived during the last waits.
    pub(super) fn wait(&mut self, expected: usize, mut arrived: impl FnMut() -> usize) {
        if let Some(fewer) = self.skips.checked_sub(1) {
            self.skips = fewer;
            return;
        }
        if self.timeout.is_zero() {
            return;
        }
        let elapsed = stopwatch();
        let count = loop {
            let count = arrived();
            if count >= expected || elapsed() >= self.timeout {
                break count;
            }
            std::hint::spin_loop();
        };
        (self.skips, self.backoff) = match count {
            0 => (self.backoff, (2 * self.backoff).clamp(1, BACKOFF_MAX)),
            _ => (0, 0),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for a caller that does not come back. Returns whether the thread has spun.
    fn spins_in_vain(spin: &mut Spin) -> bool {
        let mut has_looked = false;
        spin.wait(1, || {
            has_looked = true;
            0
        });
        has_looked
    }

    #[test]
    fn the_wait_ends_when_all_callers_are_back() {
        let mut looks = 0;
        Spin::new(Duration::from_secs(60)).wait(5, || {
            looks += 1;
            looks
        });
        assert_eq!(looks, 5);
    }

    #[test]
    fn callers_that_stay_away_are_awaited_ever_more_rarely_until_one_comes_back() {
        let mut spin = Spin::new(Duration::from_micros(1));
        let spun: Vec<u32> = (0..3_100).filter(|_| spins_in_vain(&mut spin)).collect();
        let gaps: Vec<u32> = spun.windows(2).map(|two| two[1] - two[0] - 1).collect();
        assert_eq!(
            gaps,
            [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_000, 1_000]
        );
        (0..=BACKOFF_MAX).for_each(|_| spin.wait(2, || 1));
        assert!(spins_in_vain(&mut spin) && spins_in_vain(&mut spin));
    }

    #[test]
    fn without_a_timeout_the_thread_never_spins() {
        assert!(!spins_in_vain(&mut Spin::new(Duration::ZERO)));
    }
}
