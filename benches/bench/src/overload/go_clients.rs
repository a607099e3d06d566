//! Peaks of writes to `kv` from Go's `net/http`, which dials and queues as the clients of many users do.
//!
//! The Go program in `benches/peers` takes the place of the load generator. The steps and the figures are those of the other
//! subjects, but each peak gets a new cluster.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use raft_admin::failure::Failure;
use raft_admin::terminal::complain;
use raft_backends::TransportName;
use serde::{Deserialize, Serialize};

use super::cpu_limit::CpuLimit;
use super::figures::{Recovery, StepFigures};
use super::schedule::{self, Step};
use super::timeline::{Outcome, Timeline};
use crate::load::Measured;
use crate::peers::{build_go, output_of};
use crate::service::config::{self, Scheme};
use crate::service::own;
use crate::service::servers::{Plan, Servers};

/// The circumstances of all peaks.
pub(super) struct GoPeaks {
    pub(super) plan: Plan,
    pub(super) cpu_percent: Option<u32>,
    /// The multiple of the capacity before and after a peak.
    pub(super) calm: f64,
    pub(super) seconds: u32,
    pub(super) go: PathBuf,
}

/// A configuration of `net/http`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum GoClient {
    Http2,
    Http1Pool,
    Http1,
    Http2Tls,
}

/// The figures of one peak.
#[derive(Debug, Serialize)]
pub(super) struct Peak {
    pub(super) client: GoClient,
    pub(super) multiple: f64,
    pub(super) capacity_a_second: f64,
    /// The writes that were due in the peak and have succeeded in time, per second, divided by the capacity.
    pub(super) share_of_capacity: f64,
    /// The same without the beginning of the peak, as the other subjects count.
    pub(super) sustained_share_of_capacity: f64,
    pub(super) generator_is_limit: bool,
    /// `None` if the last step ends before the latency is normal.
    pub(super) recovery_seconds: Option<f64>,
    /// The latency of each probe from the beginning of the peak on. `None` if it has failed.
    pub(super) probe_seconds: Vec<Option<f64>>,
}

/// The calls of all steps. `benches/peers/go/steps.go` prints them.
#[derive(Deserialize)]
struct Offered {
    writes: Vec<Ended>,
    probes: Vec<Ended>,
}

#[derive(Deserialize)]
struct Ended {
    due: Duration,
    end: Duration,
    succeeded: bool,
}

const NAME: &str = "Go's client";
/// The closed-loop clients that measure the capacity.
const CLIENTS: &str = "64";

/// Builds the Go program, unless something that the peaks need is missing.
pub(super) fn build() -> Result<PathBuf, Failure> {
    if TransportName::GRPC.provider().is_err() {
        return Err(Failure::new(
            "--go-clients needs HTTP/2: build this program and `kv` with `--features grpc`",
        ));
    }
    build_go()?.ok_or_else(|| Failure::new("--go-clients needs Go: install version 1.25 or later"))
}

impl GoPeaks {
    /// Measures the capacity of a new cluster, and then offers it `multiple` times as much.
    pub(super) fn measure(&self, client: GoClient, multiple: f64) -> Result<Peak, Failure> {
        // Declared first, so that it outlives the servers.
        let mut cpu_limit = CpuLimit::default();
        let mut servers = Servers::start(|own, all, directory| {
            own::command(&self.plan, client.scheme(), own, all, directory)
        })?;
        if let Some(percent) = self.cpu_percent {
            cpu_limit.apply(percent, servers.process_ids())?;
        }

        let peak = self.load(client, multiple, &servers);
        // The end of a server says more than the writes that have failed because of it.
        servers.check_running().and(peak)
    }

    fn load(&self, client: GoClient, multiple: f64, servers: &Servers) -> Result<Peak, Failure> {
        let mut closed_loop = self.command(client, servers);
        closed_loop.args(["--writers", CLIENTS]);
        closed_loop.args(["--millis", &(self.seconds * 500).to_string()]);
        let (measured, _) = output_of::<Measured>(closed_loop, NAME)?;
        let capacity = measured.calls as f64 / measured.took.as_secs_f64();
        complain(format_args!(
            "  a capacity of {capacity:.0} writes per second; the steps take {} s ...",
            4 * self.seconds
        ));

        let steps = schedule::steps(capacity, &[self.calm, multiple], self.seconds);
        let mut open_loop = self.command(client, servers);
        for step in &steps {
            let seconds = step.time.end.saturating_sub(step.time.start).as_secs();
            open_loop.args(["--step", &format!("{}:{seconds}", step.rate())]);
        }
        let (offered, _) = output_of(open_loop, NAME)?;
        Ok(Peak::of(client, capacity, &steps, &offered))
    }

