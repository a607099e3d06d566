//! The state of one scenario test. It replaces the simulator's timeline: messages, fsyncs and jobs
//! wait in queues until a command lets them happen. Everything that the nodes do is collected as
//! lines of output.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::consensus::{Conditions, Effect, Event};
use raft_core::entry::Proposal;
use raft_core::id::{Incarnation, LogId, NodeId, RecoveryEpoch};
use raft_core::internal::sim::{Job, Progress, ProposeResult, Responder};
use raft_core::membership::Membership;
use raft_core::node::StopReason;
use raft_core::wire::{Hello, Lane};
use tokio::sync::oneshot;

use super::failure::require;
use super::history::History;
use super::member::{Member, Questions};
use super::print::{self, Parcel};
use crate::check::{CheckResult, Checks};
use crate::node::SimNode;
use crate::node::disk::Image;
use crate::node::machine::Machine;
use crate::plan::Plan;
use crate::world::{Action, Cluster, Happening, ReplicaEvent, Rigor, Scheduler, StreamEnd};

/// A scenario that needs more steps than this will never end.
const STEPS_MAX: usize = 10_000;

/// The state of one scenario.
#[derive(Default)]
pub(crate) struct Script {
    /// The nodes, their clock, and the execution of their effects.
    pub(crate) cluster: Cluster,
    journal: Rc<Journal>,
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// The configuration of the nodes.
    pub(crate) config: Config,
    /// The first membership of every log.
    pub(crate) membership: Option<Membership>,
    /// Messages that were sent and not delivered, in the order in which they were sent.
    pub(crate) pool: Vec<Parcel>,
    /// Messages that were taken out of the pool, to be delivered late.
    pub(crate) held: Vec<Parcel>,
    /// Groups of nodes that can hear each other. If empty, all nodes can.
    pub(crate) groups: Vec<BTreeSet<NodeId>>,
    /// Links that lose every message in this direction.
    pub(crate) cuts: BTreeSet<(NodeId, NodeId)>,
    /// Links that hold every message in this direction.
    pub(crate) delayed: BTreeSet<(NodeId, NodeId)>,
    /// Nodes whose process is suspended. They receive neither time nor messages.
    pub(crate) suspended: BTreeSet<NodeId>,
    /// Kinds of messages that are lost.
    pub(crate) blocked: BTreeSet<String>,
    /// Nodes whose disk completes no write by itself.
    pub(crate) stalled: BTreeSet<NodeId>,
    /// Whether writes are durable at once.
    pub(crate) instant_disk: bool,
    /// Whether the state machines wait for the command `apply`.
    pub(crate) slow_machine: bool,
    /// Whether log reads for a follower wait for the command `fetch`.
    pub(crate) slow_reader: bool,
    /// Whether entries that are read for the state machine wait for it, too.
    pub(crate) slowest_reader: bool,
    /// Whether connections without a message are shown.
    pub(crate) shows_calls: bool,
    /// Whether the report of a snapshot waits for the command `fetch`.
    pub(crate) slow_snapshots: bool,
    /// Whether taking a snapshot fails.
    pub(crate) no_snapshots: bool,
    /// Whether the state machines store their state on a disk of their own.
    pub(crate) durable_machine: bool,
    /// Whether snapshots arrive only by the command `stream`.
    pub(crate) in_parts: bool,
    /// Whether the state machines use sessions.
    pub(crate) in_sessions: bool,
    /// The number of starts so far, if each gets a new seed as in production. Otherwise a node draws the same
    /// timeouts after every start, which keeps a written scenario stable, but it also repeats its request ids.
    pub(crate) starts: Option<u64>,
    /// Whether heartbeats, their replies, and messages lost in a cut network are hidden.
    pub(crate) hide_routine: bool,
    /// The output of the scenario.
    pub(crate) seen: Vec<String>,
    /// The first entry that the last accepted proposals have become.
    pub(super) accepted: Option<LogId>,
    /// Copies of disks.
    pub(crate) copies: BTreeMap<NodeId, DiskCopy>,
    /// The links whose rejected handshake was shown already.
    refusals: BTreeSet<(NodeId, NodeId)>,
    /// The events that are due at once, each with its node.
    pub(super) follow_ups: VecDeque<(NodeId, Action)>,
    /// The outcomes of snapshots. Their senders get them when nothing else is due.
    pub(super) outcomes: VecDeque<(NodeId, Action)>,
    /// The proposals that the current step must answer.
    pub(super) proposed: VecDeque<Bytes>,
    /// Nodes that have stopped to protect their data.
    pub(crate) halted: Vec<NodeId>,
    /// Invalid messages that nodes have dropped.
    pub(crate) invalid_message: Vec<String>,
    /// The receivers of invented reports of a removal, until `serves` has allowed for the delay of their campaign.
    pub(crate) told_of_removal: BTreeSet<NodeId>,
    /// Rejected proposals, which are in no log and never will be.
    pub(crate) refused: Vec<Bytes>,
    /// The history of each recovery epoch. Nodes of an earlier one may continue by themselves.
    pub(crate) histories: BTreeMap<RecoveryEpoch, History>,
}

