//! The simulator runs a whole cluster in one thread, with simulated time and random faults that follow from
//! one seed.
//!
//! It drives the same [`Raft`](raft_core::consensus::Raft) as the node does, over a network that loses,
//! repeats, delays and reorders, and over disks that keep only what was synced. After every step the
//! checkers in `check` compare what happened with what Raft promises. The same seed always gives the same
//! run, so a failure can be replayed.
//!
//! ```text
//!               of the node itself                       played by the simulator
//!  start        node::stores                             sync_stores: stores on a simulated disk
//!  writing      node::log_writer                         disk: what a crash leaves
//!  applying     node::applier                            replica, or user_machine
//!  snapshots    node::snapshotting, transport::Inbox     streams: their way to another node
//!  answers      node::pending_requests                   calls: clients that wait for answers
//!  event loop   none: one thing happens after another    driver, event: on virtual time
//! ```

mod adversary;
mod applying;
mod bandwidth;
mod burst;
mod calls;
mod chance;
mod check;
mod client;
mod clock;
mod cluster;
mod damage;
mod deposed;
mod deprecated;
mod disk;
mod driver;
mod event;
mod fault_rates;
mod faults;
mod hardware;
mod idle;
mod in_force;
mod lasting;
mod machine;
pub mod model;
mod moments;
mod moving;
mod network;
mod observe;
mod operator;
mod partial_snapshot;
mod plan;
mod programs;
mod quiescence;
mod repair;
mod replica;
mod report;
mod restoring;
mod rolling;
mod rounds;
mod session_clients;
mod settings;
mod situation;
mod snapshotting;
mod start;
mod story;
mod streams;
mod sync_stores;
mod syncing;
mod tampering;
mod targeted_faults;
mod user_machine;
mod watch;
mod wiped;
mod workload;

/// How to test a state machine in the simulator: see `docs/simulation.md` in the repository.
pub mod simulate_your_own_machine {}

pub use adversary::Adversary;
pub use bandwidth::Bandwidth;
pub use chance::Chance;
pub use deprecated::*;
pub use fault_rates::Mishaps;
pub use plan::Plan;
pub use report::{FAULTS, Report, Violation};
pub use situation::{Situation, Situations};
pub use story::{Arrow, Line, Mark, Story};
pub use user_machine::{Ending, Observed, Operation, Workload};

use cluster::Cluster;
use raft_core::state_machine::StateMachine;
use session_clients::SessionClients;
use user_machine::Trial;

/// Simulates a cluster with a user's state machine. `seed` determines the whole run. `machine` creates the
/// state machine of each node, `workload` controls the clients, and the run has every fault that the
/// simulator knows.
///
/// It checks the guarantees of Raft, and these requirements of a state machine: equal commands lead to
/// equal states and equal responses on every replica. A snapshot can be restored at any index, and a
/// restored machine then behaves like one that was never restored. Every response equals the one of a new
/// machine that applies the committed log. The workload can check more. Operations are linearizable, and
/// each is answered unless its node is down. See [the chapter of the
/// manual](crate::simulate_your_own_machine).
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
    Cluster::run(move || own(plan, machine.clone(), workload.clone()))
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

fn own<M, F, W>(plan: &Plan, machine: F, workload: W) -> Cluster
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    let trial = Trial::new(plan.seed, machine, workload);
    let cluster = Cluster::new(plan.clone()).with(Box::new(trial));
    cluster.shown_by(|seed| format!("raft_sim::replay({seed}, machine, workload)"))
}

/// Simulates the run of `seed` with the simulator's own state machine, from the first election to the
/// recovery after the last fault.
///
/// # Errors
/// The first [`Violation`] of a safety property, or of liveness after the faults have ended.
pub fn run_seed(seed: u64) -> Result<Report, Box<Violation>> {
    Cluster::run(|| cluster_of_seed(seed))
}

/// Simulates three nodes under a light load for ten minutes, without faults and with one client. Use it to
/// measure the cost of the simulator itself.
///
/// # Errors
/// The first [`Violation`].
pub fn run_light(seed: u64) -> Result<Report, Box<Violation>> {
    Cluster::run(|| Cluster::new(Plan::light(seed)))
}

/// In one run in thirteen the clients use [sessions](raft_core::sessions).
fn cluster_of_seed(seed: u64) -> Cluster {
    let cluster = Cluster::new(Plan::from_seed(seed));
    if seed % 13 != 6 {
        return cluster;
    }
    let trial = Trial::new(seed, session_clients::machine, SessionClients::default());
    cluster.with(Box::new(trial))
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
    told(cluster_of_seed(seed))
}

fn told(cluster: Cluster) -> Replay {
    let plan = cluster.plan.clone();
    let (outcome, story) = cluster.run_told(STORY_LINES_MAX);
    Replay {
        plan,
        outcome,
        story,
    }
}

const STORY_LINES_MAX: usize = 1_000_000;
