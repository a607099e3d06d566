//! Passes newly applied entries to a replica's subscriptions in memory, so that many subscribers do
//! not each read the log.
//!
//! A subscription that keeps up takes its entries here, on its own thread, without a request to the
//! event loop. The feed is only a cache: a subscription asks the replica for whatever it does not
//! find.

use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::collections::queue::pop_front_if;
use crate::entry::{Entries, Entry};
use crate::id::LogIndex;
use crate::replica::workers::log_reader::PART_BYTES_MAX;

/// The applied entries that a subscription has not taken yet, up to a limit.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    /// The entries that the state machine was given, and that are not readable yet. Only the replica locks this.
    applying: Mutex<VecDeque<Entries>>,
    state: Mutex<FeedBuffer>,
    /// Wakes the readers when the feed changes.
    news: Notify,
}

/// The range of the log that subscriptions may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Horizon {
    /// Subscriptions may have the entries through this index.
    pub(crate) readable: LogIndex,
    /// A snapshot has replaced the log through this index.
    pub(crate) installed: LogIndex,
    /// Changes whenever a purge of entries or snapshots is deferred for a subscription (see
    /// `retention.rs`).
    pub(crate) deferrals: u32,
}

/// One subscription's position in the feed. The feed keeps the entries from there on.
#[derive(Debug)]
pub(crate) struct FeedReader {
    feed: Arc<Feed>,
    next: LogIndex,
    /// The value of [`Horizon::deferrals`] when this reader has last caught up.
    deferrals: u32,
}

#[derive(Debug, Default)]
struct FeedBuffer {
    /// `None` while the replica does not serve the feed.
    horizon: Option<Horizon>,
    /// In rising order, possibly with gaps.
    parts: VecDeque<Part>,
    /// The size of all parts.
    bytes: usize,
    /// For each index, the number of readers that need it next.
    places: BTreeMap<LogIndex, usize>,
    readers: usize,
}

/// Consecutive entries, at least one.
#[derive(Debug)]
struct Part {
    entries: Entries,
    last: LogIndex,
    bytes: usize,
}

/// The feed's limit grows by this much with each reader, so that a host's many groups with one stalled subscriber each stay small.
const BYTES_PER_READER: usize = 1 << 20;

impl Feed {
    /// Notes the entries that the state machine is given.
    pub(crate) fn note_applying(&self, entries: &Entries) {
        if self.state.lock().readers > 0 {
            self.applying.lock().push_back(entries.clone());
        }
    }

    /// Offers the entries that have become readable, and wakes the readers. Keeps at most `bytes_max`.
    pub(crate) fn publish(&self, horizon: Horizon, bytes_max: usize) {
        if self.state.lock().horizon == Some(horizon) {
            return;
        }

        let mut applying = self.applying.lock();
        let mut parts = Vec::new();
        while let Some(entries) = applying.front_mut() {
            match Part::split_from(entries, horizon.readable) {
                Some(part) => parts.push(part),
                None if entries.is_empty() => drop(applying.pop_front()),
                None => break,
            }
        }

        let mut state = self.state.lock();
        state.horizon = Some(horizon);
        state.bytes += parts.iter().map(|part| part.bytes).sum::<usize>();
        state.parts.extend(parts);
        let bytes_max = bytes_max.min(state.readers.saturating_mul(BYTES_PER_READER));
        state.shrink(bytes_max);
        drop(state);

        self.news.notify_waiters();
    }

    /// Drops all entries. Until the next `publish`, readers must ask the replica instead.
    pub(crate) fn withdraw(&self) {
        self.applying.lock().clear();

        let mut state = self.state.lock();
        state.horizon = None;
        state.shrink(0);
        drop(state);

        self.news.notify_waiters();
    }

    /// Some entries that begin at `from`, if the feed has that one.
    pub(crate) fn entries_from(&self, from: LogIndex) -> Option<Entries> {
        self.state.lock().entries_from(from)
    }
}

impl FeedReader {
    pub(crate) fn new(feed: Arc<Feed>, next: LogIndex) -> Self {
        let mut state = feed.state.lock();
        state.readers += 1;
        state.enter(next);
        drop(state);

        Self {
            feed,
            next,
            deferrals: 0,
        }
    }

    /// Waits for entries that begin at `from`. `None` if the replica must be asked. If the future is dropped, nothing is lost.
    pub(crate) async fn read(&mut self, from: LogIndex) -> Option<Entries> {
        // Otherwise a subscriber that always finds entries would never yield to the other tasks of its thread.
        tokio::task::coop::consume_budget().await;

        loop {
            // Create the future before checking the buffer, so that no later `publish` is missed.
            let news = self.feed.news.notified();
            {
                let mut state = self.feed.state.lock();
                let horizon = state.horizon.filter(|horizon| from > horizon.installed);
                let entries = horizon.and_then(|_| state.entries_from(from));
                let last = entries.as_ref().and_then(|entries| entries.last());
                let next = last.map_or(from, |last| last.index().next());
                state.relocate(&mut self.next, next);

                if entries.is_some() {
                    return entries;
                }
                let horizon = horizon.filter(|horizon| from > horizon.readable)?;
                // A purge was deferred, possibly for this subscription, which has now caught up. An
                // idle replica notices that only when it gets a request, so send one.
                if std::mem::replace(&mut self.deferrals, horizon.deferrals) != horizon.deferrals {
                    return None;
                }
            }
            news.await;
        }
    }
}

impl Drop for FeedReader {
    fn drop(&mut self) {
        let mut state = self.feed.state.lock();
        state.readers -= 1;
        state.leave(self.next);
        let bytes_max = state.readers.saturating_mul(BYTES_PER_READER);
        state.shrink(bytes_max);
    }
}

