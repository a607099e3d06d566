//! Finds gaps in the tests. It runs ever slower tests with each [sampled mutant](super::sample)
//! until one fails. A mutant that survives all of them is either listed as harmless, or lacks a
//! test.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::io::{BufRead, BufReader};
use std::num::NonZero;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use super::copy::{Copy, workspace};
use super::mutation::Mutation;
use super::outcome::Ended;
use super::sample::{draw, lasting_name};

/// The mutants that change no behaviour that is promised, each with the reason.
const HARMLESS: &str = include_str!("../../harmless-mutants.txt");

const COUNT_DEFAULT: usize = 100;

/// Some tests of one program.
struct Stage {
    name: &'static str,
    package: &'static str,
    program: &'static str,
    filters: &'static [&'static str],
    /// The stage is run for mutants whose file begins with this.
    covers: &'static str,
}

const STAGES: [Stage; 7] = [
    Stage {
        name: "scenarios",
        package: "raft-sim",
        program: "raft_sim",
        filters: &["scenario::recorded::"],
        covers: "raft-core/src/consensus",
    },
    Stage {
        name: "unit tests",
        package: "raft-core",
        program: "raft_core",
        filters: &["consensus::", "host::"],
        covers: "raft-core",
    },
    Stage {
        name: "seeds",
        package: "raft-sim",
        program: "it",
        filters: &["no_seed_breaks_a_promise"],
        covers: "raft-core",
    },
    Stage {
        name: "tests of hosts",
        package: "raft-core",
        program: "it",
        filters: &["host::"],
        covers: "raft-core",
    },
    Stage {
        name: "seeds of the verdict",
        package: "internal/cluster",
        program: "raft_cluster",
        filters: &["health::", "simulation::"],
        covers: "",
    },
    Stage {
        name: "tests of nodes",
        package: "raft-core",
        program: "it",
        filters: &["node::"],
        covers: "raft-core",
    },
    Stage {
        name: "tests of the admin API",
        package: "raft-admin",
        program: "it",
        filters: &[
            "host_health::",
            "host_space::",
            "host_deletions::",
            "host_api::",
            "monitoring::",
            "online::",
            "verification::",
        ],
        covers: "",
    },
];

/// The seeds of each test of the stage `seeds`.
const SEEDS: &str = "0..100";

struct Sieve {
    copy: Copy,
    /// For each stage, the time after which a mutant counts as hanging.
    timeouts: Vec<Duration>,
}

impl Sieve {
    /// Checks that every stage passes without a mutant.
    #[expect(clippy::disallowed_methods, reason = "a mutant may hang in real time")]
    fn new(copy: Copy) -> Self {
        let mut timeouts = Vec::new();
        for stage in &STAGES {
            let began = Instant::now();
            let failure = first_failure(stage.command(&copy), Duration::from_secs(1800));
            assert_eq!(failure, Ok(None), "{} without a mutant", stage.name);
            println!(
                "{}: passed in {:.0?} without a mutant",
                stage.name,
                began.elapsed()
            );
            timeouts.push(began.elapsed() * 6 + Duration::from_secs(20));
        }
        Self { copy, timeouts }
    }

    /// The name of the stage that catches the mutant, and its failure.
    fn catch(&self, mutant: &Mutation) -> Option<(&'static str, String)> {
        let stages = STAGES.iter().zip(&self.timeouts);
        let mut stages = stages.filter(|(stage, _)| mutant.name.starts_with(stage.covers));
        stages.find_map(|(stage, timeout)| {
            let mut command = stage.command(&self.copy);
            command.env("PLANTED_FAULT", &mutant.name);

            let failure = first_failure(command, *timeout).unwrap_or_else(|problem| {
                println!("{}: {}: {problem}", mutant.name, stage.name);
                None
            });
            Some((stage.name, failure?))
        })
    }
}

impl Stage {
    fn command(&self, copy: &Copy) -> Command {
        let mut command = copy.test(self.package, self.program);
        command.current_dir(workspace().join(self.package));
        command.args(self.filters).env("SIM_SEEDS", SEEDS);
        command
    }
}

