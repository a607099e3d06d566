//! A simulated cluster that its caller drives step by step, to test the tools that operate a group.
//!
//! The clients, the network and the safety checkers are those of every run. All other faults come from the caller.
//! Only this project's crates of the same version may use this module: anything in it may change in any release.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use raft_core::Identity;
use raft_core::change::MembershipChange;
use raft_core::consensus::{Conditions, Effect, Raft};
use raft_core::host::{GroupQuery, GroupSummary, HostStatus};
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::cluster::MemberLag;
use raft_core::internal::sim::{Replica, Responder};
use raft_core::membership::Membership;
use raft_core::node::{RaftStatus, ReadMode};
use raft_core::time::Timestamp;
use raft_core::transport::Inbound;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::check::CheckResult;
use crate::operator::disaster::lose_quorum;
use crate::operator::groups::create;
use crate::plan::Plan;
use crate::plan::hosting::{Hosting, Layout};
use crate::rng::{Chance, Stream};
use crate::workload::Write;
use crate::world::{Cluster, Fault, Happening, Input, MachinePace, Occasion, Work};

pub use crate::world::LinkFault;

/// A cluster, and the faults that its caller can inject. Nodes are named by their ids.
pub struct Driven {
    cluster: Cluster,
    disks: Rc<Disks>,
    chance: Chance,
    /// The first violation, if there has been one.
    held: CheckResult,
}

/// The answer to a request, which may not have come yet.
pub struct Reply(Box<dyn FnMut() -> Option<Result<(), String>>>);

/// Stalls fsyncs, and observes repairs.
#[derive(Default)]
struct Disks {
    stalled: RefCell<BTreeSet<NodeId>>,
    /// The nodes whose current process has announced a repair.
    repairing: RefCell<BTreeSet<NodeId>>,
}

impl Driven {
    /// Starts the initial members of the plan. Of its faults, only those of messages and the drift of clocks apply.
    pub fn new(plan: Plan) -> Self {
        Self::with_layout(plan, Layout::Lone)
    }

    /// As [`Driven::new`], with hosts. Group 0 is created on host 1, and is selected.
    pub fn with_hosts(plan: Plan) -> Self {
        let mut driven = Self::with_layout(plan, Layout::Hosted);
        driven.act(|cluster| create(cluster, NodeId::new(1), LABEL));
        driven
    }

    fn with_layout(plan: Plan, layout: Layout) -> Self {
        let disks = Rc::new(Disks::default());
        let chance = Chance::new(plan.seed, Stream::Driver);
        let cluster = Cluster::new(
            Plan { spares: 0, ..plan },
            Hosting::plain(layout),
            vec![disks.clone()],
        );
        let mut driven = Self {
            cluster,
            disks,
            chance,
            held: Ok(()),
        };
        driven.act(|cluster| cluster.run_until(Timestamp::ZERO));
        driven
    }

    /// Begins to create a further group on this host, and returns its id.
    pub fn create(&mut self, id: u64, membership: Membership) -> GroupId {
        let group = self.cluster.add_group(id.into(), membership);
        self.act(|cluster| cluster.within(group, |cluster| create(cluster, id.into(), LABEL)));
        group
    }

    /// Selects the group whose replicas the other methods mean. Crashes, pauses and disks are those of whole servers.
    ///
    /// # Panics
    /// If there is no such group.
    pub fn select(&mut self, group: GroupId) {
        self.cluster.focus(group);
    }

    /// The [selected](Self::select) group.
    pub fn selected(&self) -> GroupId {
        self.cluster.group.id
    }

    /// From now on, only the caller makes requests.
    pub fn silence_clients(&mut self) {
        self.cluster.are_clients_silent = true;
    }

    /// Random numbers for the caller, which follow from the seed.
    pub fn chance(&mut self) -> &mut Chance {
        &mut self.chance
    }

    /// The simulated time since the start.
    pub fn now(&self) -> Duration {
        self.cluster.now.since(Timestamp::ZERO)
    }

    /// Lets this much time pass.
    ///
    /// # Errors
    /// The first violation of a safety property since the start.
    pub fn run_for(&mut self, time: Duration) -> Result<(), String> {
        self.act(|cluster| cluster.run_until(cluster.now + time));
        let held = self.held.clone();
        held.map_err(|broken| format!("{}: {}", broken.property, broken.detail))
    }

    /// The greatest log index that an answer to a client has reflected.
    pub fn acknowledged(&self) -> u64 {
        self.cluster.group.checks.floor().get()
    }

    /// Whether a node runs, and is not paused.
    pub fn answers(&self, id: u64) -> bool {
        self.cluster.is_awake(id.into())
    }

