//! Tests your state machine in a simulated Raft cluster, under random faults that one seed
//! determines.
//!
//! Bugs in replicated state often need a rare order of crashes, snapshots and elections. The
//! simulator runs a whole cluster in one thread on simulated time, so it can try many such orders
//! quickly. The same seed always gives the same run, so a failure can be replayed.
//!
//! Each simulated server runs the real code of a lone node or a [host](raft_core::host). The network
//! loses, duplicates, delays and reorders messages, and a crash loses data that was not fsynced.
//! After every step, checkers verify Raft's guarantees and compare the replicas' states.
//!
//! # Test a state machine
//!
//! 1. Implement [`Workload`]. It chooses each client's next [`Operation`], with random numbers from
//!    a [`Chance`], and can check your own invariants.
//! 2. Call [`run()`] with many seeds. It returns a [`Report`], or the first [`Violation`].
//! 3. Pass a failing seed to [`replay`], whose [`Replay`] has the whole trace.
//!
//! `docs/build/testing.md` in the repository has a complete example.
//!
//! | to simulate | run | replay |
//! |---|---|---|
//! | one group | [`run()`] | [`replay`] |
//! | one group, with your own [`Plan`] of settings and faults | [`run_plan`] | [`replay_plan`] |
//! | hosts with many groups, as a [`Hosting`] describes | [`run_groups`] | [`replay_groups`] |
//! | a state machine on disk | [`run_durable`] | [`replay_durable`] |
//! | state machines on disk, on hosts | [`run_durable_groups`] | [`replay_durable_groups`] |

// What is real, and what is simulated:
//
//               the product's code                       the simulator's code
//  start        startup                                  node/stores: stores on a simulated disk
//  protocol     host/groups: all replicas of a process   world/turn, world/driver: the event loop, on virtual time
//  writing      host/log                                 world/syncing: what a crash leaves
//  applying     the applier                              node/own_machine, or user_machine
//  snapshots    transport::Inbox                         world/streams: the transfer to a different node
//
// Each module uses only those below it:
//
//  durable                  runs with a state machine on disk
//  run                      the phases of a run, and the liveness checks after its faults
//  scenario                 the scenario tests, in which a script replaces the timeline
//  driven                   a cluster whose faults come from its caller, for the tests of `raft-cluster`
//  programs                 subscriptions, leader tasks and verifications, through the product's handles
//  faults, operator         what goes wrong and what an operator does, as implementations of one trait
//  world                    the cluster: timeline, network, servers and groups
//  workload, user_machine   the clients, and the user's state machine
//  wal                      the real write-ahead log, on a simulated device
//  check                    the safety checkers, one property a file
//  node                     the disk and the state machine of one replica
//  plan, report             what a seed determines, and what a run returns
//
// `model` is separate: an exhaustive model checker for the consensus core. It and the other hidden
// items test the library itself, and serve the program `simulate`.

mod check;
#[doc(hidden)]
pub mod driven;
mod durable;
mod faults;
#[doc(hidden)]
pub mod model;
mod node;
mod operator;
mod plan;
mod programs;
mod report;
mod rng;
mod run;
#[cfg(test)]
mod scenario;
mod user_machine;
mod wal;
mod workload;
mod world;

pub use durable::{replay_durable, replay_durable_groups, run_durable, run_durable_groups};
pub use plan::Plan;
pub use plan::adversary::Adversary;
pub use plan::bandwidth::Bandwidth;
pub use plan::hosting::{Hosting, Layout};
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
/// Besides Raft's guarantees and the workload's own checks, it checks that:
///
/// - equal commands lead to equal states and equal responses on every replica;
/// - a snapshot can be restored at any index, and the restored machine then behaves like one that
///   was never restored;
/// - every response equals that of a new machine which applies the committed log;
/// - operations are linearizable, and each is answered unless its node is down.
///
/// States are compared after every batch by their digests, or by their snapshots if the machine has no digest: see
/// [`Workload::state`]. After the last fault, every request must be answered and every replica must catch up.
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

/// Like [`run`], with your own [`Plan`], for example with a different
/// [configuration](Plan::config).
///
/// # Errors
/// The first [`Violation`].
pub fn run_plan<M, F, W>(plan: &Plan, machine: F, workload: W) -> Result<Report, Box<Violation>>
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    Run::simulate(move || {
        user_run(
            plan,
            &Hosting::lone(plan),
            machine.clone(),
            workload.clone(),
        )
    })
}

/// Repeats the run of [`run`] with the same arguments, and records every event.
pub fn replay<M, F, W>(seed: u64, machine: F, workload: W) -> Replay
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    replay_plan(&Plan::from_seed(seed), machine, workload)
}

/// Repeats the run of [`run_plan`] with the same arguments, and records every event.
pub fn replay_plan<M, F, W>(plan: &Plan, machine: F, workload: W) -> Replay
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    replay_run(user_run(plan, &Hosting::lone(plan), machine, workload))
}

/// Like [`run_plan`], on [hosts](raft_core::host) with many groups, which are created, changed and
/// destroyed during the faults. Each group has its own state machines, clients and clone of the
/// workload. [`Plan::for_hosts`] and [`Hosting::from_seed`] give suitable arguments.
///
/// ```
/// use raft_core::StateMachine;
/// use raft_sim::{Hosting, Layout, Plan, Workload};
///
/// fn simulate<M: StateMachine>(seed: u64, machine: fn() -> M, workload: impl Workload<M>) {
///     let mut hosting = Hosting::from_seed(seed);
///     hosting.layout = Layout::Hosted;
///     hosting.groups = 5;
///     raft_sim::run_groups(&Plan::for_hosts(seed), &hosting, machine, workload).unwrap();
/// }
/// ```
///
/// # Errors
/// The first [`Violation`].
pub fn run_groups<M, F, W>(
    plan: &Plan,
    hosting: &Hosting,
    machine: F,
    workload: W,
) -> Result<Report, Box<Violation>>
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    Run::simulate(move || user_run(plan, hosting, machine.clone(), workload.clone()))
}

