//! Runs the tests of the copy with each fault. The tests that the fault names must fail.

use std::fs;
use std::io::Read;
use std::num::NonZero;
use std::ops::Range;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use tempfile::NamedTempFile;

use super::copy::Copy;
use super::fault::{Fault, Finder};

/// A test that runs for this long hangs, and has not found its fault. The longest take a few minutes.
const TEST_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The result of a test.
struct Ended {
    has_passed: bool,
    output: String,
}

/// Tries every fault. Returns the faults that were not found, each with the test that should have failed.
pub(crate) fn hunt(copy: &Copy, faults: &[&Fault]) -> Vec<String> {
    pass_without_a_fault(copy);
    let tasks = faults.iter().flat_map(|fault| {
        let finders = fault.finders.iter();
        finders.map(|finder| (fault.name.as_str(), finder))
    });
    let mut tasks: Vec<(&str, &Finder)> = tasks.collect();
    // The longest tests come first, so that nobody waits for them at the end.
    tasks.sort_by_key(|(_, finder)| match finder {
        Finder::Seeds(count) | Finder::HostSeeds(count) | Finder::DurableHostSeeds(count) => {
            u64::MAX - count
        }
        _ => u64::MAX,
    });
    let next = AtomicUsize::new(0);
    let survivors = Mutex::new(Vec::new());
    let work = || {
        while let Some((name, finder)) = tasks.get(next.fetch_add(1, Ordering::Relaxed)) {
            match try_one(copy, name, finder) {
                Ok(reason) => println!("{name}: {reason}"),
                Err(problem) => {
                    println!("{name}: NOT FOUND: {problem}");
                    let mut survivors = survivors.lock().expect("no worker has panicked");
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
    survivors.into_inner().expect("no worker has panicked")
}

/// Tries one fault. Returns what the test noticed, or why the fault does not count as found.
fn try_one(copy: &Copy, name: &str, finder: &Finder) -> Result<String, String> {
    let ended = run(copy, finder, Some(name))?;
    if ended.has_passed {
        return Err(format!("{finder:?} does not notice it"));
    }
    let reason = reason(&ended.output);
    let seed = reason.strip_prefix("seed ").and_then(|rest| {
        let (seed, _) = rest.split_once(' ')?;
        seed.parse::<u64>().ok()
    });
    if let Some(seed) = seed
        && !ended_alone(copy, finder, seed)?.has_passed
    {
        return Err(format!("seed {seed} fails without any fault"));
    }
    Ok(reason.chars().take(160).collect())
}

/// Checks that the tests pass without a fault. A test that always fails proves nothing.
fn pass_without_a_fault(copy: &Copy) {
    let model = Finder::Model("a_single_node_is_searched_to_the_end".to_owned());
    let story = Finder::Story(String::new());
    for finder in [Finder::Seeds(3), Finder::RandomStories, model, story] {
        let ended = run(copy, &finder, None).expect("it ends without a fault");
        let output = ended.output;
        assert!(
            ended.has_passed,
            "{finder:?} fails without a fault:\n{output}"
        );
    }
}

fn run(copy: &Copy, finder: &Finder, fault: Option<&str>) -> Result<Ended, String> {
    let mut command = match finder {
        Finder::Seeds(count) | Finder::HostSeeds(count) | Finder::DurableHostSeeds(count) => {
            seeds(copy, finder, 0..*count)
        }
        Finder::RandomStories => {
            let mut command = copy.test("raft-sim", "raft_sim");
            command.args([
                "--exact",
                "scenario::random::the_first_scenarios_break_nothing",
            ]);
            command.env("RAFT_LONG", "1");
            command
        }
        Finder::Story(name) => {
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
            // Some faults show only at the full depth.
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
            let mut command = copy.test("raft-cluster", "raft_cluster");
            command.arg(filter).env("RAFT_LONG", "1");
            command
        }
        Finder::Wal(name) => {
            let mut command = copy.test("backends", "wal");
            command.args(["--exact", name]);
            command
        }
    };
    if let Some(fault) = fault {
        command.env("PLANTED_FAULT", fault);
    }
    ended(&mut command, TEST_TIMEOUT)
}

/// The run of a seed without a fault.
fn ended_alone(copy: &Copy, finder: &Finder, seed: u64) -> Result<Ended, String> {
    ended(&mut seeds(copy, finder, seed..seed + 1), TEST_TIMEOUT)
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
        has_passed: status.success(),
        output: text,
    })
}

/// The message of the failed test in one line.
fn reason(output: &str) -> &str {
    let lines = || output.lines().map(str::trim);
    let violation = lines().find(|line| line.starts_with("seed ") && line.contains(" after "));
    let panicked = || {
        lines()
            .skip_while(|line| !line.contains("panicked at"))
            .nth(1)
    };
    violation.or_else(panicked).unwrap_or("it does not say why")
}

#[cfg(unix)]
#[test]
fn a_test_that_hangs_is_killed_and_has_found_nothing() {
    let mut waits_for_input = Command::new("cat");
    waits_for_input.stdin(Stdio::piped());

    let problem = ended(&mut waits_for_input, Duration::ZERO).err();

    assert_eq!(problem.as_deref(), Some("\"cat\" has not ended in 0ns"));
}
