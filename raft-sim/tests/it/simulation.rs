//! Simulated runs of whole clusters, each determined by a seed.
//!
//! `SIM_SEEDS=FROM..TO cargo test -p raft-sim --test it simulation::` runs other seeds; a failure prints its
//! own.

use std::env;
use std::ops::Range;

use raft_sim::{Report, Situation};
use raft_test_support::sampled;

/// The seeds in `SIM_SEEDS`, if that is set.
pub(crate) fn seeds_or(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = env::var("SIM_SEEDS") else {
        return usual;
    };
    let (from, to) = text.split_once("..").expect("SIM_SEEDS is FROM..TO");
    from.parse().expect("FROM is a number")..to.parse().expect("TO is a number")
}

#[expect(clippy::panic, reason = "every test fails in these words")]
fn simulate(seed: u64) -> Report {
    raft_sim::run_seed(seed).unwrap_or_else(|violation| {
        panic!(
            "{violation}\nreplay: cargo run --release -p raft-sim -- replay \
             {seed} --html seed-{seed}.html"
        )
    })
}

#[test]
fn no_seed_breaks_a_promise() {
    let mut total = Report::default();
    for seed in seeds_or(0..sampled(20, 150)) {
        total.add(&simulate(seed));
    }
    println!("{total:#?}");
    if env::var_os("SIM_SEEDS").is_some() {
        return;
    }
    // Runs in which nothing happens prove nothing.
    assert!(total.elections > total.nodes && total.writes > 100 && total.reads > 100);
    assert!(total.faults() > 100);
    assert!(total.counts["reads without a round"] > 100);
    // Rare faults and situations need all seeds.
    if sampled(false, true) {
        assert_varied(&total);
    }
}

fn assert_varied(total: &Report) {
    let wiped = total.counts.get("disks wiped").copied().unwrap_or(0);
    assert!(wiped > 20, "only {wiped} disks were wiped");

    for fault in [
        "messages corrupted",
        "messages delayed past two elections",
        "messages delayed past a restart",
        "forced recoveries",
        "new groups from a backup",
        "single lost messages",
        "lasting full disks",
        "lasting slowness",
        "short timeouts",
        "old copies found out",
        "jumps of the log",
        "upgrades of waiting members",
        "majorities that wait for an upgrade",
        "reads without a round after an election",
        "reads without a round in a transfer",
        "reads without a round in a change",
    ] {
        assert!(total.counts.contains_key(fault), "there were no {fault}");
    }

    for situation in [
        Situation::LeaderCrashedWithUncommitted,
        Situation::SuffixTruncated,
        Situation::SnapshotInstalled,
        Situation::JointEntered,
        Situation::FollowerRead,
        Situation::DiskLostBesideDeposed,
        Situation::LedTwiceWithinSync,
        Situation::ElectedWhileForwarding,
        Situation::LateTimeoutNow,
        Situation::BackWithReplacedTail,
        Situation::StateReplacedByBackup,
    ] {
        assert!(
            !total.situations.unmet().contains(&situation),
            "never met: {situation}"
        );
    }
}

#[test]
fn the_same_seed_gives_the_same_run_and_recording_changes_nothing() {
    let seed = 5_000_094;
    let (told, silent) = (raft_sim::replay_seed(seed), simulate(seed));
    let report = told.outcome.expect("a run without a violation");
    assert_eq!(format!("{report:?}"), format!("{silent:?}"));
    assert!(!told.story.lines.is_empty() && !told.story.arrows.is_empty());
}