/// Runs a test program, and ends it as soon as one test has failed. The error describes an end that the program has not explained.
fn first_failure(mut command: Command, timeout: Duration) -> Result<Option<String>, String> {
    let errors = NamedTempFile::new().expect("a temporary file can be made");
    command.stdout(Stdio::piped());
    command.stderr(errors.reopen().expect("it exists"));
    let mut child = command.spawn().expect("a test can be started");
    let output = BufReader::new(child.stdout.take().expect("it is a pipe"));
    let (report, reported) = mpsc::channel();
    let reader = thread::Builder::new().spawn(move || {
        let mut lines = output.lines().map_while(Result::ok);
        report.send(lines.find(|line| line.ends_with("FAILED") || line == "running 0 tests"))
    });
    reader.expect("a thread can be started");
    let failure = reported
        .recv_timeout(timeout)
        .unwrap_or_else(|_| Some("timeout".to_owned()));
    if failure.is_some() {
        child.kill().expect("a child can be killed");
    }
    let status = child.wait().expect("a child can be awaited");
    if failure.is_some() || status.success() {
        return Ok(failure);
    }

    let output = fs::read(errors.path()).expect("it exists");
    let output = String::from_utf8_lossy(&output).into_owned();
    Ok(Some(Ended { status, output }.reason()?.to_owned()))
}

fn is_harmless(mutant: &Mutation) -> bool {
    let name = lasting_name(mutant);
    let (_, mutated) = mutant.edits[0].lines.last().expect("a mutant adds a line");
    let exact = format!("{name}: {}", mutated.trim());
    HARMLESS.lines().any(|line| line == name || line == exact)
}

#[cfg(unix)]
#[test]
fn a_stage_catches_a_mutant_by_a_failed_test_and_not_by_an_unexplained_exit() {
    let stage = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        first_failure(command, Duration::from_secs(600))
    };

    assert_eq!(stage("echo 'test a ... ok'"), Ok(None));
    let failure = stage("echo 'test a ... FAILED'; exit 101");
    assert_eq!(failure, Ok(Some("test a ... FAILED".to_owned())));

    let problem = stage("exit 137").unwrap_err();
    assert!(problem.contains("without a reason"), "{problem}");
}

#[test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
fn every_sampled_mutant_is_caught_or_harmless() {
    let seed = env::var("MUTANT_SEED").map_or(0, |it| it.parse().expect("MUTANT_SEED is a number"));
    let count = env::var("MUTANT_COUNT").map_or(COUNT_DEFAULT, |it| {
        it.parse().expect("MUTANT_COUNT is a number")
    });
    let mutants = draw(seed, count);
    assert!(mutants.len() * 2 > count, "most mutants do not compile");
    let sieve = Sieve::new(Copy::build(&mutants));
    let next = AtomicUsize::new(0);
    let mut counts = BTreeMap::<&str, usize>::new();
    let mut survivors = Vec::new();
    thread::scope(|scope| {
        let (report, reports) = mpsc::channel();
        let work = |report: mpsc::Sender<_>| {
            while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                // A harmless mutant would pass every stage, which takes minutes.
                let result = match is_harmless(mutant) {
                    true => Some(("harmless", String::new())),
                    false => sieve.catch(mutant),
                };
                report
                    .send((mutant, result))
                    .expect("the test waits for all");
            }
        };
        for report in vec![report; thread::available_parallelism().map_or(1, NonZero::get)] {
            scope.spawn(move || work(report));
        }
        for (number, (mutant, result)) in (1..).zip(reports) {
            let (result, failure) = result.unwrap_or_else(|| {
                survivors.push(mutant.name.as_str());
                ("SURVIVED", String::new())
            });
            *counts.entry(result).or_default() += 1;
            println!(
                "{number} of {}: {}: {result} {failure}",
                mutants.len(),
                mutant.name
            );
        }
    });
    for (result, count) in counts {
        println!("{count:5}  {result}");
    }
    assert!(
        survivors.is_empty(),
        "no test notices:\n{}",
        survivors.join("\n")
    );
}
