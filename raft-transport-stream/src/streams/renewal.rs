//! Tells when a stream has to be replaced because certificates have changed.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::streams::retry::jittered;

/// Tells the holder of a stream that certificates, CAs or revocations were read again since the
/// stream was made. The stream is then replaced, so that withdrawn trust ends.
///
/// A clone is in the same state as the original: if the original is due, so is the clone.
#[derive(Clone, Debug)]
pub struct CredentialExpiry {
    /// Changes with every reload. `None` if the trust never changes.
    generation: Option<watch::Receiver<u64>>,
    within: Duration,
}

/// The time that the other end may take to notice.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);

impl CredentialExpiry {
    /// For streams whose trust never changes.
    pub fn never() -> Self {
        Self {
            generation: None,
            within: Duration::ZERO,
        }
    }

    /// For a stream that is about to be made: it is due within `within` after a change of `generation`.
    /// Create this before you use any certificate of that generation.
    pub fn after(generation: watch::Receiver<u64>, within: Duration) -> Self {
        Self {
            generation: Some(generation),
            within,
        }
    }

    /// Waits until the stream has to be replaced. Streams are due at different times. Call this once for
    /// each stream: if the future is dropped, another call may wait indefinitely.
    pub async fn due(mut self) {
        self.changed().await;
        sleep(jittered(self.within)).await;
    }

    /// Waits until every stream of this age should have been replaced, even if the other end does nothing.
    pub async fn over(mut self) {
        self.changed().await;
        sleep(self.within + PATIENCE).await;
    }

    /// Whether the certificates have changed already, so that no new stream should be made with the old
    /// ones.
    pub fn is_old(&self) -> bool {
        let changed = |generation: &watch::Receiver<u64>| generation.has_changed().unwrap_or(false);
        self.generation.as_ref().is_some_and(changed)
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
    async fn where_nothing_changes_nothing_is_due() {
        let never = timeout(10 * WITHIN, CredentialExpiry::never().due()).await;
        assert!(never.is_err() && !CredentialExpiry::never().is_old());
    }
}
