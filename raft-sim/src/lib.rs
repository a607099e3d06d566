//! The simulator runs a whole cluster in one thread, with simulated time and random faults that follow from
//! one seed.
//!
//! It drives the same [`Raft`](raft_core::consensus::Raft) as the node does, over a network that loses,
//! repeats, delays and reorders, and over disks that keep only what was fsynced. After every step the
//! checkers in `check` compare what happened with what Raft promises. The same seed always gives the same
//! run, so a failure can be replayed.
//!
//! ```text
//!               of the node itself                       played by the simulator
//!  start        node/startup                             node/stores: stores on a simulated disk
//!  protocol     node/replica: the core and its callers   world/driver, world/event: the event loop, on virtual time
//!  writing      node/workers/log_writer                  node/disk: what a crash leaves
//!  applying     node/workers/applier                     node/own_machine, or user_machine
//!  snapshots    transport::Inbox                         world/streams: their way to another node
//! ```
//!
//! Each folder of the sources uses only those below it:
//!
//! | folder | contents |
//! |---|---|
//! | `durable` | runs with a state machine on disk |
//! | `hosts` | runs of hosts with several groups, which have a world of their own |
//! | `run` | the phases of a run, and the liveness checks after its faults |
//! | `scenario` | the scenario tests, in which a script replaces the timeline |
//! | `driven` | a cluster whose faults come from its caller, for the tests of `raft-admin` |
//! | `faults`, `operator` | what goes wrong and what an operator does, as implementations of one trait |
//! | `world` | the cluster: timeline, network, and the driver of each node |
//! | `workload`, `user_machine` | the clients, and your state machine |
//! | `check` | the safety checkers, one property a file |
//! | `node` | one node's disk, clock and state machine |
//! | `plan`, `report` | what a seed determines, and what a run returns |

mod check;
mod deprecated;
#[doc(hidden)]
pub mod driven;
mod durable;
mod faults;
mod hosts;
pub mod model;
mod node;
mod operator;
mod plan;
mod report;
mod rng;
mod run;
#[cfg(test)]
mod scenario;
mod user_machine;
mod workload;
mod world;

/// How to test a state machine in the simulator: see `docs/simulation.md` in the repository.
pub mod simulate_your_own_machine {}

pub use deprecated::*;
pub use durable::{replay_durable, run_durable};
pub use plan::Plan;
pub use plan::adversary::Adversary;
pub use plan::bandwidth::Bandwidth;
pub use plan::mishaps::Mishaps;
pub use report::coverage::{Situation, Situations};
pub use report::trace::{Arrow, Line, Mark, Story};
pub use report::{FAULTS, Report, Violation};
pub use rng::Chance;
pub use user_machine::{Ending, Observed, Operation, Workload};

use raft_core::state_machine::StateMachine;
use run::Run;
use user_machine::Trial;
use workload::sessions::{self, SessionClients};

/// Simulates a cluster with a user's state machine. `seed` determines the whole run. `machine` creates the
/// state machine of each node, `workload` controls the clients, and the run may have every fault of
/// networks, disks, clocks and processes that the simulator knows.
///
/// It checks the guarantees of Raft, and these requirements of a state machine: equal commands lead to
/// equal states and equal responses on every replica. A snapshot can be restored at any index, and a
/// restored machine then behaves like one that was never restored. Every response equals the one of a new
/// machine that applies the committed log. The workload can check more. Operations are linearizable, and
/// each is answered unless its node is down. See `docs/simulation.md` in the repository.
///
/// # Errors
/// The first [`Violation`], with the violated property, the observation, and the call that repeats the run.
pub fn run<M, F, W>(seed: u64, machine: F, workload: W) -> Result<Report, Box<Violation>>
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    run_plan(&Plan::from_seed(seed), machine, workload)
}

/// Like [`run`], with a plan that the user has changed, for example its [configuration](Plan::config).
///
/// # Errors
/// The first [`Violation`].
pub fn run_plan<M, F, W>(plan: &Plan, machine: F, workload: W) -> Result<Report, Box<Violation>>
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    Run::simulate(move || own(plan, machine.clone(), workload.clone()))
}

/// Repeats the run of `seed` with a user's state machine, and records everything.
pub fn replay<M, F, W>(seed: u64, machine: F, workload: W) -> Replay
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    replay_plan(&Plan::from_seed(seed), machine, workload)
}

/// Like [`replay`], with a plan that the user has changed.
pub fn replay_plan<M, F, W>(plan: &Plan, machine: F, workload: W) -> Replay
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    told(own(plan, machine, workload))
}

fn own<M, F, W>(plan: &Plan, machine: F, workload: W) -> Run
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    let trial = Trial::new(plan.seed, machine, workload);
    let run = Run::new(plan.clone()).with(Box::new(trial));
    run.shown_by(|seed| format!("raft_sim::replay({seed}, machine, workload)"))
}

/// Simulates the run of `seed` with the simulator's own state machine, from the first election to the
/// recovery after the last fault.
///
/// # Errors
/// The first [`Violation`] of a safety property, or of liveness after the faults have ended.
pub fn run_seed(seed: u64) -> Result<Report, Box<Violation>> {
    Run::simulate(|| run_of_seed(seed))
}

/// Simulates three nodes under a light load for ten minutes, without faults and with one client. Use it to
/// measure the cost of the simulator itself.
///
/// # Errors
/// The first [`Violation`].
pub fn run_light(seed: u64) -> Result<Report, Box<Violation>> {
    Run::simulate(|| Run::new(Plan::light(seed)))
}

/// In one run in thirteen the clients use [sessions](raft_core::sessions).
fn run_of_seed(seed: u64) -> Run {
    let run = Run::new(Plan::from_seed(seed));
    if seed % 13 != 6 {
        return run;
    }
    let trial = Trial::new(seed, sessions::machine, SessionClients::default());
    run.with(Box::new(trial))
}

/// Simulates the run of `seed` with three to five [hosts](raft_core::host) and up to eight groups, which are created,
/// changed and destroyed during the faults.
///
/// # Errors
/// The first [`Violation`] of a safety property, or of liveness after the faults have ended.
pub fn run_hosts(seed: u64) -> Result<Report, Box<Violation>> {
    hosts::simulate(seed)
}

/// Repeats the run of [`run_hosts`], and records everything. The first event has the rest of the plan.
pub fn replay_hosts(seed: u64) -> Replay {
    let (plan, outcome, story) = hosts::record(seed, STORY_LINES_MAX);
    Replay {
        plan,
        outcome,
        story,
    }
}

/// A run with its events.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The plan of the run.
    pub plan: Plan,
    /// The result of the run.
    pub outcome: Result<Report, Box<Violation>>,
    /// The last events, up to a million.
    pub story: Story,
}

/// Repeats the run of `seed`, and records everything.
pub fn replay_seed(seed: u64) -> Replay {
    told(run_of_seed(seed))
}

fn told(run: Run) -> Replay {
    let plan = run.cluster.plan.clone();
    let (outcome, story) = run.run_told(STORY_LINES_MAX);
    Replay {
        plan,
        outcome,
        story,
    }
}

const STORY_LINES_MAX: usize = 1_000_000;
