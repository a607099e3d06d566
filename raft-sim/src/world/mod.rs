//! The simulated cluster: servers, groups, network and clients on one timeline, and the loop that
//! runs it. [`Cluster`] holds all state, and each file of this folder adds the methods for one
//! concern.
//!
//! Each server runs the product's event loop, `Groups`, as a lone node or as a host. One iteration
//! of that loop is a *turn*. Methods that concern a replica mean that of the group *in focus*
//! (`focus.rs`). An event happens with the group in focus for which it was scheduled.
//!
//! The network loses, duplicates and delays messages at the rates of the plan. Everything else that
//! goes wrong is a [`Fault`]. In a scenario test, a [`Scheduler`] takes the place of the timeline.

mod addresses;
mod applying;
#[cfg(test)]
mod bare;
mod calls;
mod comparing;
mod completeness;
mod connections;
mod driver;
mod event;
mod focus;
mod group;
mod handles;
mod hooks;
mod in_force;
mod judge;
mod lanes;
mod large_state;
mod lifecycle;
mod network;
mod observe;
mod old_disks;
mod operations;
mod outputs;
mod processes;
mod queries;
mod real_wal;
mod scheduler;
mod server;
mod snapshotting;
mod streams;
mod syncing;
mod timeline;
mod transport;
mod turn;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::consensus::Effect;
use raft_core::entry::Entry;
use raft_core::host::HostEvent;
use raft_core::id::{GroupId, LogId, NodeId, RecoveryEpoch, Term};
use raft_core::internal::sim::{
    Completion, Delivery, Fetch, LifecycleJob, LogJob, Output, ReplicaKey,
};
use raft_core::membership::Membership;
use raft_core::message::Message;
use raft_core::node::{InvalidMessage, StopReason};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::Timestamp;

use self::connections::Streams;
pub(crate) use self::connections::{Arrival, Stage, StreamEnd};
pub(crate) use self::group::{DestroyState, FIRST_GROUP, Group, Rigor};
use self::in_force::Appended;
pub use self::network::LinkFault;
use self::network::Network;
pub(crate) use self::scheduler::Scheduler;
pub(crate) use self::server::{Hardware, Input};
use self::server::{Server, first_address};
use self::timeline::Timeline;
use crate::check::{Broken, CheckResult, Checks, GroupTime, SentOnce, broken};
use crate::node::corrupt_parts::{CorruptPart, CorruptionError};
use crate::node::disk::Image;
use crate::node::machine::Machine;
use crate::plan::Plan;
use crate::plan::hosting::{Hosting, Layout};
use crate::report::Report;
use crate::report::trace::{Line, Mark, Story};
use crate::rng::{Chance, Stream, TICK};
use crate::user_machine::{Directories, UserMachines};
use crate::workload::Write;

/// A simulated cluster. Its large parts are boxed, because it moves to the driver and back in each turn.
pub(crate) struct Cluster {
    pub(crate) plan: Box<Plan>,
    pub(crate) hosting: Box<Hosting>,
    pub(crate) now: Timestamp,
    timeline: Box<Timeline<(GroupId, Happening)>>,
    /// Set in a scenario test. The timeline then stays empty, and there are no servers.
    pub(crate) scheduler: Option<Rc<dyn Scheduler>>,
    pub(crate) servers: BTreeMap<NodeId, Server<ServerDriver>>,
    /// Whether servers may change their addresses.
    pub(crate) servers_move: bool,
    /// The group in focus.
    pub(crate) group: Box<Group>,
    /// The other groups, by their ids.
    unfocused: Vec<Option<Box<Group>>>,
    /// The group at which the faults, and half of the clients' requests, are aimed for now.
    pub(crate) target: GroupId,
    make_user_machines: Option<MakeUserMachines>,
    pub(crate) network: Box<Network>,
    /// The events that have arrived at paused servers.
    pub(crate) held: BTreeMap<NodeId, Vec<(GroupId, Happening)>>,
    /// The work that was deferred until the end of a turn, in order.
    deferred: VecDeque<Deferred>,
    /// The faults, in the order in which they are consulted.
    faults: Rc<[Rc<dyn Fault>]>,
    /// Whether the clients have stopped sending requests.
    pub(crate) are_clients_silent: bool,
    /// The servers whose state machines are slow.
    pub(crate) machine_paces: BTreeMap<NodeId, MachinePace>,
    pub(crate) chance: Chance,
    /// The random numbers that identify snapshot requests.
    pub(crate) asks: Chance,
    pub(crate) report: Box<Report>,
    /// The snapshots that are being sent.
    pub(crate) streams: Box<Streams>,
    /// The number of requests and jobs so far.
    pub(crate) calls: u64,
    /// The trace. `None` unless the run is replayed.
    pub(crate) trace: Option<Box<Story>>,
    /// The number of events so far.
    happenings: u64,
}

