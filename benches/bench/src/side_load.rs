//! Writes at a fixed rate, whose latency shows how much other work disturbs a group.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use raft_admin::failure::Failure;
use tokio::time::{Instant, sleep_until};

use super::cluster::Cluster;
use super::load::{Load, Measured, Operation, measure, measure_during};
use super::options::BenchOptions;
use super::writes::Write;

/// The rate and the size of the writes.
#[derive(Clone, Copy)]
pub(super) struct SideLoad {
    load: Load,
    payload: usize,
    /// The time of a run.
    time: Duration,
}

impl SideLoad {
    pub(super) fn of(options: &BenchOptions) -> Self {
        Self {
            load: Load::Rate(options.rate.first().copied().unwrap_or(RATE)),
            payload: options.first_payload(),
            time: options.time(),
        }
    }

    /// One write of this size at the leader.
    pub(super) async fn write(self, cluster: &Cluster) -> Result<Write, Failure> {
        Write::at_leader(cluster, self.payload).await
    }

    /// Measures the writes while the group does nothing else.
    pub(super) async fn alone(self, write: impl Operation) -> Result<Measured, Failure> {
        measure(write, self.load, self.time)
            .await
            .map_err(Failure::new)
    }

    /// The bytes of one write.
    pub(super) fn payload(self) -> Bytes {
        Bytes::from(vec![0x5a; self.payload])
    }

    /// Measures the writes that begin during `work`, and the time of the work.
    pub(super) async fn beside(
        self,
        write: impl Operation,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(Measured, Duration), Failure> {
        let time_min = self.time.min(MEASURED_MIN);
        let timed = async {
            let begun = Instant::now();
            let took = work.await.map(|()| begun.elapsed());
            sleep_until(begun + time_min).await;
            took
        };
        let measured = measure_during(write, self.load, time_min / 2, timed).await;
        let (measured, took) = measured.map_err(Failure::new)?;
        Ok((measured, took?))
    }
}

impl fmt::Display for SideLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.load.fmt(f)
    }
}

/// Writes each second, if the options say nothing: far below the capacity of every store.
const RATE: u32 = 2000;
/// The writes are measured for at least this long, except in a smoke test, so that there are enough for a p99.
const MEASURED_MIN: Duration = Duration::from_secs(1);
