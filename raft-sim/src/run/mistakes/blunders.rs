//! The operator's mistakes during the faults. Commands go to any host at any moment, and are
//! repeated or interrupted. Disks are emptied, corrupted or replaced by old copies. Each run draws
//! a subset of these.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use raft_core::change::MembershipChange;
use raft_core::consensus::Conditions;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::stores::LOST_RECORD;
use raft_core::membership::Membership;
use raft_core::node::StopReason;

use super::console::{Console, change};
use super::witness::Command;
use crate::check::{Broken, CheckResult};
use crate::node::disk::Image;
use crate::node::stores::corruption;
use crate::rng::{Chance, SharedChance, Stream};
use crate::workload::Write;
use crate::world::{Cluster, Failure, Fault, Rigor};

pub(super) struct Blunders {
    chance: SharedChance,
    console: Rc<Console>,
    /// The actions of this run, each with its rate.
    deeds: Vec<(Deed, u64)>,
    /// The last backup of each host's disk.
    images: RefCell<BTreeMap<NodeId, BTreeMap<GroupId, Image>>>,
}

/// An action on one host, for the group in focus.
type Deed = fn(&Blunders, &mut Cluster, NodeId) -> CheckResult;

/// The correct actions that every run has, each with its rate per million milliseconds.
const ROUTINE: [(Deed, u64); 3] = [
    (Blunders::create_once, 10_000),
    (Blunders::write, 15_000),
    (Blunders::change_members, 4_000),
];

/// Each run has about a third of these, so that groups live long enough for the rarer ones to matter.
const MISTAKES: [(Deed, u64); 12] = [
    (Blunders::create_again, 1_000),
    (Blunders::restart, 1_000),
    (Blunders::discard, 1_000),
    (Blunders::destroy, 300),
    (Blunders::replace_silent_host, 300),
    (Blunders::destroy_leftover, 2_000),
    (Blunders::bring_back, 5_000),
    (Blunders::wipe, 200),
    (Blunders::remove_files, 600),
    (Blunders::use_old_disk, 1_000),
    (Blunders::corrupt, 500),
    (Blunders::lose_record, 300),
];

const LABEL: &str = "simulated";

impl Blunders {
    /// Also plans the groups of the run.
    pub(super) fn new(cluster: &mut Cluster, console: Rc<Console>) -> Self {
        let chance = SharedChance::new(cluster.plan.seed, Stream::Blunders);
        let mistakes = MISTAKES.into_iter().filter(|_| chance.below(3) == 0);
        let deeds = ROUTINE.into_iter().chain(mistakes).collect();
        for _ in 1..cluster.hosting.groups {
            let creator = cluster
                .any_node(chance.number())
                .expect("there are servers");
            let initial = chance.with(|chance| any_voters(cluster, creator, chance));
            cluster.add_group(creator, initial);
        }
        for group in cluster.group_ids() {
            cluster.focused(group, |cluster| cluster.group.rigor = Rigor::Safety);
        }
        Self {
            chance,
            console,
            deeds,
            images: RefCell::default(),
        }
    }

    /// Sends a command to a host. Sometimes the operator then repeats it, on this host or a
    /// different one, or kills the host while it works.
    fn send(&self, cluster: &mut Cluster, id: NodeId, command: Command) -> CheckResult {
        self.console.send(cluster, id, &command)?;
        let console = self.console.clone();
        let other = cluster.any_node(self.chance.number()).unwrap_or(id);
        let sequel = self.chance.below(8);
        let pause = cluster.random_delay(1) / 4;
        cluster.after(pause, move |cluster| match sequel {
            0..3 if cluster.faults_go_on() => {
                cluster.count("commands repeated");
                console.send(cluster, if sequel == 0 { other } else { id }, &command)
            }
            3 if cluster.faults_go_on() => {
                cluster.count("commands interrupted");
                cluster.crash_for_a_while(id);
                Ok(())
            }
            _ => Ok(()),
        });
        Ok(())
    }

