//! One node of the model: the real consensus core, with a simulated disk and state machine.
//! [`Turn`] computes the node's next state from one input, and executes the core's effects as a
//! real node would.
//!
//! Two terms recur. An *old copy* is an earlier image of the node's disk, on which the node may
//! restart as if an operator had put it back (see `Bounds::old_copies`). A *jump* is the entry that
//! ends the restore of a backup by skipping log indexes: the log continues at a far higher
//! position, the *landing* (see `check/jumps.rs`).

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::consensus::{
    Conditions, Effect, Effects, Event, IndexRange, Raft, Reader, Setup, Write,
};
use raft_core::entry::{Entries, Entry, Proposal};
use raft_core::id::{ChainLink, Incarnation, LogIndex, NodeId, Term};
use raft_core::internal::sim::Contact;
use raft_core::membership::Membership;
use raft_core::message::{Body, Message, ReadId};
use raft_core::node::TransferTarget;
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::Timestamp;

use super::bounds::{Bounds, ELECTION_TIMEOUT};
use super::fingerprint::{CLOCK_START, fingerprint_of};
use super::network::Parcel;
use crate::check::{Broken, CheckResult, Checks, broken};
use crate::node::disk::{Disk, Image};
use crate::node::machine::Machine;
use crate::node::own_machine::OwnMachine;
use crate::node::start::identity;
use crate::node::stores::LentDisk;

/// The whole state of a node.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) id: NodeId,
    /// The number of disks that the node has lost.
    pub(super) disks_lost: u8,
    /// The old copy on which the node may restart: its disk as of its last vote, or as of the start
    /// of the search if it has not voted since. So a restart on the copy may forget entries, but no
    /// vote. `None` if the search uses no old copies, or the node has lost its disk.
    copy: Option<Arc<Image>>,
    /// Whether the node has restarted on its old copy, which explains a loss of acknowledged
    /// entries.
    pub(super) was_rolled_back: bool,
    /// The number of reads that were requested on this incarnation.
    reads: u8,
    pub(super) raft: Raft,
    disk: Disk,
    machine: Machine,
    /// The pending jobs of the state machine, the oldest first.
    tasks: VecDeque<Task>,
    /// The node's own clock. Only `Stimulus::Timeout` advances it.
    now: Timestamp,
}

/// A job of the state machine.
#[derive(Clone, Debug, Hash)]
enum Task {
    Apply(Entries),
    Restore(SnapshotMeta),
    TakeSnapshot,
}

/// An event that a node receives.
#[derive(Clone, Debug)]
pub(super) enum Stimulus {
    /// An election timeout has passed without a message from a leader.
    Timeout,
    /// A heartbeat is due.
    Heartbeat,
    Arrives(Parcel),
    /// This many of the waiting writes become durable, the oldest first.
    Synced(usize),
    /// The node crashes, and restarts at once on what its disk has kept.
    Crash(Kept),
    /// The node restarts on an empty disk, with these initial members.
    NewDisk(Option<Membership>),
    /// The node restarts on the old copy of its disk, as the same incarnation.
    OldCopy,
    /// The state machine does its next job.
    MachineWorks,
    /// A client proposes a command that consists of this byte.
    Propose(u8),
    /// A client requests a linearizable read with this ID.
    Read(u8),
    Transfer(NodeId),
    Change(MembershipChange),
    /// The node's host reports a new state of its contact with this peer, such as that the peer is
    /// down.
    Contact(NodeId, Contact),
    /// The transport reports that messages to this peer were lost.
    Unreachable(NodeId),
}

/// The part of the unsynced writes that survives a crash. No variant keeps whole writes, because
/// that equals an fsync of those writes followed by a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kept {
    Nothing,
    /// Only the newest term and vote survive. A store may make them durable before the entries of
    /// the same or earlier writes.
    HardState,
    /// The oldest write survives without its last entry.
    Torn,
}

