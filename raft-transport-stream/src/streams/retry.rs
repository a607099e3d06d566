//! The timing of retries: hedged connection attempts, and jitter.

use std::future::{Future, poll_fn};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;

use tokio::time::sleep;

/// The time after which another attempt begins.
pub(crate) const HEDGE_AFTER: Duration = Duration::from_millis(250);
/// Half of the default `connect_timeout`.
const ALL_ADDRESSES_WITHIN: Duration = Duration::from_secs(1);

/// Hedges a connection attempt: starts another one every 250 ms until one has ended, and returns
/// the first outcome.
///
/// The kernel retransmits the first packet of a connection after a second, and with exponential
/// backoff after that. Without this function, a peer that is reachable again would have to wait for
/// it. The caller adds a timeout.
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

/// Connects to the first address of a host that answers. The next attempt begins when one fails,
/// and also when the last one has had no answer for 250 ms, or for less if there are many
/// addresses. The caller adds a timeout.
///
/// # Errors
/// The last error if all attempts have failed.
#[doc(alias = "happy eyeballs")]
pub async fn connect_to_any<T, A>(
    addresses: impl IntoIterator<Item = SocketAddr>,
    mut attempt: impl FnMut(SocketAddr) -> A,
) -> io::Result<T>
where
    A: Future<Output = io::Result<T>>,
{
    let mut untried = Vec::from_iter(addresses).into_iter();
    let count = u32::try_from(untried.len()).unwrap_or(u32::MAX);
    let stagger = HEDGE_AFTER.min(ALL_ADDRESSES_WITHIN / count.max(1));

    let mut attempts = Vec::new();
    let mut failure = io::Error::other("the host name resolves to no address");
    loop {
        attempts.extend(untried.next().map(|address| Box::pin(attempt(address))));
        if attempts.is_empty() {
            return Err(failure);
        }

        let first = poll_fn(|context| {
            for (index, one) in attempts.iter_mut().enumerate() {
                if let Poll::Ready(outcome) = one.as_mut().poll(context) {
                    return Poll::Ready((index, outcome));
                }
            }
            Poll::Pending
        });
        let (index, outcome) = tokio::select! {
            biased;
            ended = first => ended,
            () = sleep(stagger), if untried.len() > 0 => continue,
        };

        attempts.remove(index);
        match outcome {
            Ok(connected) => return Ok(connected),
            Err(error) => failure = error,
        }
    }
}

/// A random duration between a half and the whole of `pause`, so that many nodes do not act at the
/// same moment.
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

    /// Each letter is an address that is silent, refuses or answers. Returns the index of the one
    /// that was reached.
    async fn reached(hosts: &str) -> (io::Result<u16>, Duration) {
        let began = Instant::now();
        let ports = (0..).take(hosts.len());
        let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let reached = connect_to_any(addresses, |address| async move {
            match hosts.as_bytes()[usize::from(address.port())] {
                b's' => std::future::pending().await,
                b'r' => Err(io::ErrorKind::ConnectionRefused.into()),
                _ => Ok(address.port()),
            }
        });
        (reached.await, began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_is_silent_or_refuses_does_not_hide_the_next() {
        for (hosts, index, millis) in [
            ("aa", 0, 0),
            ("rra", 2, 0),
            ("sra", 2, 250),
            ("sssssssssa", 9, 900),
        ] {
            let (outcome, took) = reached(hosts).await;
            assert_eq!((outcome.unwrap(), took.as_millis()), (index, millis));
        }
        let refused = reached("rr").await.0.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(reached("").await.0.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_ends_the_attempts() {
        let refused = || std::future::ready(Err::<(), _>(io::ErrorKind::ConnectionRefused.into()));
        let error = hedged(refused).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
