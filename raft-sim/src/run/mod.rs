//! Drives one simulated run through its phases: faults, recovery, stable operation, an idle group,
//! and then a permanent fault or a second round of faults.
//!
//! The safety checkers run throughout. Each phase after the first adds a liveness check, and has
//! its own file. Some seeds instead get a special run with bursts, overload, diverging states or an
//! operator's mistakes.

mod bursts;
mod divergence;
mod idle;
mod lasting;
mod liveness;
mod mistakes;
mod outage;
mod overload;
mod progress_timeout;
mod quiescence;
mod second_round;
mod self_healing;
mod serving;
mod settling;
mod slow_quorum;
mod tolerated;
mod watch;
mod without_clients;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use self::divergence::find_divergence;
use self::idle::run_idle_phase;
use self::lasting::run_lasting_fault_phase;
use self::liveness::heal;
use self::quiescence::run_stability_phase;
use self::second_round::{make_mistakes, repeat_faults};
use self::tolerated::serve_during_a_fault;
use self::watch::watch_hosts;
use self::without_clients::wait_without_clients;
use crate::check::{Broken, CheckResult, Checks, broken, panic_text};
use crate::faults::{of_plan, only_random};
use crate::operator::Operator;
use crate::plan::Plan;
use crate::plan::hosting::{Hosting, Layout};
use crate::programs::Programs;
use crate::report::trace::Story;
use crate::report::{Report, Violation};
use crate::rng::{Chance, Stream};
use crate::world::{Cluster, MakeUserMachines};

/// A cluster with the faults of its plan.
pub(crate) struct Run {
    pub(crate) cluster: Cluster,
    /// Returns the call that repeats the run of a seed.
    call: fn(u64) -> String,
    phases: fn(&mut Cluster) -> CheckResult,
}

/// The number of events that a violation shows.
const TRACE_LINES: usize = 400;

impl Run {
    pub(crate) fn new(plan: Plan, hosting: Hosting) -> Self {
        let faults = of_plan(&plan, &hosting);
        Self::of(Cluster::new(plan, hosting, faults), run_phases)
    }

    /// Hosts whose operator makes mistakes that Raft does not tolerate.
    pub(crate) fn with_mistakes(seed: u64) -> Self {
        let (plan, hosting) = mistakes::plan(seed);
        Self::of(Cluster::new(plan, hosting, only_random()), mistakes::run)
    }

    /// Hosts that are short of CPU time.
    pub(crate) fn with_overload(seed: u64) -> Self {
        let (plan, hosting) = overload::plan(seed);
        Self::of(Cluster::new(plan, hosting, Vec::new()), overload::run)
    }

    /// Slow state machines that get more commands than they can apply.
    pub(crate) fn with_bursts(seed: u64, layout: Layout) -> Self {
        let (plan, hosting) = bursts::plan(seed, layout);
        Self::of(Cluster::new(plan, hosting, Vec::new()), bursts::run)
    }

    /// The faults of this plan, and state machines that are not deterministic.
    pub(crate) fn with_divergence(mut plan: Plan, mut hosting: Hosting) -> Self {
        self_healing::adapt(&mut plan, &mut hosting);
        Self {
            phases: self_healing::run,
            ..Self::new(plan, hosting)
        }
    }

    fn of(cluster: Cluster, phases: fn(&mut Cluster) -> CheckResult) -> Self {
        Self {
            cluster,
            phases,
            call: |seed| format!("raft_sim::replay_seed({seed})"),
        }
    }

    /// The same run with a user's state machines.
    pub(crate) fn with(mut self, user_machines: MakeUserMachines) -> Self {
        self.cluster.set_user_machines(user_machines);
        self
    }

    /// Sets the call that repeats the run. It is printed with a violation.
    pub(crate) fn shown_by(self, call: fn(u64) -> String) -> Self {
        Self { call, ..self }
    }

    /// Simulates the whole run. After a violation, it simulates the run again to record the events.
    pub(crate) fn simulate(build: impl Fn() -> Self) -> Result<Report, Box<Violation>> {
        let mut run = build();
        let Err(found) = run.run_guarded() else {
            return Ok(*run.cluster.report);
        };
        match build().run_traced(TRACE_LINES).0 {
            Err(told) => Err(told),
            Ok(_) => Err(Box::new(Violation {
                property: "determinism",
                detail: format!(
                    "a second run of the same seed does not show what the first one did ({}: {}): \
                     something uses a clock, chance of its own, or the order of a hashed map",
                    found.property, found.detail
                ),
                ..*found
            })),
        }
    }