/// The result of one input: the node's next state, its messages, and the facts to check.
#[derive(Debug)]
pub(super) struct Turn {
    pub(super) node: Node,
    pub(super) sent: Vec<Parcel>,
    pub(super) facts: Vec<Fact>,
    /// The events that effects have caused, such as fetched entries. The core receives them after
    /// all effects of its current step have been executed.
    next: VecDeque<Event>,
    config: Config,
}

/// Something that the node did, which `facts.rs` checks against the rest of the trace.
#[derive(Clone, Debug)]
pub(super) enum Fact {
    Appended(Entries),
    /// The node has voted for this candidate, which may be itself.
    Voted(Term, NodeId),
    /// The disk of this node lacks entries that it has acknowledged.
    LossFound(NodeId),
    Elected(Term),
    /// The node's commit index has advanced from `from` to `through`.
    Committed {
        from: LogIndex,
        through: LogIndex,
        /// The memberships before and after the step, if this node advanced the commit index as the
        /// leader, by counting replicas. `None` on a follower, and if a jump advanced it.
        decided: Option<[Arc<Membership>; 2]>,
    },
    /// The hash of the state machine after this index.
    State(LogIndex, u32),
    /// A read was requested on this node, or this node has sent a request for a read index.
    ReadBegan(ReadId),
    /// This node has sent `reader` the read index for its request.
    ReadConfirmed {
        reader: NodeId,
        read: ReadId,
        index: LogIndex,
    },
    /// This node may answer the read from its state at this index.
    ReadServed(ReadId, LogIndex),
}

impl Node {
    /// A node on its first disk.
    pub(super) fn first(id: NodeId, bounds: &Bounds, disk: Disk) -> Result<Self, Broken> {
        let mut node = Self::start((id, 0), 0, &bounds.config(), disk, None)?;
        node.copy = (bounds.old_copies > 0).then(|| Arc::new(node.durable().clone()));
        Ok(node)
    }

    /// Starts a node on `disk`, through the product's own recovery code.
    fn start(
        (id, disks_lost): (NodeId, u8),
        reads: u8,
        config: &Config,
        mut disk: Disk,
        initial_members: Option<Membership>,
    ) -> Result<Self, Broken> {
        let identity = identity(id, incarnation(id, disks_lost));
        let own = OwnMachine::default();
        let machine = Box::new(own.clone());
        let who = (identity, initial_members);
        let started = LentDisk::default().start(None, &mut disk, who, config, machine);
        let (started, _) = started.map_err(|error| Broken {
            property: "recovery",
            detail: format!("node {id} cannot start: {error}"),
        })?;

        let setup = Setup {
            id,
            incarnation: identity.incarnation,
            group: identity.group,
            config: config.clone(),
            command_version: 0,
            // A real node has a new seed at each start. In the model the seed affects only the IDs
            // of the node's requests, so it needs to change only after a read or a lost disk.
            seed: identity.incarnation.get() + (u64::from(reads) << 32),
        };
        let now = CLOCK_START;

        Ok(Self {
            id,
            disks_lost,
            copy: None,
            was_rolled_back: false,
            reads,
            raft: Raft::new(setup, started.recovery, started.applied, now),
            disk,
            machine: own.at(&started.applier.position),
            tasks: VecDeque::new(),
            now,
        })
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        incarnation(self.id, self.disks_lost)
    }

    /// The last durable log entry, unless the old copy's log ends with the same one. `None` also if
    /// there is no old copy.
    pub(super) fn last_beyond_copy(&self) -> Option<ChainLink> {
        let (now, then) = (self.durable().bounds(), self.copy.as_ref()?.bounds());
        (now.last != then.last).then_some(now.last)
    }

    /// The fingerprint that recognises equal states.
    pub(super) fn fingerprint(&self) -> u128 {
        fingerprint_of(self, self.now)
    }

    pub(super) fn durable(&self) -> &Image {
        self.disk.durable()
    }

    pub(super) fn applied(&self) -> LogIndex {
        self.machine.applied()
    }

