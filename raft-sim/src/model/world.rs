//! One state of the whole group in the model check, and the actions that are possible in it. The
//! state is a few interned numbers, so it is cheap to copy, compare and hash.

use raft_core::id::NodeId;
use raft_core::internal::sim::Contact;

use super::action::{Action, ActionKind, node_at, place_of};
use super::bounds::{Bounds, NODES_MAX, Spent};
use super::network::Parcels;
use super::node::{Kept, Node};
use super::table::Id;

/// A state of the group. Each part has a number, so equal states have equal numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct World {
    /// The state of each node.
    pub(super) nodes: [Id; NODES_MAX as usize],
    /// The messages in the network.
    pub(super) parcels: Id,
    /// The state of the checkers, which have recorded the facts of the trace so far.
    pub(super) facts: Id,
    /// The state of each node just before it lost its disk or restarted on an old copy of it. The
    /// set is interned like `parcels`.
    pub(super) lost: Id,
    pub(super) spent: Spent,
    /// Symmetry reduction: the number of nodes that any action has involved. All others are still
    /// in the same state, so only the first of them needs to be tried.
    pub(super) met: u8,
}

impl World {
    pub(super) fn node(&self, place: u8) -> Id {
        self.nodes.get(usize::from(place)).copied().unwrap_or(0)
    }

    pub(super) fn set_node(&mut self, place: u8, node: Id) {
        if let Some(known) = self.nodes.get_mut(usize::from(place)) {
            *known = node;
        }
    }

    /// Counts the action against the bounds.
    pub(super) fn spend(&mut self, action: Action, bounds: &Bounds) {
        let is_counted_each = bounds.timeouts_each < bounds.timeouts;
        let spent = &mut self.spent;
        match action.what {
            ActionKind::Timeout => {
                spent.timeouts += 1;
                // Without a bound for each node, it does not matter which node has used up the timeouts.
                if is_counted_each
                    && let Some(own) = spent.timeouts_of.get_mut(usize::from(action.actor))
                {
                    *own += 1;
                }
            }
            ActionKind::Heartbeat => spent.heartbeats += 1,
            ActionKind::Crashes(_) => spent.crashes += 1,
            ActionKind::Proposes(_) => spent.proposals += 1,
            ActionKind::Reads(_) => spent.reads += 1,
            ActionKind::Transfers(_) => spent.transfers += 1,
            ActionKind::Removes(_) | ActionKind::Adds(_) => spent.changes += 1,
            ActionKind::Readds(_) => spent.readditions += 1,
            ActionKind::RemovesTwo(_) => spent.joint_changes += 1,
            ActionKind::LosesDisk => spent.new_disks += 1,
            ActionKind::GetsOldCopy => spent.old_copies += 1,
            ActionKind::LearnsContact(..) => spent.contacts += 1,
            ActionKind::Arrives(_)
            | ActionKind::SyncsAll
            | ActionKind::SyncsFirst
            | ActionKind::MachineWorks
            | ActionKind::LearnsOfLoss(_) => {}
        }

        let named = action.what.names().unwrap_or(action.actor);
        self.met = self.met.max(action.actor + 1).max(named + 1);
    }

    /// All actions that are possible within the bounds.
    pub(super) fn actions<'a>(
        &self,
        bounds: &Bounds,
        parcels: &Parcels,
        node: impl Fn(Id) -> Option<&'a Node>,
        into: &mut Vec<Action>,
    ) {
        into.clear();
        let reachable = bounds.nodes.min(self.met + 1);
        let group = (0..bounds.nodes).filter_map(|place| node(self.node(place)));
        let group: Vec<&Node> = group.collect();
        for (actor, node) in (0..reachable).zip(&group) {
            let mut may = |what| into.push(Action { actor, what });
            self.actions_of(actor, node, bounds, &mut may);
            if self.spent.new_disks < bounds.new_disks && may_lose_disk(node, &group, bounds) {
                may(ActionKind::LosesDisk);
            }
            if self.spent.old_copies < bounds.old_copies && may_get_old_copy(node, &group) {
                may(ActionKind::GetsOldCopy);
            }
        }

        for parcel in parcels.iter(self.parcels) {
            let to = parcels.addressee(parcel);
            if let Some(actor) = to.and_then(|to: NodeId| place_of(to, bounds))
                && actor < reachable
            {
                let what = ActionKind::Arrives(parcel);
                into.push(Action { actor, what });
            }
        }
    }

    fn actions_of(&self, actor: u8, node: &Node, bounds: &Bounds, mut may: impl FnMut(ActionKind)) {
        let spent = &self.spent;
        let own = spent.timeouts_of.get(usize::from(actor)).copied();
        if spent.timeouts < bounds.timeouts && own.unwrap_or(0) < bounds.timeouts_each {
            may(ActionKind::Timeout);
        }

        match node.unsynced() {
            0 => {}
            1 => may(ActionKind::SyncsAll),
            _ => {
                may(ActionKind::SyncsAll);
                may(ActionKind::SyncsFirst);
            }
        }
        if node.has_tasks() {
            may(ActionKind::MachineWorks);
        }
        if spent.reads < bounds.reads {
            may(ActionKind::Reads(spent.reads));
        }

        if spent.crashes < bounds.crashes {
            for kept in [Kept::Nothing, Kept::HardState, Kept::Torn] {
                if node.may_keep(kept) {
                    may(ActionKind::Crashes(kept));
                }
            }
        }

        // Of the nodes that no action has involved, only the first needs to be tried.
        let named = 0..bounds.nodes.min(self.met.max(actor + 1) + 1);
        if spent.contacts < bounds.contacts {
            for place in named.clone().filter(|place| *place != actor) {
                for contact in [Contact::Plain, Contact::Delegated, Contact::Down] {
                    may(ActionKind::LearnsContact(place, contact));
                }
            }
        }

        if !node.is_leader() {
            return;
        }
        if spent.heartbeats < bounds.heartbeats {
            may(ActionKind::Heartbeat);
        }
        if spent.proposals < bounds.proposals {
            may(ActionKind::Proposes(spent.proposals));
        }

        for place in named {
            if spent.transfers < bounds.transfers && place != actor {
                may(ActionKind::Transfers(place));
            }
            let is_member = node.raft.membership().contains(node_at(place));
            if spent.readditions < bounds.readditions && is_member {
                may(ActionKind::Readds(place));
            }
            if spent.joint_changes < bounds.joint_changes && is_member && place > 0 {
                may(ActionKind::RemovesTwo(place));
            }
            if spent.changes < bounds.changes {
                may(if is_member {
                    ActionKind::Removes(place)
                } else {
                    ActionKind::Adds(place)
                });
            }
        }
    }
}

/// Whether `node` may lose its disk now. In a search from a bootstrap, a majority must keep their
/// disks (see [`Bounds::new_disks`]).
fn may_lose_disk(node: &Node, group: &[&Node], bounds: &Bounds) -> bool {
    let keeps = |other: &&&Node| other.id != node.id && other.disks_lost == 0;
    !bounds.bootstraps() || group.iter().filter(keeps).count() * 2 > group.len()
}

/// Whether `node` may restart on its old copy now: every node must have the entries that it would
/// forget (see [`Bounds::old_copies`]).
fn may_get_old_copy(node: &Node, group: &[&Node]) -> bool {
    let is_everywhere = |last| group.iter().all(|other| other.durable().holds(last));
    group.len() > 1 && node.last_beyond_copy().is_some_and(is_everywhere)
}
