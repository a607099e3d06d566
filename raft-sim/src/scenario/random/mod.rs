//! Random scenarios: random commands at any moment. The usual checks run after every step.
//!
//! They find bugs in situations that no author of a test has imagined. A scenario that fails is
//! shortened and printed, with the command that repeats it. Put it below
//! `raft-core/tests/testdata`, with the right output. To run more of them:
//!
//! `SCENARIO_SEEDS=0..100000 cargo test -p raft-sim --lib random_scenarios`

mod author;
mod sense;
mod shorten;
mod stage;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::io::{self, Write};

use raft_test_support::sampled;

use super::calm::SERVES;
use super::command::Command;
use super::commands::COMMANDS;
use author::Author;
use shorten::shorten;
use stage::{PlayedScenario, perform};

/// The number of fixed seeds. They suffice to find all mutations that random scenarios must find.
const FIXED: u64 = 1_000;

/// `scripts/long.sh` sets new seeds every day.
fn seeds() -> Vec<u64> {
    let Ok(text) = env::var("SCENARIO_SEEDS") else {
        return (FIXED..FIXED + sampled(50, 5_000)).collect();
    };
    let (from, to) = text.split_once("..").expect("SCENARIO_SEEDS is FROM..TO");
    let number = |text: &str| -> u64 { text.parse().expect("FROM and TO are numbers") };
    (number(from)..number(to)).collect()
}

fn tell(seed: u64) -> PlayedScenario {
    let mut author = Author::new(seed);
    perform(|harness| author.next(harness))
}

/// The scenario for people, with the failed check.
fn report(seed: u64, scenario: &PlayedScenario) -> String {
    let Some(failure) = &scenario.failure else {
        return format!("seed {seed} fails no more");
    };
    let next = seed + 1;
    format!(
        "{}\n  at {}\n\nThe shortest scenario that fails there:\n\n{}\n\nThe last that was seen of it:\n\n{}\n\n\
         Run it again: SCENARIO_SEEDS={seed}..{next} cargo test -p raft-sim --lib \
         random_scenarios\n",
        failure.text,
        failure.at,
        scenario.commands.join("\n"),
        scenario.seen.join("\n"),
    )
}

/// Runs the same scenarios every time, and stops at the first failure.
#[test]
fn the_first_scenarios_break_nothing() {
    let mut undrawn: BTreeSet<&str> = COMMANDS.iter().map(|(name, _)| *name).collect();
    for seed in 0..sampled(300, FIXED) {
        let scenario = tell(seed);
        let (failure, next) = (scenario.failure, seed + 1);
        assert_eq!(
            failure, None,
            "in scenario {seed}: SCENARIO_SEEDS={seed}..{next} makes it shorter"
        );
        for line in &scenario.commands {
            undrawn.remove(Command::new(line).name);
        }
    }

    // The rare commands need all seeds.
    assert!(
        undrawn.is_empty() || sampled(true, false),
        "no scenario draws {undrawn:?}: add them to author.rs"
    );
}

#[test]
fn random_scenarios_break_nothing() {
    let seeds = seeds();
    let all = seeds.len();

    // The shortest scenario for each kind of failure.
    let mut failed: BTreeMap<String, (u64, PlayedScenario)> = BTreeMap::new();
    let mut served = 0;
    for (told, seed) in (1..).zip(seeds) {
        let scenario = tell(seed);
        served += usize::from(scenario.seen.last().is_some_and(|line| line == SERVES));
        if let Some(failure) = &scenario.failure {
            let known = failed.get(&failure.at);
            if known.is_none_or(|(_, known)| known.commands.len() > scenario.commands.len()) {
                failed.insert(failure.at.clone(), (seed, scenario));
            }
        }

        if told % 2_000 == 0 {
            // Written directly, because the harness keeps what tests print, and somebody may be waiting for
            // this.
            let kinds = failed.len();
            let _ = writeln!(
                io::stderr(),
                "{told} of {all} random scenarios run, {kinds} kinds of failure"
            );
        }
    }

    let reports = failed.into_values();
    let reports: Vec<String> = reports
        .map(|(seed, scenario)| report(seed, &shorten(scenario)))
        .collect();
    assert!(reports.is_empty(), "{}", reports.join("\n"));
    // A group that has lost too many disks proves little.
    assert!(
        all < 200 || served * 2 > all,
        "{served} of {all} groups served"
    );
}
