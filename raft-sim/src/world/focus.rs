//! Adds servers and groups to the cluster, and switches the *focus* between groups.
//!
//! Most of the simulator deals with one group. Rather than pass a group ID everywhere, the cluster
//! keeps one group in `Cluster::group`, and all other methods mean that one.

use std::mem;
use std::time::Duration;

use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;

use super::group::{FIRST_GROUP, Group, seed_of};
use super::server::Server;
use super::{Cluster, Happening, MakeUserMachines};
use crate::check::{Broken, CheckResult};
use crate::node::{Condition, SimNode};
use crate::plan::hosting::Layout;

impl Cluster {
    /// Makes this the group in focus, and returns the one that was.
    #[inline]
    pub(crate) fn focus(&mut self, group: GroupId) -> GroupId {
        let former = self.group.id;
        if former != group {
            let wanted = self.place_of(group).take();
            let left = mem::replace(&mut self.group, wanted.expect("it is not in focus"));
            *self.place_of(former) = Some(left);
        }
        former
    }

    fn place_of(&mut self, group: GroupId) -> &mut Option<Box<Group>> {
        let index = usize::try_from(group.get()).ok();
        let place = index.and_then(|index| self.unfocused.get_mut(index));
        place.expect("only the operator creates groups")
    }

    /// Does something with this group in focus.
    pub(crate) fn focused<T>(&mut self, group: GroupId, act: impl FnOnce(&mut Self) -> T) -> T {
        let former = self.focus(group);
        let done = act(self);
        self.focus(former);
        done
    }

    /// As [`Cluster::focused`]. A violation names the group.
    pub(crate) fn within<T>(
        &mut self,
        group: GroupId,
        act: impl FnOnce(&mut Self) -> Result<T, Broken>,
    ) -> Result<T, Broken> {
        let done = self.focused(group, act);
        done.map_err(|broken| self.name_group(group, broken))
    }

    /// In a run with hosts, makes a violation name this group, unless it names one already.
    #[cold]
    pub(crate) fn name_group(&self, group: GroupId, mut broken: Broken) -> Broken {
        if self.hosting.has_hosts() && !broken.detail.starts_with("group ") {
            broken.detail = format!("group {group}: {}", broken.detail);
        }
        broken
    }

    /// Does something with each group in focus.
    pub(crate) fn each_group(
        &mut self,
        mut act: impl FnMut(&mut Self) -> CheckResult,
    ) -> CheckResult {
        self.group_ids()
            .try_for_each(|group| self.within(group, &mut act))
    }

    /// The groups for which the predicate holds. Each is in focus while it is tested.
    pub(crate) fn groups_where(&mut self, mut is_meant: impl FnMut(&Self) -> bool) -> Vec<GroupId> {
        let all = self.group_ids();
        all.filter(|group| self.focused(*group, |cluster| is_meant(cluster)))
            .collect()
    }

    /// The ids of all groups, including the destroyed ones.
    pub(crate) fn group_ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        (0..self.unfocused.len() as u64).map(GroupId::new)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &Group> {
        let places = self.unfocused.iter();
        places.map(|place| place.as_deref().unwrap_or(&self.group))
    }

    /// The nodes of this server, one for each group.
    pub(crate) fn nodes_on(&mut self, id: NodeId) -> impl Iterator<Item = &mut SimNode> {
        let groups = self.unfocused.iter_mut().flatten().chain([&mut self.group]);
        groups.filter_map(move |group| group.nodes.get_mut(&id))
    }

    /// Gives the first group and all later ones a user's state machines.
    pub(crate) fn set_user_machines(&mut self, make_user_machines: MakeUserMachines) {
        self.group.user_machines = Some(make_user_machines(self.plan.seed));
        self.make_user_machines = Some(make_user_machines);
    }

    /// Registers a group that is still to be created on the host `creator`.
    pub(crate) fn add_group(&mut self, creator: NodeId, initial: Membership) -> GroupId {
        let id = GroupId::new(self.unfocused.len() as u64);
        let mut group = Group::new(id, self.plan.seed, initial);
        group.creator = Some(creator);
        let seed = seed_of(id, self.plan.seed);
        group.user_machines = self
            .make_user_machines
            .as_ref()
            .map(|make_user_machines| make_user_machines(seed));
        self.unfocused.push(Some(Box::new(group)));
        for server in self.ids() {
            self.focused(id, |cluster| cluster.add_node(server));
        }
        id
    }

    /// Adds a server with an empty disk, which is about to start.
    pub(crate) fn add_server(&mut self, id: NodeId) {
        let is_lone = match self.hosting.layout {
            Layout::Lone => true,
            Layout::Mixed => id.get() <= self.plan.nodes,
            Layout::Hosted => false,
        };
        let server = Server::new(id, &self.plan, is_lone);
        if server.clock.drifts() {
            self.count("drifting clocks");
        }
        self.servers.insert(id, server);
        for group in self.group_ids() {
            self.focused(group, |cluster| cluster.add_node(id));
        }
        self.schedule(Duration::ZERO, Happening::Restart(id));
    }

    fn add_node(&mut self, id: NodeId) {
        let Some(server) = self.servers.get(&id) else {
            return;
        };
        let group = &mut self.group;
        let mut node = SimNode::empty(id, self.plan.config.clone(), server.clock);
        node.group = group.id;
        let epochs = group.nodes.values().map(|other| other.epoch);
        node.epoch = epochs.max().unwrap_or_default();
        // A spare node has no initial membership, and waits until it is added.
        if group.id == FIRST_GROUP && group.initial.contains(id) {
            node.initial_membership = Some(Membership::clone(&group.initial));
        }
        if server.is_lost {
            node.condition = Condition::Lost;
        }
        group.nodes.insert(id, node);
    }
}
