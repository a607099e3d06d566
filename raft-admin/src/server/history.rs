//! Samples the throughput and commit latency of a node or a host, so that the web UI's charts
//! already have data when it is opened.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::host::HostStatus;
use raft_core::node::{Histogram, Status, StopReason};
use serde::Serialize;
use tokio::time::Instant;

use crate::api::now;
use crate::replicas::Replicas;

/// The time from one sample to the next.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
/// Half an hour.
const SAMPLES_MAX: usize = 360;

/// The last samples of a node.
#[derive(Debug, Default)]
pub(super) struct History(Mutex<Samples>);

#[derive(Debug, Default)]
struct Samples {
    samples: VecDeque<Sample>,
    last: Option<Counters>,
}

/// The response to `GET /history`. Times are in milliseconds.
#[derive(Debug, Serialize)]
pub(super) struct HistoryReport {
    /// The current time since 1970, by the clock of the node's machine.
    now: u64,
    interval: u128,
    /// Oldest first.
    samples: Vec<Sample>,
}

/// The measurements of the interval that ends at `at`. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
struct Sample {
    at: u64,
    /// `None` if the node knew no leader when the interval began, because the commits that it then
    /// learns of happened earlier.
    entries_per_second: Option<f64>,
    /// The latencies are `None` unless this node has committed entries as the leader.
    commit_p50: Option<f64>,
    commit_p99: Option<f64>,
}

/// The counts of a node since it started.
#[derive(Clone, Copy, Debug)]
struct Counters {
    at: Instant,
    committed: u64,
    knows_leader: bool,
    commit: Histogram,
}

impl History {
    /// Adds the sample for the time since the last call.
    pub(super) async fn record(&self, replicas: &Replicas) -> Result<(), StopReason> {
        let counters = match replicas {
            Replicas::Lone(node) => Counters::of_node(&node.status().await?),
            Replicas::Hosted(host) => Counters::of_host(&host.status().await?),
        };
        self.0.lock().add(counters);
        Ok(())
    }

    pub(super) fn report(&self) -> HistoryReport {
        HistoryReport {
            samples: self.0.lock().samples.iter().copied().collect(),
            now: now(),
            interval: INTERVAL.as_millis(),
        }
    }
}

impl Counters {
    fn of_node(status: &Status) -> Self {
        let raft = &status.raft;
        let committed = raft.committed.max(raft.heard_commit).get();
        Self {
            at: Instant::now(),
            committed,
            knows_leader: raft.leadership.leader.is_some() && committed > 0,
            commit: status.latencies.commit,
        }
    }

    /// Counts only in the groups that the host leads, so that the rates of all hosts add up to that of the cluster.
    fn of_host(status: &HostStatus) -> Self {
        Self {
            at: Instant::now(),
            committed: status.latencies.commit.count(),
            knows_leader: true,
            commit: status.latencies.commit,
        }
    }
}

impl Samples {
    fn add(&mut self, after: Counters) {
        let Some(before) = self.last.replace(after) else {
            return;
        };
        let entries = after.committed.saturating_sub(before.committed) as f64;
        let seconds = (after.at - before.at).as_secs_f64();
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample {
            at: now(),
            entries_per_second: before.knows_leader.then(|| rounded(entries / seconds)),
            commit_p50: quantile(&before.commit, &after.commit, 0.5),
            commit_p99: quantile(&before.commit, &after.commit, 0.99),
        });
    }
}

/// A quantile of the durations recorded between two snapshots of a histogram, in milliseconds. It
/// is interpolated within its bucket, as Prometheus does, so that both show the same value.
fn quantile(before: &Histogram, after: &Histogram, share: f64) -> Option<f64> {
    let rank = share * after.count().saturating_sub(before.count()) as f64;
    let (mut start, mut below) = (0.0, 0.0);
    for ((end, total), (_, old)) in after.buckets().zip(before.buckets()) {
        let end = end.map_or(start, |end| end.as_secs_f64() * 1e3);
        let total = total.saturating_sub(old) as f64;
        if total > 0.0 && total >= rank {
            let part = (rank - below) / (total - below);
            return Some(rounded(start + (end - start) * part));
        }
        (start, below) = (end, total);
    }
    None
}

/// Three decimals keep the JSON short.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_only_the_commits_of_its_interval() {
        let mut samples = Samples::default();
        let mut counters = Counters {
            at: Instant::now(),
            committed: 0,
            knows_leader: false,
            commit: Histogram::default(),
        };
        samples.add(counters);
        let mut next = |entries, micros| {
            counters.at += INTERVAL;
            counters.committed += entries;
            counters.knows_leader = true;
            (counters.commit).record(Duration::from_micros(micros), entries);
            samples.add(counters);
            let last = samples.samples.back().unwrap();
            (last.entries_per_second, last.commit_p50, last.commit_p99)
        };
        assert_eq!(next(9_000, 50).0, None, "the node has caught up");
        // The bucket reaches from 1.024 to 2.048 ms.
        assert_eq!(next(100, 2_000), (Some(20.0), Some(1.536), Some(2.038)));
        assert_eq!(next(0, 0), (Some(0.0), None, None));
        assert_eq!(next(1, u64::MAX).2, Some(16_777.216), "the last bucket");
        for _ in 0..SAMPLES_MAX {
            next(1, 1);
        }
        assert_eq!(samples.samples.len(), SAMPLES_MAX);
    }
}