/// A copy of a disk, with the identity that its node had then.
#[derive(Clone, Debug)]
pub(crate) struct DiskCopy {
    pub(crate) image: Image,
    pub(crate) spoilt: Option<LogId>,
    pub(crate) incarnation: Incarnation,
    pub(crate) epoch: RecoveryEpoch,
}

/// What the cluster has done in reaction to one event, in order.
type Journal = RefCell<Vec<Note>>;

pub(crate) enum Note {
    Effect(NodeId, Effect),
    /// A state machine has done its jobs: the last entry if it has applied any, and the lines to show.
    Worked(NodeId, Option<LogId>, Vec<String>),
    StreamEnded(StreamEnd),
    /// An event that a simulated run would put on its timeline.
    Due(Happening),
}

impl Scheduler for Journal {
    fn schedule(&self, happening: Happening) {
        self.borrow_mut().push(Note::Due(happening));
    }

    fn executes(&self, node: NodeId, effect: &Effect) {
        // A message is shown when it is scheduled, and a second copy would only cost time.
        if !matches!(effect, Effect::Send(_)) {
            self.borrow_mut().push(Note::Effect(node, effect.clone()));
        }
    }

    fn has_worked(&self, node: &SimNode, progress: &Progress) {
        let note = Note::Worked(node.id, progress.through, print::work(node, progress));
        self.borrow_mut().push(note);
    }

    fn stream_ends(&self, end: &StreamEnd) {
        self.borrow_mut().push(Note::StreamEnded(end.clone()));
    }
}

/// A cluster without faults, because those of a scenario come from its commands.
impl Default for Cluster {
    fn default() -> Self {
        Self::empty(Plan::light(0), Vec::new())
    }
}

impl Script {
    pub(crate) fn new() -> Self {
        let mut script = Self::default();
        script.cluster.scheduler = Some(Rc::clone(&script.journal) as _);
        script.cluster.group.rigor = Rigor::Protocol;
        script
    }

    /// Whether messages and disks may lie. Raft then promises nothing about the group, so its history is
    /// not checked. Each node must still keep its own invariants, and must not panic.
    pub(crate) fn has_faulty_peers(&self) -> bool {
        self.cluster.group.rigor == Rigor::Node
    }

    /// Starts a node. It replaces the one with the same id, which has lost its disk.
    pub(crate) fn put(&mut self, mut node: SimNode) {
        let id = node.id;
        if let Some(lost) = self.cluster.group.nodes.remove(&id) {
            node.process = lost.process;
            node.former_disks = lost.former_disks;
            let disk = (lost.incarnation, lost.disk.durable().clone());
            node.former_disks.push(disk);
        }
        self.cluster.group.nodes.insert(id, node);
        self.members.insert(id, Member::default());
        self.members[&id].list.reset(self.in_sessions);
        self.start(id);
    }

