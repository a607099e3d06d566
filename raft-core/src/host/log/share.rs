//! Keeps one group's large writes from delaying the others, by limiting the bytes of each group
//! (its *share*) in one group commit of the host's store.
//!
//! A small write waits for the running commit, and then for its own. So commits must stay short
//! while other groups are in use, even if none of those waits at the moment.

use std::time::Duration;

use crate::replica::requests::request::ReplicaKey;
use crate::time::Timestamp;

/// The smallest share. On a fast disk, writing it takes about as long as an empty commit.
pub(super) const SHARE_BYTES_MIN: usize = 64 << 10;
/// The largest share while other groups wait.
const SHARE_BYTES_MAX: usize = 1 << 20;
/// On a slower disk the share grows with the duration of a commit, so that a group can still write
/// at this rate. With the default settings, a group's largest backlog then takes half of
/// `disk_stall_timeout`.
const BYTES_PER_MICROSECOND: usize = 64;
/// A group has the disk to itself if no other has written for this long.
pub(super) const ALONE_AFTER: Duration = Duration::from_secs(1);

/// The recent use of a host's log.
#[derive(Debug, Default)]
pub(super) struct Share {
    last_writer: Option<ReplicaKey>,
    /// The time until which shares are limited, because several groups have written lately.
    shared_until: Timestamp,
    /// The duration of the last commit.
    pub(super) last_commit: Duration,
}

impl Share {
    /// Returns each group's share of a commit that begins at `now`, in bytes. `count` groups are
    /// waiting, and `first` is one of them.
    pub(super) fn next(&mut self, now: Timestamp, first: ReplicaKey, count: usize) -> usize {
        let former = self.last_writer.replace(first);
        if count > 1 || former.is_some_and(|former| former != first) {
            self.shared_until = now + ALONE_AFTER;
        }
        if now >= self.shared_until {
            return usize::MAX;
        }
        let micros = usize::try_from(self.last_commit.as_micros()).unwrap_or(usize::MAX);
        let share = micros.saturating_mul(BYTES_PER_MICROSECOND);
        match count {
            1 => share.max(SHARE_BYTES_MIN),
            _ => share.clamp(SHARE_BYTES_MIN, SHARE_BYTES_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_gives_larger_shares() {
        let mut share = Share::default();
        let mut after = |millis, groups| {
            share.last_commit = Duration::from_millis(millis);
            share.next(Timestamp::ZERO, ReplicaKey::first_at(0), groups)
        };
        assert_eq!(after(1, 2), SHARE_BYTES_MIN);
        assert_eq!(after(10, 2), 640_000);
        assert_eq!(after(100, 2), SHARE_BYTES_MAX);
        assert_eq!(after(100, 1), 6_400_000);
    }
}
