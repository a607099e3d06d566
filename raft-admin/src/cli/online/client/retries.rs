//! Decides when a command stops retrying a request.

use std::time::Duration;

use tokio::time::Instant;

const LONG_ATTEMPTS_MIN: usize = 3;

/// The failed attempts of one request.
pub(crate) struct Retries {
    timeout: Duration,
    /// `None` until the timeout has begun.
    since: Option<Instant>,
    /// The number of attempts that are still allowed even after the timeout.
    assured: usize,
}

impl Retries {
    /// The timeout begins now.
    pub(crate) fn within(timeout: Duration) -> Self {
        Self {
            timeout,
            since: Some(Instant::now()),
            assured: 0,
        }
    }

    /// For work such as an upload, where one attempt may outlast the timeout. The timeout starts at
    /// the first failure.
    pub(crate) fn of_long_work(timeout: Duration) -> Self {
        Self {
            timeout,
            since: None,
            assured: LONG_ATTEMPTS_MIN,
        }
    }

    /// Counts a failure, and returns whether a further attempt may follow.
    pub(crate) fn admit_next(&mut self) -> bool {
        self.since.get_or_insert_with(Instant::now);
        self.assured = self.assured.saturating_sub(1);

        self.assured > 0 || self.waited() < self.timeout
    }

    /// The time since the timeout has begun.
    pub(crate) fn waited(&self) -> Duration {
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn an_upload_that_fails_late_has_the_whole_timeout_to_find_a_leader() {
        let mut retries = Retries::of_long_work(TIMEOUT);

        advance(10 * TIMEOUT).await;
        assert!((0..100).all(|_| retries.admit_next()));

        advance(TIMEOUT).await;
        assert!(!retries.admit_next());
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_that_outlasts_the_timeout_has_three_attempts() {
        let mut retries = Retries::of_long_work(TIMEOUT);

        for is_admitted in [true, true, false] {
            advance(10 * TIMEOUT).await;
            assert_eq!(retries.admit_next(), is_admitted);
        }
    }
}
