//! The simulated world: nodes, network and clients on one timeline, and the loop that runs it.
//!
//! The network loses, repeats and delays messages at the rates of the plan. Everything else that goes wrong is a
//! [`Fault`]. In a scenario, a [`Scheduler`] takes the place of the timeline.

mod addresses;
mod applying;
mod calls;
mod connections;
mod driver;
mod event;
mod hooks;
mod in_force;
mod judge;
mod lanes;
mod large_state;
mod network;
mod observe;
mod operations;
mod processes;
mod queries;
mod scheduler;
mod snapshotting;
mod streams;
mod syncing;
mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::consensus::{Effect, Event, IndexRange, InvalidMessage, Reader};
use raft_core::entry::Entry;
use raft_core::id::{LogId, NodeId, RecoveryEpoch, Term};
use raft_core::internal::Delivery;
use raft_core::membership::{Membership, Priority};
use raft_core::message::Message;
use raft_core::node::StopReason;
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::Timestamp;

use self::connections::Streams;
pub(crate) use self::connections::{Arrival, Stage, StreamEnd};
use self::in_force::Appended;
pub(crate) use self::judge::Rigor;
pub(crate) use self::network::Network;
pub(crate) use self::scheduler::Scheduler;
pub(crate) use self::timeline::Timeline;
use crate::check::{Broken, CheckResult, Checks, Futures, GroupTime, SentOnce, Watched, broken};
use crate::node::SimNode;
use crate::node::damage::Damaged;
use crate::node::disk::Image;
use crate::node::machine::Machine;
use crate::plan::Plan;
use crate::report::Report;
use crate::report::trace::{Arrow, Line, Mark, Story};
use crate::rng::Chance;
use crate::user_machine::{Directories, Subject};
use crate::workload::{Clients, Write};

/// A simulated cluster.
pub(crate) struct Cluster {
    pub(crate) plan: Plan,
    pub(crate) now: Timestamp,
    timeline: Timeline<Happening>,
    /// If there is one, the timeline stays empty.
    pub(crate) scheduler: Option<Rc<dyn Scheduler>>,
    pub(crate) nodes: BTreeMap<NodeId, SimNode>,
    pub(crate) network: Network,
    /// The addresses of the nodes that have moved.
    pub(crate) moved: BTreeMap<NodeId, String>,
    /// The events that have arrived at paused nodes.
    pub(crate) held: BTreeMap<NodeId, Vec<Happening>>,
    /// The faults, in the order in which they are consulted.
    faults: Rc<[Rc<dyn Fault>]>,
    pub(crate) clients: Clients,
    pub(crate) chance: Chance,
    /// The random numbers of requests for snapshots.
    pub(crate) asks: Chance,
    pub(crate) checks: Checks,
    pub(crate) rigor: Rigor,
    /// The checkers' information about the latest process of each node.
    pub(crate) watched: BTreeMap<NodeId, Watched>,
    /// The memberships that leaders have appended.
    pub(crate) appended: Appended,
    /// The checker of the times in entries.
    pub(crate) group_time: GroupTime,
    pub(crate) report: Report,
    /// The entries that leaders have sent over links without losses.
    pub(crate) sent_once: SentOnce,
    /// The leader that began the last change of the membership.
    pub(crate) changed_by: Option<NodeId>,
    /// The snapshots that are being sent.
    pub(crate) streams: Streams,
    /// The number of requests to nodes so far.
    pub(crate) calls: u64,
    /// The requests that nodes must answer.
    pub(crate) futures: Futures,
    /// A user's state machines, or machines with sessions. `None` for the simulator's own machines.
    pub(crate) subject: Option<Box<dyn Subject>>,
    /// Records all events if somebody will read them.
    pub(crate) story: Option<Story>,
    /// After the last fault, the nodes that have no reason to campaign.
    pub(crate) calm: BTreeSet<NodeId>,
    /// The number of events so far.
    happenings: u64,
}

/// Something that goes wrong, or that an operator does. The cluster consults its faults only through this trait.
///
/// The methods take `&self`, because a fault that makes a node act is consulted again during that action.
pub(crate) trait Fault {
    /// The run begins. A fault with a timer of its own starts the timer here.
    fn begin(self: Rc<Self>, _: &mut Cluster) {}

