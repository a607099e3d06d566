//! What the figures of a kind count, and how to measure it.

use std::fs::read_to_string;

use raft_admin::failure::{Failure, OrFail as _};
use serde::Serialize;
use tokio::time::Instant;

use crate::usage::{cpu, number};

/// What the figures of a kind count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cost {
    /// The CPU time of all threads, in seconds.
    CpuTime,
    /// In seconds.
    ElapsedTime,
    /// The bytes that were passed to the system's calls for writing files.
    BytesWritten,
}

impl Cost {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::CpuTime => "CPU time",
            Self::ElapsedTime => "elapsed time",
            Self::BytesWritten => "bytes written",
        }
    }

    /// The cost of `work` in this process. Only the elapsed time includes other processes.
    pub(super) async fn of(
        self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<f64, Failure> {
        let ((), cost) = self.with_result(work).await?;
        Ok(cost)
    }

    /// As [`Cost::of`], for work with a result.
    pub(super) async fn with_result<T>(
        self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<(T, f64), Failure> {
        let origin = Instant::now();
        let before = self.so_far(origin)?;
        let result = work.await?;
        Ok((result, self.so_far(origin)? - before))
    }

    fn so_far(self, origin: Instant) -> Result<f64, Failure> {
        match self {
            Self::CpuTime => cpu()
                .map(|time| time.as_secs_f64())
                .ok_or_else(|| Failure::new("this system does not count CPU time")),
            Self::ElapsedTime => Ok(origin.elapsed().as_secs_f64()),
            Self::BytesWritten => {
                let counts = read_to_string(IO).or_fail(|| format!("cannot read {IO}"))?;
                Ok(number(&counts, "wchar") as f64)
            }
        }
    }
}

const IO: &str = "/proc/self/io";
