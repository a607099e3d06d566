//! Waits that fail the test instead of hanging.

use std::fmt::Debug;
use std::panic::Location;
use std::time::{Duration, Instant};

use crate::clock;

/// A limit in real time, because threads do not use the paused clock.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The pause between two looks at a condition.
pub const POLL: Duration = Duration::from_millis(20);

/// Looks again and again until it sees what is `wanted`, and returns that. A failure names the line of the caller.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "the limit is in real time")]
pub fn until<T: Debug>(
    mut look: impl AsyncFnMut() -> T,
    wanted: impl Fn(&T) -> bool,
) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move {
        let began = Instant::now();
        let mut ticks = tokio::time::interval(POLL);
        loop {
            ticks.tick().await;
            let seen = look().await;
            if wanted(&seen) {
                return seen;
            }
            // One look may take a whole timeout.
            assert!(began.elapsed() < 2 * PATIENCE, "{caller}: {seen:?}");
        }
    }
}

/// Limits the duration of a wait. A failure names the line of the caller.
#[track_caller]
pub fn soon<T>(what: impl Future<Output = T>) -> impl Future<Output = T> {
    soon_for(Location::caller(), Box::pin(what))
}

async fn soon_for<T>(caller: &Location<'_>, what: impl Future<Output = T>) -> T {
    let ended = patiently(what).await;
    ended.unwrap_or_else(|| panic!("{caller}: it never happened"))
}

/// Waits for an operation that must succeed. A failure names the line of the caller.
#[track_caller]
pub fn succeeds<T, E: Debug>(what: impl Future<Output = Result<T, E>>) -> impl Future<Output = T> {
    let caller = Location::caller();
    let what = Box::pin(what);
    async move {
        let result = soon_for(caller, what).await;
        result.unwrap_or_else(|error| panic!("{caller}: {error:?}"))
    }
}

/// Waits for an operation that must fail, and returns its error.
#[track_caller]
pub fn fails<T: Debug, E>(what: impl Future<Output = Result<T, E>>) -> impl Future<Output = E> {
    let caller = Location::caller();
    let what = Box::pin(what);
    async move { soon_for(caller, what).await.expect_err(&caller.to_string()) }
}

/// While time is paused, hours may pass on it within a real second.
#[expect(
    clippy::disallowed_methods,
    reason = "threads know no other time, and nothing but the patience depends on it"
)]
pub async fn patiently<T>(what: impl Future<Output = T>) -> Option<T> {
    clock::wait_for_threads();
    let began = Instant::now();
    let mut what = std::pin::pin!(what);
    while began.elapsed() < PATIENCE {
        let ended = tokio::time::timeout(Duration::from_secs(60), &mut what).await;
        if let Ok(ended) = ended {
            return Some(ended);
        }
    }
    None
}

/// Waits for the first of several futures.
pub(crate) async fn first<T>(mut futures: Vec<impl Future<Output = T> + Unpin>) -> T {
    std::future::poll_fn(|context| {
        let ended =
            futures
                .iter_mut()
                .find_map(|future| match std::pin::Pin::new(future).poll(context) {
                    std::task::Poll::Ready(value) => Some(value),
                    std::task::Poll::Pending => None,
                });
        ended.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
    })
    .await
}
