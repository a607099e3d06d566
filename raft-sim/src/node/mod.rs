//! One group's replica on one simulated server.
//!
//! [`SimNode`] holds everything around the product's replica: the disk, the clock, the state
//! machine with its pending jobs, and the waiting callers. It outlives the process, so it also
//! remembers former disks for the checkers. The submodules simulate those parts.
//!
//! The node owns its disk, so that faults and checkers can reach it, and *lends* it to the
//! product's stores while they work (see `stores.rs`).

pub(crate) mod calls;
pub(crate) mod clock;
pub(crate) mod copies;
pub(crate) mod corrupt_parts;
pub(crate) mod disk;
pub(crate) mod host_store;
pub(crate) mod machine;
pub(crate) mod own_machine;
pub(crate) mod partial_snapshot;
pub(crate) mod start;
pub(crate) mod stores;

use std::collections::VecDeque;
use std::sync::Arc;

use raft_core::config::Config;
use raft_core::consensus::Raft;
use raft_core::id::{ChainLink, GroupId, Incarnation, LogIndex, NodeId, RecoveryEpoch, Term};
use raft_core::internal;
use raft_core::internal::sim::{
    Applier, Brief, Completion, Fetch, Frozen, Job, LogRead, ManualNode, NodeSnapshots, Progress,
    Recovered, Replica, ReplicaKey, SnapshotGate,
};
use raft_core::internal::stores::LOST_RECORD;
use raft_core::membership::Membership;
use raft_core::node::{StartError, StopReason};
use raft_core::state_machine::StateMachine;
use raft_core::store::{LogReader, SnapshotStore, Stores};
use raft_core::time::Timestamp;
use raft_core::transport::{Inbox, InboxReceiver};
use raft_core::{FormerIncarnations, Identity};

use self::calls::Calls;
use self::clock::Clock;
use self::copies::Copies;
use self::disk::{Disk, Image};
use self::machine::Machine;
use self::own_machine::OwnMachine;
use self::partial_snapshot::Parts;
use self::start::Backup;
use self::stores::LentDisk;
use crate::report::coverage::Situation;

/// One server's share of one group. If a host has no replica of the group, the disk is empty.
pub(crate) struct SimNode {
    pub(crate) id: NodeId,
    pub(crate) group: GroupId,
    /// Changes each time its stores are rebuilt.
    pub(crate) incarnation: Incarnation,
    /// The group's last forced recovery in which this node took part. Transports reject nodes of a
    /// different epoch.
    pub(crate) epoch: RecoveryEpoch,
    /// The state of the core after its last step. `None` unless the replica runs.
    pub(crate) brief: Option<Brief>,
    /// The core has no use for a snapshot that ends at this index or before.
    pub(crate) snapshot_horizon: LogIndex,
    /// Whether the core is running, and does not consider itself under repair after a lost or
    /// corrupt disk.
    pub(crate) is_known_whole: bool,
    /// The product's `Node` handle to the running replica. Only in runs that simulate application
    /// tasks (see `programs`).
    pub(crate) handle: Option<Box<ManualNode>>,
    /// The number of snapshots from leaders that it has begun to install.
    pub(crate) installs: u64,
    /// The key of the running replica.
    pub(crate) key: Option<ReplicaKey>,
    /// The replica key under which its log writes complete. It outlasts `key`, because a write may
    /// become durable after the replica has stopped.
    pub(crate) log_key: Option<ReplicaKey>,
    /// The replica of a scenario, while it runs.
    #[cfg(test)]
    pub(crate) replica: Option<Replica>,
    /// Whether its host may delete the replica, because it was discarded or found corrupt.
    pub(crate) is_given_up: bool,
    /// Whether a state machine has run, and was neither deleted nor lost with its disk.
    pub(crate) has_machine: bool,
    /// The initial membership at each start. It is used only if the stores are empty.
    pub(crate) initial_membership: Option<Membership>,
    /// The backup that becomes the first state when the node bootstraps with `initial_membership`.
    pub(crate) initial_state: Option<Backup>,
    pub(crate) disk: Disk,
    /// The copies of its diverged state that it has saved before being healed.
    pub(crate) copies: Copies,
    pub(crate) condition: Condition,
    /// The latest version of commands that its program knows.
    pub(crate) command_version: u16,
    /// Whether it waits for an upgrade at an entry that its program cannot understand, instead of
    /// stopping with an error.
    pub(crate) waits_for_upgrades: bool,
    /// The disks of earlier incarnations, which were corrupt or lost.
    pub(crate) former_disks: Vec<(Incarnation, Image)>,
    /// The state of its state machine, and its position in the log.
    pub(crate) machine: Machine,
    /// Writes the log of a scenario.
    #[cfg(test)]
    pub(crate) writer: Option<internal::sim::LogWriter>,
    pub(crate) reader: Option<Box<dyn LogReader>>,
    /// Feeds the state machine while the node is running.
    pub(crate) applier: Option<Applier>,
    /// The state machine, if it is the simulator's own.
    pub(crate) own_machine: Option<OwnMachine>,
    /// Where the product's stores find the disk while it is lent to them.
    pub(crate) lent: LentDisk,
    /// The number of starts of the replica. Scheduled events carry it, so that those of an earlier
    /// start are dropped.
    pub(crate) process: u64,
    /// The callers that wait for an answer.
    pub(crate) calls: Calls,
    /// A copy of its server's clock.
    pub(crate) clock: Clock,
    /// The time of its last election, in any of its processes.
    pub(crate) elected_at: Option<Timestamp>,
    /// The disk images that a fault has replaced with old copies, each with its incarnation.
    pub(crate) overwritten: Vec<(Incarnation, Image)>,
    /// The time of its last crash, if an unsynced write was then replacing the tail of its log. For
    /// the coverage report.
    pub(crate) tail_lost_at: Option<Timestamp>,
    /// The configuration of the last start.
    pub(crate) config: Config,

