//! `simulate replay`: repeats the run of one seed, and shows its events as a log and as an HTML
//! page.

use std::fs;
use std::time::Duration;

use raft_core::time::Timestamp;
use raft_sim::{Story, Violation};

use super::options::ReplayOptions;
use super::page::page;

use crate::terminal::{Failure, complain, say};

/// Runs the seed, prints its log, and writes its page. Fails if the seed has a violation.
pub(super) fn run(options: &ReplayOptions) -> Result<(), Failure> {
    let replay = match options.hosts {
        true => raft_sim::replay_hosts(options.seed),
        false => raft_sim::replay_seed(options.seed),
    };

    say(format_args!("{:#?}", replay.plan));
    let from = window(options, &replay.story);
    for line in replay.story.lines.iter().filter(|line| line.at >= from) {
        say(format_args!("{line}"));
    }

    let ending = match &replay.outcome {
        Ok(report) => format!("no violation: {} entries committed", report.committed),
        Err(violation) => format!("{}: {}", violation.property, violation.detail),
    };
    if let Some(file) = &options.html {
        let text = page(
            options.seed,
            (&ending, replay.outcome.is_err()),
            &replay.story,
            from,
        )?;
        fs::write(file, text).map_err(|error| {
            Failure::because(&format!("cannot write {}", file.display()), error)
        })?;
        complain(format_args!("wrote the HTML trace to {}", file.display()));
    }

    match replay.outcome {
        Ok(_) => {
            say(format_args!("seed {}: {ending}", options.seed));
            Ok(())
        }
        Err(violation) => Err(violated(&violation, options.hosts)),
    }
}

/// The time at which the shown part begins.
fn window(options: &ReplayOptions, story: &Story) -> Timestamp {
    let end = story.lines.back().map_or(Timestamp::ZERO, |line| line.at);
    if options.all {
        return Timestamp::ZERO;
    }
    end.before(Duration::try_from_secs_f64(options.last).unwrap_or(Duration::MAX))
}

/// The command that replays a seed.
fn replay_command(seed: u64, has_hosts: bool) -> String {
    let hosts = if has_hosts { " --hosts" } else { "" };
    format!("cargo run --release -p raft-sim -- replay {seed}{hosts} --html seed-{seed}.html")
}

/// Describes a violation, and how to replay it.
pub(super) fn violated(violation: &Violation, has_hosts: bool) -> Failure {
    let (seed, at) = (violation.seed, violation.at);
    let (property, detail) = (violation.property, &violation.detail);
    let again = replay_command(seed, has_hosts);
    Failure::new(format!(
        "VIOLATION of {property} in seed {seed} after {at:?}: {detail}\nreplay it: {again}"
    ))
}