    /// Called each simulated millisecond until the faults end.
    fn tick(&self, _: &mut Cluster) -> CheckResult {
        Ok(())
    }

    /// Something has happened at which the fault may strike.
    fn react(&self, _: &mut Cluster, _: Occasion<'_>) -> CheckResult {
        Ok(())
    }

    /// Returns whether this work fails. If so, the fault has carried out the consequences.
    fn prevents(&self, _: &mut Cluster, _: Work<'_>) -> Result<bool, Broken> {
        Ok(false)
    }

    /// Returns the time that this work takes, given the time that it would take without the fault.
    fn delays(&self, _: &mut Cluster, _: Work<'_>, usual: Duration) -> Duration {
        usual
    }

    /// May change a client's write before it is proposed at this node.
    fn prepares(&self, _: &Cluster, _: NodeId, _: &mut Write) {}

    /// Returns whether the fault has caused this failure of a node, and has handled it. A failure that no fault
    /// explains is a violation.
    fn explains(&self, _: &mut Cluster, _: NodeId, _: Failure<'_>) -> Result<bool, Broken> {
        Ok(false)
    }

    /// The faults end.
    fn end(&self, _: &mut Cluster) -> CheckResult {
        Ok(())
    }
}

/// A moment at which a [`Fault`] may strike.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Occasion<'a> {
    /// A process of the node is about to start.
    Starting(NodeId),
    Started(NodeId),
    /// The node continues after a pause, and has not yet received the events that it has missed.
    Resumed(NodeId),
    /// The node has voted, won an election or begun an fsync: something that it must not forget.
    Promised(NodeId),
    /// The node reports an effect that needs no execution.
    Reported(NodeId, &'a Effect),
    /// The node is about to write these entries.
    Appending(NodeId, &'a [Entry]),
    /// The node has begun to replace the tail of its log.
    ReplacingTail(NodeId),
    Sent(&'a Message),
    /// The first node begins to send this snapshot to the second.
    SendingSnapshot(NodeId, NodeId, Term, &'a (SnapshotMeta, Machine)),
    /// The node has stored a part of a snapshot that it receives.
    ReceivedPart(NodeId),
    SnapshotTaken(NodeId),
    /// The node's state machine is about to get its next jobs, with these entries.
    Working(NodeId, &'a [Entry]),
    /// A node with a directory is about to store a snapshot that it has taken.
    Storing(NodeId),
    /// It has stored a snapshot, taken or received, and has not told its core. Its disk had this image before.
    Stored(NodeId, &'a Image),
    /// A node with a directory has given these bytes to a caller that has asked for a snapshot.
    BackupTaken(&'a Bytes),
    /// A backup has become the node's state.
    RestoredBackup(NodeId, &'a SnapshotMeta),
    /// All nodes are down, and the group is about to be recovered or replaced by a new one.
    Disaster,
}

/// Work that a [`Fault`] may delay or prevent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work<'a> {
    Write(NodeId, &'a raft_core::consensus::Write),
    Sync(NodeId),
    /// Entries are read from a disk.
    Fetch,
    /// A state machine restores a snapshot.
    Restore,
    Send(&'a Message),
}

/// A failure of a node, which only a [`Fault`] may cause.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Failure<'a> {
    /// The disk belongs to a different node, or is below its watermark.
    WrongDisk(&'a Damaged),
    CorruptAtStart(&'a Damaged),
    CorruptWhileRunning(&'a Damaged),
    /// The state machine cannot continue.
    Stopped(&'a StopReason),
    /// The node has dropped a message as invalid.
    Dropped(&'a InvalidMessage),
}

/// An event that happens at a certain time.
pub(crate) enum Happening {
    Deliver(Message),
    /// An event within one process of a node. It is ignored if the process has ended.
    Own(NodeId, u64, Own),
    /// A copy of a whole snapshot arrives much later.
    SnapshotArrives(Way, Term, Box<(SnapshotMeta, Machine)>),
    /// A snapshot continues on its way.
    Stream(u64, Stage),
    Restart(NodeId),
    /// A pause may have ended.
    Resume(NodeId),
    /// A millisecond has passed, so faults may begin.
    Tick,
    ClientTurn(u64),
    /// An action of a fault. If it names a node, it waits while that node is paused.
    Action(Option<NodeId>, Action),
}

pub(crate) type Action = Box<dyn FnOnce(&mut Cluster) -> CheckResult>;

/// An event that a node causes for itself.
#[derive(Clone, Debug)]
pub(crate) enum Own {
    Wake,
    Synced,
    /// The state machine does its next jobs.
    Work,
    PeerLost(NodeId),
    /// The disk, which was nearly full, has room again.
    DiskHasRoom,
    SnapshotWritten(Box<(SnapshotMeta, Machine)>),
    /// A node with a directory stores its frozen view.
    StoreView,
    /// Entries are read from the disk now, and the node gets them after this time.
    Fetch(Reader, IndexRange, usize, Duration),
    /// Entries that were read earlier arrive.
    Read(Box<Event>),
    /// The receiver of a snapshot has this many bytes of it.
    SnapshotProgressed(NodeId, Term, u64),
    /// The result of sending a snapshot to another node.
    SnapshotOutcome(NodeId, Term, Result<LogId, LogId>),
    /// The snapshot that was to be sent is a placeholder.
    StateWanted(Delivery),
    /// There is no readable snapshot for this node.
    SnapshotUnreadable(NodeId, Term),
}

/// The way of a snapshot, from one process of a node to another node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    pub(crate) from: NodeId,
    pub(crate) process: u64,
    pub(crate) to: NodeId,
}

/// More events than any run has. A run that exceeds this has nodes that answer each other indefinitely.
const HAPPENINGS_MAX: u64 = 3_000_000;

impl Cluster {
    /// A cluster without nodes, in which nothing is scheduled.
    pub(crate) fn empty(plan: Plan, faults: Vec<Rc<dyn Fault>>) -> Self {
        let seed = plan.seed;
        Self {
            now: Timestamp::ZERO,
            timeline: Timeline::new(),
            scheduler: None,
            nodes: BTreeMap::new(),
            network: Network::new(seed),
            moved: BTreeMap::new(),
            held: BTreeMap::new(),
            faults: faults.into(),
            clients: Clients::new(seed),
            chance: Chance::new(seed, 3),
            asks: Chance::new(seed, 14),
            checks: Checks::default(),
            rigor: Rigor::Run,
            watched: BTreeMap::new(),
            appended: Appended::default(),
            group_time: GroupTime::default(),
            report: Report {
                nodes: plan.nodes,
                ..Report::default()
            },
            sent_once: SentOnce::default(),
            changed_by: None,
            streams: Streams::new(seed),
            calls: 0,
            futures: Futures::default(),
            subject: None,
            story: None,
            calm: BTreeSet::new(),
            happenings: 0,
            plan,
        }
    }

    /// The nodes and clients of the plan, which are about to start.
    pub(crate) fn new(plan: Plan, faults: Vec<Rc<dyn Fault>>) -> Self {
        let ids: Vec<NodeId> = (1..=plan.nodes + plan.spares).map(NodeId::new).collect();
        let is_first = |id: &NodeId| id.get() <= plan.nodes;
        let members = ids.iter().filter(|id| is_first(id));
        let members = members.map(|id| (*id, format!("node-{id}")));
        // A cluster has at least one voter. Each voter is listed once and has an address.
        let membership = Membership::of_voters(members).expect("there are voters, and they differ");
        let membership = prioritised(membership, plan.seed);
        let voters = plan.nodes;
        let mut cluster = Self::empty(plan, faults);
        for id in ids {
            // A spare node has no initial membership, and waits until it is added.
            let founding = (id.get() <= voters).then(|| membership.clone());
            let node = SimNode::new(id, &cluster.plan, founding);
            if node.clock.drifts() {
                cluster.count("drifting clocks");
            }
            cluster.nodes.insert(id, node);
            cluster.schedule(Duration::ZERO, Happening::Restart(id));
        }
        for client in 0..cluster.plan.clients {
            cluster.schedule(Duration::ZERO, Happening::ClientTurn(client));
        }
        cluster.schedule(Duration::from_millis(1), Happening::Tick);
        for fault in cluster.faults().iter() {
            Rc::clone(fault).begin(&mut cluster);
        }
        cluster
    }

    /// Simulates all events that are due before `end`.
    pub(crate) fn run_until(&mut self, end: Timestamp) -> CheckResult {
        while let Some((at, happening)) = self.timeline.next_until(end) {
            self.now = at;
            self.happenings += 1;
            if self.happenings > HAPPENINGS_MAX {
                let detail = format!("{HAPPENINGS_MAX} things have happened");
                return broken("the run ends", detail);
            }
            self.happen(happening)?;
        }
        self.now = end;
        Ok(())
    }

    pub(crate) fn schedule(&mut self, after: Duration, happening: Happening) {
        self.schedule_at(self.now + after, happening);
    }

    pub(crate) fn schedule_at(&mut self, at: Timestamp, happening: Happening) {
        match &self.scheduler {
            Some(scheduler) => scheduler.schedule(happening),
            None => self.timeline.schedule(at.max(self.now), happening),
        }
    }

    /// Schedules an action of a fault.
    pub(crate) fn after(
        &mut self,
        after: Duration,
        action: impl FnOnce(&mut Self) -> CheckResult + 'static,
    ) {
        self.schedule(after, Happening::Action(None, Box::new(action)));
    }

    /// Adds a fault for the rest of the run. It is consulted after the others.
    pub(crate) fn add_fault(&mut self, fault: Rc<dyn Fault>) {
        self.faults = self.faults.iter().cloned().chain([fault]).collect();
    }

    /// The nodes form a new group, whose terms and entries have nothing in common with those of the last one.
    pub(crate) fn forget_group(&mut self) {
        self.report.elections += self.checks.elections();
        self.checks = Checks::default();
        self.appended = Appended::default();
        self.group_time = GroupTime::default();
        for node in self.nodes.values_mut() {
            node.epoch = RecoveryEpoch::default();
        }
    }

    /// Drops the messages and snapshots that are on their way, as the handshake does with those of a different
    /// epoch or cluster.
    pub(crate) fn fence(&mut self) -> CheckResult {
        let travels = |happening: &Happening| {
            matches!(
                happening,
                Happening::Deliver(_) | Happening::SnapshotArrives(..) | Happening::Stream(..)
            )
        };
        self.timeline.cancel(travels);
        // A node can be paused while it is down, and then no crash has released these.
        for held in self.held.values_mut() {
            held.retain(|happening| !travels(happening));
        }
        self.streams.open.clear();
        self.sent_once = SentOnce::default();
        self.announce(Occasion::Disaster)
    }

    /// The directories of the state machines. `None` for machines in memory.
    pub(crate) fn directories(&mut self) -> Option<&mut Directories> {
        self.subject.as_mut()?.directories()
    }

    fn faults(&self) -> Rc<[Rc<dyn Fault>]> {
        Rc::clone(&self.faults)
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.report.counts.entry(what).or_default() += 1;
    }

    pub(crate) fn tell(&mut self, node: Option<NodeId>, mark: Mark, text: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.tell(Line {
                at: self.now,
                node,
                mark,
                text: text(),
            });
        }
    }

    /// Records a fault, or an action of the operator, at a node or in the whole cluster.
    pub(crate) fn mark(&mut self, node: impl Into<Option<NodeId>>, what: impl Display) {
        self.tell(node.into(), Mark::Fault, || what.to_string());
    }

    /// Records the way of a message. It arrives after `after`, or is lost.
    pub(crate) fn draw(&mut self, message: &Message, after: Option<Duration>) {
        if let Some(story) = &mut self.story {
            story.draw(Arrow {
                from: message.from,
                to: message.to,
                sent: self.now,
                arrives: after.map(|after| self.now + after),
                name: message.body.name(),
                text: format!("in term {}: {:?}", message.term, message.body),
            });
        }
    }
}

/// In some runs the members have different priorities.
fn prioritised(mut membership: Membership, seed: u64) -> Membership {
    let mut chance = Chance::new(seed, 8);
    if chance.below(3) > 0 {
        return membership;
    }
    let nodes: Vec<NodeId> = membership.members().keys().copied().collect();
    for node in nodes {
        let priority = Priority::new(u8::try_from(50 * chance.below(4)).unwrap_or(0));
        // The node is a member.
        membership = membership
            .clone()
            .with_priority(node, priority)
            .unwrap_or(membership);
    }
    membership
}
