//! The timing of retries: hedged connection attempts, and jitter.

use std::future::{Future, poll_fn};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::task::Poll;
use std::time::Duration;

use tokio::time::sleep;

/// The time after which another attempt begins.
pub(crate) const HEDGE_AFTER: Duration = Duration::from_millis(250);

/// Hedges a connection attempt: starts another one every 250 ms until one has ended, and returns the first outcome.
///
/// The kernel retransmits the first packet of a connection after a second, and with exponential backoff after that.
/// Without this function, a peer that is reachable again would have to wait for it. The caller adds a
/// timeout.
///
/// # Errors
/// The first attempt to end has failed.
pub async fn hedged<T, A>(mut attempt: impl FnMut() -> A) -> io::Result<T>
where
    A: Future<Output = io::Result<T>>,
{
    let mut attempts = vec![Box::pin(attempt())];
    loop {
        let first = poll_fn(|context| {
            let mut outcomes = attempts.iter_mut().map(|one| one.as_mut().poll(context));
            outcomes.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        tokio::select! {
            biased;
            outcome = first => return outcome,
            () = sleep(HEDGE_AFTER) => {}
        }
        attempts.push(Box::pin(attempt()));
    }
}

/// A random duration between a half and the whole of `pause`, so that many nodes do not act at the same moment.
pub(crate) fn jittered(pause: Duration) -> Duration {
    // The hasher is seeded at random, and nothing more is needed here.
    let chance = RandomState::new().hash_one(pause);
    let half = pause / 2;
    half + half.mul_f64(f64::from(u32::try_from(chance >> 32).unwrap_or(0)) / f64::from(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_hangs_does_not_hold_up_the_next() {
        let began = Instant::now();
        let mut count = 0;
        let third = hedged(|| {
            count += 1;
            let number = count;
            async move {
                if number < 3 {
                    std::future::pending::<()>().await;
                }
                Ok(number)
            }
        });
        assert_eq!(third.await.unwrap(), 3);
        assert_eq!(began.elapsed(), 2 * HEDGE_AFTER);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_ends_the_attempts() {
        let refused = || std::future::ready(Err::<(), _>(io::ErrorKind::ConnectionRefused.into()));
        let error = hedged(refused).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