    fn command(&self, client: GoClient, servers: &Servers) -> Command {
        let scheme = match client.scheme() {
            Scheme::Http => "http",
            Scheme::Https => "https",
        };
        let members = servers.members.iter();
        let urls = Vec::from_iter(members.map(|member| format!("{scheme}://{}", member.client)));

        let mut command = Command::new(&self.go);
        command.args(["--peer", "kv", "--urls", &urls.join(",")]);
        command.args(["--payload", &self.plan.value.len().to_string()]);
        command.args(client.arguments());
        command
    }
}

impl GoClient {
    pub(super) const ALL: [Self; 4] = [Self::Http2, Self::Http1Pool, Self::Http1, Self::Http2Tls];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Http2 => "HTTP/2 in plain text",
            Self::Http1Pool => "HTTP/1.1, a pool of 800",
            Self::Http1 => "HTTP/1.1, an unlimited pool",
            Self::Http2Tls => "HTTP/2 over TLS",
        }
    }

    fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Http2 => &["--http2"],
            Self::Http1Pool => &["--pool", "800"],
            Self::Http1 => &[],
            Self::Http2Tls => &["--http2", "--token", config::WRITE_TOKEN],
        }
    }

    fn scheme(self) -> Scheme {
        match self {
            Self::Http2 | Self::Http1Pool | Self::Http1 => Scheme::Http,
            Self::Http2Tls => Scheme::Https,
        }
    }
}

impl Peak {
    fn of(client: GoClient, capacity: f64, steps: &[Step], offered: &Offered) -> Self {
        let mut timeline = Timeline::default();
        for write in &offered.writes {
            let outcome = match write.succeeded {
                true => Outcome::InTime,
                false => Outcome::Failed,
            };
            timeline.record(write.due, write.end, outcome);
        }

        let peak = steps.get(1).expect("the peak follows a calm step");
        let sustained = StepFigures::of(&timeline, peak, capacity, None);
        let slots = timeline.during(&peak.time);
        let in_time: usize = slots.map(|slot| slot.micros_by_due.len()).sum();
        let seconds = peak.time.end.saturating_sub(peak.time.start).as_secs_f64();

        let probe_seconds = offered
            .probes
            .iter()
            .filter(|probe| probe.due >= peak.time.start)
            .map(|probe| {
                let latency = probe.end.saturating_sub(probe.due);
                probe.succeeded.then_some(latency.as_secs_f64())
            });

        Self {
            client,
            multiple: peak.multiple,
            capacity_a_second: capacity,
            share_of_capacity: in_time as f64 / seconds / capacity,
            sustained_share_of_capacity: sustained.share_of_capacity,
            generator_is_limit: sustained.generator_is_limit,
            recovery_seconds: Recovery::of(&timeline, steps).recovery_seconds,
            probe_seconds: probe_seconds.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_counts_the_writes_that_were_due_in_it_and_the_probes_from_its_beginning_on() {
        let steps = schedule::steps(100.0, &[0.5, 4.0], 4);
        let ended = |due: Duration, succeeded| Ended {
            due,
            end: due + Duration::from_millis(1),
            succeeded,
        };

        // The servers fail from the end of the peak's first second until one second after the peak.
        let outage = Duration::from_secs(5)..Duration::from_secs(9);
        let mut writes = Vec::new();
        for step in &steps {
            let due = (0..step.due_before(step.time.end)).map(|number| step.due(number));
            writes.extend(due.map(|due| ended(due, !outage.contains(&due))));
        }
        let probes = [(1, true), (6, false), (10, true)]
            .map(|(second, succeeded)| ended(Duration::from_secs(second), succeeded))
            .into();

        let peak = Peak::of(GoClient::Http1, 100.0, &steps, &Offered { writes, probes });
        let shares = [peak.share_of_capacity, peak.sustained_share_of_capacity];
        assert_eq!(shares.to_vec(), [1.0, 0.0]);
        assert_eq!(peak.recovery_seconds, Some(1.0));
        assert_eq!(peak.probe_seconds, [None, Some(0.001)]);
        assert!(!peak.generator_is_limit);
    }
}
