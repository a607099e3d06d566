//! One end of the link between two hosts. It is the failure detector for all groups that they
//! share, and it delivers their *notices*: small messages about single groups, reliably and in
//! order. It has no I/O, and stores nothing.
//!
//! Each end has a random *boot ID*. A heartbeat *counts* if its round (a sequence number) is new
//! and it names the receiver's boot ID, because it then shows that both directions work. A
//! *generation* is like one connection: the link is *up* from the first heartbeat that counts until
//! the generation ends. A host ends the generation, and begins a greater one, in these cases:
//!
//! - It has heard the other host in this generation, and no heartbeat has counted for an election
//!   timeout.
//! - A boot ID does not match, so one of the hosts has forgotten the link.
//! - Its notices are not acknowledged for two election timeouts, or too many wait.
//!
//! Overload lengthens these timeouts by a bounded allowance.
//!
//! A greater generation replaces a smaller one. So each notice either arrives, or both hosts leave
//! its generation, in bounded time. Whatever they have agreed on by notices ends with the
//! generation.

pub(crate) mod delay;
pub(crate) mod notice;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use self::notice::{HostHeartbeat, Notice};
use crate::id::GroupId;
use crate::time::Timestamp;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Link {
    /// This end's boot ID.
    boot: u64,
    /// The round of the last heartbeat that was sent.
    round: u64,
    limits: LinkLimits,
    generation: Generation,
    /// Whether a heartbeat is to be sent before the next regular one.
    owes_heartbeat: bool,
    /// The time by which every timeout is longer, because of overload.
    allowance: Duration,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct LinkLimits {
    pub(crate) heartbeat_interval: Duration,
    pub(crate) election_timeout: Duration,
    /// The largest number of notices that are sent and not acknowledged.
    pub(crate) window: usize,
    /// The generation ends if more notices than this are queued or unacknowledged.
    pub(crate) backlog: usize,
}

/// Everything that ends with a generation.
#[derive(Clone, Debug, Default, Hash)]
struct Generation {
    number: u64,
    peer_boot: Option<u64>,
    peer_round: u64,
    is_up: bool,
    /// The time at which the generation ends unless a heartbeat counts. `None` until the other host
    /// is heard.
    expires: Option<Timestamp>,
    /// Whether `allow_for_pause` has extended `expires` since the last heartbeat that counted.
    has_had_grace: bool,
    /// Whether a connection has broken since the last heartbeat that counted.
    is_in_doubt: bool,
    /// The notices that are not acknowledged.
    waiting: VecDeque<(GroupId, Notice)>,
    /// The number of notices that were acknowledged, and so precede `waiting`.
    acknowledged: u64,
    /// The number of waiting notices that were sent.
    sent: usize,
    /// The number of notices at the end of `waiting` that cause no heartbeat by themselves.
    unhurried: usize,
    /// The time of the last acknowledgement, or at which `waiting` ceased to be empty, if that is
    /// later.
    progressed: Timestamp,
    /// The number of notices from the other host that were handled.
    received: u64,
}

/// The size of the notices in one heartbeat. A larger notice travels alone.
const NOTICE_BYTES_MAX: usize = 64 << 10;
/// Once this many notices from `notify_later` are queued, a heartbeat is sent without waiting for
/// the regular one.
const UNHURRIED_MAX: usize = 256;

impl Link {
    /// `boot` must be random.
    pub(crate) fn new(boot: u64, limits: LinkLimits) -> Self {
        Self {
            boot,
            round: 0,
            limits,
            generation: Generation::default(),
            owes_heartbeat: true,
            allowance: Duration::ZERO,
        }
    }

    /// The generation, while the link is up.
    pub(crate) fn up_in(&self) -> Option<u64> {
        self.generation.is_up.then_some(self.generation.number)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.generation.is_up
    }

    /// Whether the other host was heard in this generation.
    pub(crate) fn has_heard(&self) -> bool {
        self.generation.peer_boot.is_some()
    }

    /// The number of notices that are not acknowledged.
    pub(crate) fn backlog(&self) -> usize {
        self.generation.waiting.len()
    }

    /// Queues a notice. Does nothing unless the link is up.
    pub(crate) fn notify(&mut self, now: Timestamp, group: GroupId, notice: Notice) {
        let generation = &mut self.generation;
        if generation.waiting.is_empty() {
            generation.progressed = now;
        }
        if generation.is_up {
            generation.waiting.push_back((group, notice));
        }
        generation.unhurried = 0;
    }

    /// As [`Link::notify`], for a notice that can wait for the next regular heartbeat.
    pub(crate) fn notify_later(&mut self, now: Timestamp, group: GroupId, notice: Notice) {
        let unhurried = self.generation.unhurried + 1;
        self.notify(now, group, notice);
        if self.is_up() && unhurried < UNHURRIED_MAX {
            self.generation.unhurried = unhurried;
        }
    }

    /// Takes a heartbeat. Returns whether it counts, and leaves only the notices in it that are to
    /// be handled.
    pub(crate) fn receive(&mut self, now: Timestamp, heartbeat: &mut HostHeartbeat) -> bool {
        let mut notices = std::mem::take(&mut heartbeat.notices);
        self.owes_heartbeat |= heartbeat.wants_answer;

        if heartbeat.generation < self.generation.number {
            return false;
        }
        if heartbeat.generation > self.generation.number {
            self.begin(heartbeat.generation);
        }
        let is_other = |known: Option<u64>, boot| known.is_some_and(|known| known != boot);
        if is_other(self.generation.peer_boot, heartbeat.boot)
            || is_other(heartbeat.hears, self.boot)
        {
            self.end();
            return false;
        }

        let (generation, expires) = (&mut self.generation, now + self.limits.election_timeout);
        generation.peer_boot = Some(heartbeat.boot);
        generation.expires.get_or_insert(expires);
        if heartbeat.hears.is_none() || heartbeat.round <= generation.peer_round {
            return false;
        }

        (generation.peer_round, generation.expires) = (heartbeat.round, Some(expires));
        (
            generation.is_up,
            generation.has_had_grace,
            generation.is_in_doubt,
        ) = (true, false, false);
        generation.acknowledge(now, heartbeat.acknowledged);
        self.owes_heartbeat |= !notices.is_empty();

        // Skip the notices that were handled already. If some are missing before these, handle
        // none: the sender repeats its notices from the gap on.
        let repeated = generation.received.checked_sub(heartbeat.first);
        let repeated = repeated.and_then(|count| usize::try_from(count).ok());
        heartbeat.notices = notices.split_off(repeated.unwrap_or(usize::MAX).min(notices.len()));
        generation.received += heartbeat.notices.len() as u64;
        true
    }

    /// Shortens the timeout to two heartbeat intervals, and asks the other host to answer at once.
    /// Called when a connection has broken, which is the first sign that a process has died.
    pub(crate) fn doubt(&mut self, now: Timestamp) {
        let generation = &mut self.generation;
        if generation.is_up && !std::mem::replace(&mut generation.is_in_doubt, true) {
            let soon = now + 2 * self.limits.heartbeat_interval;
            generation.expires = generation.expires.min(Some(soon));
            self.owes_heartbeat = true;
        }
    }

    /// Extends the timeouts after this host's process was paused, because heartbeats may be waiting
    /// in its inbox, and a pause must not cause elections (rule 62). A host that is always late
    /// must still notice a failure, so this works only once for each heartbeat that counts.
    pub(crate) fn allow_for_pause(&mut self, now: Timestamp) {
        let (generation, later) = (
            &mut self.generation,
            now + 2 * self.limits.heartbeat_interval,
        );
        if generation.is_up && !std::mem::replace(&mut generation.has_had_grace, true) {
            generation.expires = generation.expires.max(Some(later));
            generation.progressed = generation
                .progressed
                .max(now.before(self.limits.election_timeout));
        }
    }

    /// Makes every timeout longer by this time, in place of the former allowance.
    pub(crate) fn allow_for_overload(&mut self, allowance: Duration) {
        self.allowance = allowance;
    }

    /// The time at which [`Link::expire`] is to be called. It is also called with each regular
    /// heartbeat.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.generation.expires.map(|at| at + self.allowance)
    }

    /// Ends the generation if that is due.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        let generation = &self.generation;
        let is_stuck = !generation.waiting.is_empty()
            && now.since(generation.progressed)
                >= 2 * self.limits.election_timeout + self.allowance;
        if self.deadline().is_some_and(|at| at <= now)
            || is_stuck
            || generation.waiting.len() > self.limits.backlog
        {
            self.end();
        }
    }

    /// Schedules a regular heartbeat, which repeats the unacknowledged notices if they seem lost.
    pub(crate) fn tick(&mut self, now: Timestamp) {
        self.owes_heartbeat = true;
        if now.since(self.generation.progressed) >= self.limits.heartbeat_interval {
            self.generation.sent = 0;
        }
    }

    /// The next heartbeat to send, if there is one.
    pub(crate) fn next_heartbeat(&mut self) -> Option<HostHeartbeat> {
        let generation = &mut self.generation;
        let end = generation.waiting.len().min(self.limits.window);
        let urgent = generation
            .waiting
            .len()
            .saturating_sub(generation.unhurried);
        if !std::mem::take(&mut self.owes_heartbeat) && generation.sent >= end.min(urgent) {
            return None;
        }
        generation.unhurried = 0;

        let mut bytes = 0;
        let fits = |(_, notice): &&(GroupId, Notice)| {
            let is_first = bytes == 0;
            bytes += notice.bytes();
            is_first || bytes <= NOTICE_BYTES_MAX
        };
        let unsent = generation.waiting.range(generation.sent..end);
        let notices: Vec<_> = unsent.take_while(fits).cloned().collect();

        let first = generation.acknowledged + generation.sent as u64;
        generation.sent += notices.len();
        self.round += 1;

        Some(HostHeartbeat {
            boot: self.boot,
            generation: generation.number,
            round: self.round,
            hears: generation.peer_boot,
            acknowledged: generation.received,
            first,
            notices,
            wants_answer: !generation.is_up || generation.is_in_doubt,
            ..HostHeartbeat::default()
        })
    }

    fn end(&mut self) {
        self.begin(self.generation.number.saturating_add(1));
    }

    fn begin(&mut self, number: u64) {
        self.generation = Generation {
            number,
            ..Generation::default()
        };
        self.owes_heartbeat = true;
    }
}

impl Generation {
    fn acknowledge(&mut self, now: Timestamp, total: u64) {
        let count = usize::try_from(total.saturating_sub(self.acknowledged));
        let count = count.unwrap_or(usize::MAX).min(self.waiting.len());
        if count > 0 {
            self.waiting.drain(..count);
            self.acknowledged += count as u64;
            (self.sent, self.progressed) = (self.sent.saturating_sub(count), now);
        }
        if self.waiting.is_empty() {
            // Free the buffer, which a burst of notices may have grown to megabytes.
            self.waiting.shrink_to(16);
        }
    }
}