    /// The state machine's pending jobs, in order. Each inner list runs at its own scheduled time.
    pub(crate) jobs: VecDeque<Vec<Job>>,
    /// How many of the first jobs the event loop runs itself, in the current turn.
    pub(crate) jobs_in_place: usize,
    /// The number of state machine reports that the replica has not received yet.
    pub(crate) unheard_reports: u64,
    /// The time until which the state machine is busy.
    pub(crate) busy_until: Timestamp,
    /// The greatest index that local reads have returned in this process.
    pub(crate) shown: LogIndex,
    /// Whether its state machine keeps its state in a directory.
    pub(crate) has_directory: bool,
    /// On a host, the wrapper through which the transport reaches this replica's snapshot store. It
    /// is closed when the replica stops.
    pub(crate) gate: Option<Arc<SnapshotGate>>,
    /// The snapshot store of a running replica, except in a scenario test. It may also hold
    /// placeholders and checkpoints (see `world/large_state.rs`).
    pub(crate) snapshots: Option<Arc<NodeSnapshots>>,
    /// The frozen state that waits to be written to `snapshots`.
    pub(crate) frozen: Option<Frozen>,
    /// Receives snapshots from leaders, into `parts`.
    pub(crate) inbox: Inbox,
    /// The other end of the inbox, which reports the snapshots that it rejects. `None` in a
    /// scenario test.
    pub(crate) notices: Option<InboxReceiver>,
    /// The partly received snapshot. Like the disk, it survives a restart.
    pub(crate) parts: Parts,
    /// The node that last began to send a snapshot to this one.
    pub(crate) sender: Option<NodeId>,
}

impl SimNode {
    /// A node that is down, with a new disk and no initial membership.
    pub(crate) fn empty(id: NodeId, config: Config, clock: Clock) -> Self {
        let lent = LentDisk::default();
        let parts = lent.parts.clone();
        Self {
            id,
            group: GroupId::default(),
            incarnation: Incarnation::new(id.get()),
            epoch: RecoveryEpoch::default(),
            brief: None,
            snapshot_horizon: LogIndex::ZERO,
            is_known_whole: false,
            handle: None,
            installs: 0,
            key: None,
            log_key: None,
            #[cfg(test)]
            replica: None,
            is_given_up: false,
            has_machine: false,
            initial_membership: None,
            initial_state: None,
            disk: Disk::new(),
            copies: Copies::default(),
            condition: Condition::Sound,
            command_version: 0,
            waits_for_upgrades: false,
            former_disks: Vec::new(),
            machine: Machine::default(),
            #[cfg(test)]
            writer: None,
            reader: None,
            applier: None,
            own_machine: None,
            lent,
            process: 0,

            calls: Calls::default(),
            elected_at: None,

            overwritten: Vec::new(),
            tail_lost_at: None,
            config,
            clock,

            jobs_in_place: 0,
            unheard_reports: 0,
            gate: None,
            jobs: VecDeque::new(),
            busy_until: Timestamp::ZERO,
            shown: LogIndex::ZERO,
            has_directory: false,
            snapshots: None,
            frozen: None,
            inbox: parts.inbox(),
            notices: None,
            parts,
            sender: None,
        }
    }

