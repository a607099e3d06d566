//! Rate-limits the warnings about failed handshakes. A peer with wrong credentials retries several
//! times a second, indefinitely.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time of the latest warning for each reason.
#[derive(Debug, Default)]
pub(crate) struct AuthWarnings(Mutex<BTreeMap<String, Instant>>);

const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// The most reasons that are tracked. A reason may quote the caller's certificate, so there can be
/// any number.
const REASONS_MAX: usize = 16;

impl AuthWarnings {
    /// Whether to warn of this reason now.
    pub(crate) fn is_due(&self, reason: String, now: Instant) -> bool {
        let mut given = self.0.lock();
        given.retain(|_, at| now.duration_since(*at) < REPEAT_AFTER);

        let is_due = given.len() < REASONS_MAX && !given.contains_key(&reason);
        if is_due {
            given.insert(reason, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_reported_once_a_minute() {
        let warnings = AuthWarnings::default();
        let start = Instant::now();
        let is_due_at = |seconds| warnings.is_due("0".into(), start + Duration::from_secs(seconds));

        assert_eq!([0, 59, 60, 61].map(is_due_at), [true, false, true, false]);

        let later = start + REPEAT_AFTER;
        let others = (1..1000).filter(|number| warnings.is_due(number.to_string(), later));
        assert_eq!(others.count(), REASONS_MAX - 1);
    }
}
