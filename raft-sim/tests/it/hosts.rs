//! Simulated runs of hosts with several groups, each determined by a seed.
//!
//! `SIM_SEEDS=FROM..TO cargo test -p raft-sim --test it hosts::` runs other seeds; a failure prints its own.

use std::env;

use raft_sim::Report;
use raft_test_support::sampled;

use crate::simulation::seeds_or;

/// Seeds that once found a bug, with its description.
const PAST: &str = include_str!("../host-seeds.txt");

#[expect(clippy::panic, reason = "every test fails in these words")]
fn simulate(seed: u64) -> Report {
    raft_sim::run_hosts(seed).unwrap_or_else(|violation| {
        panic!("{violation}\nreplay: cargo run --release -p raft-sim -- replay {seed} --hosts")
    })
}

#[test]
fn no_seed_breaks_a_promise() {
    let mut total = Report::default();
    for seed in seeds_or(sampled(3, 0)..sampled(7, 150)) {
        total.add(&simulate(seed));
    }
    if env::var_os("SIM_SEEDS").is_some() {
        return;
    }
    // Runs in which nothing happens prove nothing.
    assert!(total.writes > 100 && total.reads > 100 && total.faults() > 100);
    // Rare faults need all seeds.
    if sampled(true, false) {
        return;
    }
    for what in [
        "crashes",
        "one-way partitions",
        "disks wiped",
        "groups destroyed",
        "replicas discarded",
        "changes settled",
        "snapshots restored",
        "drains",
        "heartbeats forced",
        "hung groups",
        "messages between a host and a lone node",
        "lone nodes upgraded",
        "groups destroyed to make room",
        "hosts moved",
        "messages to former addresses",
        "disks corrupt in some groups",
        "disks corrupt in all groups",
        "replicas corrupt",
        "records lost",
        "rival creations",
        "destructions by former members",
    ] {
        assert!(total.counts.contains_key(what), "there were no {what}");
    }
}

#[test]
fn seeds_that_once_failed_are_sound_today() {
    for line in PAST.lines().filter(|line| !line.starts_with('#')) {
        let (seed, _) = line.split_once(' ').expect("SEED REASON");
        simulate(seed.parse().expect("SEED is a number"));
    }
}

#[test]
fn the_same_seed_gives_the_same_run_and_recording_changes_nothing() {
    let (told, silent) = (raft_sim::replay_hosts(3), simulate(3));
    let report = told.outcome.expect("a run without a violation");
    assert_eq!(format!("{report:?}"), format!("{silent:?}"));
    assert!(!told.story.lines.is_empty() && !told.story.arrows.is_empty());
}
