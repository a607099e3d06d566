//! Runs the seeds whose state machines diverge, on lone nodes and on hosts, and checks that healing
//! occurs in them.
//!
//! `SIM_SEEDS=FROM..TO cargo test -p raft-sim --test it self_healing::` runs those of a different range.

use std::env;

use raft_sim::{Report, Violation};
use raft_test_support::sampled;

use crate::simulation::seeds_or;

fn assert_healed(run: fn(u64) -> Result<Report, Box<Violation>>) {
    let mut total = Report::default();
    let mut violations = Vec::new();
    for seed in seeds_or(0..sampled(150, 700)).filter(|seed| seed % 17 == 3) {
        match run(seed) {
            Ok(report) => total.add(&report),
            Err(mut violation) => {
                violation.trace.clear();
                violations.push(violation.to_string());
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n\n"));

    // Runs in which nothing is healed prove nothing.
    assert!(total.counts.contains_key("healings"));
    if env::var_os("SIM_SEEDS").is_some() || sampled(true, false) {
        return;
    }
    for what in [
        "copies failed",
        "crashes in healings",
        "changes settled",
        "divergences left to the schedule",
        "leaders lost in healings",
        "faulty digests",
    ] {
        assert!(total.counts.contains_key(what), "there were no {what}");
    }
}

#[test]
fn lone_nodes_that_diverge_become_equal() {
    assert_healed(raft_sim::run_seed);
}

#[test]
fn hosted_replicas_that_diverge_become_equal() {
    assert_healed(raft_sim::run_hosts);
}