    /// Starts a node on its disk.
    pub(crate) fn start(&mut self, id: NodeId) {
        self.starts = self.starts.map(|starts| starts + 1);
        let (config, salt) = (self.config.clone(), self.starts.unwrap_or_default());
        let node = self.node(id);
        node.disk.sync(usize::MAX); // A node that halts completes its writes.
        node.config = config;
        let seed = node.incarnation.get() + (salt << 32);
        let machine = Box::new(self.member(id).list.clone());
        self.act(id, |cluster| cluster.start_with(id, machine, seed));
        self.member(id).list.take_states(); // Only the jobs of a running node are checked.
    }

    /// Ends the process of a node. The unsynced writes stay in their queue.
    pub(crate) fn stop(&mut self, id: NodeId) {
        let node = self
            .cluster
            .group
            .nodes
            .get_mut(&id)
            .expect("it has started");
        let member = self.members.get_mut(&id).expect("it has started");
        node.stop();
        if let Some(mut replica) = node.replica.take() {
            replica.finish(&StopReason::Shutdown);
        }
        node.jobs.clear();
        if self.durable_machine {
            let applied = Some(node.machine.last.id).filter(|last| *last != LogId::ORIGIN);
            member.list.kept = member.list.kept.max(applied);
        } else {
            member.list.reset(self.in_sessions);
            node.machine = Machine::default();
        }
        member.fetched.clear();
        member.questions = Questions::default();
    }

    /// Makes one step of `node`, and everything that is due after it.
    pub(crate) fn step(&mut self, node: NodeId, event: Event) {
        self.note_questions(node, &event);
        self.act(node, |cluster| cluster.step(node, event));
    }

    /// Lets the cluster do something at `node`, and then everything that is due at once.
    pub(crate) fn act(&mut self, node: NodeId, act: impl FnOnce(&mut Cluster) -> CheckResult) {
        let notes = self.notes_of(node, act);
        self.go_on_from(notes);
    }

    fn go_on_from(&mut self, notes: Vec<Note>) {
        for note in notes {
            self.read(note);
        }
        let unanswered = self.proposed.len();
        assert_eq!(unanswered, 0, "{unanswered} proposals were not answered");
        self.drain();
    }

    /// Lets the cluster do something at `node`, checked against the history of that node's epoch. With faulty
    /// peers there is no history, so a check sees only this one event.
    pub(crate) fn notes_of(
        &mut self,
        node: NodeId,
        act: impl FnOnce(&mut Cluster) -> CheckResult,
    ) -> Vec<Note> {
        let Some(epoch) = self.cluster.group.nodes.get(&node).map(|node| node.epoch) else {
            return Vec::new();
        };
        if self.has_faulty_peers() {
            self.cluster.group.checks = Checks::default();
            require(act(&mut self.cluster));
        } else {
            let history = self.histories.entry(epoch).or_default();
            mem::swap(&mut history.checks, &mut self.cluster.group.checks);
            require(act(&mut self.cluster));
            mem::swap(&mut history.checks, &mut self.cluster.group.checks);
            history.note_commits(self.cluster.now);
        }
        self.journal.take()
    }

    /// Proposes at `node`. Returns the entry if the proposal is accepted there.
    pub(crate) fn propose(
        &mut self,
        node: NodeId,
        when: Conditions,
        it: Proposal,
    ) -> Option<LogId> {
        self.accepted = None;
        self.step(node, Event::Proposed(when, vec![it]));
        self.accepted
    }

