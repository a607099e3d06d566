//! A lane is the FIFO queue of one task's calls.
//!
//! The commands of a task must be applied in the order in which they began, even across retries. So a lane has one
//! attempt in flight at a time, and each attempt takes a batch from its head. This module chooses that batch, and the
//! backoff after a failure.
//!
//! A command is *lost* if it was sent without a reply, and so may still reach the log. The lane keeps it even after its
//! caller has left, and sends it again before the task's next command.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Duration;

use raft_core::internal::calls::{PAUSE_MAX, PAUSE_MIN};
use tokio::time::{Instant, timeout};

use super::attempt::AttemptSummary;
use super::error::Kind;
use super::pending::PendingCall;

/// The largest number of commands in one attempt, which is that of one message to the leader.
const COMMANDS_MAX: usize = 1_024;
/// The smallest batch limit, however few commands the node accepted in the last attempt.
const COMMANDS_MIN: usize = 16;
/// The largest size of the commands of one attempt, unless there is only one.
pub(super) const BYTES_MAX: usize = 4 << 20;
/// An attempt ends at the earliest deadline of its calls. So a call with less time left than this shares an attempt
/// only with calls that have at most twice as much.
const DEADLINE_SOON: Duration = Duration::from_secs(1);

/// The calls of one task that are not in an attempt, in their order.
#[derive(Default)]
pub(super) struct Lane {
    waiting: VecDeque<PendingCall>,
    last_serial: u64,
    /// Wakes the lane's loop. Set while the lane is *parked*: it holds only lost commands whose callers have left.
    pub(super) parked: Option<Waker>,
}

/// The next step of a lane.
pub(super) enum NextStep {
    /// Make an attempt with this deadline.
    Attempt(Instant),
    /// Keep the lane until this time, or until a call joins.
    Park(Instant),
    End,
}

/// The batch size of a lane's attempts, and the backoff between them.
pub(super) struct Pace {
    pub(super) commands_max: usize,
    pause: Duration,
}

impl Lane {
    /// Appends a call, and returns its serial number.
    pub(super) fn join(&mut self, mut pending: PendingCall) -> u64 {
        self.last_serial += 1;
        pending.serial = self.last_serial;
        self.waiting.push_back(pending);

        if let Some(parked) = self.parked.take() {
            parked.wake();
        }
        self.last_serial
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the next attempt is a retry. Only a retry waits for the backoff; a new call does not.
    pub(super) fn begins_with_failure(&self) -> bool {
        let wanted = self.waiting.iter().find(|call| call.has_caller());
        let begins_with_lost = self.waiting.front().is_some_and(PendingCall::is_lost);
        begins_with_lost || wanted.is_some_and(|call| call.error.is_some())
    }

    /// Fails the call `serial`, whose deadline has passed. Does nothing if it is in an attempt, which has its own
    /// deadline.
    pub(super) fn expire(&mut self, serial: u64) {
        let found = self
            .waiting
            .binary_search_by_key(&serial, |call| call.serial);
        if let Some(pending) = found
            .ok()
            .and_then(|position| self.waiting.get_mut(position))
        {
            pending.give_up(Instant::now());
        }
    }

    /// Puts the unfinished calls back at the head of the lane, and leaves the finished ones in `calls`.
    pub(super) fn put_back(&mut self, calls: &mut Vec<PendingCall>) {
        let kept = Vec::from_iter(calls.extract_if(.., |call| !call.has_ended()));
        for pending in kept.into_iter().rev() {
            self.waiting.push_front(pending);
        }
    }

    /// Moves the calls of the next attempt to `calls`.
    pub(super) fn take(
        &mut self,
        calls: &mut Vec<PendingCall>,
        count_max: usize,
        now: Instant,
    ) -> NextStep {
        self.end_wait_for_upgrade(now);

        // A lost command without a caller is sent again only if a later call still has one.
        let Some(last) = self.waiting.iter().rfind(|call| call.is_wanted(now)) else {
            let mut latest = None;
            self.waiting.retain_mut(|pending| {
                let kept_until = pending.give_up(now);
                latest = latest.max(kept_until);
                kept_until.is_some()
            });
            return latest.map_or(NextStep::End, NextStep::Park);
        };
        let (last, last_deadline) = (last.serial, last.call.deadline());

        let (mut deadline, mut bytes) = (None, 0);
        while let Some(next) = self.waiting.front_mut().filter(|next| next.serial <= last) {
            if !next.is_wanted(now) && next.give_up(now).is_none() {
                self.waiting.pop_front();
                continue;
            }

            bytes += next.call.command.len();
            let own_deadline = next.has_caller().then(|| next.call.deadline());
            let is_near = |(own, earliest)| may_share_attempt(own, earliest, now);
            let fits = |first: &PendingCall| {
                calls.len() < count_max
                    && bytes <= BYTES_MAX
                    && first.call.finder.term() == next.call.finder.term()
                    && own_deadline.zip(deadline).is_none_or(is_near)
            };
            if !calls.first().is_none_or(fits) {
                break;
            }

            deadline = deadline.into_iter().chain(own_deadline).min();
            calls.extend(self.waiting.pop_front());
        }
        NextStep::Attempt(deadline.unwrap_or(last_deadline))
    }

    /// Fails the first call if it waits for a member's upgrade, and the call behind it has used half of its timeout.
    /// Otherwise it would use up the time of all later calls.
    fn end_wait_for_upgrade(&mut self, now: Instant) {
        let mut wanted = self.waiting.iter_mut().filter(|call| call.is_wanted(now));
        if let Some(first) = wanted.next().filter(|call| call.has_error(Kind::HeldBack))
            && wanted
                .next()
                .is_some_and(|next| next.call.half_time() <= now)
        {
            first.give_up(now);
        }
    }
}

impl Pace {
    pub(super) const FIRST: Self = Self {
        commands_max: COMMANDS_MAX,
        pause: PAUSE_MIN,
    };

