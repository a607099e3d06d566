//! Latency histograms for fsyncs, commits, applies, snapshots and heartbeats, so that an operator
//! can tell which of them is slow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::collections::node_map::NodeMap;
use crate::collections::queue::ShortQueue;
use crate::id::{LogIndex, NodeId};
use crate::membership::Membership;
use crate::message::Round;
use crate::time::Timestamp;

/// A node's latencies since it started. On a host they cover all its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Latencies {
    /// The time of each fsync of the log, with the writes before it.
    pub log_sync: Histogram,
    /// On a leader: the time from the append of a proposal to its commit, including the proposals that other
    /// nodes forward.
    pub commit: Histogram,
    /// The time from the commit of an entry until the state machine has applied it.
    pub apply: Histogram,
    /// The time that each snapshot of this node took, from the request until it was durable.
    pub snapshot: Histogram,
    /// On a leader: the time from a heartbeat to its answer, for each member.
    pub round_trips: BTreeMap<NodeId, Histogram>,
}

/// A histogram of durations. The buckets' upper bounds double, from 64 microseconds to half a
/// minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Histogram {
    counts: [u64; BUCKETS],
    sum: Duration,
}

const BUCKETS: usize = 20;
/// The end of the first bucket is this power of two, in microseconds.
const FIRST_BITS: u32 = 6;

impl Histogram {
    /// Records the duration `time`, as often as `times` says.
    pub fn record(&mut self, time: Duration, times: u64) {
        let micros = u64::try_from(time.as_nanos().div_ceil(1_000)).unwrap_or(u64::MAX);
        let beyond_first = micros.saturating_sub(1) >> FIRST_BITS;
        let bucket = (u64::BITS - beyond_first.leading_zeros()) as usize;
        if let Some(count) = self.counts.get_mut(bucket.min(BUCKETS - 1)) {
            *count += times;
        }
        let times = u32::try_from(times).unwrap_or(u32::MAX);
        self.sum = self.sum.saturating_add(time.saturating_mul(times));
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of all durations.
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// Each bucket's upper bound, with the cumulative number of durations up to it. The last bucket
    /// has no bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        let mut total = 0;
        self.counts.iter().enumerate().map(move |(bucket, count)| {
            total += count;
            let end = Duration::from_micros(1 << (FIRST_BITS as usize + bucket));
            ((bucket + 1 < BUCKETS).then_some(end), total)
        })
    }

    /// A duration that at least `share` of all durations do not exceed, for example 0.99. It is the end of a
    /// bucket. `None` if nothing was counted, or if the duration is longer than half a minute.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let count = self.count();
        let reaches = |total: u64| count > 0 && total as f64 >= share * count as f64;
        let (end, _) = self.buckets().find(|(_, total)| reaches(*total))?;
        end
    }
}

/// The durations of a lone node, or of all groups of a host.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedLatencies(Arc<Mutex<Latencies>>);

impl SharedLatencies {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Latencies> {
        self.0.lock()
    }
}

/// Measures the work that the event loop waits for.
#[derive(Debug, Default)]
pub(crate) struct LatencyMeter {
    pub(crate) measured: SharedLatencies,
    uncommitted: ShortQueue<Batch>,
    unapplied: ShortQueue<Batch>,
    /// The heartbeat to each member whose answer is awaited.
    heartbeats: NodeMap<(Round, Timestamp)>,
    snapshot_since: Option<Timestamp>,
}

/// Entries that wait together.
#[derive(Debug)]
struct Batch {
    last: LogIndex,
    count: u64,
    since: Timestamp,
}

/// A heartbeat that was not answered for so long is lost, and the next one is measured.
const LOST_AFTER: Duration = Duration::from_secs(5);

impl LatencyMeter {
    /// This node leads, and has appended `count` entries.
    pub(crate) fn appended(&mut self, last: LogIndex, count: u64, now: Timestamp) {
        let since = now;
        self.uncommitted.push_back(Batch { last, count, since });
    }

    pub(crate) fn committed(&mut self, through: LogIndex, now: Timestamp) {
        end(&mut self.uncommitted, through, |count, since| {
            self.measured.lock().commit.record(now.since(since), count);
        });
    }

    /// Drops the measurements in progress, because the appended entries may be replaced.
    pub(crate) fn leadership_lost(&mut self) {
        self.uncommitted = ShortQueue::default();
        self.heartbeats = NodeMap::default();
    }

    /// Frees the memory of the measurements that have ended.
    pub(crate) fn shrink(&mut self) {
        self.uncommitted.shrink();
        self.unapplied.shrink();
    }