    /// Proposes at a running node, for a caller that waits for the answer. `None` if backpressure
    /// holds the proposal back from the log. The caller then gives up at once, because the checks
    /// must know which commands the core answers.
    pub(crate) fn propose_for(
        &mut self,
        node: NodeId,
        it: Proposal,
    ) -> Option<oneshot::Receiver<ProposeResult>> {
        let command = it.shared_bytes();
        let (sender, answer) = oneshot::channel();
        let responder = Responder {
            reply: sender.into(),
            deadline: None,
        };

        let mut answer = Some(answer);
        let notes = self.notes_of(node, |cluster| {
            cluster.turn(node, |replica| {
                let before = replica.unapplied_bytes();
                replica.propose(it, responder, Conditions::default());
                // The bytes grow now only if the proposal is held back, because an admitted one
                // reaches the core with the flush.
                if replica.unapplied_bytes() > before {
                    answer = None;
                }
                replica.flush();
            })
        });

        if answer.is_some() {
            self.proposed.push_back(command);
        }
        self.go_on_from(notes);
        answer
    }

    /// Makes the oldest `count` writes of `node` durable. Returns false if there are none.
    pub(crate) fn persist(&mut self, node: NodeId, count: usize) -> bool {
        let is_any = count > 0 && !self.node(node).disk.is_idle();
        self.act(node, |cluster| sync(cluster, node, count));
        is_any
    }

    /// Lets a slow state machine do all its waiting jobs together.
    pub(crate) fn let_apply(&mut self, node: NodeId) {
        let waiting = &mut self.node(node).jobs;
        let mut jobs: Vec<Job> = waiting.drain(..).flatten().collect();
        // The snapshot comes last, so that a scenario decides how much it contains.
        jobs.sort_by_key(|job| matches!(job, Job::TakeSnapshot | Job::SnapshotForPurge));
        waiting.push_back(jobs);
        for note in self.notes_of(node, |cluster| cluster.work(node)) {
            if let Note::Worked(_, Some(last), _) = &note {
                self.see(format!("{node}: has applied everything through {last}"));
            }
            self.read(note);
        }
        self.drain();
    }

    /// Requests a snapshot, which even a slow state machine takes at once and before its waiting jobs.
    pub(crate) fn take_snapshot(&mut self, node: NodeId) {
        let waiting = self.node(node).jobs.len();
        self.act(node, |cluster| cluster.ask_for_snapshot(node));
        let jobs = &mut self.node(node).jobs;
        if jobs.len() > waiting {
            jobs.rotate_right(1);
            self.act(node, |cluster| cluster.work(node));
        }
    }

    /// Sends a message, unless the network is cut there.
    pub(crate) fn post(&mut self, parcel: Parcel) {
        let lost = self.is_cut(&parcel);
        if lost
            && let Some(refusal) = self.refusal(&parcel)
            && self.refusals.insert((parcel.from(), parcel.to()))
        {
            self.see(format!(
                "{}: refuses {}: {refusal}",
                parcel.to(),
                parcel.from()
            ));
        }
        if !(self.hide_routine && (lost || parcel.is_heartbeat())) {
            let lost = if lost { " (lost)" } else { "" };
            self.see(format!("{}{lost}", parcel.line()));
        }
        match lost {
            true => self.lose(&parcel),
            false if self.delayed.contains(&(parcel.from(), parcel.to())) => self.held.push(parcel),
            false => self.pool.push(parcel),
        }
    }

    /// Drops a message without showing it. The sender of a snapshot is told that it did not arrive.
    pub(crate) fn lose(&mut self, parcel: &Parcel) {
        if let Parcel::Snapshot(way, term, snapshot) = parcel {
            let lost = ReplicaEvent::SnapshotOutcome(way.to, *term, Err(snapshot.0.id()));
            self.follow_ups.push_back(due(way.from, way.process, lost));
        }
    }

    /// Delivers a message. A node that is down or cut off receives nothing.
    pub(crate) fn deliver(&mut self, parcel: Parcel) {
        let to = parcel.to();
        if self.suspended.contains(&to) {
            return self.pool.push(parcel);
        }
        if self.is_cut(&parcel) || self.cluster.raft(to).is_none() {
            self.lose(&parcel);
            self.drain();
            return;
        }
        let happening = match parcel {
            Parcel::Message(message) => Happening::Deliver(message),
            Parcel::Snapshot(way, term, snapshot) => {
                Happening::SnapshotArrives(way, term, snapshot)
            }
        };
        self.act(to, |cluster| cluster.happen(happening));
    }