impl FeedBuffer {
    fn entries_from(&self, from: LogIndex) -> Option<Entries> {
        let at = self.parts.partition_point(|part| part.last < from);
        let part = self.parts.get(at)?;
        let later = usize::try_from(part.last.distance_from(from)).ok()?;
        let earlier = (part.entries.len() - 1).checked_sub(later)?;

        let mut entries = part.entries.clone();
        entries.advance(earlier);
        Some(entries)
    }

    fn relocate(&mut self, place: &mut LogIndex, to: LogIndex) {
        if *place != to {
            self.enter(to);
            self.leave(std::mem::replace(place, to));
            self.shrink(usize::MAX);
        }
    }

    fn enter(&mut self, place: LogIndex) {
        *self.places.entry(place).or_default() += 1;
    }

    fn leave(&mut self, place: LogIndex) {
        if let Slot::Occupied(mut readers) = self.places.entry(place) {
            *readers.get_mut() -= 1;
            if *readers.get() == 0 {
                readers.remove();
            }
        }
    }

    /// Removes the parts that all readers have passed, and the oldest ones beyond `bytes_max`.
    fn shrink(&mut self, bytes_max: usize) {
        let needed = self.places.keys().next().copied();
        let is_passed = |part: &Part| needed.is_none_or(|needed| part.last < needed);
        while let Some(part) = pop_front_if(&mut self.parts, |part| {
            self.bytes > bytes_max || is_passed(part)
        }) {
            self.bytes -= part.bytes;
        }
    }
}

impl Part {
    /// Moves the first entries, at most through `through`, into a part. `None` if there are none.
    fn split_from(entries: &mut Entries, through: LogIndex) -> Option<Self> {
        let (mut count, mut bytes) = (0, 0);
        for entry in entries.iter().take_while(|entry| entry.index() <= through) {
            if count > 0 && bytes + entry.record_bytes() > PART_BYTES_MAX {
                break;
            }
            count += 1;
            bytes += entry.record_bytes();
        }

        let taken = entries.get(..count)?;
        let part = Self {
            last: taken.last()?.index(),
            // A received entry keeps a whole buffer of the transport in memory, which no limit here would count.
            entries: taken.iter().map(Entry::with_own_memory).collect(),
            bytes,
        };
        entries.advance(count);
        Some(part)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;
    use crate::entry::Proposal;
    use crate::id::{ChainLink, Term};
    use crate::time::ClusterTime;

    /// A feed that was given this many commands of this size, and its readers at the first one.
    fn applying<const N: usize>(count: usize, bytes: usize) -> (Arc<Feed>, [FeedReader; N]) {
        let feed = Arc::new(Feed::default());
        let readers = [(); N].map(|()| FeedReader::new(Arc::clone(&feed), LogIndex::FIRST));

        let mut last = ChainLink::ORIGIN;
        let entries = (0..count).map(|_| {
            let proposal = Proposal::command(vec![7; bytes]);
            let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, proposal);
            last = entry.link();
            entry
        });
        feed.note_applying(&entries.collect());
        (feed, readers)
    }

    fn through(readable: u64) -> Horizon {
        Horizon {
            readable: LogIndex::new(readable),
            installed: LogIndex::ZERO,
            deferrals: 0,
        }
    }

    fn read(reader: &mut FeedReader, from: u64) -> Poll<Option<Vec<u64>>> {
        let reading = pin!(reader.read(LogIndex::new(from)));
        let indexes = |entries: Entries| entries.iter().map(|entry| entry.index().get()).collect();
        let polled = reading.poll(&mut Context::from_waker(Waker::noop()));
        polled.map(|entries| entries.map(indexes))
    }

    #[test]
    fn an_entry_is_offered_from_when_it_is_applied_until_all_readers_have_it() {
        let (feed, [mut quick, mut slow, gone]) = applying(3, 10);
        feed.publish(through(2), usize::MAX);
        assert_eq!(read(&mut quick, 1), Poll::Ready(Some(vec![1, 2])));
        assert_eq!(read(&mut quick, 3), Poll::Pending);
        assert_eq!(read(&mut slow, 2), Poll::Ready(Some(vec![2])));
        drop(gone);
        assert_eq!(feed.state.lock().bytes, 0);

        feed.publish(through(3), usize::MAX);
        assert_eq!(read(&mut quick, 3), Poll::Ready(Some(vec![3])));
        assert_eq!(read(&mut slow, 3), Poll::Ready(Some(vec![3])));
        assert_eq!(feed.state.lock().bytes, 0);
    }

    #[test]
    fn a_stalled_reader_keeps_no_more_than_the_limit_and_is_sent_to_the_replica() {
        for (bytes_max, kept_max) in [(usize::MAX, BYTES_PER_READER), (300_000, 300_000)] {
            let (feed, [mut stalled]) = applying(20, 100_000);
            feed.publish(through(20), bytes_max);

            assert!(feed.state.lock().bytes <= kept_max);
            assert_eq!(read(&mut stalled, 1), Poll::Ready(None));
            assert_eq!(read(&mut stalled, 19), Poll::Ready(Some(vec![19, 20])));
        }
    }

    #[test]
    fn a_reader_that_has_caught_up_asks_the_replica_once_after_a_removal_was_deferred() {
        let (feed, [mut reader]) = applying(1, 10);
        let deferred = Horizon {
            deferrals: 1,
            ..through(1)
        };
        feed.publish(deferred, usize::MAX);

        assert_eq!(read(&mut reader, 1), Poll::Ready(Some(vec![1])));
        assert_eq!(read(&mut reader, 2), Poll::Ready(None));
        assert_eq!(read(&mut reader, 2), Poll::Pending);
    }
}