    fn create_once(&self, cluster: &mut Cluster, _: NodeId) -> CheckResult {
        let is_new = cluster.group.nodes.values().all(|node| node.process == 0);
        let create = Command::Create(LABEL, cluster.group.initial.clone());
        match cluster.group.creator.filter(|_| is_new) {
            Some(creator) => self.console.send(cluster, creator, &create),
            None => Ok(()),
        }
    }

    fn write(&self, cluster: &mut Cluster, _: NodeId) -> CheckResult {
        let Some(leader) = self.any_leader(cluster) else {
            return Ok(());
        };
        let write = Write::of(cluster.group.clients.command(), 0).proposed_by(None);
        cluster.propose(leader, Conditions::default(), (vec![write], None))
    }

    fn change_members(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        let Some(leader) = self.any_leader(cluster) else {
            return Ok(());
        };
        let is_member = cluster
            .raft(leader)
            .is_some_and(|raft| raft.membership().contains(id));
        let wanted = match (is_member, self.chance.below(6)) {
            (false, 0) => MembershipChange::new().add_learner(id, cluster.address(id)),
            (false, _) => MembershipChange::new().add_voter(id, cluster.address(id)),
            (true, 0) => MembershipChange::abort(),
            (true, 1 | 2) => MembershipChange::new().promote(id),
            (true, _) => MembershipChange::new().remove(id),
        };
        change(cluster, leader, wanted)
    }

    /// Any node that considers itself the leader, perhaps wrongly.
    fn any_leader(&self, cluster: &Cluster) -> Option<NodeId> {
        let mut leaders = cluster.ids();
        leaders.retain(|id| cluster.leads(*id));
        self.chance.pick(&leaders).copied()
    }

    fn create_again(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        let label = if self.chance.below(3) == 0 {
            "mistyped"
        } else {
            LABEL
        };
        let members = match self.chance.coin() {
            true => cluster.group.initial.clone(),
            false => self
                .chance
                .with(|chance| any_voters(cluster, id, chance))
                .into(),
        };
        cluster.count("creations repeated");
        self.send(cluster, id, Command::Create(label, members))
    }

    fn restart(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        self.send(cluster, id, Command::Restart)
    }

    fn discard(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        cluster.count("replicas discarded without a check");
        self.send(cluster, id, Command::Discard)
    }

    /// Destroys the group. In half of the cases the operator meant a different group, and later
    /// wants this one back.
    fn destroy(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        if self.chance.coin() {
            self.console.unwanted.borrow_mut().insert(cluster.group.id);
        }
        self.send(cluster, id, Command::Destroy)
    }

    fn destroy_leftover(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        destroy_if_unlisted(&self.console, cluster, id)
    }

    /// A host is cut off. The operator removes it from all groups, clears it, and adds it again when it is back.
    fn replace_silent_host(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        let step = 4 * cluster.plan.config.election_timeout;
        cluster.note(id, "partitions");
        let others = cluster.ids().into_iter();
        cluster.network.cut_off(id, others);
        change_all(cluster, &MembershipChange::new().remove(id))?;
        let console = self.console.clone();
        cluster.after(step, move |cluster| {
            cluster.each_group(|cluster| destroy_if_unlisted(&console, cluster, id))
        });
        cluster.after(2 * step, move |cluster| {
            cluster.network.heal();
            change_all(
                cluster,
                &MembershipChange::new().add_voter(id, cluster.address(id)),
            )
        });
        Ok(())
    }

    fn bring_back(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        match self.console.view(cluster).copies.get(&id) {
            Some(copy) => self.send(cluster, id, Command::BringBack(*copy)),
            None => Ok(()),
        }
    }

    /// Empties a host's disk. Half of the time the operator then creates all groups again, as a
    /// setup script would.
    fn wipe(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        cluster.note(id, "disks wiped");
        cluster.crash(id);
        cluster
            .nodes_on(id)
            .for_each(|node| node.forget_everything(false));
        cluster.start(id)?;
        match self.chance.coin() {
            true => cluster.each_group(|cluster| self.create_again(cluster, id)),
            false => Ok(()),
        }
    }

