//! Groups that have lost their quorum permanently, and the recovery on the stores of the remaining nodes.

use raft_core::Identity;
use raft_core::id::{NodeId, RecoveryEpoch};
use raft_core::membership::Membership;
use raft_core::recover::{self, RecoverError, RecoveryPlan};
use raft_core::store::{StableRecord, Stores};

use super::cluster::Cluster;
use super::command::{Command, list};
use super::print::Parcel;

/// The last plan.
#[derive(Debug, Default)]
pub(crate) struct Survivors {
    pub(crate) plan: Option<RecoveryPlan>,
}

impl Survivors {
    /// `plan 1 voters=1,4 [learners=5] [new-disks=2]`: plans a recovery on the stores of node 1, which is
    /// down.
    pub(crate) fn plan(&mut self, world: &mut Cluster, command: &Command<'_>) {
        let named = |key| {
            let nodes = command.value(key).map(list).unwrap_or_default();
            nodes.into_iter().map(|node| (node, format!("node-{node}")))
        };
        let membership = Membership::new(named("voters"), named("learners")).unwrap();
        let new_disks = command.value("new-disks").map(list).unwrap_or_default();
        match on_stores(world, command.node(), |stores| {
            recover::plan(stores, membership)
        }) {
            Ok(plan) => {
                let mut plan = plan.with_new_disks(new_disks);
                // The library's step is random, and a scenario must always have the same output.
                let step = command.number("step").unwrap_or_default();
                let found = &plan.found;
                let last = found.hard_state.term.max(found.last.id.term).get();
                plan.epoch = RecoveryEpoch::new(last.max(found.identity.epoch.get()) + 1 + step);
                let shown = plan.to_string();
                self.plan = Some(plan);
                shown.lines().for_each(|line| world.see(line));
            }
            Err(error) => world.see(format!("no plan: {error}")),
        }
    }

    /// `force 1`: carries out the plan.
    pub(crate) fn force(&self, world: &mut Cluster, command: &Command<'_>) {
        self.change(world, command.node(), recover::force_membership);
    }

    /// `follow 2`: node 2 follows a recovery that was carried out elsewhere, with its data or with an empty
    /// disk.
    pub(crate) fn follow(&self, world: &mut Cluster, command: &Command<'_>) {
        let node = command.node();
        self.change(world, node, |stores, plan| {
            match recover::follow(stores, plan) {
                Err(RecoverError::Empty) => recover::join(stores, plan, node),
                followed => followed,
            }
        });
    }

    fn change(
        &self,
        world: &mut Cluster,
        node: NodeId,
        act: impl Fn(&mut Stores, &RecoveryPlan) -> Result<(), RecoverError>,
    ) {
        let plan = self.plan.as_ref().expect("a plan comes first");
        let changed = on_stores(world, node, |stores| {
            act(stores, plan)?;
            Ok::<_, RecoverError>(Identity::load(stores.stable.as_ref())?)
        });
        let epoch = match changed {
            Ok(identity) => identity.expect("the stores have an owner").epoch,
            Err(error) => return world.see(format!("{node}: refused: {error}")),
        };
        let is_first = plan.found.identity.node == node;
        world.see(format!("{node}: is of recovery epoch {epoch}"));
        // Messages travel on connections, which end with the epoch of their handshake.
        if world.member(node).epoch == epoch {
            return;
        }
        let is_apart = |parcel: &Parcel| parcel.from() != node && parcel.to() != node;
        world.pool.retain(is_apart);
        world.held.retain(is_apart);
        match is_first {
            true => world.recovered(node, epoch),
            false => world.member(node).epoch = epoch,
        }
    }
}

/// Runs an offline tool on the stores of a node that is down.
fn on_stores<T>(world: &mut Cluster, node: NodeId, tool: impl FnOnce(&mut Stores) -> T) -> T {
    let member = world.member(node);
    assert!(member.raft.is_none(), "node {node} is running");
    member.node.on_stores(member.epoch, tool)
}