    /// Simulates the whole run, and keeps the last events.
    pub(crate) fn run_traced(
        mut self,
        lines_max: usize,
    ) -> (Result<Report, Box<Violation>>, Story) {
        let mut nodes: Vec<NodeId> = self.cluster.ids();
        if self.cluster.plan.mishaps.do_harm() {
            nodes.extend(Operator::reserved_ids(&self.cluster.plan));
        }
        self.cluster.trace = Some(Box::new(Story::new(nodes.clone(), lines_max)));
        let outcome = self.run_guarded();
        let story = self.cluster.trace.take();
        let story = story.map_or_else(|| Story::new(nodes, lines_max), |story| *story);
        let outcome = match outcome {
            Ok(()) => Ok(*self.cluster.report),
            Err(mut violation) => {
                let skipped = story.lines.len().saturating_sub(TRACE_LINES);
                let last = story.lines.iter().skip(skipped);
                violation.trace = last.map(ToString::to_string).collect();
                Err(violation)
            }
        };
        (outcome, story)
    }

    fn run_guarded(&mut self) -> Result<(), Box<Violation>> {
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.phases)(&mut self.cluster)));
        let broken = match outcome {
            Ok(Ok(())) => {
                complete_report(&mut self.cluster);
                return Ok(());
            }
            Ok(Err(broken)) => self.cluster.name_group(self.cluster.group.id, broken),
            Err(panic) => Broken {
                property: "no panic",
                detail: panic_text(&*panic),
            },
        };
        Err(Box::new(Violation {
            seed: self.cluster.plan.seed,
            at: self.cluster.now.since(Timestamp::ZERO),
            property: broken.property,
            detail: broken.detail,
            trace: Vec::new(),
            again: (self.call)(self.cluster.plan.seed),
        }))
    }
}

fn run_phases(cluster: &mut Cluster) -> CheckResult {
    cluster.mark(None, format_args!("{:?}", cluster.hosting.clone()));
    if let Err(error) = cluster.hosting.limits.validate() {
        return broken("the plan is valid", error.to_string());
    }

    if cluster.hosting.has_hosts() {
        watch_hosts(cluster, BTreeMap::new());
    }
    let programs = cluster
        .hosting
        .has_programs
        .then(|| Programs::start(cluster));
    cluster.run_until(Timestamp::ZERO + cluster.plan.length)?;

    let think = cluster.plan.think;
    let had_crashes = cluster.report.counts.contains_key("crashes");
    let committed: BTreeMap<_, _> = cluster
        .groups()
        .map(|group| (group.id, group.checks.committed()))
        .collect();
    if !heal(
        cluster,
        &mut Chance::new(cluster.plan.seed, Stream::Healing),
    )? {
        return Ok(());
    }
    let healed = committed.get(&cluster.target).copied().unwrap_or_default();
    run_stability_phase(cluster, healed)?;
    run_idle_phase(cluster)?;

    // The phases below come last and have random numbers of their own, so they do not change what a seed finds in
    // the phases above.
    if let Some(programs) = programs {
        let mut chance = Chance::new(cluster.plan.seed, Stream::ProgramPhases);
        wait_without_clients(cluster, &programs, &mut chance)?;
        find_divergence(cluster, &mut chance)?;
    } else if !run_lasting_fault_phase(cluster)? && !cluster.plan.mishaps.is_beyond_contract {
        let mut chance = Chance::new(cluster.plan.seed, Stream::LastPhase);
        match chance.below(4) {
            0 if cluster.group.user_machines.is_none() => {
                serve_during_a_fault(cluster, &mut chance)?;
            }
            // Repeat faults only if the first round had crashes, because a plan without any may be
            // meant to be gentle.
            1 | 2 if had_crashes => repeat_faults(cluster, &mut chance, think)?,
            3 if had_crashes && cluster.group.user_machines.is_none() => {
                make_mistakes(cluster, &mut chance, think)?;
            }
            _ => {}
        }
    }

    cluster.each_group(|cluster| know_their_past(cluster))
}

fn know_their_past(cluster: &Cluster) -> CheckResult {
    for (id, node) in &cluster.group.nodes {
        if let Some(raft) = cluster.raft(*id).filter(|_| node.disk.is_idle()) {
            Checks::knows_its_past(*id, raft, &node.disk)?;
        }
    }
    Ok(())
}

fn complete_report(cluster: &mut Cluster) {
    cluster.report.time = cluster.now.since(Timestamp::ZERO);
    cluster.report.committed = cluster
        .groups()
        .map(|group| group.checks.committed().get() - group.checks.jumped_indexes())
        .sum();
    cluster.report.elections += cluster
        .groups()
        .map(|group| group.checks.elections())
        .sum::<u64>();
    let network = &cluster.network;
    for (what, count) in [
        ("messages lost", network.lost),
        ("messages repeated", network.repeated),
        ("messages delayed", network.delayed),
        ("messages reordered", network.reordered),
    ] {
        cluster.report.counts.insert(what, count);
    }
    if cluster.report.faults() > 0 {
        cluster.report.faulty_time += cluster.plan.length.min(cluster.report.time);
    }
    if cluster.group.user_machines.is_some() {
        let user_machines = cluster
            .groups()
            .filter_map(|group| group.user_machines.as_ref());
        let trips = user_machines.map(|machines| machines.round_trips()).sum();
        cluster.report.counts.insert("snapshot round trips", trips);
    }
}