    /// Lets everything happen that is due at once.
    pub(crate) fn drain(&mut self) {
        for _ in 0..STEPS_MAX {
            let next = self.follow_ups.pop_front();
            let Some((node, action)) = next.or_else(|| self.outcomes.pop_front()) else {
                return;
            };
            for note in self.notes_of(node, action) {
                self.read(note);
            }
        }
        panic!("the consequences of one event have no end");
    }

    /// Delivers and persists until nothing is left to do.
    pub(crate) fn stabilize(&mut self) {
        for _ in 0..STEPS_MAX {
            if let Some(node) = self.next_to_persist() {
                self.persist(node, usize::MAX);
            } else if let Some(at) = self.next_parcel() {
                let parcel = self.pool.remove(at);
                self.deliver(parcel);
            } else {
                return;
            }
        }
        panic!("no rest after {STEPS_MAX} steps:\n{}", self.seen.join("\n"));
    }

    fn next_parcel(&self) -> Option<usize> {
        self.pool.iter().position(|parcel| {
            let is_streamed = self.in_parts && matches!(parcel, Parcel::Snapshot(..));
            !(is_streamed || self.suspended.contains(&parcel.to()))
        })
    }

    fn next_to_persist(&self) -> Option<NodeId> {
        let is_stuck = |node| self.stalled.contains(node) || self.suspended.contains(node);
        let mut nodes = self.cluster.group.nodes.iter();
        let found = nodes
            .find(|(id, node)| node.raft().is_some() && !node.disk.is_idle() && !is_stuck(*id));
        found.map(|(id, _)| *id)
    }

    /// Advances the time. With `live`, all messages arrive and all writes become durable.
    pub(crate) fn advance(&mut self, duration: Duration, live: bool) {
        let end = self.cluster.now + duration;
        loop {
            if live {
                self.stabilize();
            }
            let next = self
                .nodes()
                .filter(|member| !self.suspended.contains(&member.id))
                .filter_map(|member| Some((member.raft()?.deadline()?, member.id)))
                .filter(|(deadline, _)| *deadline <= end)
                .min();
            let Some((deadline, node)) = next else {
                break;
            };
            assert!(
                deadline > self.cluster.now || self.seen.len() < STEPS_MAX,
                "time stands still at {node}"
            );
            self.cluster.now = self.cluster.now.max(deadline);
            self.step(node, Event::TimePassed);
        }
        self.cluster.now = end;
    }

    /// Advances the time without any node noticing it before the end.
    pub(crate) fn pause(&mut self, duration: Duration) {
        self.cluster.now = self.cluster.now + duration;
        let nodes: BTreeSet<NodeId> = self.members.keys().copied().collect();
        for node in &nodes - &self.suspended {
            self.step(node, Event::TimePassed);
        }
    }

    /// Ends all partitions and cuts.
    pub(crate) fn heal(&mut self) {
        self.groups.clear();
        self.cuts.clear();
    }

    /// Puts the held messages back on their way, and delays no more.
    pub(crate) fn release(&mut self) {
        self.delayed.clear();
        self.pool.append(&mut self.held);
    }

    /// Whether the network is cut between the two ends of `parcel`.
    pub(crate) fn is_cut(&self, parcel: &Parcel) -> bool {
        let group_of = |node| self.groups.iter().position(|group| group.contains(&node));
        self.refusal(parcel).is_some()
            || self.blocked.iter().any(|kind| *kind == parcel.kind())
            || self.cuts.contains(&(parcel.from(), parcel.to()))
            || !self.groups.is_empty() && group_of(parcel.from()) != group_of(parcel.to())
    }

