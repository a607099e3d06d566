//! Keeps a backlog from building on a slow link, by limiting the proposals in flight to what the
//! quorum commits in a short time. That limit, in bytes, is the *window*.
//!
//! A late commit has two possible causes. A slow link has a backlog, which every further proposal
//! makes longer. A slow fsync has none, because one group commit takes everything that has
//! gathered. The window follows the rate of commits, which tells the two apart: it stays small on a
//! slow link, and grows on a slow disk until it covers the load.

use std::time::Duration;

use crate::time::Timestamp;

/// The window of one replica.
#[derive(Debug, Default)]
pub(crate) struct CommitWindow {
    /// The bytes that were committed in about one [horizon](HORIZON_WAITS) before `measured_at`.
    recent_bytes: u64,
    measured_at: Timestamp,
    /// The last time at which a commit was late.
    late_at: Option<Timestamp>,
    /// The number of busy replicas that share the links of this one's host. Zero on a lone node.
    pub(crate) busy_replicas: usize,
}

/// The window covers the commits of this many *waits*, where a wait is the time after which a
/// commit is late. That covers two fsyncs of nearly the default `disk_stall_timeout` each, and is
/// the length of the backlog that a peak leaves on a slow link.
const HORIZON_WAITS: u32 = 2;
/// The window applies for this many such waits after a late commit. On a link that is still slow, the next one comes sooner.
const LIMITED_WAITS: u32 = 8;
/// While no commit is late, the window is larger by this many bytes, so that it can grow from nothing. They take a second on a
/// link of 2 Mbit/s.
const GROWTH_BYTES: usize = 256 << 10;

impl CommitWindow {
    /// Proposals of this size were committed since the last call. A commit is late after `wait_max`.
    pub(crate) fn committed(&mut self, bytes: usize, wait_max: Duration, now: Timestamp) {
        if bytes > 0 {
            let earlier = self.recent_bytes_at(wait_max, now);
            self.recent_bytes = earlier.saturating_add(bytes as u64);
            self.measured_at = now;
        }
    }

    /// The size of the proposals that may be in flight, in bytes. `None` if no commit was late
    /// recently.
    pub(crate) fn bytes_max(
        &mut self,
        is_late: bool,
        wait_max: Duration,
        now: Timestamp,
    ) -> Option<usize> {
        if is_late {
            self.late_at = Some(now);
        }
        if now.since(self.late_at?) >= LIMITED_WAITS * wait_max {
            return None;
        }

        let recent = usize::try_from(self.recent_bytes_at(wait_max, now)).unwrap_or(usize::MAX);
        let growth = match is_late {
            true => 0,
            false => GROWTH_BYTES.div_ceil(self.busy_replicas.max(1)),
        };
        Some(recent.saturating_add(growth))
    }

    /// `recent_bytes`, decayed by the time since it was measured. With commits at a steady rate,
    /// the sum settles at the bytes of one horizon and one further commit.
    fn recent_bytes_at(&self, wait_max: Duration, now: Timestamp) -> u64 {
        let horizon = (HORIZON_WAITS * wait_max).as_micros();
        let pause = now.since(self.measured_at).as_micros();
        let kept = u128::from(self.recent_bytes) * horizon / (horizon + pause);
        u64::try_from(kept).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The window right after the last of these commits, which come `pause_millis` apart.
    fn window_after(commits: u64, bytes: usize, pause_millis: u64) -> usize {
        let mut window = CommitWindow::default();
        let mut now = Timestamp::ZERO;
        for _ in 0..commits {
            now = now + Duration::from_millis(pause_millis);
            window.committed(bytes, SECOND, now);
        }
        window.bytes_max(true, SECOND, now).unwrap()
    }

    #[test]
    fn a_slow_link_gets_what_it_carries_in_two_seconds() {
        let window = window_after(1_000, 10_000, 20);
        assert!((1_000_000..1_020_000).contains(&window), "{window}");
    }

    #[test]
    fn a_slow_disk_gets_more_than_the_batch_that_it_writes_and_the_next_one() {
        for fsync_millis in [700, 1_200, 1_900] {
            let window = window_after(50, 1_000_000, fsync_millis);
            assert!(window > 2_000_000, "{fsync_millis}: {window}");
        }
    }

    #[test]
    fn the_window_applies_only_for_a_while_after_a_late_commit() {
        let (mut window, start) = (CommitWindow::default(), Timestamp::ZERO);
        assert_eq!(window.bytes_max(false, SECOND, start), None);
        assert_eq!(window.bytes_max(true, SECOND, start), Some(0));

        let mut after = |seconds| window.bytes_max(false, SECOND, start + seconds * SECOND);
        assert_eq!(after(7), Some(GROWTH_BYTES));
        assert_eq!(after(8), None);
    }

    #[test]
    fn the_busy_replicas_of_a_host_share_the_growth() {
        let mut window = CommitWindow::default();
        window.bytes_max(true, SECOND, Timestamp::ZERO);

        for (busy_replicas, expected) in [(0, 256 << 10), (64, 4 << 10), (1 << 20, 1)] {
            window.busy_replicas = busy_replicas;
            let bytes = window.bytes_max(false, SECOND, Timestamp::ZERO);
            assert_eq!(bytes, Some(expected));
        }
    }
}