    pub(super) fn unsynced(&self) -> usize {
        self.disk.unsynced().len()
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Whether the state machine's next job runs at once when `Bounds::slow_machines` is off.
    /// Taking a snapshot and applying a jump always remain separate actions, so that the search
    /// also tries delaying them.
    fn has_urgent_task(&self) -> bool {
        match self.tasks.front() {
            Some(Task::Apply(entries)) => entries.last().and_then(Entry::landing).is_none(),
            Some(Task::Restore(_)) => true,
            Some(Task::TakeSnapshot) | None => false,
        }
    }

    /// Stores a snapshot of the state machine on the disk. `None` if nothing is applied yet.
    fn store_snapshot(&mut self) -> Option<SnapshotMeta> {
        let (meta, snapshot) = Machine::saved(self.machine.meta()?.header, self.machine.encode());
        self.disk.keep_snapshot(meta.clone(), snapshot);
        Some(meta)
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raft.status_brief().is_leader
    }

    /// Describes the state for a trace.
    pub(super) fn describe(&self) -> String {
        let brief = self.raft.status_brief();
        let (id, term, role) = (self.id, brief.term, brief.role.as_str());
        let ids: Vec<String> = self
            .raft
            .log_ids()
            .iter()
            .map(ToString::to_string)
            .collect();
        let (log, committed) = (ids.join(" "), brief.committed);
        let unsynced = match self.unsynced() {
            0 => String::new(),
            count => format!(", {count} unsynced"),
        };
        format!(
            "Node {id} is now {role} in term {term}: log {log}, committed {committed}{unsynced}"
        )
    }

    /// Whether a crash that keeps `kept` is worth trying now. A crash that keeps part of a write is
    /// tried only if its result differs from keeping whole writes.
    pub(super) fn may_keep(&self, kept: Kept) -> bool {
        let unsynced = self.disk.unsynced();
        match kept {
            Kept::Nothing => true,
            Kept::HardState => {
                let first = unsynced.front();
                let is_alone = |write: &Write| {
                    write.hard_state.is_some()
                        && write.append.is_empty()
                        && write.truncate_from.is_none()
                        && write.purge_through.is_none()
                };
                unsynced.iter().any(|write| write.hard_state.is_some())
                    && !first.is_some_and(is_alone)
            }
            Kept::Torn => unsynced.front().is_some_and(|write| {
                let cuts = write.truncate_from.is_some() || write.purge_through.is_some();
                write.append.len() > usize::from(!cuts)
            }),
        }
    }
}

/// A distinct incarnation for each node and each of its disks.
fn incarnation(id: NodeId, disks_lost: u8) -> Incarnation {
    Incarnation::new(id.get() + 10 * u64::from(disks_lost))
}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self {
            id,
            disks_lost,
            copy,
            was_rolled_back,
            reads,
            raft,
            disk,
            machine,
            tasks,
            now: _,
        } = self;
        (id, disks_lost, copy, was_rolled_back, reads).hash(state);
        (raft, disk, machine, tasks).hash(state);
    }
}

impl Turn {
    /// Computes the state of `node` after `stimulus`.
    ///
    /// # Errors
    /// A property that is violated on this node alone.
    pub(super) fn take(node: &Node, stimulus: Stimulus, bounds: &Bounds) -> Result<Self, Broken> {
        let mut turn = Self {
            node: node.clone(),
            sent: Vec::new(),
            facts: Vec::new(),
            next: VecDeque::new(),
            config: bounds.config(),
        };
        turn.on(stimulus)?;
        turn.settle(bounds)?;
        Ok(turn)
    }

