//! Runs with a user's state machine that keeps its state on disk.

use std::path::Path;
use std::rc::Rc;

use raft_core::state_machine::StateMachine;

use crate::faults::directories::DirectoryFaults;
use crate::operator::restoring::Restorer;
use crate::plan::Plan;
use crate::report::{Report, Violation};
use crate::run::Run;
use crate::user_machine::{Directories, Root, Trial, Workload};
use crate::world::Fault;
use crate::{Replay, told};

/// Like [`run_plan`](crate::run_plan), for a state machine that keeps its state in the directory that `open` gets.
///
/// A node that crashes opens a copy of its directory, from after its last transaction or after an earlier one. It
/// must then have the state of its [`last_applied`](StateMachine::last_applied). So the machine's files must not
/// change between its calls: turn background compaction off. The files are real, and in memory on Linux.
///
/// The nodes purge their logs behind [placeholders](raft_core::SnapshotView::placeholder), and take, send and adopt
/// [checkpoints](raft_core::checkpoint), with the library's own code and with crashes at each step. Open a
/// `StateDirectory` within the given directory. See also [`Workload::fsyncs`] and [`Workload::restores_backups`].
///
/// # Errors
/// The first [`Violation`].
///
/// # Panics
/// If there is no temporary directory.
pub fn run_durable<M, F, W>(plan: &Plan, open: F, workload: W) -> Result<Report, Box<Violation>>
where
    M: StateMachine,
    F: Fn(&Path) -> M + Clone + 'static,
    W: Workload<M>,
{
    Run::simulate(move || on_disk(plan, open.clone(), workload.clone()))
}

/// Repeats a run of [`run_durable`], and records everything.
///
/// # Panics
/// If there is no temporary directory.
pub fn replay_durable<M, F, W>(plan: &Plan, open: F, workload: W) -> Replay
where
    M: StateMachine,
    F: Fn(&Path) -> M + 'static,
    W: Workload<M>,
{
    told(on_disk(plan, open, workload))
}

fn on_disk<M: StateMachine>(
    plan: &Plan,
    open: impl Fn(&Path) -> M + 'static,
    workload: impl Workload<M>,
) -> Run {
    let (root, open) = (Rc::new(Root::new()), Rc::new(open));
    let directories = Directories::new(plan.seed, Rc::clone(&root));
    let (restores_backups, reopen) = (workload.restores_backups(), Rc::clone(&open));
    let trial = Trial::new(plan.seed, move || open(&root.empty()), workload);
    let trial = trial.on(directories, Box::new(move |directory| reopen(directory)));
    let mut run = Run::new(plan.clone()).with(Box::new(trial));
    run.cluster
        .add_fault(Rc::new(DirectoryFaults::new(plan.seed)));
    if restores_backups {
        let restorer = Rc::new(Restorer::for_user(plan.seed));
        Rc::clone(&restorer).begin(&mut run.cluster);
        run.cluster.add_fault(restorer);
    }
    run.shown_by(|seed| {
        format!("raft_sim::replay_durable(&Plan::from_seed({seed}), open, workload)")
    })
}
