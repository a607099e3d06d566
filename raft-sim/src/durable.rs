//! The entry points for a user's state machine that keeps its state on disk. Each replica gets a
//! real directory, and a crash replaces that with an earlier copy.

use std::path::Path;
use std::rc::Rc;

use raft_core::state_machine::StateMachine;

use crate::faults::directories::DirectoryFaults;
use crate::operator::restoring::Restorer;
use crate::plan::Plan;
use crate::plan::hosting::Hosting;
use crate::report::{Report, Violation};
use crate::run::Run;
use crate::user_machine::{Directories, ScratchRoot, Trial, Workload};
use crate::world::Fault;
use crate::{Replay, replay_run};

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
/// | event | the directory that the node opens next |
/// |---|---|
/// | a kill | a copy from after the last transaction, taken before the state machine is closed |
/// | a power failure | the same, with the database from after an earlier transaction, or an empty one |
/// | a kill within `restore` | a copy from while it reads the snapshot, from before `NewState::commit`, or from after it has returned |
/// | a lost or replaced disk | an empty one |
/// | a repair of the log | as after a kill or a power failure, so the state machine is ahead of the log |
///
/// To exercise placeholders, set a small `snapshot_entries` in [`Plan::config`], and
/// [`Plan::mixes_configs`] to false. Each backup is restored into a new instance with its sessions,
/// and compared with the state at its index. `Report::counts` tells how often each situation
/// occurred. `raft-sim/tests/it/large_state.rs` is a complete example.
///
/// The simulator does not interrupt a transaction, which `state_machine_conformance!` of `raft-conformance` does, and it does not
/// support declined snapshots. In a `StateDirectory`, a power failure affects only the current database, and never takes it back to
/// before its restore. So neither the library's own fsyncs there are checked, nor that `restore` fsyncs the position before `commit`.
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
    Run::simulate(move || on_disk(plan, &Hosting::lone(plan), open.clone(), workload.clone()))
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
    replay_run(on_disk(plan, &Hosting::lone(plan), open, workload))
}

/// Like [`run_durable`], on hosts with many groups, as in [`run_groups`](crate::run_groups). Each replica has a directory.
///
/// # Errors
/// The first [`Violation`].
///
/// # Panics
/// If there is no temporary directory.
pub fn run_durable_groups<M, F, W>(
    plan: &Plan,
    hosting: &Hosting,
    open: F,
    workload: W,
) -> Result<Report, Box<Violation>>
where
    M: StateMachine,
    F: Fn(&Path) -> M + Clone + 'static,
    W: Workload<M>,
{
    Run::simulate(move || on_disk(plan, hosting, open.clone(), workload.clone()))
}

/// Repeats a run of [`run_durable_groups`], and records everything.
///
/// # Panics
/// If there is no temporary directory.
pub fn replay_durable_groups<M, F, W>(
    plan: &Plan,
    hosting: &Hosting,
    open: F,
    workload: W,
) -> Replay
where
    M: StateMachine,
    F: Fn(&Path) -> M + 'static,
    W: Workload<M>,
{
    replay_run(on_disk(plan, hosting, open, workload))
}

fn on_disk<M: StateMachine>(
    plan: &Plan,
    hosting: &Hosting,
    open: impl Fn(&Path) -> M + 'static,
    workload: impl Workload<M>,
) -> Run {
    let root = Rc::new(ScratchRoot::new());
    let open = Rc::new(open);
    let restores_backups = workload.restores_backups();
    let mut run = Run::new(plan.clone(), hosting.clone()).with(Box::new(move |seed| {
        let root = Rc::clone(&root);
        let open = Rc::clone(&open);
        let reopen = Rc::clone(&open);
        let directories = Directories::new(seed, Rc::clone(&root));
        let trial = Trial::new(seed, move || open(&root.empty()), workload.clone());
        Box::new(trial.on(directories, Box::new(move |directory| reopen(directory))))
    }));

    run.cluster
        .add_fault(Rc::new(DirectoryFaults::new(plan.seed)));
    if restores_backups {
        let restorer = Rc::new(Restorer::for_user(plan.seed));
        Rc::clone(&restorer).begin(&mut run.cluster);
        run.cluster.add_fault(restorer);
    }

    if hosting.has_hosts() {
        return run.shown_by(|_| {
            "raft_sim::replay_durable_groups(&plan, &hosting, open, workload)".to_owned()
        });
    }
    run.shown_by(|seed| {
        format!("raft_sim::replay_durable(&Plan::from_seed({seed}), open, workload)")
    })
}