    fn on(&mut self, stimulus: Stimulus) -> CheckResult {
        match stimulus {
            Stimulus::Timeout => {
                let later = self.node.now + ELECTION_TIMEOUT;
                self.node.now = if self.node.is_leader() {
                    later
                } else {
                    // Advance the clock exactly to the core's next deadline. Skip a deadline that
                    // is due already, as that of a waiting read always is, and use the election
                    // deadline instead.
                    let Node { raft, now, .. } = &self.node;
                    let next = raft.deadline().filter(|due| due > now);
                    next.or(raft.election_deadline()).unwrap_or(later).max(*now)
                };
                self.step(Event::TimePassed)
            }
            Stimulus::Heartbeat => self.step(Event::TimePassed),
            Stimulus::Arrives(parcel) => self.on_arrival(parcel),
            Stimulus::Synced(count) => self.sync(count),
            Stimulus::Crash(kept) => self.crash(kept),
            Stimulus::NewDisk(initial_members) => {
                let who = (self.node.id, self.node.disks_lost.saturating_add(1));
                self.node = Node::start(who, 0, &self.config, Disk::new(), initial_members)?;
                Ok(())
            }
            Stimulus::OldCopy => {
                self.node.was_rolled_back = true;
                let copy = self.node.copy.as_deref().cloned();
                copy.map_or(Ok(()), |copy| self.restart(copy.into()))
            }
            Stimulus::MachineWorks => self.work(),
            Stimulus::Propose(number) => {
                let command = Proposal::command(vec![number]);
                self.step(Event::Proposed(Conditions::default(), vec![command]))
            }
            Stimulus::Read(number) => {
                let read = ReadId(number.into());
                self.node.reads += 1;
                self.facts.push(Fact::ReadBegan(read));
                self.step(Event::ReadsRequested(vec![read]))
            }
            Stimulus::Transfer(to) => self.step(Event::TransferRequested(TransferTarget::Node(to))),
            Stimulus::Change(change) => self.step(Event::ChangeRequested(change)),
            Stimulus::Unreachable(peer) => self.step(Event::Unreachable(peer)),
            Stimulus::Contact(peer, contact) => {
                self.node.raft.set_contact(self.node.now, peer, contact);
                self.node.raft.check_state();
                Ok(())
            }
        }
    }

    /// Runs the follow-up work that is not a separate action of the search: queued events, and,
    /// unless the bounds make them slow, fsyncs and state machine jobs.
    fn settle(&mut self, bounds: &Bounds) -> CheckResult {
        loop {
            let writes = self.node.unsynced();
            if let Some(event) = self.next.pop_front() {
                self.step(event)?;
            } else if !bounds.slow_disks && writes > 0 {
                self.sync(writes)?;
            } else if !bounds.slow_machines && self.node.has_urgent_task() {
                self.work()?;
            } else {
                return Ok(());
            }
        }
    }

    /// Gives the core one event, records an election or a commit as a fact, and executes the
    /// effects.
    fn step(&mut self, event: Event) -> CheckResult {
        let raft = &mut self.node.raft;
        let (before, membership) = (raft.status_brief(), raft.membership());
        let mut effects = Effects::new();
        raft.step(self.node.now, event, &mut effects);
        raft.check_state();
        let after = raft.status_brief();
        if after.is_leader && !(before.is_leader && before.term == after.term) {
            self.facts.push(Fact::Elected(after.term));
        }
        if after.committed > before.committed {
            // A leader that commits its own removal may step down in the same step.
            let has_led = after.is_leader || (before.is_leader && before.term == after.term);
            let completes_jump = raft.purged() > before.last.index;
            let decided = (has_led && !completes_jump).then(|| [membership, raft.membership()]);
            self.facts.push(Fact::Committed {
                from: before.committed,
                through: after.committed,
                decided,
            });
        }
        for effect in effects.drain() {
            self.execute(effect)?;
        }
        Ok(())
    }