    /// The state machine gets `count` entries.
    pub(crate) fn given_to_machine(&mut self, last: LogIndex, count: u64, now: Timestamp) {
        let since = now;
        self.unapplied.push_back(Batch { last, count, since });
    }

    pub(crate) fn applied(&mut self, through: LogIndex, now: Timestamp) {
        end(&mut self.unapplied, through, |count, since| {
            self.measured.lock().apply.record(now.since(since), count);
        });
    }

    pub(crate) fn heartbeat_sent(&mut self, to: NodeId, round: Round, now: Timestamp) {
        let awaited = self.heartbeats.get(&to);
        if awaited.is_none_or(|(_, since)| now.since(*since) >= LOST_AFTER) {
            self.heartbeats.insert(to, (round, now));
        }
    }

    pub(crate) fn heartbeat_answered(&mut self, from: NodeId, round: Round, now: Timestamp) {
        if let Some((awaited, since)) = self.heartbeats.get(&from)
            && *awaited == round
        {
            let mut measured = self.measured.lock();
            let round_trip = measured.round_trips.entry(from).or_default();
            round_trip.record(now.since(*since), 1);
            self.heartbeats.retain(|node, _| *node != from);
        }
    }

    /// Forgets nodes that were removed.
    pub(crate) fn learn(&mut self, membership: &Membership) {
        let round_trips = &mut self.measured.lock().round_trips;
        round_trips.retain(|node, _| membership.contains(*node));
    }

    pub(crate) fn snapshot_begun(&mut self, now: Timestamp) {
        self.snapshot_since = Some(now);
    }

    pub(crate) fn snapshot_ended(&mut self, is_taken: bool, now: Timestamp) {
        if let Some(since) = self.snapshot_since.take()
            && is_taken
        {
            self.measured.lock().snapshot.record(now.since(since), 1);
        }
    }
}

fn end(waiting: &mut ShortQueue<Batch>, through: LogIndex, mut record: impl FnMut(u64, Timestamp)) {
    while let Some(batch) = waiting.pop_front_if(|batch| batch.last <= through) {
        record(batch.count, batch.since);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn a_duration_falls_into_the_first_bucket_that_reaches_it() {
        for (micros, end) in [(0, 64), (64, 64), (65, 128), (128, 128), (1_000, 1_024)] {
            let mut histogram = Histogram::default();
            histogram.record(Duration::from_micros(micros), 3);
            let end = Some(Duration::from_micros(end));
            assert_eq!(histogram.quantile(0.5), end, "{micros}");
            assert_eq!(histogram.count(), 3);
            assert_eq!(histogram.sum(), 3 * Duration::from_micros(micros));
        }
        let mut endless = Histogram::default();
        assert_eq!(endless.quantile(0.5), None);
        endless.record(Duration::MAX, u64::MAX);
        assert_eq!(endless.buckets().last(), Some((None, u64::MAX)));
        assert_eq!(endless.quantile(0.5), None);
    }

    #[test]
    fn entries_are_measured_until_their_commit_and_only_under_one_leadership() {
        let mut meter = LatencyMeter::default();
        meter.appended(LogIndex::new(3), 3, at(0));
        meter.appended(LogIndex::new(4), 1, at(5));
        meter.committed(LogIndex::new(3), at(10));
        assert_eq!(meter.measured.lock().commit.count(), 3);
        meter.leadership_lost();
        meter.committed(LogIndex::new(4), at(99));
        assert_eq!(meter.measured.lock().commit.count(), 3);
        assert_eq!(
            meter.measured.lock().commit.sum(),
            Duration::from_millis(30)
        );
    }

    #[test]
    fn the_answer_to_an_earlier_heartbeat_is_no_round_trip() {
        let (mut meter, peer) = (LatencyMeter::default(), NodeId::new(2));
        meter.heartbeat_sent(peer, Round(1), at(0));
        meter.heartbeat_sent(peer, Round(2), at(50));
        meter.heartbeat_answered(peer, Round(2), at(51));
        assert!(
            meter.measured.lock().round_trips.is_empty(),
            "round 1 is awaited"
        );
        meter.heartbeat_sent(peer, Round(200), at(6_000));
        meter.heartbeat_answered(peer, Round(1), at(6_001));
        meter.heartbeat_answered(peer, Round(200), at(6_002));
        let measured = meter.measured.lock().round_trips[&peer];
        assert_eq!(
            (measured.count(), measured.sum()),
            (1, Duration::from_millis(2))
        );
    }
}
