//! Checks that the seeds with programs or real WALs reach the situations for which they exist, on
//! lone nodes and on hosts.

use std::collections::BTreeSet;

/// Runs these seeds until each situation has occurred. The first one runs twice, because neither the handles' clock nor the
/// WAL's random salt may change a run.
fn assert_reached(seeds: &[u64], situations: &[&str]) {
    for run in [raft_sim::run_seed, raft_sim::run_hosts] {
        let mut missing: BTreeSet<_> = situations.iter().collect();
        for (place, seed) in seeds.iter().enumerate() {
            let outcome = run(*seed);
            if place == 0 {
                assert_eq!(format!("{outcome:?}"), format!("{:?}", run(*seed)));
            }
            let report = outcome.expect("the run has no violation");
            missing.retain(|it| !report.counts.contains_key(**it));
            if missing.is_empty() {
                break;
            }
        }
        assert!(missing.is_empty(), "no run has {missing:?}");
    }
}

#[test]
fn programs_subscribe_lead_and_find_only_a_diverged_state() {
    let seeds: Vec<u64> = (1..).step_by(11).take(30).collect();
    let situations = [
        "commands of subscriptions",
        "leader tasks",
        "unanimous verifications",
        "diverged states",
        "checks that fail everywhere",
        "stretches without clients",
    ];
    assert_reached(&seeds, &situations);
}

#[test]
fn real_wals_are_torn_filled_and_corrupted() {
    let seeds: Vec<u64> = (2..).step_by(47).take(30).collect();
    assert_reached(&seeds, &["torn WAL writes", "full WALs", "corrupt WALs"]);
}
