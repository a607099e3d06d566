//! Several nodes, the network between them, one clock, and the output of the scenario.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::consensus::{Effect, Event, IndexRange, Raft, Reader, Refusal, Write};
use raft_core::id::{Incarnation, LogId, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Membership;
use raft_core::message::Message;
use raft_core::time::Timestamp;
use raft_core::wire::{Hello, Lane};

use super::failure::require;
use super::history::History;
use super::member::Member;
use super::print::{self, Parcel};
use crate::check::{Held, Stepped, Watched};
use crate::node::SimNode;
use crate::node::disk::Image;

/// A scenario that needs more steps than this will never end.
const STEPS_MAX: usize = 10_000;

/// The state of one scenario.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    /// The nodes, running or not.
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// The configuration of the nodes.
    pub(crate) config: Config,
    /// The first membership of every log.
    pub(crate) membership: Option<Membership>,
    /// The clock of all nodes.
    pub(crate) now: Timestamp,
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
    /// Whether entries that are read from a disk for another node wait for the command `fetch`.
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
    /// Whether messages and disks may lie. Raft then promises nothing about the group, so its history is
    /// not checked. Each node must still keep its own invariants, and must not panic.
    pub(crate) has_faulty_peers: bool,
    /// Whether a node has received an invented message that is not of an earlier term. The safety properties are
    /// still checked, but not the rules that trust messages.
    pub(crate) has_heard_a_lie: bool,
    /// The number of starts so far, if each gets a new seed as in production. Otherwise a node draws the same
    /// timeouts after every start, which keeps a written scenario stable, but it also repeats its request ids.
    pub(crate) starts: Option<u64>,
    /// Whether heartbeats, their replies, and messages lost in a cut network are hidden.
    pub(crate) hide_routine: bool,
    /// The output of the scenario.
    pub(crate) seen: Vec<String>,
    /// The result of the last proposals: the first entry, or the reason of the refusal.
    pub(crate) answer: Option<Result<LogId, Refusal>>,
    /// The responses of the state machines to commands of sessions.
    pub(crate) responses: Vec<(NodeId, LogId, Bytes)>,
    /// Nodes that have lost the leadership of a term.
    pub(crate) offices_lost: Vec<(NodeId, Term)>,
    /// Copies of disks.
    pub(crate) copies: BTreeMap<NodeId, DiskCopy>,
    refusals: BTreeSet<(NodeId, NodeId)>,
    pub(super) follow_ups: VecDeque<(NodeId, Event)>,
    /// Nodes that have stopped to protect their data.
    pub(crate) halted: Vec<NodeId>,
    /// Invalid messages that nodes have dropped.
    pub(crate) invalid_message: Vec<String>,
    /// Refused proposals, which are in no log and never will be.
    pub(crate) refused: Vec<Bytes>,
    /// The checkers' information about the latest process of each node.
    pub(crate) watched: BTreeMap<NodeId, Watched>,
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

impl Cluster {
    /// Starts a node. It replaces the one with the same id, which has lost its disk.
    pub(crate) fn put(&mut self, mut member: Member) {
        let id = member.id;
        if let Some(Member { node: lost, .. }) = self.members.remove(&id) {
            member.process = lost.process;
            member.former_disks = lost.former_disks;
            member
                .former_disks
                .push((lost.incarnation, lost.disk.durable().clone()));
        }
        self.members.insert(id, member);
        self.start(id);
    }

    /// Starts `node` on its disk.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.starts = self.starts.map(|starts| starts + 1);
        let (config, now, salt) = (self.config.clone(), self.now, self.starts);
        let member = self.member(node);
        member.disk.sync(usize::MAX); // A node that halts completes its writes.
        member.config = config;
        let seed = member.incarnation.get() + (salt.unwrap_or_default() << 32);
        let (machine, epoch) = (Box::new(member.list.clone()), member.epoch);
        if let Err(error) = member.start(machine, epoch, seed, now) {
            panic!("node {node} cannot start: {error}");
        }
        member.look_at_machine(true);
        let watched = Watched::new(member, now);
        self.watched.insert(node, watched);
        require(self.check(node, |history, member| history.checks.started(member)));
    }

    /// Makes one step of `node`, and executes its immediate effects.
    pub(crate) fn step(&mut self, node: NodeId, event: Event) {
        self.follow_ups.push_back((node, event));
        self.drain();
    }

    fn step_once(&mut self, node: NodeId, event: Event) {
        let mut proposed = self.note_questions(node, &event);
        let running = self.members.get_mut(&node).zip(self.watched.get(&node));
        let stepped = running.and_then(|(it, watched)| Stepped::new(it, watched, self.now, event));
        let Some(stepped) = stepped else {
            return;
        };
        require(self.judge(node, &stepped));
        for effect in stepped.effects {
            self.check_answer(node, &effect, &mut proposed);
            self.execute(node, effect);
        }
        let unanswered = proposed.len();
        assert_eq!(unanswered, 0, "{unanswered} proposals were not answered");
    }

    fn execute(&mut self, node: NodeId, effect: Effect) {
        let line = print::report(&effect).map(|report| format!("{node}: {report}"));
        self.seen.extend(line);
        match effect {
            Effect::Persist(write) => self.write(node, write),
            Effect::Send(message) => self.send(node, message),
            Effect::Connect(to) if self.shows_calls => self.see(format!("{node}: calls {to}")),
            Effect::Connect(_) => {} // In a scenario every node is reachable at any address.
            Effect::SendSnapshot { to, term, reaches } => {
                self.send_snapshot(node, to, term, reaches);
            }
            Effect::Fetch {
                reader,
                range,
                bytes_max,
            } => self.fetch(node, reader, range, bytes_max),
            Effect::Apply(entries) => self.apply(node, &entries),
            Effect::Restore(meta) => self.restore(node, meta),
            Effect::TakeSnapshot => self.snapshot_is_due(node),
            Effect::Accepted { term, indexes } => {
                self.answer = Some(Ok(LogId::new(term, indexes.start)));
            }
            Effect::Refused { reason, .. } => self.answer = Some(Err(reason)),
            Effect::ReadReady { index, .. } => {
                let applied = self.members[&node].machine.applied();
                assert!(
                    applied >= index,
                    "a read at {index} after {applied} was applied"
                );
            }
            Effect::LeadershipLost { term } => self.offices_lost.push((node, term)),
            Effect::Halt(_) => {
                let keep = self.durable_machine;
                self.member(node).stop(keep);
            }
            _ => {} // All other effects are only shown.
        }
    }

    fn send(&mut self, node: NodeId, message: Message) {
        require(self.check(node, |history, member| {
            history.checks.leaves(&message, member.disk.durable())
        }));
        self.post(Parcel::Message(message));
    }

    fn write(&mut self, node: NodeId, write: Write) {
        require(self.check(node, |history, _| history.appended(&write.append)));
        let instant = self.instant_disk && !self.stalled.contains(&node);
        if !instant {
            self.see(format!("{node}: writes {}", print::write(&write)));
        }
        let member = self.member(node);
        member.disk.write(write);
        if instant && let Some(event) = member.persist(usize::MAX) {
            self.follow_ups.push_back((node, event));
        }
    }

    fn fetch(&mut self, node: NodeId, reader: Reader, range: IndexRange, bytes_max: usize) {
        let (start, end) = (range.start, range.end);
        let event = self.members[&node].disk.fetch(reader, range, bytes_max);
        let event = event.expect("no log of a scenario is corrupt");
        let is_empty = matches!(&event, Event::Fetched { entries, .. } if entries.is_empty());
        assert!(!is_empty, "{start}..{end} is not durable on {node}");
        let is_slow = match reader {
            Reader::StateMachine => self.slowest_reader,
            Reader::Peer(_) => self.slow_reader || self.slowest_reader,
        };
        if is_slow {
            self.see(format!("{node}: is to report {start}..{end} from its disk"));
            self.member(node).fetched.push_back(event);
        } else {
            self.follow_ups.push_back((node, event));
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
        if let Parcel::Snapshot {
            from,
            to,
            term,
            snapshot,
        } = parcel
        {
            let (to, term, last) = (*to, *term, snapshot.0.id());
            let event = Event::SnapshotNotSent { to, term, last };
            self.follow_ups.push_back((*from, event));
        }
    }

    /// Delivers a message. A node that is down or cut off receives nothing.
    pub(crate) fn deliver(&mut self, parcel: Parcel) {
        let to = parcel.to();
        if self.suspended.contains(&to) {
            return self.pool.push(parcel);
        }
        if self.is_cut(&parcel) || self.raft(to).is_none() {
            self.lose(&parcel);
            self.drain();
            return;
        }
        match parcel {
            Parcel::Message(message) => self.step(to, Event::Received(message)),
            Parcel::Snapshot {
                from,
                to,
                term,
                snapshot,
            } => self.hand_over(from, to, term, *snapshot),
        }
    }

    /// Executes everything that is due at once.
    pub(crate) fn drain(&mut self) {
        let mut steps = 0;
        while let Some((node, event)) = self.follow_ups.pop_front() {
            steps += 1;
            assert!(steps < STEPS_MAX, "{event:?} at {node} has no end");
            self.step_once(node, event);
        }
    }

    /// Delivers and persists until nothing is left to do.
    pub(crate) fn stabilize(&mut self) {
        for _ in 0..STEPS_MAX {
            if let Some(event) = self.next_persisted() {
                self.step(event.0, event.1);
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
            let is_streamed = self.in_parts && matches!(parcel, Parcel::Snapshot { .. });
            !(is_streamed || self.suspended.contains(&parcel.to()))
        })
    }

    fn next_persisted(&mut self) -> Option<(NodeId, Event)> {
        let (stalled, suspended) = (&self.stalled, &self.suspended);
        let is_stuck = |node: &NodeId| stalled.contains(node) || suspended.contains(node);
        self.members
            .values_mut()
            .filter(|member| member.raft.is_some() && !is_stuck(&member.id))
            .filter_map(|member| Some((member.id, member.persist(usize::MAX)?)))
            .next()
    }

    /// Advances the time. With `live`, all messages arrive and all writes become durable.
    pub(crate) fn advance(&mut self, duration: Duration, live: bool) {
        let end = self.now + duration;
        loop {
            if live {
                self.stabilize();
            }
            let next = self
                .members
                .values()
                .filter(|member| !self.suspended.contains(&member.id))
                .filter_map(|member| Some((member.raft.as_ref()?.deadline()?, member.id)))
                .filter(|(deadline, _)| *deadline <= end)
                .min();
            let Some((deadline, node)) = next else {
                break;
            };
            assert!(
                deadline > self.now || self.seen.len() < STEPS_MAX,
                "time stands still at {node}"
            );
            self.now = self.now.max(deadline);
            self.step(node, Event::TimePassed);
        }
        self.now = end;
    }

    /// Advances the time without any node noticing it before the end.
    pub(crate) fn pause(&mut self, duration: Duration) {
        self.now = self.now + duration;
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
        let is_apart = group_of(parcel.from()) != group_of(parcel.to());
        self.refusal(parcel).is_some()
            || self.blocked.iter().any(|kind| *kind == parcel.kind())
            || self.cuts.contains(&(parcel.from(), parcel.to()))
            || !self.groups.is_empty() && is_apart
    }

    /// The reason why the receiver refuses the sender, by their identities.
    fn refusal(&self, parcel: &Parcel) -> Option<String> {
        let (from, to) = (
            self.members.get(&parcel.from())?,
            self.members.get(&parcel.to())?,
        );
        if from.epoch == to.epoch {
            return None; // There is one cluster with one group, so nothing else can differ.
        }
        let (from, to) = (from.identity(from.epoch), to.identity(to.epoch));
        let hello = Hello::new(from, to.node, Lane::Control);
        hello.answer(to).err().map(|refusal| refusal.text)
    }

    /// The group of `node` continues in this epoch with the contents of its disk. Committed entries beyond
    /// that are lost.
    pub(crate) fn recovered(&mut self, node: NodeId, epoch: RecoveryEpoch) {
        let member = self.members.get_mut(&node).expect("it was recovered");
        let former = std::mem::replace(&mut member.epoch, epoch);
        let history = self.histories.entry(former).or_default();
        let history = history.recovered(member.disk.durable(), self.now);
        self.histories.insert(epoch, history);
        self.check_loaded(node);
    }

    /// The group has lost the committed entries that the disk of `node` lacks, and the checks accept that.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.recovered(node, self.members[&node].epoch);
    }

    /// Compares `node` with the history of its group. With faulty peers there is no history, so a check sees
    /// only this one event.
    pub(crate) fn check(
        &mut self,
        node: NodeId,
        check: impl FnOnce(&mut History, &Member) -> Held,
    ) -> Held {
        let member = &self.members[&node];
        match self.has_faulty_peers {
            true => check(&mut History::default(), member),
            false => check(self.histories.entry(member.epoch).or_default(), member),
        }
    }

    /// The history of the group of `node`.
    pub(crate) fn history(&mut self, node: NodeId) -> &mut History {
        let epoch = self.member(node).epoch;
        self.histories.entry(epoch).or_default()
    }

    /// The epoch of the latest recovery. The nodes of other epochs were given up.
    pub(crate) fn latest_epoch(&self) -> RecoveryEpoch {
        self.histories.keys().last().copied().unwrap_or_default()
    }

    /// The core of `node`, while it is running.
    pub(crate) fn raft(&mut self, node: NodeId) -> Option<&mut Raft> {
        self.members.get_mut(&node)?.raft.as_mut()
    }

    /// The node. Panics if it does not exist.
    pub(crate) fn member(&mut self, node: NodeId) -> &mut Member {
        let found = self.members.get_mut(&node);
        found.unwrap_or_else(|| panic!("there is no node {node}"))
    }

    pub(crate) fn show_status(&mut self, node: NodeId) {
        let SimNode { raft, disk, .. } = &self.member(node).node;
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
        require(self.check(node, |history, member| {
            history.appended(&member.disk.durable().entries)
        }));
    }
}
