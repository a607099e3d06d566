//! The phases of a simulated run: faults, recovery, stable operation, an idle group, and then a fault that lasts
//! or a second round of faults. Each phase after the first checks a liveness property.

mod idle;
mod lasting;
mod liveness;
mod quiescence;
mod second_round;
mod serving;
mod tolerated;

use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use self::idle::be_idle;
use self::lasting::bear_a_lasting_fault;
use self::liveness::recover;
use self::quiescence::stay_calm;
use self::second_round::{make_mistakes, repeat_faults};
use self::tolerated::serve_during_a_fault;
use crate::check::{Broken, CheckResult, Checks, panic_text};
use crate::faults::of_plan;
use crate::operator::Operator;
use crate::plan::Plan;
use crate::report::trace::Story;
use crate::report::{Report, Violation};
use crate::rng::Chance;
use crate::user_machine::Subject;
use crate::world::Cluster;

/// A cluster with the faults of its plan.
pub(crate) struct Run {
    pub(crate) cluster: Cluster,
    /// Returns the call that repeats the run of a seed.
    call: fn(u64) -> String,
}

/// The number of events that a violation shows.
pub(crate) const TRACE_LINES: usize = 400;

impl Run {
    pub(crate) fn new(plan: Plan) -> Self {
        let faults = of_plan(&plan);
        Self {
            cluster: Cluster::new(plan, faults),
            call: |seed| format!("raft_sim::replay_seed({seed})"),
        }
    }

    /// The same run with a user's state machines.
    pub(crate) fn with(mut self, subject: Box<dyn Subject>) -> Self {
        self.cluster.subject = Some(subject);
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
            return Ok(run.cluster.report);
        };
        match build().run_told(TRACE_LINES).0 {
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
    pub(crate) fn run_told(mut self, lines_max: usize) -> (Result<Report, Box<Violation>>, Story) {
        let mut nodes: Vec<NodeId> = self.cluster.ids();
        if self.cluster.plan.mishaps.do_harm() {
            nodes.extend(Operator::reserved_ids(&self.cluster.plan));
        }
        self.cluster.story = Some(Story::new(nodes.clone(), lines_max));
        let outcome = self.run_guarded();
        let story = self.cluster.story.take();
        let story = story.unwrap_or_else(|| Story::new(nodes, lines_max));
        let outcome = match outcome {
            Ok(()) => Ok(self.cluster.report),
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
        let outcome = catch_unwind(AssertUnwindSafe(|| run_phases(&mut self.cluster)));
        let broken = match outcome {
            Ok(Ok(())) => {
                complete_report(&mut self.cluster);
                return Ok(());
            }
            Ok(Err(broken)) => broken,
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
    let end = Timestamp::ZERO + cluster.plan.length;
    cluster.run_until(end)?;
    let (think, had_crashes) = (
        cluster.plan.think,
        cluster.report.counts.contains_key("crashes"),
    );
    cluster.end_faults()?;
    let healed = cluster.checks.committed();
    recover(cluster)?;
    stay_calm(cluster, healed)?;
    be_idle(cluster)?;
    // The phases below come last and have random numbers of their own, so they do not change what a seed finds in
    // the phases above.
    if !bear_a_lasting_fault(cluster)? && !cluster.plan.mishaps.is_beyond_contract {
        let mut chance = Chance::new(cluster.plan.seed, 70);
        match chance.below(4) {
            0 if cluster.subject.is_none() => serve_during_a_fault(cluster, &mut chance)?,
            // A plan without crashes may be meant to be gentle.
            1 | 2 if had_crashes => repeat_faults(cluster, &mut chance, think)?,
            3 if had_crashes && cluster.subject.is_none() => {
                make_mistakes(cluster, &mut chance, think)?;
            }
            _ => {}
        }
    }
    for (id, node) in &cluster.nodes {
        if let Some(raft) = node.raft().filter(|_| node.disk.is_idle()) {
            Checks::knows_its_past(*id, raft, &node.disk)?;
        }
    }
    Ok(())
}

fn complete_report(cluster: &mut Cluster) {
    cluster.report.time = cluster.now.since(Timestamp::ZERO);
    cluster.report.committed = cluster.checks.committed().get();
    cluster.report.elections += cluster.checks.elections();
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
    if let Some(subject) = &cluster.subject {
        let trips = subject.round_trips();
        cluster.report.counts.insert("snapshot round trips", trips);
    }
}