    /// Adapts the batch size after an attempt, and returns the backoff if one is needed. Fails the calls that have no
    /// time left for it.
    pub(super) fn after(
        &mut self,
        effect: &AttemptSummary,
        calls: &mut [PendingCall],
    ) -> Option<Duration> {
        let taken = effect.room.unwrap_or(self.commands_max);
        self.commands_max = (2 * taken).clamp(COMMANDS_MIN, COMMANDS_MAX);
        if effect.has_advanced {
            self.pause = PAUSE_MIN;
            return None;
        }

        let (pause, now) = (self.pause, Instant::now());
        self.pause = (2 * pause).min(PAUSE_MAX);
        for (position, pending) in calls.iter_mut().enumerate() {
            // A forwarded attempt that the deadline cuts short would make the outcome unknown.
            let needed = pause
                * if pending.has_error(Kind::HeldBack) {
                    2
                } else {
                    1
                };
            let had_turn = position == 0 || !pending.has_error(Kind::Busy);
            if had_turn && pending.error.is_some() && now + needed >= pending.call.retry_until {
                pending.give_up(now);
            }
        }
        Some(pause)
    }
}

/// Answers the finished calls. If a caller then submits a fallback, that takes the position of its call.
pub(super) async fn replace_by_fallbacks(calls: &mut Vec<PendingCall>) {
    let places = Vec::from_iter(calls.drain(..).map(|mut pending| {
        let has_ended = pending.has_ended();
        let fallback = pending.answer();
        (pending, has_ended, fallback)
    }));

    for (pending, has_ended, fallback) in places {
        if let Some(fallback) = fallback {
            // A caller that is not polled must not stop its successors.
            if let Ok(Ok(mut older)) = timeout(pending.call.timeout / 2, fallback).await {
                older.serial = pending.serial;
                calls.push(*older);
            }
        } else if !has_ended {
            calls.push(pending);
        }
    }
}

/// Whether calls with these deadlines may be in one attempt. See [`DEADLINE_SOON`].
fn may_share_attempt(deadline: Instant, other: Instant, now: Instant) -> bool {
    let (earlier, later) = (deadline.min(other) - now, deadline.max(other) - now);
    earlier >= DEADLINE_SOON.min(later / 2)
}
