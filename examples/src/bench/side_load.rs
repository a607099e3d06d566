//! Writes at a fixed rate, whose latency shows how much other work disturbs a group.

use std::fmt;
use std::time::Duration;

use tokio::time::sleep;

use super::cluster::Cluster;
use super::load::{Load, Measured, measure, measure_during};
use super::options::BenchOptions;
use super::writes::Write;
use crate::failure::Failure;

/// The rate and the size of the writes.
#[derive(Clone, Copy)]
pub(super) struct SideLoad {
    load: Load,
    payload: usize,
}

impl SideLoad {
    pub(super) fn of(options: &BenchOptions) -> Self {
        Self {
            load: Load::Rate(options.rate.first().copied().unwrap_or(RATE)),
            payload: options.first_payload(),
        }
    }

    /// Measures the writes while the group does nothing else.
    pub(super) async fn alone(
        self,
        cluster: &Cluster,
        time: Duration,
    ) -> Result<Measured, Failure> {
        let write = Write::at_leader(cluster, self.payload).await?;
        measure(write, self.load, time).await.map_err(Failure::new)
    }

    /// Measures the writes that begin during `work`, and returns its result, too.
    pub(super) async fn during<T>(
        self,
        cluster: &Cluster,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<(Measured, T), Failure> {
        let write = Write::at_leader(cluster, self.payload).await?;
        let work = async { tokio::join!(work, sleep(WORK_MIN)).0 };
        let measured = measure_during(write, self.load, WARM_UP, work).await;
        let (measured, done) = measured.map_err(Failure::new)?;
        Ok((measured, done?))
    }
}

impl fmt::Display for SideLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.load.fmt(f)
    }
}

/// Writes each second, if the options say nothing: far below the capacity of every store.
const RATE: u32 = 2000;
const WARM_UP: Duration = Duration::from_millis(500);
/// Shorter work counts as this long, so that some writes begin meanwhile.
const WORK_MIN: Duration = Duration::from_millis(50);
