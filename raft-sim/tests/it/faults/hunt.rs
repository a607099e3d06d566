//! Runs the tests of the copy with each mutation. The tests that a mutation names must fail with
//! it, and pass without it.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::num::NonZero;
use std::ops::Range;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::NamedTempFile;

use super::copy::Copy;
use super::mutation::{Finder, Mutation};
use super::outcome::Ended;

/// A test that runs for this long hangs, and has not found its mutation. The longest takes about
/// 15 minutes on a fast, idle core, and several times that on a slow or busy one.
const TEST_TIMEOUT: Duration = Duration::from_secs(2 * 60 * 60);

/// The variable that names the active mutation.
const PLANTED: &str = "PLANTED_FAULT";

/// The result of a finder without any mutation. Many mutations share a finder, which then runs
/// once.
type Baseline = OnceLock<Result<(), String>>;

/// Tries every mutation. Returns those that were not found, each with the test that should have
/// failed.
pub(crate) fn hunt(copy: &Copy, mutations: &[&Mutation]) -> Vec<String> {
    let tasks = mutations.iter().flat_map(|mutation| {
        let finders = mutation.finders.iter();
        finders.map(|finder| (mutation.name.as_str(), finder))
    });
    let mut tasks: Vec<(&str, &Finder)> = tasks.collect();
    // The longest tests come first, so that nobody waits for them at the end.
    tasks.sort_by_key(|(_, finder)| match finder {
        Finder::Seeds(count) | Finder::HostSeeds(count) | Finder::DurableHostSeeds(count) => {
            u64::MAX - count
        }
        _ => u64::MAX,
    });
    let baselines: BTreeMap<&Finder, Baseline> = tasks
        .iter()
        .map(|(_, finder)| (*finder, Baseline::new()))
        .collect();

    let next = AtomicUsize::new(0);
    let survivors = Mutex::new(Vec::new());
    let work = || {
        while let Some((name, finder)) = tasks.get(next.fetch_add(1, Ordering::Relaxed)) {
            match try_one(copy, name, finder, &baselines[finder]) {
                Ok(reason) => println!("{name}: {reason}"),
                Err(problem) => {
                    println!("{name}: NOT FOUND: {problem}");
                    let mut survivors = survivors.lock();
                    survivors.push(format!("{name}: {problem}"));
                }
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(work);
        }
    });
    survivors.into_inner()
}

/// Tries one mutation. Returns what the test noticed, or why the mutation does not count as found.
fn try_one(
    copy: &Copy,
    name: &str,
    finder: &Finder,
    baseline: &Baseline,
) -> Result<String, String> {
    // The few seeds of the gate find most mutations, and all seeds of one test take minutes.
    if let Finder::Cluster(filter) = finder {
        let mutated = ended(cluster(copy, filter).env(PLANTED, name), TEST_TIMEOUT)?;
        if !mutated.status.success() {
            return mutated
                .finding(|_| ended(&mut cluster(copy, filter), TEST_TIMEOUT)?.passed())
                .map_err(|problem| format!("{finder:?}: {problem}"));
        }
    }

    // A test that always fails proves nothing.
    let without_mutation = |seed| match (finder, seed) {
        (Finder::Seeds(_) | Finder::HostSeeds(_) | Finder::DurableHostSeeds(_), Some(seed)) => {
            ended(&mut seeds(copy, finder, seed..seed + 1), TEST_TIMEOUT)?.passed()
        }
        (Finder::Cluster(filter), Some(seed)) => {
            let mut command = cluster(copy, filter);
            command.env("RAFT_LONG", "1");
            command.env("HEALTH_SEEDS", format!("{seed}..{}", seed + 1));
            ended(&mut command, TEST_TIMEOUT)?.passed()
        }
        _ => baseline
            .get_or_init(|| run(copy, finder, None)?.passed())
            .clone(),
    };

    run(copy, finder, Some(name))?
        .finding(without_mutation)
        .map_err(|problem| format!("{finder:?}: {problem}"))
}

