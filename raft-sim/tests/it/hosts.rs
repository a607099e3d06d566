//! Simulated runs of hosts with several groups, each determined by a seed.
//!
//! `SIM_SEEDS=FROM..TO cargo test -p raft-sim --test it hosts::` runs other seeds; a failure prints its own.

use std::env;
use std::io::Read;
use std::time::Duration;

use raft_core::{
    EntryMeta, SnapshotView, StateMachineError, TypedAdapter, TypedStateMachine, codec,
};
use raft_sim::{Chance, Hosting, Layout, Observed, Operation, Plan, Report, Situation, Workload};
use raft_test_support::sampled;

use crate::simulation::seeds_or;

#[expect(clippy::panic, reason = "every test fails in these words")]
fn simulate(seed: u64) -> Report {
    raft_sim::run_hosts(seed).unwrap_or_else(|violation| {
        panic!("{violation}\nreplay: cargo run --release -p raft-sim -- replay {seed} --hosts")
    })
}

#[test]
fn no_seed_breaks_a_promise() {
    let mut total = Report::default();
    for seed in seeds_or(0..sampled(12, 300)) {
        total.add(&simulate(seed));
    }
    if env::var_os("SIM_SEEDS").is_some() {
        return;
    }

    // Runs in which nothing happens prove nothing.
    assert!(total.writes > 100 && total.reads > 100 && total.faults() > 100);
    assert!(total.counts["reads without a round on a host"] > 10);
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
        "limits of groups raised",
        "overloads",
        "old disks put back",
        "commands interrupted",
        "copies brought back for a quorum",
        "hosts moved",
        "messages to former addresses",
        "disks corrupt in some groups",
        "disks corrupt in all groups",
        "replicas corrupt",
        "records lost",
        "rival creations",
        "destructions by former members",
        "forced recoveries",
        "rotten records",
        "disks restored from a copy",
        "clock jumps",
        "snapshots resumed",
        "snapshot round trips",
        "reads without a round after an election",
        "reads without a round in a transfer",
        "reads without a round in a change",
    ] {
        assert!(total.counts.contains_key(what), "there were no {what}");
    }
    assert!(
        !total
            .situations
            .unmet()
            .contains(&Situation::StateReplacedByBackup)
    );
}

#[test]
fn the_same_seed_gives_the_same_run_and_recording_changes_nothing() {
    let (told, silent) = (raft_sim::replay_hosts(3), simulate(3));
    let report = told.outcome.expect("a run without a violation");
    assert_eq!(format!("{report:?}"), format!("{silent:?}"));
    assert!(!told.story.lines.is_empty() && !told.story.arrows.is_empty());
}

/// Counts its commands.
struct Counter {
    count: u64,
    /// Whether it ignores the count in a snapshot.
    forgets: bool,
}

impl TypedStateMachine for Counter {
    type Command = u8;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, _: u8) -> u64 {
        self.count += 1;
        self.count
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.count.to_string()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let count = std::io::read_to_string(from)?
            .parse()
            .map_err(StateMachineError::new)?;
        self.count = if self.forgets { 0 } else { count };
        Ok(())
    }
}

/// Has a model of one counter, so it fails if two groups share it.
#[derive(Clone, Default)]
struct Increments {
    expected: u64,
}

impl Workload<TypedAdapter<Counter>> for Increments {
    fn next(&mut self, _: u64, _: &mut Chance) -> Operation {
        Operation::typed(&1_u8)
    }

    fn check(&mut self, observed: &Observed<'_>) -> Result<(), String> {
        let Observed::Applied { response, .. } = observed else {
            return Ok(());
        };
        self.expected += 1;
        match codec::decode::<u64>("response", response) {
            Ok(count) if count == self.expected => Ok(()),
            other => Err(format!("{other:?} is not {}", self.expected)),
        }
    }
}

/// Four groups with busy clients and few faults.
fn four_groups(layout: Layout) -> (Plan, Hosting) {
    let mut plan = Plan::for_hosts(9);
    plan.nodes = 3;
    plan.spares = 2;
    plan.length = Duration::from_secs(5);
    plan.think = Duration::from_millis(20);
    let mut hosting = Hosting::from_seed(9);
    hosting.layout = layout;
    hosting.groups = 4;
    hosting.limits.groups_max = 100;
    (plan, hosting)
}

fn counters(forgets: bool) -> impl Fn() -> TypedAdapter<Counter> + Clone {
    move || TypedAdapter(Counter { count: 0, forgets })
}

#[test]
fn each_group_has_its_own_machines_and_workload() {
    for layout in [Layout::Hosted, Layout::Mixed] {
        let (plan, hosting) = four_groups(layout);
        let report = raft_sim::run_groups(&plan, &hosting, counters(false), Increments::default());
        let report = report.unwrap_or_else(|violation| panic!("{violation}"));
        assert!(
            report.counts["groups created"] > 1 && report.writes > 20,
            "{report:?}"
        );
    }
}

#[test]
fn the_violation_of_a_hosted_machine_names_its_group_and_can_be_replayed() {
    let (plan, hosting) = four_groups(Layout::Hosted);
    let found =
        raft_sim::run_groups(&plan, &hosting, counters(true), Increments::default()).unwrap_err();
    assert_eq!(found.property, "snapshot round trip");
    assert!(found.detail.starts_with("group "), "{found}");
    let again = raft_sim::replay_groups(&plan, &hosting, counters(true), Increments::default());
    assert_eq!(again.outcome.unwrap_err().detail, found.detail);
}

#[test]
fn a_limit_that_no_host_accepts_is_named() {
    let (plan, mut hosting) = four_groups(Layout::Hosted);
    hosting.limits.campaigns_max = 0;
    let found =
        raft_sim::run_groups(&plan, &hosting, counters(false), Increments::default()).unwrap_err();
    assert!(
        found.detail.contains("campaigns_max must be at least 1"),
        "{found}"
    );
}
