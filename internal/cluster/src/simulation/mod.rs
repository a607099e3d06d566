//! Runs the health verdict, the autopilot and the join decisions on simulated clusters, under seeded faults.
//!
//! `group` plays the admin API of each node, `host_api` that of a host, and `faults` breaks things. Each other file checks
//! one promise against the true state of the simulation, and has [mutations](Mutation) that the check must find. The
//! simulator's own safety checkers run throughout. The mutations of hosts are in `raft-sim/tests/faults/health.txt`.
//!
//! `cluster` simulates the directory and placement, in a world of its own.
//!
//! `RAFT_LONG=1` runs many more seeds, from `RAFT_SEED` on. `HEALTH_SEEDS=7..8` repeats one run.

mod advice;
mod autopilot;
mod cluster;
mod faults;
mod group;
mod host_advice;
mod host_api;
mod large_state;
mod members;
mod progress;
mod ready;
mod slow_moves;
mod stop;

use std::collections::BTreeMap;
use std::env;

use group::{Group, Layout, Mutation, Outcome};

/// One run of a check.
type Check = fn(&mut Group) -> Outcome;

/// The number of seeds of each check with `RAFT_LONG`.
const LONG_SEEDS: u64 = 1_000;

/// Runs a check with `quick` seeds, and with more until each of the `events` has occurred in some
/// run. The events are the situations that the check is about, without which the runs would prove
/// nothing.
fn holds(layout: Layout, check: Check, quick: u64, events: &[&str]) {
    let chosen = env::var("HEALTH_SEEDS").ok().map(|seeds| {
        let (first, end) = seeds.split_once("..").expect("HEALTH_SEEDS=FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let first = env::var("RAFT_SEED").map_or(0, |seed| seed.parse().unwrap());
    let long = env::var_os("RAFT_LONG").map(|_| first..first + LONG_SEEDS);
    let events = if chosen.is_some() { &[] } else { events };
    let lists_all = chosen.is_some();
    let seeds = chosen.or(long).unwrap_or(0..quick);

    let (mut counts, mut failed) = (BTreeMap::<_, u64>::new(), Vec::new());
    for seed in seeds.start.. {
        let missing = events.iter().find(|event| !counts.contains_key(**event));
        match missing {
            None if seed >= seeds.end => break,
            _ => assert!(seed < seeds.end + LONG_SEEDS, "no run has {missing:?}"),
        }

        let mut group = Group::new(layout, seed, None);
        if let Err(violation) = check(&mut group) {
            let log = group.log.join("\n");
            let (_, health) = group.health();
            println!("{log}\n{health}\nseed {seed}: {violation}\n");
            assert!(lists_all, "with seed {seed}, {violation}");
            failed.push(seed);
        }
        for event in group.events {
            *counts.entry(event).or_default() += 1;
        }
    }

    println!("{counts:?}");
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

/// Asserts that a check finds a mutation, as a violation of `property`. It starts with the seed
/// `first`, which is known to find it. Trying the following seeds keeps the test valid when a
/// change of the simulator or the protocol changes the runs.
fn finds(layout: Layout, check: Check, mutation: Mutation, property: &str, first: u64) {
    let found = (first..first + LONG_SEEDS).find(|seed| {
        let outcome = check(&mut Group::new(layout, *seed, Some(mutation)));
        outcome.is_err_and(|violation| violation.starts_with(property))
            && check(&mut Group::new(layout, *seed, None)).is_ok()
    });
    println!("{mutation:?} is found by seed {found:?}");
    assert!(found.is_some(), "no seed finds {mutation:?}");
}