    /// Why the receiver would refuse the sender's connection, judging by their identities.
    fn refusal(&self, parcel: &Parcel) -> Option<String> {
        let (from, to) = (
            self.cluster.group.nodes.get(&parcel.from())?,
            self.cluster.group.nodes.get(&parcel.to())?,
        );
        if from.epoch == to.epoch {
            return None; // There is one cluster with one group, so nothing else can differ.
        }
        let (from, to) = (from.identity(), to.identity());
        let hello = Hello::new(from, to.node, Lane::Control);
        hello.answer(to).err().map(|refusal| refusal.text)
    }

    /// The group of `node` continues in this epoch with the contents of its disk. Committed entries beyond
    /// that are lost.
    pub(crate) fn recovered(&mut self, node: NodeId, epoch: RecoveryEpoch) {
        let member = self
            .cluster
            .group
            .nodes
            .get_mut(&node)
            .expect("it was recovered");
        let former = mem::replace(&mut member.epoch, epoch);
        let history = self.histories.entry(former).or_default();
        let history = history.recovered(member.disk.durable(), self.cluster.now);
        self.histories.insert(epoch, history);
        self.check_loaded(node);
    }

    /// The group has lost the committed entries that the disk of `node` lacks, and the checks accept that.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.recovered(node, self.cluster.group.nodes[&node].epoch);
    }

    /// The history of the group of `node`.
    pub(crate) fn history(&mut self, node: NodeId) -> &mut History {
        let epoch = self.node(node).epoch;
        self.histories.entry(epoch).or_default()
    }

    /// The epoch of the latest recovery. The nodes of other epochs were given up.
    pub(crate) fn latest_epoch(&self) -> RecoveryEpoch {
        self.histories.keys().last().copied().unwrap_or_default()
    }

    /// All nodes, running or not.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &SimNode> + Clone {
        self.cluster.group.nodes.values()
    }

    /// The node. Panics if it does not exist.
    pub(crate) fn node(&mut self, node: NodeId) -> &mut SimNode {
        let found = self.cluster.group.nodes.get_mut(&node);
        found.unwrap_or_else(|| panic!("there is no node {node}"))
    }

    /// The state machine and the waiting work of the node. Panics if it does not exist.
    pub(crate) fn member(&mut self, node: NodeId) -> &mut Member {
        let found = self.members.get_mut(&node);
        found.unwrap_or_else(|| panic!("there is no node {node}"))
    }

    pub(crate) fn show_status(&mut self, node: NodeId) {
        let member = self.node(node);
        let (raft, disk) = (member.raft(), &member.disk);
        let line = match raft {
            Some(raft) => print::status(&raft.status(), disk),
            None => format!("{node}: down log={}", print::log(disk)),
        };
        self.see(line);
    }

    /// Adds a line to the output.
    pub(crate) fn see(&mut self, line: impl Into<String>) {
        self.seen.push(line.into());
    }

    /// Checks a log that the scenario itself has written, like any other log.
    pub(crate) fn check_loaded(&mut self, node: NodeId) {
        if !self.has_faulty_peers() {
            let entries = self.node(node).disk.durable().entries.clone();
            let history = self.history(node);
            history.note_entries(&entries);
            require(history.checks.appended(&entries));
        }
    }
}

/// An event within a process of `node`, for one of the queues.
pub(super) fn due(node: NodeId, process: u64, own: ReplicaEvent) -> (NodeId, Action) {
    let happening = Happening::ReplicaEvent(node, process, own);
    (node, Box::new(|cluster| cluster.happen(happening)))
}

/// Ends a sync of the oldest `count` writes of a node. The disk of a node that has halted completes them by itself.
pub(super) fn sync(cluster: &mut Cluster, id: NodeId, count: usize) -> CheckResult {
    let node = cluster.group.nodes.get_mut(&id).expect("it has a disk");
    if node.raft().is_none() {
        node.disk.sync(count);
        return Ok(());
    }
    cluster.sync_bare(id, count)
}
