//! One simulated node: its disk, clock and state machine, and the parts of the real node that run on them.

pub(crate) mod calls;
pub(crate) mod clock;
pub(crate) mod damage;
pub(crate) mod disk;
pub(crate) mod machine;
pub(crate) mod own_machine;
pub(crate) mod partial_snapshot;
pub(crate) mod start;
pub(crate) mod stores;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raft_core::config::Config;
use raft_core::consensus::Raft;
use raft_core::id::{ChainLink, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use raft_core::internal::{Applier, Frozen, Job, LogWriter, NodeSnapshots, Progress, Replica};
use raft_core::membership::Membership;
use raft_core::node::{ReadPoint, StartError, StopReason};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::StateMachine;
use raft_core::store::{SnapshotStore, Stores};
use raft_core::time::Timestamp;
use raft_core::transport::Inbox;
use raft_core::{FormerIncarnations, Identity};

use self::calls::Calls;
use self::clock::Clock;
use self::disk::{Disk, Image};
use self::machine::Machine;
use self::own_machine::OwnMachine;
use self::partial_snapshot::{INBOX_BYTES, Parts};
use self::start::Backup;
use self::stores::LentDisk;
use crate::plan::Plan;
use crate::report::coverage::Situation;
use crate::rng::Chance;

/// One node: its core while it is running, and its disk, which remains.
#[derive(Debug)]
pub(crate) struct SimNode {
    pub(crate) id: NodeId,
    /// Changes each time its stores are rebuilt.
    pub(crate) incarnation: Incarnation,
    /// The last recovery of the group in which it has taken part. Transports reject the nodes of a different one.
    pub(crate) epoch: RecoveryEpoch,
    /// The core and its bookkeeping, while the node is running.
    pub(crate) replica: Option<Replica>,
    /// The initial membership at each start. It is used only if the stores are empty.
    pub(crate) initial_membership: Option<Membership>,
    /// The backup with which an initial membership begins.
    pub(crate) initial_state: Option<Backup>,
    pub(crate) disk: Disk,
    pub(crate) condition: Condition,
    /// The latest version of commands that its program knows.
    pub(crate) command_version: u16,
    /// The disks of earlier incarnations, which were damaged or lost.
    pub(crate) former_disks: Vec<(Incarnation, Image)>,
    /// The state of its state machine, and its position in the log.
    pub(crate) machine: Machine,
    /// Writes the log while the node is running.
    pub(crate) writer: Option<LogWriter>,
    /// Feeds the state machine while the node is running.
    pub(crate) applier: Option<Applier>,
    /// The state machine, if it is the simulator's own.
    pub(crate) own_machine: Option<OwnMachine>,
    /// The disk, as the applier uses it.
    pub(crate) lent: LentDisk,
    pub(crate) process: u64,
    pub(crate) paused_until: Timestamp,
    /// The callers that wait for an answer.
    pub(crate) calls: Calls,
    pub(crate) clock: Clock,
    /// The time of its last election, in any of its processes.
    pub(crate) elected_at: Option<Timestamp>,
    /// The time at which the sync in progress began.
    pub(crate) syncing_since: Option<Timestamp>,
    /// The contents of its disks when old copies took their place, each with its incarnation.
    pub(crate) overwritten: Vec<(Incarnation, Image)>,
    /// The time of a crash while a replaced tail was on its way to the disk.
    pub(crate) tail_lost_at: Option<Timestamp>,
    /// The configuration of the last start.
    pub(crate) config: Config,
    pub(crate) hardware: Hardware,
    pub(crate) woken_at: Option<Timestamp>,
    /// The jobs of the state machine, in order. Each part has a time of its own.
    pub(crate) jobs: VecDeque<Vec<Job>>,
    /// The time until which the state machine is busy.
    pub(crate) busy_until: Timestamp,
    /// The greatest index that local reads have returned in this process.
    pub(crate) shown: LogIndex,
    /// Whether its state machine keeps its state in a directory.
    pub(crate) has_directory: bool,
    /// The snapshots of a running node that has a directory. They may be placeholders and checkpoints.
    pub(crate) snapshots: Option<Arc<NodeSnapshots>>,
    /// The view that is to be stored in `snapshots`.
    pub(crate) frozen: Option<Frozen>,
    /// Receives snapshots. Parts of them survive a restart, like the disk.
    pub(crate) inbox: Inbox,
    pub(crate) parts: Parts,
    /// The addresses that other nodes have given this process when they connected. `None` in runs in which no node moves.
    pub(crate) callers: Option<BTreeMap<NodeId, String>>,
    /// The sender of the last snapshot.
    pub(crate) sender: Option<NodeId>,
}

impl SimNode {
    /// A new node. Only a founder has an initial membership.
    pub(crate) fn new(id: NodeId, plan: &Plan, initial_membership: Option<Membership>) -> Self {
        let mut chance = Chance::new(plan.seed, 1_000 + id.get());
        let drift = i64::try_from(chance.below(2 * plan.drift + 1)).unwrap_or(0)
            - i64::try_from(plan.drift).unwrap_or(0);
        let clock = Clock::new(chance.below(1 << 40), drift);
        Self {
            initial_membership,
            ..Self::empty(id, plan.config_of(id, 0), clock)
        }
    }

    /// A node that is down, with a new disk and no initial membership.
    pub(crate) fn empty(id: NodeId, config: Config, clock: Clock) -> Self {
        let parts = Parts::default();
        Self {
            id,
            incarnation: Incarnation::new(id.get()),
            epoch: RecoveryEpoch::default(),
            replica: None,
            initial_membership: None,
            initial_state: None,
            disk: Disk::new(),
            condition: Condition::Sound,
            command_version: 0,
            former_disks: Vec::new(),
            machine: Machine::default(),
            writer: None,
            applier: None,
            own_machine: None,
            lent: LentDisk::default(),
            process: 0,
            paused_until: Timestamp::ZERO,
            calls: Calls::default(),
            elected_at: None,
            syncing_since: None,
            overwritten: Vec::new(),
            tail_lost_at: None,
            config,
            clock,
            hardware: Hardware::default(),
            woken_at: None,
            jobs: VecDeque::new(),
            busy_until: Timestamp::ZERO,
            shown: LogIndex::ZERO,
            has_directory: false,
            snapshots: None,
            frozen: None,
            inbox: parts.inbox(),
            parts,
            sender: None,
            callers: None,
        }
    }

    /// Starts a process on the disk, with an empty `machine`. Returns the snapshot that the machine has restored,
    /// and the rare situations of this start.
    pub(crate) fn start(
        &mut self,
        machine: Box<dyn StateMachine>,
        seed: u64,
        now: Timestamp,
    ) -> Result<(Option<LogId>, Vec<Situation>), StartError> {
        let identity = self.identity();
        self.lent.parts = self.parts.clone();
        let (started, situations) = self.lent.start(
            self.initial_state.clone(),
            &mut self.disk,
            (identity, self.initial_membership.clone()),
            &self.config,
            machine,
        )?;
        self.process += 1;
        self.jobs.clear();
        self.busy_until = now;
        self.shown = LogIndex::ZERO;
        let restored = started.newest_snapshot.as_ref().map(SnapshotMeta::id);
        self.calls = Calls::default();
        self.woken_at = None;
        let setup = started.setup(&self.config, seed);
        let (index, time) = (started.applied, started.applier.position.time);
        self.replica = Some(Replica::new(
            started.identity,
            setup,
            started.recovery,
            ReadPoint { index, time },
            started.newest_snapshot,
            self.local(now),
        ));
        self.applier = Some(started.applier);
        self.writer = Some(LogWriter::new(started.log, started.stable));
        if self.has_directory {
            self.inbox = Inbox::new(INBOX_BYTES, Arc::clone(&started.snapshots) as _).0;
            self.snapshots = Some(started.snapshots);
        }
        Ok((restored, situations))
    }

    /// Ends the process, and returns its replica. The caller decides what becomes of the unsynced writes.
    pub(crate) fn stop(&mut self) -> Option<Replica> {
        self.applier = None;
        self.writer = None;
        self.snapshots = None;
        self.frozen = None;
        self.replica.take()
    }

    /// The core. `None` while the node is down.
    pub(crate) fn raft(&self) -> Option<&Raft> {
        self.replica.as_ref().map(Replica::raft)
    }

    /// Whether the state machine still has to restore a snapshot.
    pub(crate) fn is_installing_snapshot(&self) -> bool {
        let replica = self.replica.as_ref();
        replica.is_some_and(Replica::is_installing_snapshot)
    }

    /// Runs the node's own applier. `None` if the node is down.
    pub(crate) fn perform(&mut self, jobs: Vec<Job>) -> Option<Result<Progress, StopReason>> {
        let applier = self.applier.as_mut()?;
        Some(self.lent.during(&mut self.disk, || applier.perform(jobs)))
    }

    /// Works on the [`snapshots`](Self::snapshots), if there are any.
    pub(crate) fn on_snapshots<T>(&mut self, work: impl FnOnce(&NodeSnapshots) -> T) -> Option<T> {
        let snapshots = self.snapshots.as_deref()?;
        Some(self.lent.during(&mut self.disk, || work(snapshots)))
    }

    /// Runs an offline tool on the stores.
    pub(crate) fn on_stores<T>(&mut self, tool: impl FnOnce(&mut Stores) -> T) -> T {
        let mut stores = self.lent.stores(self.identity());
        self.lent.during(&mut self.disk, || tool(&mut stores))
    }

    /// Whether the last applied entry is part of a restore that has not ended.
    pub(crate) fn is_gathering(&self) -> bool {
        let applier = self.applier.as_ref();
        applier.is_some_and(Applier::is_within_restoration)
    }

    /// Whether no snapshot may be taken at the moment.
    pub(crate) fn holds_snapshots_up(&self) -> bool {
        let applier = self.applier.as_ref();
        applier.is_some_and(Applier::holds_snapshots_up)
    }

    /// Whether a snapshot is in progress, and does not wait for the end of a restore.
    pub(crate) fn is_taking_snapshot(&self) -> bool {
        let replica = self.replica.as_ref();
        replica.is_some_and(Replica::is_taking_snapshot) && !self.holds_snapshots_up()
    }

    /// Tells the receiving end of snapshots the term and the commit index of the core.
    pub(crate) fn update_inbox(&self) {
        if let Some((term, committed)) = self.raft().map(Raft::term_and_commit) {
            self.inbox.set_term_and_commit(term, committed);
        }
    }

    /// The time that the node's own clock shows `now`.
    pub(crate) fn local(&self, now: Timestamp) -> Timestamp {
        self.clock.local(now)
    }

    /// Of the snapshots that end at `through` or earlier, keeps the newest `count` and removes the others.
    pub(crate) fn retain_snapshots(&mut self, count: usize, through: LogIndex) {
        // As in a real node, a failure costs only disk space.
        let retained = self.on_snapshots(|snapshots| snapshots.retain(count, through));
        if retained.is_none() {
            self.disk.durable_mut().retain(count, through);
        }
    }

    /// Whether a fault explains that the node finds corruption. An old copy of a disk comes without the directory
    /// to which its placeholders and checkpoints refer.
    pub(crate) fn may_be_corrupt(&self) -> bool {
        self.disk.is_damaged() || (self.has_directory && !self.overwritten.is_empty())
    }

    /// Records the position of the machine in the log, and its state if it is the simulator's own machine.
    pub(crate) fn look_at_machine(&mut self) {
        let Some(Applier { position, .. }) = &self.applier else {
            return;
        };
        match &self.own_machine {
            Some(own) => self.machine = own.at(position),
            None => self.machine.move_to(position),
        }
    }

    /// The identity in its stores.
    pub(crate) fn identity(&self) -> Identity {
        Identity {
            epoch: self.epoch,
            ..start::identity(self.id, self.incarnation)
        }
    }

    /// Whether the stores were rebuilt and, as far as the node knows, its data is not complete yet.
    pub(crate) fn is_repairing(&self) -> bool {
        let knows = self.raft().is_none_or(Raft::is_repairing);
        self.disk.is_repairing() && knows
    }

    /// The disk of each incarnation: the present disk, and the former ones as they were when they were damaged
    /// or lost.
    pub(crate) fn disks(&self) -> impl Iterator<Item = (Incarnation, &Image)> {
        let former = self.former_disks.iter().map(|(of, disk)| (*of, disk));
        former.chain([(self.incarnation, self.disk.durable())])
    }

    /// Whether this incarnation of the node has had the entry on its disk.
    pub(crate) fn has_held(&self, incarnation: Incarnation, link: ChainLink) -> bool {
        let overwritten = self.overwritten.iter().map(|(of, disk)| (*of, disk));
        let mut disks = overwritten.chain(self.disks());
        disks.any(|(of, disk)| of == incarnation && disk.holds(link))
    }

    /// The latest term that any incarnation of this node has had on its disk.
    pub(crate) fn latest_term(&self) -> Term {
        let terms = self.disks().map(|(_, disk)| disk.term());
        terms.max().unwrap_or_default()
    }

    /// Rebuilds the stores. The readable part of the damaged ones shows whose they were. Without that,
    /// their snapshots belong to no node.
    pub(crate) fn rebuild(&mut self, reason: &str, is_readable: bool, keeps: bool) {
        let image = self.disk.durable();
        let identity = Some(start::identity(self.id, self.incarnation)).filter(|_| is_readable);
        let before = image.former.clone().filter(|_| is_readable);
        let former = FormerIncarnations::new(identity, before, reason);
        self.renew(image.rebuilt(former, is_readable && keeps));
    }

    /// The next incarnation begins on this disk.
    fn renew(&mut self, disk: Disk) {
        let lost = std::mem::replace(&mut self.disk, disk);
        let former = self.incarnation;
        self.former_disks.push((former, lost.durable().clone()));
        self.incarnation = Incarnation::new(former.get() + LIVES_APART);
    }

    /// Empties the disk, so that nothing on it shows that there was data.
    pub(crate) fn forget_everything(&mut self, keeps_initial_membership: bool) {
        self.renew(Disk::new());
        if !keeps_initial_membership {
            self.initial_membership = None;
        }
        self.parts = Parts::default();
        self.inbox = self.parts.inbox();
    }

    /// Whether the node is lost, has corruption that may still be unnoticed, or was not counted again since its
    /// repair.
    pub(crate) fn is_impaired(&self) -> bool {
        let lacks = |(_, had): &(_, Image)| self.machine.applied() < had.last();
        self.condition != Condition::Sound
            || self.disk.is_damaged()
            || self.is_repairing()
            || self.overwritten.iter().any(lacks)
    }
}

/// Whether a node still has the disk with which the group knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Sound,
    /// It has restarted with an empty disk, and has had no vote since. Unless it is added again, it needs a
    /// successor.
    Wiped {
        is_added_again: bool,
    },
    /// It never runs again, because its disk is lost or was found corrupt.
    Lost,
}

/// The hardware of a node, except for the contents of its disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Hardware {
    /// The disk is full until this time.
    pub(crate) full_until: Timestamp,
    /// Every sync is slow until this time.
    pub(crate) slow_until: Timestamp,
    /// A sync that begins before this time ends at this time, and writes wait for it.
    pub(crate) gathers_until: Timestamp,
    /// A later sync that begins before this time ends at this time.
    pub(crate) stands_until: Timestamp,
}

/// The difference between the numbers of two incarnations of a node.
const LIVES_APART: u64 = 100;