    /// Deletes the files of one replica, and leaves its record in the catalog.
    fn remove_files(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        cluster.note(id, "files of a replica removed");
        cluster.crash(id);
        self.console.witness.note_removed_files(cluster, id);
        if let Some(node) = cluster.group.nodes.get_mut(&id) {
            let record = node.disk.durable().owner_records.record.clone();
            node.forget_everything(false);
            node.disk.durable_mut().owner_records.record = record;
        }
        cluster.start(id)
    }

    /// The first call takes an image of a host's disk, and adds a voter to every group so that the
    /// image becomes outdated. The next call puts the image back.
    fn use_old_disk(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        let Some(mut images) = self.images.borrow_mut().remove(&id) else {
            let images = cluster
                .nodes_on(id)
                .map(|node| (node.group, node.disk.durable().clone()));
            self.images.borrow_mut().insert(id, images.collect());
            let new = cluster.any_node(self.chance.number()).unwrap_or(id);
            return change_all(
                cluster,
                &MembershipChange::new().add_voter(new, cluster.address(new)),
            );
        };
        cluster.note(id, "old disks put back");
        cluster.crash(id);
        for group in cluster.group_ids() {
            let image = images.remove(&group).unwrap_or_default();
            cluster.focused(group, |cluster| cluster.group.put_back(id, image));
        }
        cluster.start(id)
    }

    /// Corrupts this replica, and at times others of its group.
    fn corrupt(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        let mut victims = cluster.ids();
        victims.retain(|victim| {
            cluster.is_up(*victim) && (*victim == id || self.chance.below(3) == 0)
        });
        for victim in victims {
            if let Some(node) = cluster.group.nodes.get_mut(&victim) {
                node.disk.durable_mut().corrupt.store = true;
            }
            cluster.note(victim, "replicas corrupt");
            cluster.work_failed(victim, StopReason::Store(Arc::new(corruption("a replica"))))?;
        }
        self.console.witness.look(cluster)
    }

    fn lose_record(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        if !cluster.is_up(id) {
            return Ok(());
        }
        cluster.note(id, "records lost");
        cluster.crash(id);
        if let Some(node) = cluster.group.nodes.get_mut(&id) {
            if self.chance.coin() {
                node.rebuild("simulated", true, false);
            }
            node.disk.durable_mut().owner_records.record = Some(LOST_RECORD.into());
        }
        cluster.start(id)
    }
}

impl Fault for Blunders {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        for (deed, rate) in &self.deeds {
            if self.chance.is_time_for(*rate)
                && let Some(id) = cluster.any_node(self.chance.number())
            {
                let group = GroupId::new(self.chance.below(cluster.hosting.groups));
                cluster.within(group, |cluster| deed(self, cluster, id))?;
            }
        }
        Ok(())
    }

    fn explains(&self, _: &mut Cluster, _: NodeId, failure: Failure<'_>) -> Result<bool, Broken> {
        Ok(matches!(failure, Failure::CorruptAtStart(_)))
    }
}

/// Calls `destroy` on a replica that its leader does not list, as an operator would who mistakes
/// that for the way to remove one replica.
fn destroy_if_unlisted(console: &Console, cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let view = console.view(cluster);
    let listed = view
        .leader()
        .and_then(|(_, summary)| summary.membership.as_ref());
    if !view.replicas.contains_key(&id) || listed.is_none_or(|membership| membership.contains(id)) {
        return Ok(());
    }
    cluster.count("destructions by former members");
    console.send(cluster, id, &Command::Destroy)
}

fn change_all(cluster: &mut Cluster, wanted: &MembershipChange) -> CheckResult {
    cluster.each_group(|cluster| match cluster.any_leader() {
        Some(leader) => change(cluster, leader, wanted.clone()),
        None => Ok(()),
    })
}

/// This host alone, or with some others.
fn any_voters(cluster: &Cluster, host: NodeId, chance: &mut Chance) -> Membership {
    let is_alone = chance.below(3) == 0;
    let mut voters = cluster.ids();
    voters.retain(|id| *id == host || (!is_alone && chance.below(3) > 0));
    let voters = voters.into_iter().map(|id| (id, cluster.address(id)));
    Membership::of_voters(voters).expect("there is a voter")
}
