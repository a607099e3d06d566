//! Servers under more load than they can serve, from clients that keep arriving and give up.
//!
//! A [`cluster`] gets the writes of a [`schedule`] from the [`generator`], through a [`client`]. Their outcomes form a
//! [`timeline`], from which the [`figures`] follow.

mod client;
mod cluster;
mod cpu_limit;
mod figures;
mod generator;
mod go_clients;
mod go_table;
mod page;
mod pools;
mod report;
mod run;
mod schedule;
mod server;
mod subject;
mod timeline;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum as _, value_parser};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{complain, say};
use raft_core::units::HumanDuration;

use self::cluster::{Cluster, Setup};
use self::cpu_limit::CpuLimit;
use self::go_clients::{GoClient, GoPeaks};
use self::report::Report;
use self::subject::Subject;
use crate::service::servers::Plan;

/// Offers three processes more writes than they can serve, from clients that give up after 2 s.
#[derive(Clone, Debug, Args)]
pub struct OverloadOptions {
    /// The servers to measure. Default: all that this build can run, and whose programs exist.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Subject>,
    /// The rate of each step, as a multiple of the capacity. The first must be below 1: it shows the normal latency, and
    /// is repeated at the end.
    #[arg(long, value_delimiter = ',', default_values_t = [0.5, 1.0, 2.0, 4.0, 10.0], value_parser = multiple)]
    multiples: Vec<f64>,
    /// The seconds of each step. The last one takes twice as long. Fewer than 4 are a smoke test.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u32).range(1..=120))]
    seconds: u32,
    /// The time that the slow machine takes for a command.
    #[arg(long, default_value = "5ms")]
    apply_time: HumanDuration,
    /// The time for which a busy handler blocks its thread.
    #[arg(long, default_value = "10ms")]
    handler_time: HumanDuration,
    /// Give each server at most this percentage of a core, so that the load generator is not the bottleneck. Needs root.
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u32).range(5..=10_000))]
    cpu_percent: Option<u32>,
    /// Speak HTTP/1.1 also with servers that have HTTP/2, except with etcd.
    #[arg(long)]
    http1: bool,
    /// Instead, offer `kv` peaks from four configurations of Go's `net/http`. Each of the `--multiples` after the first is a
    /// peak of its own, on a new cluster. Needs Go, and the feature `grpc`.
    #[arg(long, conflicts_with_all = ["only", "http1", "html"])]
    go_clients: bool,
    /// How many runs each peak of `--go-clients` has.
    #[arg(long, default_value_t = 3, requires = "go_clients", value_parser = value_parser!(u16).range(1..=100))]
    runs: u16,
    /// Run the slow machine and `kv` on one port, with the transport `grpc`. They need the feature of that name.
    #[arg(long)]
    one_port: bool,
    /// The directory with the program `kv`, such as that of a release. Default: that of this program.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// The program of etcd, version 3.4 or later.
    #[arg(long, default_value = "etcd", value_name = "PROGRAM")]
    etcd: PathBuf,
    /// The election timeout of all servers. Default: that of each server.
    #[arg(long)]
    election_timeout: Option<HumanDuration>,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
    /// Also write a page with charts over time to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Be a server of the subject in `--only` with this configuration, for the benchmark that has started this process.
    #[arg(long, hide = true, requires = "only")]
    serve: Option<PathBuf>,
}

const VALUE_BYTES: usize = 256;
const MULTIPLE_MAX: f64 = 100.0;

impl OverloadOptions {
    /// `None` unless this process is one of the servers.
    pub(super) fn serve(&self) -> Option<ExitCode> {
        let config = self.serve.as_ref()?;
        let subject = *self.only.first()?;
        Some(server::serve(
            subject,
            config,
            self.apply_time.0,
            self.handler_time.0,
        ))
    }

    /// Measures the subjects in turn, and prints the report. The failure of one subject does not stop the others.
    pub(super) async fn measure(&self) -> Result<(), Failure> {
        if !cfg!(target_os = "linux") {
            return Err(Failure::new(
                "cannot read the memory of other processes on this system: run this benchmark on Linux",
            ));
        }
        if self.multiples.first().is_none_or(|first| *first >= 1.0) {
            return Err(Failure::new(
                "the first step must show the normal latency: begin --multiples with a number below 1, as in 0.5,10",
            ));
        }

        let mut report = Report::begin(self.seconds);
        if self.go_clients {
            self.measure_go_clients(&mut report)?;
            return self.publish(&report);
        }

        for setup in self.setups()? {
            if let Err(failure) = Box::pin(self.measure_one(&setup, &mut report)).await {
                report.note(setup.subject.name(), &failure);
            }
        }
        self.publish(&report)
    }