    /// Reads the disk as a lone node does, with an empty `machine`. Also returns the rare situations of this start.
    pub(crate) fn recover(
        &mut self,
        machine: Box<dyn StateMachine>,
    ) -> Result<(Recovered, Vec<Situation>), StartError> {
        let spec = (self.identity(), self.initial_membership.clone());
        let backup = self.initial_state.clone();
        self.lent
            .start(backup, &mut self.disk, spec, &self.config, machine)
    }

    /// Resets the per-process state for a replica that has started.
    pub(crate) fn begin(
        &mut self,
        replica: &Replica,
        mut applier: Applier,
        reader: Box<dyn LogReader>,
    ) {
        if self.waits_for_upgrades {
            applier.wait_at_unknown_entries();
        }
        internal::sim::set_build(&mut applier, &self.command_version.to_le_bytes());

        self.process += 1;
        self.jobs.clear();
        self.jobs_in_place = 0;
        self.unheard_reports = 0;
        self.busy_until = Timestamp::ZERO;
        self.shown = LogIndex::ZERO;
        self.calls = Calls::default();
        self.is_given_up = false;
        self.has_machine = true;
        self.applier = Some(applier);
        self.reader = Some(reader);
        self.look_at_core(replica.raft());
        self.look_at_machine();
    }

    /// Records the state of the core, and returns it.
    pub(crate) fn look_at_core(&mut self, raft: &Raft) -> Brief {
        self.is_known_whole = !raft.is_repairing();
        self.snapshot_horizon = raft.snapshot_horizon();
        *self.brief.insert(raft.status_brief())
    }

    /// Drops the per-process state of a replica that has stopped. The caller decides what becomes
    /// of the unsynced writes.
    pub(crate) fn stop(&mut self) {
        self.brief = None;
        self.is_known_whole = false;
        self.key = None;
        if let Some(handle) = self.handle.take() {
            handle.stop(StopReason::Shutdown);
        }
        self.applier = None;
        self.reader = None;
        self.snapshots = None;
        self.gate = None;
        self.frozen = None;
    }

    pub(crate) fn runs(&self) -> bool {
        self.brief.is_some()
    }

    /// Whether the disk has a replica.
    pub(crate) fn is_stored(&self) -> bool {
        self.disk.durable().owner_records.identity.is_some()
    }

    /// Whether corruption has destroyed the replica's record in the catalog.
    pub(crate) fn has_lost_record(&self) -> bool {
        self.disk.durable().owner_records.record.as_deref() == Some(LOST_RECORD)
    }

    /// Takes the disk back from the stores. A host may have erased or created the replica
    /// meanwhile.
    pub(crate) fn take_disk_back(&mut self) {
        self.lent.exchange(&mut self.disk);
        if let Some(erased) = self.disk.outside.erased.take() {
            self.end_incarnation(*erased);
            self.forget_parts();
        }
        let image = self.disk.durable_mut();
        image.stamp.owner = Some(self.id);
        if let Some(identity) = image.owner_records.identity {
            self.incarnation = identity.incarnation;
            self.epoch = identity.epoch;
        }
    }

    /// The core of a scenario. `None` while the node is down.
    #[cfg(test)]
    pub(crate) fn raft(&self) -> Option<&Raft> {
        self.replica.as_ref().map(Replica::raft)
    }

    /// Reads entries with the product's log reader. `None` if the node is down.
    pub(crate) fn fetch(&mut self, fetch: Fetch) -> Option<Completion> {
        let reader = self.reader.as_deref_mut()?;
        self.lent
            .during(&mut self.disk, || internal::sim::fetch(reader, fetch))
    }

    /// As [`SimNode::fetch`], for a subscription. Returns only a failure.
    pub(crate) fn read_log(&mut self, read: LogRead, through: LogIndex) -> Option<Completion> {
        let reader = self.reader.as_deref_mut()?;
        self.lent.during(&mut self.disk, || {
            internal::sim::read_log(reader, read, through)
        })
    }

