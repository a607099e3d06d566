//! Many groups on three hosts, beside dragonboat.
//!
//! Each run has a process of its own, because memory that an earlier run has freed would hide that of the next.

mod hosts;
mod recovery;

use std::path::PathBuf;
use std::process::Command;

use clap::{Args, Parser as _, value_parser};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{complain, say, thousands};
use raft_core::units::HumanDuration;
use serde::{Deserialize, Serialize};

use self::hosts::{HOSTS, Plan, measure_here};
use super::load::{Load, Measured};
use super::options::BenchOptions;
use super::peers::{Peers, figures_of};
use super::report::{OURS, Report, Subject};
use super::setting::Setting;

/// Measures many groups on three hosts in one process, each host with one write-ahead log, over TCP.
#[derive(Clone, Debug, Args)]
pub struct GroupsOptions {
    /// The number of groups. Each has a replica on every host.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    groups: u32,
    /// The number of closed-loop writers. Each write goes to the next group.
    #[arg(long, default_value_t = 1024, value_parser = value_parser!(u16).range(1..))]
    writers: u16,
    /// The payload size of each write, in bytes.
    #[arg(long, default_value_t = 256)]
    payload: usize,
    /// The election timeout. The heartbeat interval is a fifth of it.
    #[arg(long, default_value = "1s")]
    election_timeout: HumanDuration,
    /// The seconds to measure idle groups, and then writes. 0 is a smoke test.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(0..=600))]
    seconds: u64,
    /// How many runs each figure has.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..=100))]
    runs: u16,
    /// Also measure dragonboat, in turn with this library, if Go is installed. The first run downloads and builds it.
    #[arg(long)]
    peers: bool,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
    /// Make one run in this empty directory, for the benchmark that has started this process.
    #[arg(long, hide = true)]
    directory: Option<PathBuf>,
}

/// The figures of one run. `benches/peers/go/groups.go` prints the same.
#[derive(Debug, Deserialize, Serialize)]
struct Run {
    writes: Measured,
    /// In the order of [`FACTS`].
    facts: [f64; FACTS.len()],
    /// In the order of [`OWN_FACTS`]. The peer has none.
    own_facts: Option<[f64; OWN_FACTS.len()]>,
}

const FACTS: [(&str, &str); 6] = [
    ("time to create and elect", "s"),
    ("memory of a replica", "KiB"),
    ("threads of a replica", ""),
    ("descriptors of a replica", ""),
    ("share of one core of an idle host", "%"),
    ("loss of a host until all groups are led", "s"),
];
const OWN_FACTS: [(&str, &str); 3] = [
    ("restart of a host until it knows all leaders", "s"),
    ("p99 of light writes beside an overloaded group", "times"),
    ("offline recovery of all groups", "s"),
];
const PEER: &str = "dragonboat";

impl GroupsOptions {
    /// The options that the report shows.
    pub(super) fn general(&self) -> BenchOptions {
        BenchOptions {
            seconds: self.seconds,
            json: self.json,
            ..BenchOptions::parse_from(["bench"])
        }
    }

    /// If this process was started for one run: makes it, prints its figures and exits.
    pub(super) async fn serve_one_run(&self) -> Result<(), Failure> {
        let Some(directory) = &self.directory else {
            return Ok(());
        };
        let plan = Plan {
            groups: self.groups,
            writers: self.writers,
            payload: self.payload,
            election_timeout: self.election_timeout.0,
            time: self.general().time(),
        };
        let (writes, facts, own_facts) = measure_here(&plan, directory).await?;
        let own_facts = Some(own_facts);
        let json = serde_json::to_string(&Run {
            writes,
            facts,
            own_facts,
        });
        say(format_args!("{}", json.or_fail(|| "the figures".into())?));
        // To drain the hosts would take time, and the caller removes the data.
        std::process::exit(0)
    }

    /// Measures every library in each run, so that a noisy minute meets all of them.
    pub(super) fn measure(&self, report: &mut Report) -> Result<(), Failure> {
        if !cfg!(target_os = "linux") {
            let advice = "cannot count memory, threads and descriptors on this system: run this benchmark on Linux";
            return Err(Failure::new(advice));
        }

        let subject = Subject {
            calls: "writes",
            kind: format!("{} groups", thousands(self.groups.into())),
            setting: Setting::Wal,
            nodes: HOSTS,
            payload: self.payload,
            processes: false,
            load: Load::Callers(self.writers),
        };
        let peers = Peers::build(self.peers.then_some(subject.clone()).as_slice())?;

        let mut facts = [(OURS, Vec::new()), (PEER, Vec::new())];
        let mut own_facts = Vec::new();
        for run in 1..=self.runs {
            for (library, facts) in &mut facts {
                let Some(command) = self.command(library, &peers)? else {
                    continue;
                };
                let about = format!("{}, {library}", subject.kind);
                complain(format_args!("{about}: run {run} of {} ...", self.runs));
                let measured = self.run(command, library).map(|run| {
                    report.add(&subject, library, run.writes);
                    facts.push(run.facts);
                    own_facts.extend(run.own_facts);
                });
                report.note(&about, measured);
            }
        }

        for (library, facts) in facts.iter().filter(|(_, facts)| !facts.is_empty()) {
            let about = format!("{}, {library}", subject.kind);
            report.add_facts(&about, subject.setting, FACTS, facts);
            if *library == OURS {
                report.add_facts(&about, subject.setting, OWN_FACTS, &own_facts);
            }
        }
        Ok(())
    }

    /// The program that measures this library, with the arguments that only it has. `None` if it was not built.
    fn command(&self, library: &str, peers: &Peers) -> Result<Option<Command>, Failure> {
        if library == PEER {
            let millis = self.general().time().as_millis().to_string();
            return Ok(peers.go().map(|program| {
                let mut command = Command::new(program);
                command.args(["--peer", PEER, "--durable", "--millis", &millis]);
                command
            }));
        }
        let this = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
        let mut command = Command::new(this);
        command.args(["groups", "--seconds", &self.seconds.to_string()]);
        Ok(Some(command))
    }

    fn run(&self, mut command: Command, library: &str) -> Result<Run, Failure> {
        let directory = tempfile::tempdir().or_fail(|| "no temporary directory".into())?;
        let timeout = format!("{}ms", self.election_timeout.0.as_millis());
        command.args(["--groups", &self.groups.to_string()]);
        command.args(["--writers", &self.writers.to_string()]);
        command.args(["--payload", &self.payload.to_string()]);
        command.args(["--election-timeout", &timeout]);
        command.arg("--directory").arg(directory.path());
        figures_of(command, library, |run: &mut Run| &mut run.writes)
    }
}