/// Makes a user's state machines and workload for the group with this seed.
pub(crate) type MakeUserMachines = Box<dyn Fn(u64) -> Box<dyn UserMachines>>;

/// The driver of one process.
pub(crate) struct ServerDriver {
    id: NodeId,
    /// The number of the process on its server.
    start: u64,
    /// The time of the turn, by the server's clock.
    local: Timestamp,
    /// The cluster during a turn, and otherwise an empty one.
    cluster: Box<Cluster>,
    replicas: BTreeMap<ReplicaKey, GroupId>,
    /// The first violation in this turn.
    held: CheckResult,
}

/// Work of one process that waits for the end of its turn.
struct Deferred {
    id: NodeId,
    start: u64,
    group: GroupId,
    task: Task,
}

enum Task {
    Send {
        message: Message,
        /// Whether the sender knows the receiver's current address.
        is_found: bool,
    },
    Heartbeat {
        to: NodeId,
        data: Bytes,
        is_found: bool,
    },
    /// A core's effect that only reports something.
    Report(Box<Effect>),
    Perform(Output),
    Log(LogJob),
    Run(LifecycleJob),
    Publish(Box<HostEvent>),
    /// A replica has started.
    Begin,
    HearAnswers,
    /// A state machine has failed while the event loop itself applied entries.
    Fail(Box<StopReason>),
    /// A replica has stopped.
    Release,
    /// The whole process has stopped.
    End(Box<StopReason>),
}

/// Something that goes wrong, or that an operator does. The cluster consults its faults only through this trait.
///
/// The methods take `&self`, because a fault that makes a node act is consulted again during that action.
pub(crate) trait Fault {
    /// The run begins. A fault with its own timer starts it here.
    fn begin(self: Rc<Self>, _: &mut Cluster) {}

    /// Called each [`TICK`] until the faults end, with the target group in focus.
    fn tick(&self, _: &mut Cluster) -> CheckResult {
        Ok(())
    }

    /// Something has happened at which the fault may strike.
    fn react(&self, _: &mut Cluster, _: Occasion<'_>) -> CheckResult {
        Ok(())
    }

