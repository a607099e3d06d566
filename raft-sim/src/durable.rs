//! Runs with a user's state machine that keeps its state on disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use raft_core::id::NodeId;
use raft_core::state_machine::StateMachine;

use crate::check::Held;
use crate::plan::Plan;
use crate::report::{Report, Violation};
use crate::run::Run;
use crate::user_machine::{Directories, Opener, Trial, Workload};
use crate::world::{Cluster, Fault, Occasion};
use crate::{Replay, told};

/// Like [`run_plan`](crate::run_plan), for a state machine that keeps its state in the directory that `open` gets.
///
/// A node that crashes opens a copy of its directory, from after its last transaction or after an earlier one. It
/// must then have the state of its [`last_applied`](StateMachine::last_applied). So the machine's files must not
/// change between its calls: turn background compaction off. The files are real, and in memory on Linux.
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
    let opener = Rc::new(Opener::new(open));
    let directories = Directories::new(plan.seed, Rc::clone(&opener));
    let trial = Trial::new(plan.seed, move || opener.fresh(), workload).on(directories);
    let mut run = Run::new(plan.clone()).with(Box::new(trial));
    run.cluster.add_fault(Rc::new(SharedDisk::default()));
    run.shown_by(|seed| {
        format!("raft_sim::replay_durable(&Plan::from_seed({seed}), open, workload)")
    })
}

/// The machine's directory is lost with a disk that is emptied or replaced by an old copy. It outlives a repair.
#[derive(Default)]
struct SharedDisk {
    /// How often the stores of each node had been replaced at its last start.
    replaced: RefCell<BTreeMap<NodeId, usize>>,
}

impl Fault for SharedDisk {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> Held {
        if let Occasion::Starting(id) = occasion
            && let (Some(node), Some(subject)) = (cluster.nodes.get(&id), &mut cluster.subject)
        {
            let replaced = node.former_disks.len() + node.overwritten.len();
            let is_new = self.replaced.borrow_mut().insert(id, replaced) != Some(replaced);
            let former = node.disk.durable().former.as_ref();
            let is_repair = former.is_some_and(|it| !it.stores_were_empty && !it.is_repaired);
            if is_new && !is_repair {
                subject.lose_disk(id);
            }
        }
        Ok(())
    }
}
