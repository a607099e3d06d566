//! The state of one simulated server, in two parts: [`Server`] survives a crash, and [`Process`]
//! does not. The process runs the product's [`Groups`], as a lone node or as a host.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::{Driver, Groups, HostLog, LifecycleJob, LogJob, Report};
use raft_core::time::Timestamp;
use raft_core::transport::Inbound;

use crate::node::clock::Clock;
use crate::node::host_store::SimHostStore;
use crate::plan::Plan;
use crate::rng::{Chance, Stream};
use crate::wal::Wal;

/// The hardware that all replicas of one node id share. Their data are in their groups.
pub(crate) struct Server<D: Driver> {
    /// Whether it runs a lone node in place of a host.
    pub(crate) is_lone: bool,
    /// Whether it never runs again.
    pub(crate) is_lost: bool,
    pub(crate) address: String,
    pub(crate) clock: Clock,
    pub(crate) hardware: Hardware,
    /// The real WAL that mirrors the log writes (see `real_wal.rs`). `None` until the first write,
    /// and in most runs.
    pub(super) wal: Option<Box<Wal>>,
    pub(crate) paused_until: Timestamp,
    /// The number of processes so far.
    pub(crate) starts: u64,
    pub(crate) process: Option<Box<Process<D>>>,
}

/// The state that ends with a crash.
pub(crate) struct Process<D: Driver> {
    /// `None` during its turn.
    pub(crate) groups: Option<Box<Groups<D>>>,
    /// The settings with which each replica starts.
    pub(crate) config: Config,
    /// The input for the next turn.
    pub(crate) inputs: Vec<Input>,
    pub(crate) next_turn: Option<Timestamp>,
    /// The number of turns in a row that had no input and left a deadline in the past. Too many
    /// mean a busy loop.
    pub(super) spins: u32,
    pub(super) log: LogThread,
    /// The pending jobs that start or delete replicas, by their numbers.
    pub(super) lifecycle_jobs: BTreeMap<u64, LifecycleJob>,
    /// The addresses that other servers have stated when they connected.
    pub(super) callers: BTreeMap<NodeId, String>,
    /// The number of messages that this process has sent for `FIRST_GROUP`.
    pub(crate) first_group_messages: u64,
    /// The reason why the process may end, if there is one.
    pub(crate) leaving: Option<Leaving>,
    /// Whether a graceful shutdown has been requested.
    pub(super) shuts_down: bool,
    /// When its last turn ends, in runs in which turns take time.
    pub(super) busy_until: Timestamp,
}

/// The product's log, and the work that waits for it. A *commit* here is a batch of writes with one
/// fsync, not a Raft commit.
pub(super) struct LogThread {
    pub(super) log: HostLog,
    /// `None` for a lone node.
    pub(super) store: Option<SimHostStore>,
    /// The jobs that have come since the last commit began.
    pub(super) waiting: Vec<(GroupId, LogJob)>,
    /// The groups with jobs in `log`, sorted by ID.
    pub(super) groups: Vec<GroupId>,
    /// The time at which the commit in progress began.
    pub(super) syncing_since: Option<Timestamp>,
    /// Whether the real WAL has failed. The log has not seen that failure, so it must get no
    /// further commit.
    pub(super) has_wal_failed: bool,
}

pub(crate) enum Input {
    Inbound(Inbound),
    Report(Report),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaving {
    /// A fault stops the process, and decides when it starts again.
    Stopped,
    /// It shuts down, or its store has failed. Its supervisor starts it again.
    ByItself,
}

/// The state of the CPU, and of the disk except for its contents.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Hardware {
    /// The time that the event loop takes for each input, and for each step of a core.
    pub(crate) step_time: Duration,
    /// The disk is full until this time.
    pub(crate) full_until: Timestamp,
    /// Every sync is slow until this time.
    pub(crate) slow_until: Timestamp,
    /// Part of a disk stall: an fsync that begins before this time ends at this time, so that
    /// further writes pile up behind it.
    pub(crate) gathers_until: Timestamp,
    /// The rest of the stall: an fsync that begins between `gathers_until` and this time ends at
    /// this time.
    pub(crate) stands_until: Timestamp,
}

impl<D: Driver> Server<D> {
    pub(super) fn new(id: NodeId, plan: &Plan, is_lone: bool) -> Self {
        let mut chance = Chance::numbered(plan.seed, Stream::Server, id.get());
        let drift = chance.between(0, 2 * plan.drift).cast_signed() - plan.drift.cast_signed();
        Self {
            is_lone,
            is_lost: false,
            address: first_address(id),
            clock: Clock::new(chance.below(1 << 40), drift),
            hardware: Hardware::default(),
            wal: None,
            paused_until: Timestamp::ZERO,
            starts: 0,
            process: None,
        }
    }
}

impl<D: Driver> Process<D> {
    /// A process that has had no turn. Only a host has a `store`.
    pub(super) fn new(
        groups: Groups<D>,
        config: Config,
        log: HostLog,
        store: Option<SimHostStore>,
    ) -> Self {
        Self {
            groups: Some(Box::new(groups)),
            config,
            inputs: Vec::new(),
            next_turn: None,
            spins: 0,
            log: LogThread {
                log,
                store,
                waiting: Vec::new(),
                groups: Vec::new(),
                syncing_since: None,
                has_wal_failed: false,
            },
            lifecycle_jobs: BTreeMap::new(),
            callers: BTreeMap::new(),
            first_group_messages: 0,
            leaving: None,
            shuts_down: false,
            busy_until: Timestamp::ZERO,
        }
    }
}

impl LogThread {
    /// Gives the log the waiting jobs. Returns whether it has anything to commit.
    pub(super) fn take_jobs(&mut self) -> bool {
        for (group, job) in self.waiting.drain(..) {
            if let Err(place) = self.groups.binary_search(&group) {
                self.groups.insert(place, group);
            }
            self.log.push(job);
        }
        self.log.has_work() && !self.has_wal_failed
    }
}

impl Input {
    /// The order of this input within a turn. As in the real event loop, control messages come
    /// first and entries last.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Inbound(Inbound::Envelope { message, .. } | Inbound::Message(message, _))
                if !message.body.is_control() =>
            {
                2
            }
            Self::Inbound(_) => 0,
            Self::Report(_) => 1,
        }
    }
}

/// The address of a server that has not moved.
pub(super) fn first_address(id: NodeId) -> String {
    format!("node-{id}")
}
