//! Gives the protocol its time. The core takes time as an argument so that it can be simulated, and
//! this is the only file that reads the system's clock for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[cfg(target_os = "linux")]
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::time::Timestamp;

/// Converts between the system's monotonic clock and the core's [`Timestamp`].
///
/// It uses Tokio's clock, so that a test that pauses time also pauses the node. It adds the time
/// for which the computer was suspended: Linux's monotonic clock stops during a suspend, while
/// leases keep expiring on the other members.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    start: Instant,
    asleep: SuspendedTime,
    /// The time from the computer's boot to `start`. `None` if the system does not report it, or if
    /// a test could pause this clock.
    boot_to_start: Option<Duration>,
}

/// The time for which the computer is known to have been suspended. Clones share it.
#[derive(Clone, Debug)]
struct SuspendedTime {
    /// The time that the computer had spent suspended before the clock started.
    before: Duration,
    /// The time suspended since the clock started, in nanoseconds.
    since: Arc<AtomicU64>,
}

/// The two clocks are read one after the other, so a smaller difference is measurement noise.
const SLEEP_MIN: Duration = Duration::from_millis(1);

impl Clock {
    /// A clock that starts now.
    pub(crate) fn start() -> Self {
        Self {
            boot_to_start: None,
            start: Instant::now(),
            // The longest of three measurements is used, because a short one would later look like a sleep.
            asleep: SuspendedTime::start(
                time_suspended().max(time_suspended()).max(time_suspended()),
            ),
        }
    }

    /// As [`Clock::start`]. `is_real` says that the runtime is the node's own, whose time is never paused.
    pub(crate) fn start_for_reads(is_real: bool) -> Self {
        Self {
            // Read first, so that `now_for_reads` is never behind `now`.
            boot_to_start: since_boot().filter(|_| is_real),
            ..Self::start()
        }
    }

    /// The time since the start.
    pub(crate) fn now(&self) -> Timestamp {
        let asleep = self.asleep.observe(time_suspended());
        self.awake() + asleep
    }

    /// As [`Clock::now`], but cheaper: it ignores a suspend since the last call of `now`. That is
    /// enough for the rest of an event loop iteration, whose requests were all made before it
    /// began.
    pub(crate) fn now_in_turn(&self) -> Timestamp {
        self.awake() + self.asleep.known()
    }

    /// The time without suspends, for measuring work. It costs a third of [`Clock::now`].
    pub(crate) fn awake(&self) -> Timestamp {
        Timestamp::ZERO + self.start.elapsed()
    }

    /// As [`Clock::now`], or slightly later. If possible it reads one clock of the system instead of three.
    #[inline]
    pub(crate) fn now_for_reads(&self) -> Timestamp {
        let real = (self.boot_to_start).and_then(|start| since_boot()?.checked_sub(start));
        real.map_or_else(|| self.now(), |elapsed| Timestamp::ZERO + elapsed)
    }

    /// The time at which the timer must fire for `at`.
    pub(crate) fn instant(&self, at: Timestamp) -> Instant {
        let since_start = at.since(Timestamp::ZERO);
        self.start + since_start.saturating_sub(self.asleep.known())
    }
}

/// Returns a function that tells the real time since this call. That time also passes if a test has paused the runtime's.
#[expect(clippy::disallowed_methods, reason = "this file reads the clock")]
pub(crate) fn stopwatch() -> impl Fn() -> Duration {
    let start = std::time::Instant::now();
    move || start.elapsed()
}

impl SuspendedTime {
    fn start(before: Duration) -> Self {
        let since = Arc::default();
        Self { before, since }
    }

    /// Returns the time suspended since the node started, given the time `measured` since the
    /// computer booted. A thread that is interrupted between reading the two clocks measures too
    /// little, so the result is kept from decreasing.
    fn observe(&self, measured: Duration) -> Duration {
        let since = measured.saturating_sub(self.before);
        if since >= self.known() + SLEEP_MIN {
            let nanos = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
            self.since.fetch_max(nanos, Ordering::Relaxed);
        }
        self.known()
    }

    fn known(&self) -> Duration {
        Duration::from_nanos(self.since.load(Ordering::Relaxed))
    }
}

/// The time that the machine has slept since it started. It may be measured too short, because the clock
/// that does not stop is read first.
#[cfg(target_os = "linux")]
fn time_suspended() -> Duration {
    let awake_and_asleep = read(ClockId::Boottime);
    awake_and_asleep.saturating_sub(read(ClockId::Monotonic))
}

/// The time since the machine started, including its sleep.
#[cfg(target_os = "linux")]
#[inline]
fn since_boot() -> Option<Duration> {
    Some(read(ClockId::Boottime))
}

#[cfg(target_os = "linux")]
#[inline]
fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    let seconds = Duration::from_secs(u64::try_from(time.tv_sec).unwrap_or(0));
    seconds + Duration::from_nanos(u64::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(not(target_os = "linux"))]
fn since_boot() -> Option<Duration> {
    None
}

/// On other systems only the monotonic clock is read.
#[cfg(not(target_os = "linux"))]
fn time_suspended() -> Duration {
    Duration::ZERO
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn time_that_the_machine_has_slept_has_passed() {
        let asleep = SuspendedTime::start(HOUR);
        assert_eq!(asleep.observe(HOUR), Duration::ZERO);
        assert_eq!(asleep.observe(3 * HOUR), 2 * HOUR);
        // The thread was interrupted between the clocks; later measurements have only small differences.
        assert_eq!(asleep.observe(2 * HOUR), 2 * HOUR);
        assert_eq!(asleep.observe(3 * HOUR + SLEEP_MIN / 2), 2 * HOUR);
        assert_eq!(asleep.observe(4 * HOUR), 3 * HOUR);
    }

    #[test]
    fn a_timer_fires_at_the_time_it_was_set_for() {
        let clock = Clock::start();
        let at = Timestamp::from_millis(7_200_000);
        assert_eq!(clock.instant(at), clock.start + 2 * HOUR);
        clock.asleep.observe(clock.asleep.before + HOUR);
        assert_eq!(clock.instant(at), clock.start + HOUR);
    }

    #[test]
    fn readers_never_see_an_earlier_time_than_the_event_loop() {
        let clock = Clock::start_for_reads(true);
        for _ in 0..1_000 {
            let now = clock.now();
            assert!(now <= clock.now_for_reads());
        }
        assert!(clock.now_for_reads() < clock.now() + HOUR);
    }

    /// No administrator sets either clock.
    #[test]
    fn a_machine_that_is_awake_measures_the_same_again() {
        let asleep = SuspendedTime::start(time_suspended());
        assert!(asleep.observe(time_suspended()) < HOUR);
    }
}
