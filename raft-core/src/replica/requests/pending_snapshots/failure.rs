//! Remembers that the last snapshot has failed, and decides when to try again.
//!
//! The failure is reported until a snapshot succeeds. An idle group would take no further one, so only these retries end the
//! report when its cause has ended.

use std::time::Duration;

use crate::time::Timestamp;

/// The last attempt to take a snapshot, which has failed.
#[derive(Debug)]
pub(crate) struct SnapshotFailure {
    /// The error, as text.
    pub(crate) detail: String,
    pub(crate) cause: FailureCause,
    /// Whether the snapshot was only needed to purge the log.
    pub(crate) was_for_purge: bool,
    pub(crate) retry_at: Timestamp,
    pause: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureCause {
    /// The state machine cannot read what it writes.
    Unloadable,
    /// The snapshot did not fit, although the disk had this many free bytes at its beginning.
    TooLarge {
        free_bytes: u64,
    },
    Other,
}

/// The pause before the first retry. It doubles with each failure, because an attempt may write the whole state.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// An error may quote a value of any size, and is repeated in every report of the node.
const DETAIL_CHARS_MAX: usize = 1_500;

impl SnapshotFailure {
    /// `former` is the failure of the attempt before this one.
    pub(super) fn new(
        detail: &str,
        cause: FailureCause,
        was_for_purge: bool,
        former: Option<&Self>,
        now: Timestamp,
    ) -> Self {
        let pause = former.map_or(PAUSE_MIN, |former| (former.pause * 2).min(PAUSE_MAX));
        Self {
            detail: detail.chars().take(DETAIL_CHARS_MAX).collect(),
            cause,
            was_for_purge,
            retry_at: now + pause,
            pause,
        }
    }

    /// Whether a retry can succeed with this free space. An attempt that does not fit rejects writes while it lasts, so it is
    /// repeated only when the disk has gained more than `margin` bytes.
    pub(crate) fn may_fit(&self, free_bytes: Option<u64>, margin: u64) -> bool {
        match self.cause {
            FailureCause::TooLarge { free_bytes: before } => {
                free_bytes.is_none_or(|free| free > before.saturating_add(margin))
            }
            FailureCause::Unloadable | FailureCause::Other => true,
        }
    }

    /// Schedules the next check of whether a retry is possible. If a retry fails, its backoff
    /// replaces that time.
    pub(crate) fn look_again(&mut self, now: Timestamp) {
        self.retry_at = now + PAUSE_MIN;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(cause: FailureCause, former: Option<&SnapshotFailure>) -> SnapshotFailure {
        SnapshotFailure::new("a reason", cause, false, former, Timestamp::ZERO)
    }

    #[test]
    fn the_pause_between_retries_doubles_up_to_an_hour() {
        let first = failure(FailureCause::Other, None);
        let all = std::iter::successors(Some(first), |former| {
            Some(failure(FailureCause::Other, Some(former)))
        });
        let seconds = Vec::from_iter(all.take(11).map(|next| next.pause.as_secs()));

        assert_eq!(seconds[..3], [10, 20, 40]);
        assert_eq!(seconds[9..], [3_600; 2]);
    }

    #[test]
    fn a_snapshot_that_did_not_fit_is_retried_only_with_more_room() {
        let too_large = failure(FailureCause::TooLarge { free_bytes: 100 }, None);
        let may_fit = [50, 108, 109].map(|free| too_large.may_fit(Some(free), 8));

        assert_eq!(may_fit, [false, false, true]);
        assert!(failure(FailureCause::Other, None).may_fit(Some(0), 8));
    }
}
