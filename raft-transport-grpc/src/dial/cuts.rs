//! Detects a proxy or middleware that keeps cutting calls, for example by a time limit.
//!
//! A cut call is dialed again at once, so the operator would never learn of it. This counts the
//! cuts while the same peer process keeps answering, and asks for one warning.

use std::time::Duration;

use http::HeaderValue;
use tokio::time::Instant;

/// The recent cuts of calls to one address.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    /// The transport that has answered last. If it changes, the node has restarted, which explains
    /// a cut.
    instance: Option<HeaderValue>,
    last: Option<Cut>,
    count: u32,
    is_reported: bool,
}

#[derive(Debug)]
pub(super) struct Cut {
    at: Instant,
    pub(super) lasted: Duration,
    pub(super) reason: String,
}

/// Fewer cuts may be restarts of a proxy.
const CUTS_MIN: u32 = 3;
/// After this time without a cut, the count begins again. Rarer cuts cost nothing.
const FORGET_AFTER: Duration = Duration::from_secs(15 * 60);

impl Cuts {
    /// Records the cut of a call that `instance` had answered.
    pub(super) fn add(&mut self, instance: &HeaderValue, began: Instant, reason: &str) {
        let previous = self.last.as_ref().map(|cut| cut.at);
        // One event may cut all open calls, and counts once.
        if self.instance.as_ref() != Some(instance) || previous > Some(began) {
            return;
        }

        if previous.is_some_and(|at| at.elapsed() > FORGET_AFTER) {
            self.count = 0;
        }
        self.count = self.count.saturating_add(1);
        self.last = Some(Cut {
            at: Instant::now(),
            lasted: began.elapsed(),
            reason: reason.to_owned(),
        });
    }

    /// Records the answer to a new call. Returns the last cut if it is time for the only warning.
    pub(super) fn answered_by(&mut self, instance: &HeaderValue) -> Option<&Cut> {
        if self.instance.as_ref() != Some(instance) {
            self.instance = Some(instance.clone());
            self.count = 0;
        }
        if self.count < CUTS_MIN || self.is_reported {
            return None;
        }

        self.is_reported = true;
        self.last.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each instance answers three calls, which are cut together. Returns the rounds that begin
    /// with a warning.
    async fn warnings(instances: [u16; 8], lasting: Duration) -> Vec<usize> {
        let mut cuts = Cuts::default();
        let mut warned = Vec::new();
        for (round, instance) in instances.map(HeaderValue::from).iter().enumerate() {
            warned.extend(cuts.answered_by(instance).map(|_| round));
            let began = Instant::now();
            tokio::time::advance(lasting).await;
            for _ in 0..3 {
                cuts.add(instance, began, "reset");
            }
        }
        warned
    }

    #[tokio::test(start_paused = true)]
    async fn only_frequent_cuts_without_a_restart_are_reported_and_only_once() {
        let minute = Duration::from_secs(60);
        assert_eq!(warnings([1; 8], minute).await, [3]);
        assert!(warnings([1, 1, 1, 2, 3, 4, 5, 6], minute).await.is_empty());
        assert!(warnings([1; 8], FORGET_AFTER + minute).await.is_empty());
    }
}