fn run(copy: &Copy, finder: &Finder, mutation: Option<&str>) -> Result<Ended, String> {
    let mut command = match finder {
        Finder::Seeds(count) | Finder::HostSeeds(count) | Finder::DurableHostSeeds(count) => {
            seeds(copy, finder, 0..*count)
        }
        Finder::RandomScenarios => {
            let mut command = copy.test("raft-sim", "raft_sim");
            command.args([
                "--exact",
                "scenario::random::the_first_scenarios_break_nothing",
            ]);
            command.env("RAFT_LONG", "1");
            command
        }
        Finder::Scenario(name) => {
            let mut command = copy.test("raft-sim", "raft_sim");
            command.args([
                "--exact",
                "scenario::recorded::every_file_has_its_recorded_output",
            ]);
            command.env("SCENARIO", name);
            command
        }
        Finder::Model(name) => {
            let mut command = copy.test("raft-sim", "it");
            command.args(["--exact", &format!("model::{name}")]);
            // Some mutations show only at the full depth.
            command.env("RAFT_LONG", "1");
            command
        }
        Finder::Unit(name) => {
            let mut command = copy.test("raft-core", "raft_core");
            command.args(["--exact", name]);
            command
        }
        Finder::Core(name) => {
            let mut command = copy.test("raft-core", "it");
            command.args(["--exact", name]);
            command
        }
        Finder::Cluster(filter) => {
            let mut command = cluster(copy, filter);
            command.env("RAFT_LONG", "1");
            command
        }
        Finder::Wal(name) => {
            let mut command = copy.test("tests/backends", "wal");
            command.args(["--exact", name]);
            command
        }
    };
    if let Some(mutation) = mutation {
        command.env(PLANTED, mutation);
    }
    ended(&mut command, TEST_TIMEOUT)
}

fn cluster(copy: &Copy, filter: &str) -> Command {
    let mut command = copy.test("internal/cluster", "raft_cluster");
    command.arg(filter).env_remove("RAFT_LONG");
    command
}

fn seeds(copy: &Copy, finder: &Finder, seeds: Range<u64>) -> Command {
    let mut command = copy.test("raft-sim", "it");
    command.env("SIM_SEEDS", format!("{}..{}", seeds.start, seeds.end));
    let test = match finder {
        Finder::HostSeeds(_) => "hosts::no_seed_breaks_a_promise",
        Finder::DurableHostSeeds(_) => "large_state::a_correct_machine_passes_on_hosts",
        _ => "simulation::no_seed_breaks_a_promise",
    };
    command.args(["--exact", test]);
    command
}

/// Runs a test program. Fails if it does not end in time.
fn ended(command: &mut Command, timeout: Duration) -> Result<Ended, String> {
    let errors = NamedTempFile::new().expect("a temporary file can be made");
    command.stdout(Stdio::piped());
    command.stderr(errors.reopen().expect("it exists"));
    let mut child = command.spawn().expect("a test can be started");

    let mut pipe = child.stdout.take().expect("it is a pipe");
    let (report, reported) = mpsc::channel();
    let reader = thread::Builder::new().spawn(move || {
        let mut output = Vec::new();
        pipe.read_to_end(&mut output).expect("a pipe can be read");
        report.send(output)
    });
    reader.expect("a thread can be started");

    let output = reported.recv_timeout(timeout);
    if output.is_err() {
        child.kill().expect("a child can be killed");
    }
    let status = child.wait().expect("a child can be awaited");
    let mut output = output.map_err(|_| format!("{command:?} has not ended in {timeout:?}"))?;

    output.extend(fs::read(errors.path()).expect("it exists"));
    let text = String::from_utf8_lossy(&output).into_owned();
    assert!(
        !text.contains("running 0 tests"),
        "{command:?} runs no test"
    );
    Ok(Ended {
        status,
        output: text,
    })
}

#[cfg(unix)]
#[test]
fn a_test_that_hangs_is_killed_and_has_found_nothing() {
    let mut waits_for_input = Command::new("cat");
    waits_for_input.stdin(Stdio::piped());

    let problem = ended(&mut waits_for_input, Duration::ZERO).err();

    assert_eq!(problem.as_deref(), Some("\"cat\" has not ended in 0ns"));
}
