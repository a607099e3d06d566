//! Other Raft libraries. Programs of their own measure them, so that only a comparison downloads and compiles them.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;
use serde::de::DeserializeOwned;

use super::load::{Load, Measured};
use super::report::Subject;
use super::rows::Row;
use super::setting::Setting;
use super::usage::Usage;

/// The programs that measure the peers, as far as they were built.
#[derive(Default)]
pub(super) struct Peers {
    rust: Option<PathBuf>,
    go: Option<PathBuf>,
}

/// openraft has no store and no transport of its own, so it is measured only where none is needed.
const RUST_PEERS: [&str; 2] = ["openraft-0.9", "openraft-0.10"];
/// The second has the settings and the threads of openraft's own benchmark.
const BATCH_PEERS: [&str; 2] = ["openraft-0.10", "openraft-0.10-own-setup"];
/// These are measured on their own TCP transports.
const GO_PEERS: [&str; 2] = ["hashicorp-raft", "dragonboat"];

fn suits_rust(subject: &Subject) -> bool {
    !subject.setting.has_network()
}

fn suits_go(subject: &Subject) -> bool {
    let is_closed_loop = matches!(subject.load, Load::Callers(_));
    matches!(subject.setting, Setting::Tcp | Setting::Wal) && is_closed_loop
}

impl Peers {
    /// Builds the programs that `subjects` need, which downloads the peers the first time.
    pub(super) fn build(subjects: &[Subject]) -> Result<Self, Failure> {
        let mut peers = Self::default();
        if subjects.iter().any(suits_rust) {
            let (profile, folder) = match cfg!(debug_assertions) {
                true => ("dev", "debug"),
                false => ("release", "release"),
            };
            let target = target()?;
            let mut cargo = Command::new("cargo");
            cargo.args(["build", "--quiet", "--locked", "--profile", profile]);
            compile(cargo.arg("--target-dir").arg(&target), &sources())?;
            peers.rust = Some(target.join(folder).join("raft-bench-peers"));
        }

        if subjects.iter().any(suits_go) {
            peers.go = build_go()?;
            if peers.go.is_none() {
                complain(format_args!(
                    "skipping hashicorp/raft and dragonboat: install Go to measure them"
                ));
            }
        }

        Ok(peers)
    }

    /// The program that measures the Go libraries.
    pub(super) fn go(&self) -> Option<&Path> {
        self.go.as_deref()
    }

    /// Measures one run of each peer that can be measured under these circumstances.
    pub(super) fn measure(
        &self,
        subject: &Subject,
        row: Row,
        time: Duration,
    ) -> Vec<(&'static str, Result<Measured, Failure>)> {
        let rust = self.rust.as_ref().filter(|_| suits_rust(subject));
        let go = self.go.as_ref().filter(|_| suits_go(subject));
        let (program, peers) = match (rust, go, row) {
            (Some(rust), _, Row::Batch(_)) => (rust, BATCH_PEERS),
            (Some(rust), _, _) if row.is_compared() => (rust, RUST_PEERS),
            (_, Some(go), _) if row.is_compared() => (go, GO_PEERS),
            _ => return Vec::new(),
        };
        peers
            .map(|peer| (peer, measure(program, peer, subject, row, time)))
            .into()
    }
}

/// Builds the Go program, which downloads its libraries the first time. `None` if Go is not installed.
pub(super) fn build_go() -> Result<Option<PathBuf>, Failure> {
    if Command::new("go").arg("version").output().is_err() {
        return Ok(None);
    }

    let program = target()?.join("go-peers");
    let mut go = Command::new("go");
    go.args(["build", "-buildvcs=false", "-tags", "hashicorpmetrics"]);
    compile(go.arg("-o").arg(&program), &sources().join("go"))?;
    Ok(Some(program))
}

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers")
}

/// `target/release/bench` gives `target/peers`, wherever the target directory is.
fn target() -> Result<PathBuf, Failure> {
    let this = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
    let target = this.ancestors().nth(2).unwrap_or(Path::new("target"));
    Ok(target.join("peers"))
}

fn compile(command: &mut Command, sources: &Path) -> Result<(), Failure> {
    complain(format_args!("building {} ...", sources.display()));
    let cannot = || format!("cannot build the peers in {}", sources.display());
    match command.current_dir(sources).status().or_fail(cannot)? {
        status if status.success() => Ok(()),
        status => Err(Failure::new(format!("{}: {status}", cannot()))),
    }
}

fn measure(
    program: &Path,
    peer: &str,
    subject: &Subject,
    row: Row,
    time: Duration,
) -> Result<Measured, Failure> {
    let cannot = || format!("cannot run {}", program.display());
    let directory = tempfile::tempdir().or_fail(cannot)?;
    let mut command = Command::new(program);
    command.args(["--peer", peer, "--nodes", &subject.nodes.to_string()]);
    command.args(["--payload", &subject.payload.to_string()]);
    command.args(["--millis", &time.as_millis().to_string()]);
    if let (Load::Callers(writers), true) = (subject.load, suits_go(subject)) {
        command.args(["--writers", &writers.to_string()]);
        command.args(subject.setting.is_durable().then_some("--durable"));
        command.args(subject.processes.then_some("--processes"));
        command.arg("--directory").arg(directory.path());
    } else {
        command.args([
            "--load",
            &serde_json::to_string(&subject.load).or_fail(cannot)?,
        ]);
        command.args((subject.setting == Setting::MemoryTwoThreads).then_some("--two-threads"));
    }
    if let Row::Batch(commands) = row {
        command.args(["--batch", &commands.to_string()]);
    }
    figures_of(command, peer, |measured| measured)
}

/// Runs a program that measures `library`, and parses its last line. `calls` finds the measurement of the calls there.
pub(super) fn figures_of<T: DeserializeOwned>(
    command: Command,
    library: &str,
    calls: impl FnOnce(&mut T) -> &mut Measured,
) -> Result<T, Failure> {
    let (mut figures, machine) = output_of(command, library)?;
    if let Some(machine) = machine {
        let measured = calls(&mut figures);
        measured.usage = machine.with(measured.usage);
    }
    Ok(figures)
}

/// Runs a program that measures `library`. Returns its last line, and the costs of the machine if it has marked a
/// measurement.
pub(super) fn output_of<T: DeserializeOwned>(
    mut command: Command,
    library: &str,
) -> Result<(T, Option<Usage>), Failure> {
    let program = PathBuf::from(command.get_program());
    let cannot = || format!("cannot run {}", program.display());
    let mut child = command.stdout(Stdio::piped()).spawn().or_fail(cannot)?;

    // The Go program counts only the costs of its processes, and says when to sample those of the whole machine.
    let (mut begin, mut machine, mut json) = (Usage::default(), None, String::new());
    let output = child.stdout.take().map(BufReader::new);
    for line in output
        .into_iter()
        .flat_map(|it| it.lines().map_while(Result::ok))
    {
        match line.as_str() {
            "begin" => begin = Usage::now(),
            "end" => machine = Some(Usage::now().since(begin)),
            _ => json = line,
        }
    }

    let status = child.wait().or_fail(cannot)?;
    if !status.success() {
        return Err(Failure::new(format!("{library} failed: {status}")));
    }

    let figures = serde_json::from_str::<T>(&json);
    let figures = figures.or_fail(|| format!("cannot parse the figures of {library}"))?;
    Ok((figures, machine))
}