    /// Returns whether this work fails. If so, the fault has carried out the consequences, except those of an fsync.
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
    /// The state machine of the node is about to be opened.
    Starting(NodeId),
    Started(NodeId),
    /// The node resumes after a pause, and has not yet received the events that were held for it.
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
    /// The node is about to read this part of its disk.
    Reading(NodeId, CorruptPart),
    /// The first node begins to send this snapshot to the second.
    SendingSnapshot(NodeId, NodeId, Term, &'a (SnapshotMeta, Machine)),
    /// The node has stored a part of a snapshot that it receives.
    ReceivedPart(NodeId),
    SnapshotTaken(NodeId),
    /// The node's state machine is about to get its next jobs, with these entries.
    Working(NodeId, &'a [Entry]),
    /// A node is about to store a snapshot that it has taken.
    Storing(NodeId),
    /// A node whose state machine is on disk has stored a snapshot, and has not told its core yet.
    /// The image is its disk before that.
    Stored(NodeId, &'a Image),
    /// A caller has read these bytes as a backup, from a node whose state machine is on disk.
    BackupTaken(&'a Bytes),
    /// The node's state machine has replaced its state with a backup that came through the log.
    RestoredBackup(NodeId, &'a SnapshotMeta),
    /// A host has an event for its listeners.
    Published(NodeId, &'a HostEvent),
    /// All nodes are down, and the group is about to be recovered or replaced by a new one.
    Disaster,
    /// The faults have ended, and no client makes a request.
    WithoutClients,
}

/// Work that a [`Fault`] may delay or prevent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work<'a> {
    Write(NodeId),
    Sync(NodeId),
    /// Entries are read from a disk.
    Fetch,
    /// A state machine restores a snapshot.
    Restore,
    Send(&'a Message),
    /// The first host sends a heartbeat to the second.
    Heartbeat(NodeId, NodeId),
}

/// The speed of a state machine with a large state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MachinePace {
    /// The time to load a snapshot.
    pub(crate) load: Duration,
    /// The time to apply one entry.
    pub(crate) entry: Duration,
}

/// A failure of a node, which only a [`Fault`] may cause.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Failure<'a> {
    /// The disk belongs to a different node, or is an outdated copy: its fsync count is below the
    /// watermark.
    WrongDisk(&'a CorruptionError),
    CorruptAtStart(&'a CorruptionError),

    /// The state machine cannot continue.
    Stopped(&'a StopReason),
    /// The node has dropped a message as invalid.
    Dropped(&'a InvalidMessage),
}

/// An event that happens at a certain time.
pub(crate) enum Happening {
    /// The message of a lone node arrives.
    Deliver(Message),
    /// The message of a host arrives.
    Envelope(RecoveryEpoch, Message),
    Heartbeat {
        from: NodeId,
        to: NodeId,
        data: Bytes,
    },
    /// An event within one process of a server. It is ignored if the process has ended.
    ProcessEvent(NodeId, u64, ProcessEvent),
    /// An event within one start of a replica. It is ignored if the replica has stopped.
    ReplicaEvent(NodeId, u64, ReplicaEvent),
    /// A copy of a whole snapshot arrives much later.
    SnapshotArrives(Route, Term, Box<(SnapshotMeta, Machine)>),
    /// The snapshot transfer with this number reaches its next stage.
    Stream(u64, Stage),
    Restart(NodeId),
    /// A pause may have ended.
    Resume(NodeId),
    /// Faults may begin.
    Tick,
    ClientTurn(u64),
    /// An action of a fault. If it names a node, it waits while that node is paused.
    Action(Option<NodeId>, Action),
}

pub(crate) type Action = Box<dyn FnOnce(&mut Cluster) -> CheckResult>;

/// An event that concerns a whole process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProcessEvent {
    /// The planned turn of the event loop is due.
    Turn,
    /// The fsync of the log thread ends.
    Synced,
    /// The connection to this server has closed.
    PeerLost(NodeId),
    /// The disk, which was nearly full, has room again.
    DiskHasRoom,
    /// The job with this number, which starts or deletes a replica, runs now.
    LifecycleJob(u64),
    /// The worker threads have dropped the stores and the state machine of a stopped replica.
    Released(ReplicaKey),
}

/// An event that a replica causes for itself.
pub(crate) enum ReplicaEvent {
    /// The state machine does its next jobs.
    Work,
    /// In a scenario test, the node stores this snapshot of its own state.
    SnapshotWritten(Box<(SnapshotMeta, Machine)>),
    /// In a simulated run, the node writes the snapshot that its state machine has frozen.
    StoreView,
    /// Entries are read from the disk now, and the node gets them after this time.
    Fetch(Fetch, Duration),
    /// Entries that were read earlier arrive.
    Read(Box<Completion>),
    /// The receiver of a snapshot has this many bytes of it.
    SnapshotProgressed(NodeId, Term, u64),
    /// The result of sending a snapshot to this node.
    SnapshotOutcome(NodeId, Term, Result<LogId, LogId>),
    /// The snapshot that was to be sent is a placeholder without data (see `large_state.rs`), so
    /// the state machine must produce a whole one.
    StateWanted(Delivery),
    /// There is no readable snapshot to send to this node.
    SnapshotUnreadable(NodeId, Term),
}

/// The route of a snapshot: the sending node, its process, and the receiving node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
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
        let voters = (1..=plan.nodes).map(NodeId::new);
        let initial = Membership::of_voters(voters.map(|id| (id, first_address(id))));
        let initial = initial.expect("there are voters, and they differ");

        Self {
            hosting: Box::new(Hosting::plain(Layout::Lone)),
            now: Timestamp::ZERO,
            timeline: Box::new(Timeline::new()),
            scheduler: None,
            servers: BTreeMap::new(),
            servers_move: false,
            group: Box::new(Group::new(FIRST_GROUP, seed, initial)),
            unfocused: vec![None],
            target: FIRST_GROUP,
            make_user_machines: None,
            network: Box::new(Network::new(seed)),
            held: BTreeMap::new(),
            deferred: VecDeque::new(),
            faults: faults.into(),
            are_clients_silent: false,
            machine_paces: BTreeMap::new(),
            chance: Chance::new(seed, Stream::World),
            asks: Chance::new(seed, Stream::SnapshotRequests),
            report: Box::new(Report {
                nodes: plan.nodes,
                ..Report::default()
            }),
            streams: Box::new(Streams::new(seed)),
            calls: 0,
            trace: None,
            happenings: 0,
            plan: Box::new(plan),
        }
    }

    /// The servers and clients of the plan, which are about to start. On hosts, the first group is still to be created.
    pub(crate) fn new(plan: Plan, hosting: Hosting, faults: Vec<Rc<dyn Fault>>) -> Self {
        let mut cluster = Self::empty(plan, faults);
        cluster.group.creator = (hosting.layout == Layout::Hosted).then_some(NodeId::new(1));
        *cluster.hosting = hosting;
        for id in 1..=cluster.plan.nodes + cluster.plan.spares {
            cluster.add_server(NodeId::new(id));
        }
        for client in 0..cluster.plan.clients {
            cluster.schedule(Duration::ZERO, Happening::ClientTurn(client));
        }
        cluster.schedule(TICK, Happening::Tick);
        for fault in cluster.faults().iter() {
            Rc::clone(fault).begin(&mut cluster);
        }
        cluster
    }

    /// Simulates all events that are due before `end`.
    pub(crate) fn run_until(&mut self, end: Timestamp) -> CheckResult {
        while let Some((at, (group, happening))) = self.timeline.next_until(end) {
            self.now = at;
            self.happenings += 1;
            if self.happenings > HAPPENINGS_MAX {
                let detail = format!("{HAPPENINGS_MAX} things have happened");
                return broken("the run ends", detail);
            }
            self.within(group, |cluster| cluster.happen(happening))?;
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
            None => self
                .timeline
                .schedule(at.max(self.now), (self.group.id, happening)),
        }
    }

    /// Schedules an event in the current process of a server.
    pub(crate) fn in_process(&mut self, id: NodeId, after: Duration, event: ProcessEvent) {
        if let Some(server) = self.servers.get(&id) {
            self.schedule(after, Happening::ProcessEvent(id, server.starts, event));
        }
    }

    /// A random time of up to this many election timeouts. Short ones are more likely.
    pub(crate) fn random_delay(&mut self, timeouts: u32) -> Duration {
        let longest = timeouts * self.plan.config.election_timeout / (1 << self.chance.below(4));
        self.chance.duration(Duration::ZERO, longest)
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

    /// Resets the checkers, because the nodes form a new group whose terms and entries have nothing
    /// in common with the last one's.
    pub(crate) fn forget_group(&mut self) {
        self.report.elections += self.group.checks.elections();
        self.group.checks = Checks::default();
        self.group.appended = Appended::default();
        self.group.group_time = GroupTime::default();
        for node in self.group.nodes.values_mut() {
            node.epoch = RecoveryEpoch::default();
        }
    }

    /// Drops the messages and snapshots in flight before a disaster recovery, as the real handshake
    /// rejects connections of a different recovery epoch or cluster.
    pub(crate) fn fence(&mut self) -> CheckResult {
        let travels = |(_, happening): &(GroupId, Happening)| {
            matches!(
                happening,
                Happening::Deliver(_)
                    | Happening::Envelope(..)
                    | Happening::SnapshotArrives(..)
                    | Happening::Stream(..)
            )
        };
        self.timeline.cancel(travels);
        // Held events need the same filter. A node can be paused while it is down, and then no
        // crash has released them.
        for held in self.held.values_mut() {
            held.retain(|happening| !travels(happening));
        }
        self.streams.open.clear();
        self.group.sent_once = SentOnce::default();
        self.announce(Occasion::Disaster)
    }

    /// The directories of the state machines. `None` for machines in memory.
    pub(crate) fn directories(&mut self) -> Option<&mut Directories> {
        self.group.user_machines.as_mut()?.directories()
    }

    fn faults(&self) -> Rc<[Rc<dyn Fault>]> {
        Rc::clone(&self.faults)
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.report.counts.entry(what).or_default() += 1;
    }

    /// Records an event of the group in focus.
    pub(crate) fn tell(&mut self, node: Option<NodeId>, mark: Mark, text: impl FnOnce() -> String) {
        let group = self.group.id;
        match self.trace.is_some() && self.hosting.has_hosts() && node.is_some() {
            true => self.tell_of_server(node, mark, || format!("{} [group {group}]", text())),
            false => self.tell_of_server(node, mark, text),
        }
    }

    fn tell_of_server(&mut self, node: Option<NodeId>, mark: Mark, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.tell(Line {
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

    /// Counts and records a fault, or an action of the operator.
    pub(crate) fn note(&mut self, id: NodeId, what: &'static str) {
        self.count(what);
        self.mark(id, what);
    }
}