    fn execute(&mut self, effect: Effect) -> CheckResult {
        match effect {
            Effect::Persist(write) => {
                if !write.append.is_empty() {
                    self.facts.push(Fact::Appended(write.append.clone()));
                }
                self.node.disk.write(write);
                Ok(())
            }
            Effect::Send(message) => self.send(message),
            Effect::SendSnapshot { to, term, reaches } => self.send_snapshot(to, term, reaches),
            Effect::Fetch {
                reader,
                range,
                bytes_max,
            } => self.fetch(reader, range, bytes_max),
            Effect::Apply(entries) => self.plan(Task::Apply(entries)),
            Effect::Restore(meta) => self.plan(Task::Restore(meta)),
            Effect::TakeSnapshot => self.plan(Task::TakeSnapshot),
            Effect::Dropped(invalid_message) => {
                let detail = format!("node {} dropped {invalid_message:?}", self.node.id);
                broken("no invalid messages among correct nodes", detail)
            }
            Effect::LossFound { .. } => {
                self.facts.push(Fact::LossFound(self.node.id));
                Ok(())
            }
            Effect::PeerLostEntries { node, .. } => {
                self.facts.push(Fact::LossFound(node));
                Ok(())
            }
            Effect::Halt(fault) => {
                let detail = format!("node {}: {fault}", self.node.id);
                broken("no fault among correct disks", detail)
            }
            Effect::ReadReady { reads, index } => {
                let served = reads.into_iter().map(|read| Fact::ReadServed(read, index));
                self.facts.extend(served);
                Ok(())
            }
            // No caller waits for these answers or reports.
            Effect::Accepted { .. }
            | Effect::Refused { .. }
            | Effect::Connect(_)
            | Effect::MemberMoved { .. }
            | Effect::Forwarded { .. }
            | Effect::ForwardAnswered { .. }
            | Effect::ForwardLost { .. }
            | Effect::ForwardResponded { .. }
            | Effect::TakenFrom { .. }
            | Effect::ReadFailed { .. }
            | Effect::LeadershipLost { .. }
            | Effect::StatusChanged(_)
            | Effect::MembershipChanged { .. }
            | Effect::ChangeAnswered(_)
            | Effect::MembershipSettled { .. }
            | Effect::Removed { .. }
            | Effect::Leaderless { .. }
            | Effect::IncarnationSuperseded { .. }
            | Effect::Rebuilding { .. }
            | Effect::Rebuilt
            | Effect::Obstructed(_)
            | Effect::TransferEnded(_) => Ok(()),
        }
    }

    /// Queues a job for the state machine.
    fn plan(&mut self, task: Task) -> CheckResult {
        self.node.tasks.push_back(task);
        Ok(())
    }

    /// Sends a message, after checking that the disk has everything that it promises.
    fn send(&mut self, message: Message) -> CheckResult {
        Checks::default().leaves(&message, self.node.durable())?;
        let candidate = match message.body {
            Body::Vote { .. } => Some(message.from),
            Body::VoteReply { granted: true } => Some(message.to),
            _ => None, // This message chooses no leader.
        };
        if let Some(candidate) = candidate {
            self.facts.push(Fact::Voted(message.term, candidate));
            self.copy_disk_after_vote();
        }
        self.facts.extend(self.fact_about_read(&message));
        self.sent.push(Parcel::Message(message));
        Ok(())
    }

    fn fact_about_read(&self, message: &Message) -> Option<Fact> {
        match message.body {
            // If no read was requested on this node, it sends `ReadIndex` only to learn the
            // receiver's term.
            Body::ReadIndex { read, .. } if self.node.reads > 0 => Some(Fact::ReadBegan(read)),
            Body::ReadIndexReply { read, index } => Some(Fact::ReadConfirmed {
                reader: message.to,
                read,
                index: index?,
            }),
            _ => None,
        }
    }

    /// Replaces the old copy with the current disk, so that a restart on the copy forgets no vote.
    fn copy_disk_after_vote(&mut self) {
        let Node { copy, disk, .. } = &mut self.node;
        if let Some(copy) = copy
            && copy.hard_state != disk.durable().hard_state
        {
            *copy = Arc::new(disk.durable().clone());
        }
    }

    fn send_snapshot(&mut self, to: NodeId, term: Term, reaches: LogIndex) -> CheckResult {
        let from = self.node.id;
        let Some(snapshot) = self.node.disk.snapshot_to_send(reaches) else {
            self.next.push_back(Event::SnapshotUnreadable { to, term });
            return Ok(());
        };
        self.sent.push(Parcel::Snapshot {
            from,
            to,
            term,
            snapshot: Box::new(snapshot),
        });
        Ok(())
    }