/// Repeats a run of [`run_groups`], and records everything.
pub fn replay_groups<M, F, W>(plan: &Plan, hosting: &Hosting, machine: F, workload: W) -> Replay
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    replay_run(user_run(plan, hosting, machine, workload))
}

fn user_run<M, F, W>(plan: &Plan, hosting: &Hosting, machine: F, workload: W) -> Run
where
    M: StateMachine,
    F: Fn() -> M + Clone + 'static,
    W: Workload<M>,
{
    let run = Run::new(plan.clone(), hosting.clone());
    let run = run.with(Box::new(move |seed| {
        Box::new(Trial::new(seed, machine.clone(), workload.clone()))
    }));
    if hosting.has_hosts() {
        return run.shown_by(|_| {
            "raft_sim::replay_groups(&plan, &hosting, machine, workload)".to_owned()
        });
    }
    run.shown_by(|seed| format!("raft_sim::replay({seed}, machine, workload)"))
}

/// Simulates the run of `seed` with the simulator's own state machine, from the first election to the
/// recovery after the last fault.
///
/// # Errors
/// The first [`Violation`] of a safety property, or of liveness after the faults have ended.
#[doc(hidden)]
pub fn run_seed(seed: u64) -> Result<Report, Box<Violation>> {
    Run::simulate(|| run_of_seed(seed))
}

/// Simulates three nodes under a light load for ten minutes, without faults and with one client. Use it to
/// measure the cost of the simulator itself.
///
/// # Errors
/// The first [`Violation`].
#[doc(hidden)]
pub fn run_light(seed: u64) -> Result<Report, Box<Violation>> {
    Run::simulate(|| Run::new(Plan::light(seed), Hosting::plain(Layout::Lone)))
}

/// One seed in 397 has a burst of load instead of faults.
fn has_bursts(seed: u64) -> bool {
    seed % 397 == 396
}

/// One seed in seventeen has state machines that diverge.
fn has_divergence(seed: u64) -> bool {
    seed % 17 == 3
}

fn run_of_seed(seed: u64) -> Run {
    if has_bursts(seed) {
        return Run::with_bursts(seed, Layout::Lone);
    }

    let plan = Plan::from_seed(seed);
    let hosting = Hosting::lone(&plan);
    if has_divergence(seed) {
        return Run::with_divergence(plan, hosting);
    }
    with_own_machines(Run::new(plan, hosting))
}

fn run_of_host_seed(seed: u64) -> Run {
    let run = match seed {
        _ if has_bursts(seed) => Run::with_bursts(seed, Layout::Hosted),
        _ if seed % 4 == 1 => Run::with_mistakes(seed),
        _ if seed % 40 == 10 => Run::with_overload(seed),
        _ if has_divergence(seed) => {
            Run::with_divergence(Plan::for_hosts(seed), Hosting::from_seed(seed))
        }
        _ => with_own_machines(Run::new(Plan::for_hosts(seed), Hosting::from_seed(seed))),
    };
    run.shown_by(|seed| format!("raft_sim::replay_hosts({seed})"))
}

/// In one run in thirteen the clients use [sessions](raft_core::sessions).
fn with_own_machines(mut run: Run) -> Run {
    run.cluster.hosting.add_real_parts(&run.cluster.plan);
    if run.cluster.plan.seed % 13 != 6 {
        return run;
    }
    run.with(Box::new(|seed| {
        Box::new(Trial::new(
            seed,
            sessions::machine,
            SessionClients::default(),
        ))
    }))
}

/// Simulates the run of `seed` with three to five [hosts](raft_core::host) and up to eight groups, which are created,
/// changed and destroyed during the faults.
///
/// One seed in four has an operator who makes mistakes, and one in forty has overloaded hosts.
///
/// # Errors
/// The first [`Violation`] of a safety property, or of liveness after the faults have ended.
#[doc(hidden)]
pub fn run_hosts(seed: u64) -> Result<Report, Box<Violation>> {
    Run::simulate(|| run_of_host_seed(seed))
}

/// Repeats the run of [`run_hosts`], and records everything. The first event has the rest of the plan.
#[doc(hidden)]
pub fn replay_hosts(seed: u64) -> Replay {
    replay_run(run_of_host_seed(seed))
}

/// The outcome of a repeated run, with its trace.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The plan of the run.
    pub plan: Plan,
    /// The result of the run.
    pub outcome: Result<Report, Box<Violation>>,
    /// The trace: the last events, up to a million.
    pub story: Story,
}

/// Repeats the run of `seed`, and records everything.
#[doc(hidden)]
pub fn replay_seed(seed: u64) -> Replay {
    replay_run(run_of_seed(seed))
}

fn replay_run(run: Run) -> Replay {
    let plan = Plan::clone(&run.cluster.plan);
    let (outcome, story) = run.run_traced(REPLAY_LINES_MAX);
    Replay {
        plan,
        outcome,
        story,
    }
}

const REPLAY_LINES_MAX: usize = 1_000_000;