    /// Runs the jobs with the product's applier. `None` if the node is down.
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
        self.disk.durable_mut().owner_records.identity = Some(self.identity());
        let mut stores = self.lent.stores();
        self.lent.during(&mut self.disk, || tool(&mut stores))
    }

    /// Whether its state machine has halted at an entry that it cannot understand.
    pub(crate) fn is_outdated(&self) -> bool {
        self.applier.as_ref().is_some_and(Applier::is_outdated)
    }

    /// Whether the state machine is collecting the chunks of a backup from the log, for a restore
    /// that has not ended.
    pub(crate) fn is_gathering(&self) -> bool {
        let applier = self.applier.as_ref();
        applier.is_some_and(Applier::is_within_restoration)
    }

    /// Whether no snapshot may be taken at the moment.
    pub(crate) fn holds_snapshots_up(&self) -> bool {
        let applier = self.applier.as_ref();
        applier.is_some_and(Applier::holds_snapshots_up)
    }

    /// Whether a snapshot is in progress, and is not waiting for the restore of a backup to end.
    pub(crate) fn is_taking_snapshot(&self, replica: &Replica) -> bool {
        replica.is_taking_snapshot() && !self.holds_snapshots_up()
    }

    /// Tells the receiving end of snapshots which of them the core can use.
    pub(crate) fn update_inbox(&self) {
        if let Some(Brief { term, .. }) = self.brief {
            self.inbox.set_term_and_commit(term, self.snapshot_horizon);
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

    /// Whether an injected fault would explain any corruption that the node finds. That includes an
    /// old copy of the disk under a state machine on disk: the copy's snapshots refer to files of a
    /// state directory that was not copied with it.
    pub(crate) fn may_be_corrupt(&self) -> bool {
        self.disk.is_corrupt() || (self.has_directory && !self.overwritten.is_empty())
    }

    /// Records the position of the machine in the log, and its state if it is the simulator's own machine.
    pub(crate) fn look_at_machine(&mut self) {
        let applier = self
            .applier
            .as_ref()
            .filter(|applier| !applier.is_outdated());
        let Some(Applier { position, .. }) = applier else {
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
            group: self.group,
            epoch: self.epoch,
            ..start::identity(self.id, self.incarnation)
        }
    }

    /// Whether the stores were rebuilt and, as far as the node knows, its data is not complete yet.
    pub(crate) fn is_repairing(&self) -> bool {
        self.disk.is_repairing() && !self.is_known_whole
    }

    /// The disk of each incarnation: the current one, and the former ones as they were when they
    /// were corrupted or lost.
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

    /// Rebuilds the stores as a new incarnation. If `is_readable`, the corrupt stores still reveal
    /// their former identity. If `keeps` is set too, their intact snapshots survive.
    pub(crate) fn rebuild(&mut self, reason: &str, is_readable: bool, keeps: bool) {
        let image = self.disk.durable();
        let identity = Some(self.identity()).filter(|_| is_readable);
        let before = image.former.clone().filter(|_| is_readable);
        let former = FormerIncarnations::new(identity, before, reason);
        let record = image.owner_records.record.clone();
        self.renew(image.rebuilt(former, is_readable && keeps));
        self.disk.durable_mut().owner_records.record = record;
        self.disk.durable_mut().owner_records.identity = Some(self.identity());
    }

    /// Begins the next incarnation on this disk.
    fn renew(&mut self, disk: Disk) {
        let lost = std::mem::replace(&mut self.disk, disk);
        self.end_incarnation(lost.durable().clone());
    }

    fn end_incarnation(&mut self, last: Image) {
        self.former_disks.push((self.incarnation, last));
        self.incarnation =
            Incarnation::new(self.incarnation.get().wrapping_add(INCARNATIONS_APART));
        self.is_given_up = false;
    }

    /// Empties the disk, so that nothing on it shows that there was data.
    pub(crate) fn forget_everything(&mut self, keeps_initial_membership: bool) {
        self.renew(Disk::new());
        if !keeps_initial_membership {
            self.initial_membership = None;
        }
        self.has_machine = false;
        self.forget_parts();
    }

    fn forget_parts(&mut self) {
        self.parts = Parts::default();
        self.lent.parts = self.parts.clone();
        self.inbox = self.parts.inbox();
    }

    /// Whether the group cannot rely on this node's data: it is lost, wiped, given up, corrupt
    /// (perhaps unnoticed), under repair, or has not caught up since it got an old copy of its
    /// disk.
    pub(crate) fn is_impaired(&self) -> bool {
        let lacks = |(_, had): &(_, Image)| self.machine.applied() < had.last();
        self.condition != Condition::Sound
            || self.is_given_up
            || self.disk.is_corrupt()
            || self.is_repairing()
            || self.overwritten.iter().any(lacks)
    }
}

/// Whether a node still has the disk with which the group knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Sound,
    /// It has restarted with an empty disk, and its vote has not counted since. The operator either
    /// adds it again under the same ID, or replaces it with a new node.
    Wiped {
        is_added_again: bool,
    },
    /// It never runs again, because its disk is lost or was found corrupt.
    Lost,
}

/// The difference between the numbers of two incarnations of a node.
const INCARNATIONS_APART: u64 = 100;
