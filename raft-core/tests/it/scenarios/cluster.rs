//! Several nodes, the network between them, one clock, and the output of the scenario.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::consensus::{
    Effect, Effects, Event, IndexRange, Leadership, Reader, Refusal, RoleName,
};
use raft_core::entry::Entry;
use raft_core::id::{LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Membership;
use raft_core::message::{Message, ReadId};
use raft_core::time::Timestamp;
use raft_core::wire::{Hello, Lane};

use super::checks::Checks;
use super::disk::{Disk, DiskCopy};
use super::machine::Applied;
use super::member::Member;
use super::print::{self, Parcel};
use super::watch::LostDisk;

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
    /// The number of disks that each node has lost, whatever copy it uses now.
    pub(crate) renewals: BTreeMap<NodeId, u64>,
    refusals: BTreeSet<(NodeId, NodeId)>,
    pub(super) follow_ups: VecDeque<(NodeId, Event)>,
    /// Nodes that have stopped to protect their data.
    pub(crate) halted: Vec<NodeId>,
    /// Invalid messages that nodes have dropped.
    pub(crate) invalid_message: Vec<String>,
    /// Refused proposals, which are in no log and never will be.
    pub(crate) refused: Vec<Bytes>,
    /// The contents of the lost disks.
    pub(crate) lost_disks: Vec<LostDisk>,
    pub(crate) checks: BTreeMap<RecoveryEpoch, Checks>,
}

