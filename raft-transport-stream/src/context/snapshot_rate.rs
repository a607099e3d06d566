//! Limits the number and the total rate of concurrent snapshot transfers, so that they leave
//! bandwidth for heartbeats and entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use crate::config::{SNAPSHOT_RATE_MIN, TransportConfig};

/// The limits of all streams together.
#[derive(Debug)]
pub(crate) struct SnapshotStreams {
    pub(crate) outgoing: Arc<Semaphore>,
    pub(crate) incoming: Arc<Semaphore>,
    pub(crate) pace: Pace,
}

/// A rate limiter in bytes per second. Streams that ask at the same time take turns.
#[derive(Debug)]
pub(crate) struct Pace {
    /// [`NO_LIMIT`] if any number may pass.
    bytes_per_second: AtomicU64,
    /// The time at which the next bytes may pass.
    next: Mutex<Instant>,
}

const NO_LIMIT: u64 = u64::MAX;

impl SnapshotStreams {
    pub(crate) fn new(config: &TransportConfig) -> Self {
        let room = || Arc::new(Semaphore::new(config.snapshot_streams_max));
        Self {
            outgoing: room(),
            incoming: room(),
            pace: Pace::new(config.snapshot_rate.map(|rate| rate.0)),
        }
    }
}

impl Pace {
    fn new(bytes_per_second: Option<u64>) -> Self {
        Self {
            bytes_per_second: AtomicU64::new(bytes_per_second.unwrap_or(NO_LIMIT)),
            next: Mutex::new(Instant::now()),
        }
    }

    /// Changes the rate of the bytes that pass from now on. The least rate is
    /// [`SNAPSHOT_RATE_MIN`].
    pub(crate) fn set_rate(&self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.map_or(NO_LIMIT, |rate| rate.max(SNAPSHOT_RATE_MIN.0));
        self.bytes_per_second.store(rate, Ordering::Relaxed);
    }

    /// The number of bytes that may pass per second; `None` if there is no limit.
    pub(crate) fn rate(&self) -> Option<u64> {
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        (rate != NO_LIMIT).then_some(rate)
    }

    /// Waits until `bytes` may pass. Unused time is not saved up.
    pub(crate) async fn pass(&self, bytes: u64) {
        let Some(rate) = self.rate() else {
            return;
        };
        let turn = {
            let mut next = self.next.lock();
            let turn = (*next).max(Instant::now());
            let micros = bytes.saturating_mul(1_000_000) / rate.max(1);
            *next = turn + Duration::from_micros(micros);
            turn
        };
        sleep_until(turn).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_pass_at_the_given_rate_for_all_streams_together() {
        let pace = Arc::new(Pace::new(Some(1_000)));
        let began = Instant::now();
        let streams = (0..4).map(|_| {
            let pace = Arc::clone(&pace);
            tokio::spawn(async move {
                for _ in 0..5 {
                    pace.pass(100).await;
                }
            })
        });
        for stream in streams.collect::<Vec<_>>() {
            stream.await.unwrap();
        }
        // The last of 20 parts waits for the 19 before it.
        assert_eq!(began.elapsed().as_millis(), 1_900);
    }

    #[tokio::test(start_paused = true)]
    async fn a_rest_is_not_saved_up() {
        let pace = Pace::new(Some(1_000));
        tokio::time::advance(Duration::from_secs(60)).await;
        let began = Instant::now();
        for _ in 0..3 {
            pace.pass(1_000).await;
        }
        assert_eq!(began.elapsed().as_secs(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_rate_applies_to_the_next_bytes() {
        let pace = Pace::new(None);
        let began = Instant::now();
        pace.pass(1 << 40).await;
        pace.set_rate(Some(2_000));
        for _ in 0..3 {
            pace.pass(2_000).await;
        }
        assert_eq!(began.elapsed().as_secs(), 2);
        pace.set_rate(None);
        pace.pass(1 << 40).await;
        assert_eq!(began.elapsed().as_secs(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_limit_nobody_waits() {
        let began = Instant::now();
        Pace::new(None).pass(u64::MAX).await;
        assert!(began.elapsed().is_zero());
    }
}