    /// The state of a node. `None` unless it [answers](Self::answers).
    pub fn status(&self, id: u64) -> Option<(Identity, RaftStatus)> {
        let node = self.cluster.group.nodes.get(&id.into());
        let node = node.filter(|_| self.answers(id))?;
        let identity = node.identity();
        Some((identity, self.cluster.raft(node.id)?.status()))
    }

    /// The commands that all nodes together have written to their logs.
    pub fn commands_written(&self) -> usize {
        self.cluster.group.commands_written
    }

    /// The members that have not caught up, as far as a node knows.
    pub fn catching_up(&self, id: u64) -> Vec<NodeId> {
        let raft = self.cluster.raft(id.into());
        raft.map(Raft::catching_up).unwrap_or_default()
    }

    /// The members that are behind, if this node leads.
    pub fn lagging(&self, id: u64) -> Vec<MemberLag> {
        let raft = self.cluster.raft(id.into());
        raft.map(Raft::lagging_members).unwrap_or_default()
    }

    /// As [`Driven::status`], but through a request, which makes an idle replica update its clock.
    pub fn ask_status(&mut self, id: u64, group: GroupId) -> Option<(Identity, RaftStatus)> {
        let former = self.cluster.focus(group);
        if self.answers(id) {
            self.act(|cluster| cluster.turn(id.into(), |_| ()));
        }
        let status = self.status(id);
        self.cluster.focus(former);
        status
    }

    /// `None` unless this is a host that [answers](Self::answers).
    pub fn host_status(&self, id: u64) -> Option<HostStatus> {
        let host = self.cluster.host(id.into())?;
        (self.answers(id) && !self.cluster.is_lone(id.into())).then(|| host.status())
    }

    /// The first page of a host's replicas. Empty unless the host [answers](Self::answers).
    pub fn list(&self, id: u64, query: &GroupQuery) -> Vec<GroupSummary> {
        let host = self.cluster.host(id.into()).filter(|_| self.answers(id));
        host.map(|host| host.list(query).groups).unwrap_or_default()
    }

    /// Whether the current process of a node has announced that it repairs its data.
    pub fn has_announced_repair(&self, id: u64) -> bool {
        self.disks.repairing.borrow().contains(&id.into())
    }

    /// Whether a running node has reported that it was removed from the group.
    pub fn knows_removal(&self, id: u64) -> bool {
        let raft = self.cluster.raft(id.into());
        raft.is_some_and(Raft::is_removed)
    }

    /// The address of a node.
    pub fn address(&self, id: u64) -> String {
        self.cluster.address(id.into())
    }

    /// Starts a node, unless it runs. A node with a new id is empty, and has no initial membership.
    pub fn start(&mut self, id: u64) {
        let id = NodeId::new(id);
        self.act(|cluster| {
            if !cluster.servers.contains_key(&id) {
                cluster.add_server(id);
                // Run its scheduled start now. Otherwise that start would undo a crash that the
                // caller causes at this same moment.
                return cluster.run_until(cluster.now);
            }
            cluster.happen(Happening::Restart(id))
        });
    }

    /// Kills the process of a node. Data that was not fsynced may be lost.
    pub fn crash(&mut self, id: u64) {
        self.cluster.crash(id.into());
    }

    /// Pauses the process of a node.
    pub fn pause(&mut self, id: u64, length: Duration) {
        self.cluster.pause(id.into(), length);
    }

    /// Kills a node, and gives it an empty disk. If `is_known`, the new stores record that they replace corrupt ones.
    pub fn replace_disk(&mut self, id: u64, is_known: bool) {
        self.crash(id);
        for node in self.cluster.nodes_on(id.into()) {
            match is_known && node.is_stored() {
                true => node.rebuild("a flipped bit", true, false),
                false => node.forget_everything(true),
            }
        }
    }

    /// Tells the current process of a node whether its disk is nearly full.
    pub fn set_disk_full(&mut self, id: u64, is_full: bool) {
        let id = NodeId::new(id);
        let tell = move |cluster: &mut Cluster| cluster.set_disk_full(id, is_full);
        self.act(|cluster| cluster.happen(Happening::Action(Some(id), Box::new(tell))));
    }

    /// Sets whether the fsyncs that a node begins from now on never end.
    pub fn set_disk_stalled(&mut self, id: u64, is_stalled: bool) {
        let mut stalled = self.disks.stalled.borrow_mut();
        stalled.remove(&id.into());
        stalled.extend(is_stalled.then_some(NodeId::new(id)));
    }

    /// Sets the time that the state machines of a server take to load a received snapshot, and to apply one entry.
    pub fn set_machine_pace(&mut self, id: u64, load: Duration, entry: Duration) {
        let pace = MachinePace { load, entry };
        self.cluster.machine_paces.insert(id.into(), pace);
    }