impl Cluster {
    /// Starts `node` on its disk.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.starts = self.starts.map(|starts| starts + 1);
        let (config, now, salt) = (self.config.clone(), self.now, self.starts);
        self.member(node)
            .start(config, now, salt.unwrap_or_default());
    }

    /// Makes one step of `node`, and executes its immediate effects.
    pub(crate) fn step(&mut self, node: NodeId, event: Event) {
        self.follow_ups.push_back((node, event));
        self.drain();
    }

    fn step_once(&mut self, node: NodeId, event: Event) {
        if self.raft(node).is_none() {
            return;
        }
        let mut proposed = self.note_questions(node, &event);
        let mut effects = Effects::new();
        let now = self.now;
        let Some(raft) = self.raft(node) else {
            return;
        };
        let before = raft.status().membership;
        raft.step(now, event, &mut effects);
        raft.check_state();
        for effect in effects.drain() {
            self.check_answer(node, &effect, &mut proposed);
            self.execute(node, effect);
        }
        let unanswered = proposed.len();
        assert_eq!(unanswered, 0, "{unanswered} proposals were not answered");
        self.check_commit(node, &before);
    }

    fn execute(&mut self, node: NodeId, effect: Effect) {
        match effect {
            Effect::Persist(write) => self.write(node, write),
            Effect::Send(message) => self.send(node, message),
            Effect::Connect(to) if self.shows_calls => self.see(format!("{node}: calls {to}")),
            told @ Effect::MemberMoved { .. } => self.see(print::moved(node, &told)),
            Effect::Connect(_) => {} // In a scenario every node is reachable at any address.
            Effect::SendSnapshot { to, term, reaches } => {
                self.send_snapshot(node, to, term, reaches);
            }
            Effect::Fetch {
                reader,
                range,
                bytes_max,
            } => self.fetch(node, reader, &range, bytes_max),
            Effect::Apply(entries) => self.apply(node, &entries),
            Effect::Restore(meta) => self.restore(node, &meta),
            Effect::TakeSnapshot => self.snapshot_is_due(node),
            Effect::Accepted { term, indexes } => {
                self.answer = Some(Ok(LogId::new(term, indexes.start)));
                self.see(format!("{node}: accepts {}", print::range(&indexes, term)));
            }
            Effect::Refused { count, reason } => {
                self.see(print::refused(node, count, &reason));
                self.answer = Some(Err(reason));
            }
            told @ (Effect::Forwarded { .. }
            | Effect::ForwardAnswered { .. }
            | Effect::ForwardLost { .. }) => self.see(print::forwarded(node, &told)),
            Effect::ReadReady { reads, index } => self.serve(node, &reads, index),
            Effect::ReadFailed { reads, reason } => {
                self.see(print::reads_failed(node, &reads, &reason));
            }
            Effect::LeadershipLost { term } => {
                self.offices_lost.push((node, term));
                self.see(format!("{node}: no longer leads term {term}"));
            }
            Effect::StatusChanged(leadership) => self.stand(node, leadership),
            Effect::MembershipChanged { at, membership } => {
                self.see(print::membership(node, at, &membership));
            }
            Effect::ChangeAnswered(answer) => self.see(print::change(node, answer)),
            Effect::MembershipSettled { at } => self.see(print::settled(node, at)),
            Effect::TransferEnded(outcome) => self.see(print::transfer(node, outcome)),
            Effect::Leaderless { reason, .. } => self.see(print::leaderless(node, reason)),
            Effect::Removed { at } => self.see(print::removed(node, at)),
            Effect::IncarnationSuperseded { by } => self.see(print::superseded(node, by)),
            Effect::Rebuilding { reason } => self.see(print::rebuilding(node, &reason)),
            told @ (Effect::LossFound { .. } | Effect::PeerLostEntries { .. }) => {
                self.see(print::loss(node, &told));
            }
            Effect::Obstructed(obstacle) => self.see(format!("{node}: no leader: {obstacle}")),
            Effect::Rebuilt => self.see(format!("{node}: is repaired")),
            // No caller waits for these responses.
            Effect::ForwardResponded { .. } | Effect::TakenFrom { .. } => {}
            Effect::Dropped(message) => self.see(print::dropped(node, &message)),
            Effect::Halt(fault) => {
                self.see(format!("{node}: halts: {fault}"));
                let keep = self.durable_machine;
                self.member(node).stop(keep);
            }
        }
    }

    fn serve(&mut self, node: NodeId, reads: &[ReadId], index: LogIndex) {
        let applied = self.members[&node].machine.last.id.index;
        assert!(
            applied >= index,
            "a read at {index} after {applied} was applied"
        );
        let reads = print::reads(reads);
        self.see(format!("{node}: reads {reads} may be served at {index}"));
    }

    fn send(&mut self, node: NodeId, message: Message) {
        self.check(node, |checks, disk| checks.message_leaves(&message, disk));
        self.post(Parcel::Message(message));
    }

    fn stand(&mut self, node: NodeId, leadership: Leadership) {
        self.check(node, |checks, disk| {
            checks.leadership_changed(node, leadership, disk);
        });
        self.see(format!("{node}: {}", print::leadership(leadership)));
    }

    fn write(&mut self, node: NodeId, write: raft_core::consensus::Write) {
        let role = self.role(node);
        self.check(node, |checks, _| checks.writes(node, role, &write));
        let instant = self.instant_disk && !self.stalled.contains(&node);
        if !instant {
            self.see(format!("{node}: writes {}", print::write(&write)));
        }
        let member = self.member(node);
        member.disk.queue.push_back(write);
        if instant && let Some(event) = member.persist(usize::MAX) {
            self.follow_ups.push_back((node, event));
        }
    }

    fn fetch(&mut self, node: NodeId, reader: Reader, range: &IndexRange, bytes_max: usize) {
        let event = self.members[&node].fetch(reader, range.clone(), bytes_max);
        let is_slow = match reader {
            Reader::StateMachine => self.slowest_reader,
            Reader::Peer(_) => self.slow_reader || self.slowest_reader,
        };
        if is_slow {
            let (start, end) = (range.start, range.end);
            self.see(format!("{node}: is to report {start}..{end} from its disk"));
            self.member(node).fetched.push_back(event);
        } else {
            self.follow_ups.push_back((node, event));
        }
    }

    fn apply(&mut self, node: NodeId, entries: &[Entry]) {
        let slow = self.slow_machine;
        let shown = print::contents(entries);
        let verb = if slow { "is to apply" } else { "applies" };
        self.see(format!("{node}: {verb} {shown}"));
        let member = self.member(node);
        for entry in entries {
            let stored = member.disk.durable.entry(entry.index());
            assert_eq!(
                stored,
                Some(entry),
                "{node} is to apply what its disk does not hold"
            );
        }
        member.to_apply.extend_from_slice(entries);
        if !slow && let Some(event) = member.apply() {
            self.follow_ups.push_back((node, event));
            self.report(node);
        }
    }

    fn restore(&mut self, node: NodeId, meta: &raft_core::snapshot::SnapshotMeta) {
        let slow = self.slow_machine;
        let verb = if slow { "is to restore" } else { "restores" };
        self.see(format!("{node}: {verb} snapshot {}", meta.id()));
        let member = self.member(node);
        member.to_apply.clear();
        let found = member.disk.snapshots.iter().find(|one| one.meta == *meta);
        member.to_restore = Some(found.expect("the store holds what is restored").clone());
        if !slow && let Some(event) = member.apply() {
            self.follow_ups.push_back((node, event));
        }
    }

    /// Lets a slow state machine do its waiting jobs.
    pub(crate) fn let_apply(&mut self, node: NodeId) {
        let member = self.member(node);
        let applied = member.apply();
        let freeze = std::mem::take(&mut member.to_freeze);
        let last = member.machine.last.id;
        if let Some(event) = applied {
            self.see(format!("{node}: has applied everything through {last}"));
            self.step(node, event);
            self.report(node);
            self.drain();
        }
        if freeze {
            self.take_snapshot(node);
            self.drain();
        }
    }

    /// Shows the results of the applied entries.
    fn report(&mut self, node: NodeId) {
        for (id, outcome) in std::mem::take(&mut self.member(node).outcomes) {
            match outcome {
                Applied::Nothing => {}
                Applied::Response(response) => {
                    if self.in_sessions {
                        self.responses.push((node, id, response));
                    }
                }
                Applied::Incomplete(reason) => self.see(format!("{node}: {id} is void: {reason}")),
                Applied::Replace(backup) => {
                    panic!("{backup:?} did not take the place of the state")
                }
                Applied::Replaced(meta) => {
                    self.see(format!("{node}: from {id} on the backup is the state"));
                    self.follow_ups
                        .push_back((node, Event::SnapshotTaken(meta)));
                }
            }
        }
        let member = self.member(node);
        if member.is_delayed && !member.machine.is_gathering() {
            self.take_snapshot(node);
        }
    }

    /// Sends a message, unless the network is cut there.
    pub(crate) fn post(&mut self, parcel: Parcel) {
        let lost = self.is_cut(&parcel);
        if let Some(refusal) = self.refusal(&parcel)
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
            let (to, term, last) = (*to, *term, snapshot.meta.id());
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
            } => self.hand_over(from, to, term, snapshot),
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
        let nodes = self.members.keys().copied();
        let nodes: Vec<NodeId> = nodes
            .filter(|node| !self.suspended.contains(node))
            .collect();
        for node in nodes {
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
            || self.blocked.contains(&parcel.kind())
            || self.cuts.contains(&(parcel.from(), parcel.to()))
            || !self.groups.is_empty() && is_apart
    }

    /// The reason why the receiver refuses the sender, by their identities.
    fn refusal(&self, parcel: &Parcel) -> Option<String> {
        let from = self.members.get(&parcel.from())?.identity();
        let to = self.members.get(&parcel.to())?.identity();
        if from.node == to.node {
            return None; // A node does not connect to itself, so the scenario has invented this message.
        }
        let hello = Hello::new(from, to.node, Lane::Control);
        hello.answer(to).err().map(|refusal| refusal.text)
    }

    /// The group of `node` continues in this epoch with the contents of its disk. Committed entries beyond
    /// that are lost.
    pub(crate) fn recovered(&mut self, node: NodeId, epoch: RecoveryEpoch) {
        let member = self.members.get_mut(&node).expect("it was recovered");
        let former = std::mem::replace(&mut member.epoch, epoch);
        let checks = self.checks.entry(former).or_default();
        let checks = checks.recovered(&member.disk.durable);
        self.checks.insert(epoch, checks);
        self.check_loaded(node);
    }

    /// The group has lost the committed entries that the disk of `node` lacks, and the checks accept that.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.recovered(node, self.members[&node].epoch);
    }

    /// Compares `node` and its disk with the history of its group. With faulty peers there is no history, so
    /// a check sees only this one event.
    pub(crate) fn check(&mut self, node: NodeId, check: impl FnOnce(&mut Checks, &Disk)) {
        let member = &self.members[&node];
        match self.has_faulty_peers {
            true => check(&mut Checks::default(), &member.disk),
            false => check(self.checks.entry(member.epoch).or_default(), &member.disk),
        }
    }

    /// The history of the group of `node`.
    pub(crate) fn checks_of(&mut self, node: NodeId) -> &mut Checks {
        let epoch = self.member(node).epoch;
        self.checks.entry(epoch).or_default()
    }

    fn role(&mut self, node: NodeId) -> RoleName {
        self.raft(node)
            .map_or(RoleName::Follower, |raft| raft.leadership().role)
    }

    /// The core of `node`, while it is running.
    pub(crate) fn raft(&mut self, node: NodeId) -> Option<&mut raft_core::consensus::Raft> {
        self.members.get_mut(&node)?.raft.as_mut()
    }

    /// The node. Panics if it does not exist.
    pub(crate) fn member(&mut self, node: NodeId) -> &mut Member {
        let found = self.members.get_mut(&node);
        found.unwrap_or_else(|| panic!("there is no node {node}"))
    }

    pub(crate) fn show_status(&mut self, node: NodeId) {
        let Member { raft, disk, .. } = self.member(node);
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
        self.check(node, |checks, disk| {
            for entry in &disk.durable.log {
                checks.log_holds(node, entry);
            }
        });
    }
}