    /// Measures every peak in each run, so that a noisy minute meets all of them.
    fn measure_go_clients(&self, report: &mut Report) -> Result<(), Failure> {
        let (calm, multiples) = match self.multiples.as_slice() {
            [calm, multiples @ ..] if !multiples.is_empty() => (*calm, multiples),
            _ => {
                let advice = "--go-clients needs a peak: add one to --multiples, as in 0.5,4";
                return Err(Failure::new(advice));
            }
        };
        let kv = Subject::Kv.program(self.programs.as_deref(), &self.etcd)?;
        let peaks = GoPeaks {
            plan: self.setup(Subject::Kv, kv).plan,
            cpu_percent: self.cpu_percent,
            calm,
            seconds: self.seconds,
            go: go_clients::build()?,
        };

        for run in 1..=self.runs {
            for client in GoClient::ALL {
                for &multiple in multiples {
                    let about = format!("{}, at {multiple} times", client.title());
                    complain(format_args!("{about}: run {run} of {} ...", self.runs));
                    match peaks.measure(client, multiple) {
                        Ok(peak) => report.go_peaks.push(peak),
                        Err(failure) => report.note(&about, &failure),
                    }
                }
            }
        }
        Ok(())
    }

    /// A subject that cannot run is an error only if `--only` names it.
    fn setups(&self) -> Result<Vec<Setup>, Failure> {
        let mut setups = Vec::new();
        for &subject in Subject::value_variants() {
            let is_named = self.only.contains(&subject);
            if !is_named && !self.only.is_empty() {
                continue;
            }

            match subject.program(self.programs.as_deref(), &self.etcd) {
                Ok(program) => setups.push(self.setup(subject, program)),
                Err(failure) if is_named => return Err(failure),
                Err(failure) => complain(format_args!("skipping {}: {failure}", subject.name())),
            }
        }
        Ok(setups)
    }

    fn setup(&self, subject: Subject, program: PathBuf) -> Setup {
        let election_timeout = self
            .election_timeout
            .map_or(subject.election_timeout(), |timeout| timeout.0);
        let has_one_port = match subject {
            Subject::BusyOnePort => true,
            Subject::BusyTwoPorts | Subject::Etcd => false,
            Subject::Slow | Subject::SlowHosted | Subject::Kv => self.one_port,
        };

        Setup {
            subject,
            plan: Plan {
                program,
                election_timeout,
                has_one_port,
                value: "v".repeat(VALUE_BYTES),
            },
            apply_time: self.apply_time,
            handler_time: self.handler_time,
            is_http1: self.http1,
        }
    }

    async fn measure_one(&self, setup: &Setup, report: &mut Report) -> Result<(), Failure> {
        complain(format_args!("{}: starting ...", setup.subject.name()));
        // Declared first, so that it outlives the servers.
        let mut cpu_limit = CpuLimit::default();
        let mut cluster = Cluster::start(setup).await?;
        if let Some(percent) = self.cpu_percent {
            cpu_limit.apply(percent, cluster.servers.process_ids())?;
        }

        let capacity_of_kv = report.of(Subject::Kv).map(|kv| kv.capacity_a_second);
        let base_rate = capacity_of_kv.filter(|_| setup.subject == Subject::Etcd);
        let measured =
            run::measure(setup, &cluster, &self.multiples, self.seconds, base_rate).await;
        let added = measured.map(|run| report.add(run));

        // The end of a server says more than the writes that have failed because of it.
        cluster.servers.check_running().and(added)
    }

    fn publish(&self, report: &Report) -> Result<(), Failure> {
        let text = if self.json {
            serde_json::to_string_pretty(report).or_fail(|| "cannot write JSON".into())?
        } else {
            report.to_string()
        };
        say(format_args!("{text}"));

        if let Some(path) = &self.html {
            std::fs::write(path, page::page(report))
                .or_fail(|| format!("cannot write {}", path.display()))?;
        }
        match report.failures.len() {
            0 => Ok(()),
            failed => Err(Failure::new(format!("{failed} measurements failed"))),
        }
    }
}

fn multiple(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|multiple| *multiple > 0.0 && *multiple <= MULTIPLE_MAX)
        .ok_or_else(|| format!("expected a number above 0, and at most {MULTIPLE_MAX}"))
}
