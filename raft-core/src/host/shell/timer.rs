//! The only timer of the event loop.
//!
//! A Tokio timer that is more than 64 ms away wakes the thread twice: first to move it to a finer
//! level of the timer wheel, and then to fire. For an idle leader, that is much of its work. So on
//! Linux, a node with a runtime of its own uses a system timer (`timerfd`).

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep_until};

use self::system::SystemTimer;
use crate::replica::clock::Clock;
use crate::time::Timestamp;

/// A timer that may fire early. A follower's election deadline moves with every message, and the
/// timer is postponed only occasionally: resetting it each time would slow a busy node, and never
/// postponing it would wake an idle node for nothing.
pub(super) struct Timer {
    /// `None` if the system has no such timer, or could not set it.
    system: Option<SystemTimer>,
    /// The Tokio timer, used if `system` is `None`.
    sleep: Pin<Box<Option<Sleep>>>,
    /// The time at which the timer fires. `None` if it has fired.
    armed: Option<Timestamp>,
    /// The time at which the timer was last set.
    set_at: Timestamp,
}

/// The timer is moved to a later time at most once within this time.
const PAUSE: Duration = Duration::from_millis(40);

impl Timer {
    /// A timer for any runtime, also for one without sockets or with a paused clock.
    pub(super) fn of_runtime() -> Self {
        Self {
            system: None,
            sleep: Box::pin(None),
            armed: None,
            set_at: Timestamp::ZERO,
        }
    }

    /// A timer for the node's own runtime. Call this on that runtime.
    pub(super) fn of_system() -> Self {
        Self {
            system: SystemTimer::new().ok(),
            ..Self::of_runtime()
        }
    }

    /// Whether this is a system timer, which runs in real time even if a test pauses Tokio's clock.
    pub(super) fn is_of_system(&self) -> bool {
        self.system.is_some()
    }

    /// Makes the timer fire at `due` or earlier. `now` is the time of the event loop's last
    /// iteration. Returns whether the timer was moved; it must then be polled again.
    pub(super) fn arm(&mut self, clock: &Clock, now: Timestamp, due: Option<Timestamp>) -> bool {
        let Some(due) = due else { return false };
        let is_recent = now.since(self.set_at) < PAUSE;
        let stays = |armed| armed == due || (armed < due && is_recent);
        if self.armed.is_some_and(stays) {
            return false;
        }
        (self.armed, self.set_at) = (Some(due), now);
        self.system
            .take_if(|system| system.set(due.since(clock.now())).is_err());
        if self.system.is_none() {
            // After a `reset` to a later time, the runtime would still wake at the earlier one.
            self.sleep.set(Some(sleep_until(clock.instant(due))));
        }
        true
    }

    /// Ready once each time that the timer fires.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match (self.armed, &self.system, self.sleep.as_mut().as_pin_mut()) {
            (Some(_), Some(system), _) => {
                if ready!(system.poll_expired(context)).is_err() {
                    self.system = None;
                }
            }
            (Some(_), None, Some(sleep)) => ready!(sleep.poll(context)),
            (None, ..) | (_, None, None) => return Poll::Pending,
        }
        self.armed = None;
        Poll::Ready(())
    }
}

#[cfg(target_os = "linux")]
mod system {
    use std::io;
    use std::task::{Context, Poll, ready};
    use std::time::Duration;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::net::unix::pipe::Receiver;

    /// A `timerfd`, registered with Tokio as if it were a pipe, because `AsyncFd` would need unsafe
    /// code.
    pub(super) struct SystemTimer(Receiver);

    impl SystemTimer {
        pub(super) fn new() -> io::Result<Self> {
            let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
            let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
            Receiver::from_owned_fd_unchecked(timer).map(Self)
        }

        pub(super) fn set(&self, after: Duration) -> io::Result<()> {
            // Zero would stop the timer.
            let after = after.max(Duration::from_nanos(1));
            let once = Itimerspec {
                it_interval: Timespec::default(),
                it_value: after.try_into().map_err(io::Error::other)?,
            };
            timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
            Ok(())
        }

        /// May also be ready for a time that was set before the current one.
        pub(super) fn poll_expired(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
            ready!(self.0.poll_read_ready(context))?;
            // Returning `WouldBlock` clears Tokio's readiness, so that it waits for the next
            // expiration. The count of expirations need not be read, because setting the timer
            // clears it.
            let _: io::Result<()> = self.0.try_io(|| Err(io::ErrorKind::WouldBlock.into()));
            Poll::Ready(Ok(()))
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;
    use std::task::{Context, Poll};
    use std::time::Duration;

    pub(super) enum SystemTimer {}

    impl SystemTimer {
        pub(super) fn new() -> io::Result<Self> {
            Err(io::ErrorKind::Unsupported.into())
        }

        pub(super) fn set(&self, _: Duration) -> io::Result<()> {
            match *self {}
        }

        pub(super) fn poll_expired(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            match *self {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::timeout;

    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_timer_that_is_brought_forward_fires_each_time_at_its_deadline() {
        let clock = Clock::start();
        for mut timer in [Timer::of_runtime(), Timer::of_system()] {
            for micros in [0, 2_000, 1, 0, 3_000] {
                timer.arm(&clock, clock.now(), Some(clock.now() + 2 * TEST_TIMEOUT));
                let due = clock.now() + Duration::from_micros(micros);
                timer.arm(&clock, clock.now(), Some(due));
                timeout(TEST_TIMEOUT, poll_fn(|context| timer.poll(context)))
                    .await
                    .unwrap();
                assert!(clock.now() >= due);
            }
        }
    }

    #[tokio::test]
    async fn a_deadline_that_jumps_with_every_message_moves_the_timer_only_now_and_then() {
        let (clock, mut timer) = (Clock::start(), Timer::of_runtime());
        let mut moves = 0;
        for message in 0..1_000 {
            let (now, before) = (Timestamp::from_millis(message), timer.armed);
            let due = now + Duration::from_millis(300 + message * 7_919 % 300);
            timer.arm(&clock, now, Some(due));
            assert!(timer.armed > Some(now) && timer.armed <= Some(due));
            moves += u32::from(timer.armed != before);
        }
        assert!(moves < 150, "{moves}");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_timer_of_the_system_needs_none_of_the_runtime() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_io().build().unwrap().block_on(async {
            let mut timer = Timer::of_system();
            timer.arm(
                &Clock::start(),
                Timestamp::ZERO,
                Some(Timestamp::from_millis(1)),
            );
            poll_fn(|context| timer.poll(context)).await;
            assert!(timer.system.is_some());
        });
    }
}
