//! Signals when a stream must be replaced because certificates have changed or expired. TLS checks
//! them only in the handshake, so an open stream would otherwise outlive a revocation.

use std::future::pending;
use std::time::{Duration, UNIX_EPOCH};

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::streams::retry::jittered;

/// Signals that a stream must be replaced: certificates, CAs or revocation lists were reloaded
/// since it was made, or a certificate of the other end has expired. The new handshake ends any
/// trust that was withdrawn.
///
/// A clone is in the same state as the original: if the original is due, so is the clone.
#[derive(Clone, Debug)]
pub struct CredentialExpiry {
    /// Changes with every reload. `None` if the trust never changes.
    generation: Option<watch::Receiver<u64>>,
    within: Duration,
    expiry: Option<Expiry>,
    /// Becomes true when the network asks for a new stream.
    retired: Option<watch::Receiver<bool>>,
}

/// A deadline on two clocks, of which the first to reach it counts. The wall clock may be set back,
/// and the monotonic one stands still while the machine is suspended.
#[derive(Clone, Copy, Debug)]
struct Expiry {
    unix_time: Duration,
    monotonic: Instant,
}

/// The interval at which the wall clock is compared with an expiry.
const CLOCK_CHECK: Duration = Duration::from_secs(60);

/// The grace period in which the other end can replace a stream that is due.
pub(crate) const RENEWAL_GRACE: Duration = Duration::from_secs(2);

impl CredentialExpiry {
    /// Never signals. For streams without credentials that can change.
    pub fn never() -> Self {
        Self {
            generation: None,
            within: Duration::ZERO,
            expiry: None,
            retired: None,
        }
    }

    /// Signals at a random time up to `within` after `generation` changes. Create it before the
    /// stream's handshake uses any certificate of the current generation.
    pub fn after(generation: watch::Receiver<u64>, within: Duration) -> Self {
        Self {
            generation: Some(generation),
            within,
            expiry: None,
            retired: None,
        }
    }

    /// Makes the stream due at this time since the Unix epoch, at the latest.
    #[cfg_attr(
        not(any(test, feature = "tls")),
        expect(dead_code, reason = "only certificates expire")
    )]
    pub(crate) fn until(self, unix_time: Duration) -> Self {
        let monotonic = Instant::now().checked_add(time_until(unix_time));
        let expiry = monotonic.map(|monotonic| Expiry {
            unix_time,
            monotonic,
        });
        Self { expiry, ..self }
    }

    /// Also makes the stream [due](Self::due) as soon as `retired` is true. For the transports of
    /// this workspace.
    #[doc(hidden)]
    #[must_use]
    pub fn or_when(mut self, retired: watch::Receiver<bool>) -> Self {
        self.retired = Some(retired);
        self
    }

    /// Waits until the stream has to be replaced. Streams are due at different times. Call this
    /// once for each stream: if the future is dropped, another call may wait indefinitely.
    pub async fn due(mut self) {
        let retired = self.retired.take();
        let retired = async { retired?.wait_for(|retired| *retired).await.ok().map(drop) };
        tokio::select! {
            () = self.wait(jittered) => {}
            Some(()) = retired => {}
        }
    }

    /// Waits until every stream of this age should have been replaced, even if the other end does
    /// nothing.
    pub async fn over(self) {
        self.wait(|within| within).await;
        sleep(RENEWAL_GRACE).await;
    }

    /// Whether the certificates have changed or expired already, so that no new stream should be
    /// made with the old ones.
    pub fn is_old(&self) -> bool {
        let changed = |generation: &watch::Receiver<u64>| generation.has_changed().unwrap_or(false);
        self.generation.as_ref().is_some_and(changed)
            || self.expiry.is_some_and(|expiry| expiry.left().is_zero())
    }

    /// Waits for the expiry, or for a change and then for a `delay` that depends on `within`.
    async fn wait(mut self, delay: fn(Duration) -> Duration) {
        let expiry = self.expiry;
        let changed = async {
            self.changed().await;
            sleep(delay(self.within)).await;
        };
        let Some(expiry) = expiry else {
            return changed.await;
        };
        let expired = async {
            while !expiry.left().is_zero() {
                sleep(expiry.left().min(CLOCK_CHECK)).await;
            }
        };
        tokio::select! {
            () = changed => {}
            () = expired => {}
        }
    }

    async fn changed(&mut self) {
        let Some(generation) = &mut self.generation else {
            return pending().await;
        };
        if generation.changed().await.is_err() {
            // The sender is gone, so there will be no change.
            pending::<()>().await;
        }
    }
}

impl Expiry {
    fn left(self) -> Duration {
        time_until(self.unix_time).min(self.monotonic.duration_since(Instant::now()))
    }
}

fn time_until(unix_time: Duration) -> Duration {
    unix_time.saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, timeout};

    const WITHIN: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_due_within_the_bound_after_a_change_and_never_before() {
        let (change, generation) = watch::channel(0);
        let renewals = CredentialExpiry::after(generation, WITHIN);
        let early = timeout(10 * WITHIN, renewals.clone().due()).await;
        assert!(early.is_err() && !renewals.is_old());
        change.send_replace(1);
        assert!(renewals.is_old());
        let began = Instant::now();
        renewals.clone().due().await;
        assert!((WITHIN / 2..=WITHIN).contains(&began.elapsed()));
        renewals.over().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_was_made_after_the_change_is_not_due() {
        let (change, generation) = watch::channel(0);
        change.send_replace(1);
        let renewals = CredentialExpiry::after(change.subscribe(), WITHIN);
        drop(generation);
        assert!(timeout(10 * WITHIN, renewals.clone().due()).await.is_err());
        drop(change);
        assert!(timeout(10 * WITHIN, renewals.over()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_due_at_its_expiry_and_never_before() {
        let hour = Duration::from_secs(3_600);
        let renewals = CredentialExpiry::never().until(UNIX_EPOCH.elapsed().unwrap() + hour);
        let early = timeout(hour / 2, renewals.clone().due()).await;
        assert!(early.is_err() && !renewals.is_old());
        timeout(hour / 2 + WITHIN, renewals.clone().due())
            .await
            .unwrap();
        assert!(renewals.is_old());
        timeout(WITHIN, renewals.over()).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn where_nothing_changes_nothing_is_due() {
        let never = timeout(10 * WITHIN, CredentialExpiry::never().due()).await;
        assert!(never.is_err() && !CredentialExpiry::never().is_old());
    }
}