    fn fetch(&mut self, reader: Reader, range: IndexRange, bytes_max: usize) -> CheckResult {
        let event = self.node.disk.fetch(reader, range, bytes_max);
        self.next
            .push_back(event.expect("no disk of the model is corrupt"));
        Ok(())
    }

    fn on_arrival(&mut self, parcel: Parcel) -> CheckResult {
        match parcel {
            Parcel::Message(message) => self.step(Event::Received(message)),
            Parcel::Snapshot {
                from,
                to,
                term,
                snapshot,
            } => {
                let (meta, machine) = *snapshot;
                self.node.disk.keep_snapshot(meta.clone(), machine);
                let last = meta.id();
                self.sent.push(Parcel::SnapshotArrived {
                    from: to,
                    to: from,
                    term,
                    last,
                });
                self.step(Event::SnapshotReceived { from, term, meta })
            }
            Parcel::SnapshotArrived {
                from, term, last, ..
            } => self.step(Event::SnapshotSent {
                to: from,
                term,
                last,
            }),
        }
    }

    fn sync(&mut self, count: usize) -> CheckResult {
        match self.node.disk.sync(count) {
            Some(sequence) => self.step(Event::Persisted(sequence)),
            None => Ok(()),
        }
    }

    fn crash(&mut self, kept: Kept) -> CheckResult {
        let node = &mut self.node;
        let lost = node.disk.lose_unsynced();
        let survivor = match kept {
            Kept::Nothing => None,
            Kept::HardState => {
                let hard_state = lost.iter().rev().find_map(|write| write.hard_state);
                hard_state.map(|hard_state| Write {
                    hard_state: Some(hard_state),
                    ..Write::default()
                })
            }
            Kept::Torn => lost.into_iter().next().map(|mut write| {
                let last = write.append.len().saturating_sub(1);
                write.append.truncate(last);
                write
            }),
        };
        if let Some(write) = survivor {
            node.disk.durable_mut().perform(&write);
        }
        let disk = std::mem::take(&mut node.disk);
        self.restart(disk)
    }

    fn restart(&mut self, disk: Disk) -> CheckResult {
        let node = &mut self.node;
        let who = (node.id, node.disks_lost);
        *node = Node {
            copy: node.copy.take(),
            was_rolled_back: node.was_rolled_back,
            ..Node::start(who, node.reads, &self.config, disk, None)?
        };
        Ok(())
    }

    /// The state machine does its next job.
    fn work(&mut self) -> CheckResult {
        let node = &mut self.node;
        match node.tasks.pop_front() {
            None => Ok(()),
            Some(Task::Apply(entries)) => {
                for entry in &entries {
                    node.machine.apply(entry);
                    let fact = Fact::State(entry.index(), node.machine.hash);
                    self.facts.push(fact);
                }
                // A jump replaces the state with a backup. The model has no backups, so the machine
                // keeps its data, moves to the landing, and stores a snapshot there.
                if let Some(landing) = entries.last().and_then(Entry::landing) {
                    node.machine.last = landing;
                    node.store_snapshot();
                }
                let applied = node.machine.applied();
                self.step(Event::Applied(applied))
            }
            Some(Task::Restore(meta)) => {
                let last = meta.id();
                let Ok(Some(machine)) = node.disk.snapshot(last) else {
                    let detail = format!("node {} must restore {meta}, which was deleted", node.id);
                    return broken("a snapshot is kept until it is restored", detail);
                };
                let fact = Fact::State(machine.applied(), machine.hash);
                node.machine = machine.restored();
                self.facts.push(fact);
                self.step(Event::Applied(last.index))
            }
            Some(Task::TakeSnapshot) => self.take_snapshot(),
        }
    }

    fn take_snapshot(&mut self) -> CheckResult {
        let stored = self.node.store_snapshot();
        self.step(stored.map_or(Event::SnapshotNotTaken, Event::SnapshotTaken))
    }
}
