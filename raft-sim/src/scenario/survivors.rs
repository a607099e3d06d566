//! The scenario commands `plan`, `force` and `follow`, which recover a group that has permanently
//! lost its quorum. They run the real offline recovery on the stores of the surviving nodes.

use raft_core::Identity;
use raft_core::id::{NodeId, RecoveryEpoch};
use raft_core::membership::Membership;
use raft_core::recover::{self, RecoverError, RecoveryPlan};
use raft_core::store::{StableRecord, Stores};

use super::command::{Command, list};
use super::print::Parcel;
use super::script::Script;

/// The last plan.
#[derive(Debug, Default)]
pub(crate) struct Survivors {
    pub(crate) plan: Option<RecoveryPlan>,
}

impl Survivors {
    /// `plan 1 voters=1,4 [learners=5] [new-disks=2]`: plans a recovery on the stores of node 1, which is
    /// down.
    pub(crate) fn plan(&mut self, script: &mut Script, command: &Command<'_>) {
        let named = |key| {
            let nodes = command.value(key).map(list).unwrap_or_default();
            nodes.into_iter().map(|node| (node, format!("node-{node}")))
        };
        let membership = Membership::new(named("voters"), named("learners")).unwrap();
        let new_disks = command.value("new-disks").map(list).unwrap_or_default();
        match on_stores(script, command.node(), |stores| {
            recover::plan(stores, membership)
        }) {
            Ok(plan) => {
                let mut plan = plan.with_new_disks(new_disks);
                // The library raises the epoch by a random step. Use the command's `step` instead,
                // because a scenario must always have the same output.
                let step = command.number("step").unwrap_or_default();
                let found = &plan.found;
                let last = found.hard_state.term.max(found.last.id.term).get();
                plan.epoch = RecoveryEpoch::new(last.max(found.identity.epoch.get()) + 1 + step);
                let shown = plan.to_string();
                self.plan = Some(plan);
                shown.lines().for_each(|line| script.see(line));
            }
            Err(error) => script.see(format!("no plan: {error}")),
        }
    }

    /// `force 1`: carries out the plan.
    pub(crate) fn force(&self, script: &mut Script, command: &Command<'_>) {
        self.change(script, command.node(), recover::force_membership);
    }

    /// `follow 2`: node 2 follows a recovery that was carried out elsewhere, with its data or with an empty
    /// disk.
    pub(crate) fn follow(&self, script: &mut Script, command: &Command<'_>) {
        let node = command.node();
        self.change(script, node, |stores, plan| {
            match recover::follow(stores, plan) {
                Err(RecoverError::Empty) => recover::join(stores, plan, node),
                followed => followed,
            }
        });
    }

    fn change(
        &self,
        script: &mut Script,
        node: NodeId,
        act: impl Fn(&mut Stores, &RecoveryPlan) -> Result<(), RecoverError>,
    ) {
        let plan = self.plan.as_ref().expect("a plan comes first");
        let changed = on_stores(script, node, |stores| {
            act(stores, plan)?;
            Ok::<_, RecoverError>(Identity::load(stores.stable.as_ref())?)
        });
        let epoch = match changed {
            Ok(identity) => identity.expect("the stores have an owner").epoch,
            Err(error) => return script.see(format!("{node}: refused: {error}")),
        };
        let is_first = plan.found.identity.node == node;
        script.see(format!("{node}: is of recovery epoch {epoch}"));
        // If the epoch has changed, drop the node's messages in flight, because connections end
        // with the epoch of their handshake.
        if script.node(node).epoch == epoch {
            return;
        }
        let is_apart = |parcel: &Parcel| parcel.from() != node && parcel.to() != node;
        script.pool.retain(is_apart);
        script.held.retain(is_apart);
        match is_first {
            true => script.recovered(node, epoch),
            false => script.node(node).epoch = epoch,
        }
    }
}

/// Runs an offline tool on the stores of a node that is down.
fn on_stores<T>(script: &mut Script, node: NodeId, tool: impl FnOnce(&mut Stores) -> T) -> T {
    let member = script.node(node);
    assert!(member.raft().is_none(), "node {node} is running");
    member.on_stores(tool)
}