    /// Cuts these links, each from its first node to its second, and heals all others.
    pub fn set_cuts(&mut self, cuts: &BTreeSet<(u64, u64)>) {
        self.cluster.network.heal();
        for (from, to) in cuts.iter().copied() {
            self.cluster.network.cut_link(from.into(), to.into());
        }
    }

    /// Gives the lane for entries from one node to a different one this fault, for the rest of the run.
    pub fn break_link(&mut self, from: u64, to: u64, fault: LinkFault) {
        let link = (from.into(), to.into());
        self.cluster.network.link_faults.insert(link, fault);
    }

    /// Tells a node that its connection to `peer` has timed out.
    pub fn time_out_connection(&mut self, id: u64, peer: u64) {
        self.reset_connection(id, peer);
        if self.answers(id) {
            let timed_out = Input::Inbound(Inbound::TimedOut(peer.into()));
            self.act(|cluster| cluster.give(id.into(), timed_out));
        }
    }

    /// Tells a node that its connection to `peer` has broken.
    pub fn reset_connection(&mut self, id: u64, peer: u64) {
        if self.answers(id) {
            let broken = Input::Inbound(Inbound::Unreachable(peer.into()));
            self.act(|cluster| cluster.give(id.into(), broken));
        }
    }

    /// Kills all nodes, recovers the group from a random minority if that has data, and starts all nodes.
    pub fn recover(&mut self) {
        let mut chance = self.chance.split();
        self.act(|cluster| lose_quorum(cluster, &mut chance).map(drop));
    }

    /// Begins a linearizable read at a node.
    pub fn read(&mut self, id: u64) -> Reply {
        self.request(id, |replica, reply| {
            replica.read(ReadMode::Linearizable, reply.into());
        })
    }

    /// Proposes a write at a node, which forwards it to its leader.
    pub fn write(&mut self, id: u64) -> Reply {
        self.write_bytes(id, 0)
    }

    /// As [`Driven::write`], with a command that is larger by `padding` bytes.
    pub fn write_bytes(&mut self, id: u64, padding: usize) -> Reply {
        let write = Write::of(self.cluster.group.clients.command(), padding).proposed_by(None);
        self.request(id, |replica, reply| {
            let (reply, deadline) = (reply.into(), None);
            let conditions = Conditions {
                forward: true,
                ..Conditions::default()
            };
            replica.propose(write.sealed, Responder { reply, deadline }, conditions);
        })
    }

    /// Requests a membership change at a node. The reply comes when the change is complete or has failed.
    pub fn change(&mut self, id: u64, change: MembershipChange) -> Reply {
        self.request(id, |replica, reply| {
            replica.change_membership(change, reply);
        })
    }

    fn request<T: 'static, E: fmt::Display + 'static>(
        &mut self,
        id: u64,
        ask: impl FnOnce(&mut Replica, oneshot::Sender<Result<T, E>>),
    ) -> Reply {
        let (reply, mut answer) = oneshot::channel();
        let input = |replica: &mut Replica| ask(replica, reply);
        if self.answers(id) {
            self.act(|cluster| cluster.turn(id.into(), input));
        } else {
            drop(input);
        }
        Reply(Box::new(move || match answer.try_recv() {
            Ok(answer) => Some(answer.map(drop).map_err(|error| error.to_string())),
            Err(TryRecvError::Closed) => Some(Err(format!("node {id} does not answer"))),
            Err(TryRecvError::Empty) => None,
        }))
    }

    /// Does nothing after a violation.
    fn act(&mut self, action: impl FnOnce(&mut Cluster) -> CheckResult) {
        if self.held.is_ok() {
            self.held = action(&mut self.cluster);
        }
    }
}

impl Reply {
    /// Takes the answer, if it has come. An error is a text for people.
    pub fn take(&mut self) -> Option<Result<(), String>> {
        self.0()
    }
}

impl Fault for Disks {
    fn react(&self, _: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::Starting(id) => self.repairing.borrow_mut().remove(&id),
            Occasion::Reported(id, Effect::Rebuilding { .. }) => {
                self.repairing.borrow_mut().insert(id)
            }
            _ => false,
        };
        Ok(())
    }

    fn delays(&self, _: &mut Cluster, work: Work<'_>, usual: Duration) -> Duration {
        match work {
            Work::Sync(id) if self.stalled.borrow().contains(&id) => LONGER_THAN_A_RUN,
            _ => usual,
        }
    }
}

impl fmt::Debug for Driven {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Driven");
        fields.field("now", &self.now()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}

const LONGER_THAN_A_RUN: Duration = Duration::from_secs(1_000_000);
const LABEL: &str = "driven";
