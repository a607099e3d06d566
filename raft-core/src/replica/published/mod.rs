//! Lets handles answer local, lease and bounded reads on the caller's thread, so that such reads do
//! not queue for the event loop. The replica publishes the few facts that they depend on.
//!
//! It publishes after each step of the core, before it executes that step's effects. So a lease is
//! withdrawn before the vote that ends it is sent, and before any message announces a commit that
//! this node has not applied. Readers check the lease against the clock themselves, so a stalled
//! event loop does not extend it. Any read that the published state does not allow goes to the
//! event loop.

mod group_clock;
mod seqlock;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

pub(super) use self::group_clock::GroupClock;
use self::group_clock::Sample;
use self::seqlock::SeqLock;
use super::api::results::{ReadMode, ReadPoint};
use super::api::watched::Watched;
use super::requests::feed::Feed;
use crate::consensus::Raft;
use crate::id::{LogIndex, RecoveryEpoch};
use crate::time::{ClusterTime, Timestamp};

/// The facts that decide whether a read can be answered at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadView {
    /// The position of the state machine.
    pub applied: ReadPoint,
    /// The end of the lease. Until then, no node knows of a commit after `applied`.
    pub lease_end: Option<Timestamp>,
    /// The state machine has everything that was committed at this time.
    pub complete_as_of: Option<Timestamp>,
}

/// The state that a replica shares with its handles. Only the replica writes it, except for `feed`.
pub(crate) struct Published {
    view: CacheLines,
    /// A [`Sample`]: the group's time, and the local time in nanoseconds plus one. Zeros if there is none.
    time_sample: SeqLock<2>,
    /// The time at which a leader was last heard, in nanoseconds plus one. Zero if none was, or if this node has led since.
    pub(crate) leader_heard: AtomicU64,
    /// Changes whenever a backup replaces the state.
    pub(crate) restored: Watched<()>,
    /// The recovery epoch that this node has joined since its start.
    pub(crate) later_epoch: Watched<Option<RecoveryEpoch>>,
    /// The cache of applied entries for subscriptions. The first subscription creates it.
    pub(crate) feed: OnceLock<Arc<Feed>>,
}

/// The value of [`Published::leader_heard`] while the time must be read from the hosts' link
/// instead.
pub(crate) const DELEGATED: u64 = u64::MAX;

/// The [`ReadView`] has cache lines of its own, which readers never write.
#[repr(align(128))]
struct CacheLines {
    words: SeqLock<4>,
    /// Whether the state has diverged or is missing.
    is_withheld: AtomicBool,
    /// Whether this is a host's follower with a slow state machine or a stalled disk.
    is_slow: AtomicBool,
}

/// The number of times that a reader tries the sequence lock before it asks the event loop. A write
/// takes only nanoseconds.
const ATTEMPTS: usize = 64;

impl ReadView {
    /// The view of this core, whose state machine is at `applied`.
    pub fn of(raft: &Raft, applied: ReadPoint) -> Self {
        let (lease_end, complete_as_of) = raft.read_limits();
        let (_, committed) = raft.term_and_commit();
        Self {
            applied,
            lease_end: lease_end.filter(|_| applied.index >= committed),
            complete_as_of,
        }
    }

    /// The answer to a read, if it need not wait. `now` is called only if the answer depends on the time.
    #[inline]
    pub fn answer(&self, mode: ReadMode, now: impl FnOnce() -> Timestamp) -> Option<ReadPoint> {
        let is_allowed = match mode {
            ReadMode::Local => true,
            ReadMode::AtLeast(index) => index <= self.applied.index,
            ReadMode::Lease => self.lease_end.is_some_and(|end| now() < end),
            ReadMode::Bounded { lag } => {
                (self.complete_as_of).is_some_and(|as_of| now().since(as_of) <= lag)
            }
            ReadMode::Linearizable | ReadMode::Timed { .. } => false,
        };
        is_allowed.then_some(self.applied)
    }
}

impl Published {
    pub(super) fn new() -> Self {
        Self {
            view: CacheLines {
                words: SeqLock::new(),
                is_withheld: AtomicBool::new(false),
                is_slow: AtomicBool::new(false),
            },
            time_sample: SeqLock::new(),
            leader_heard: AtomicU64::new(0),
            restored: Watched::new(()),
            later_epoch: Watched::new(None),
            feed: OnceLock::new(),
        }
    }

    pub(super) fn set(&self, view: &ReadView) {
        let word =
            |time: Option<Timestamp>| time.map_or(0, |time| time.as_nanos().saturating_add(1));
        self.view.words.write([
            view.applied.index.get(),
            view.applied.time.as_micros(),
            word(view.lease_end),
            word(view.complete_as_of),
        ]);
    }

    pub(super) fn set_time_sample(&self, sample: Option<Sample>) {
        let words = match sample {
            Some(Sample { time, at }) => [time.as_micros(), at.as_nanos().saturating_add(1)],
            None => [0, 0],
        };
        self.time_sample.write(words);
    }

    /// The estimate of the group's time at `now`. `None` without a sample.
    pub(crate) fn estimated_time(&self, now: Timestamp) -> Option<ClusterTime> {
        let [time, at] = (0..ATTEMPTS).find_map(|_| self.time_sample.read())?;
        let sample = Sample {
            time: ClusterTime::from_micros(time),
            at: Timestamp::from_nanos(at.checked_sub(1)?),
        };
        Some(sample.time_at(now))
    }

    /// While set, all reads go to the event loop, which rejects them.
    pub(super) fn set_withheld(&self, is_withheld: bool) {
        self.view.is_withheld.store(is_withheld, Ordering::Release);
    }

    pub(super) fn set_slow(&self, is_slow: bool) {
        self.view.is_slow.store(is_slow, Ordering::Relaxed);
    }

    /// Whether requests should be routed to this replica.
    pub(crate) fn serves(&self) -> bool {
        !self.view.is_withheld.load(Ordering::Relaxed) && !self.view.is_slow.load(Ordering::Relaxed)
    }

    /// Permanently sends all reads to the event loop, which tells them why it has stopped.
    pub(super) fn close(&self) {
        self.view.words.close();
    }

    /// As [`ReadView::answer`].
    #[inline]
    pub(crate) fn answer(
        &self,
        mode: ReadMode,
        now: impl FnOnce() -> Timestamp,
    ) -> Option<ReadPoint> {
        let [index, time, lease_end, complete_as_of] =
            (0..ATTEMPTS).find_map(|_| self.view.words.read())?;
        if self.view.is_withheld.load(Ordering::Acquire) {
            return None;
        }

        let timestamp = |word: u64| word.checked_sub(1).map(Timestamp::from_nanos);
        let view = ReadView {
            applied: ReadPoint {
                index: LogIndex::new(index),
                time: ClusterTime::from_micros(time),
            },
            lease_end: timestamp(lease_end),
            complete_as_of: timestamp(complete_as_of),
        };
        view.answer(mode, now)
    }
}
