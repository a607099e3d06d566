//! One node of a scenario: a core, its disk, its state machine.

use std::collections::VecDeque;
use std::rc::Rc;

use raft_core::Identity;
use raft_core::config::Config;
use raft_core::consensus::{Backup, Event, Raft, Reader, Recovery, Sequence, Setup};
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{
    ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use raft_core::membership::Membership;
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::{ClusterTime, Timestamp};
use raft_core::transport::{Inbox, InboxReceiver};

use super::disk::{Disk, Image};
use super::machine::{Applied, Machine, Snapshot};
use super::watch::Questions;

/// The group of all scenarios.
pub(crate) const GROUP: GroupId = GroupId::new(0);

/// The cluster of all scenarios.
pub(crate) const CLUSTER: ClusterId = ClusterId::new(0);
/// No scenario sends entries through an inbox.
const INBOX_BYTES: u32 = 1 << 10;

/// One node. While it is down, `raft` is empty.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its name.
    pub(crate) id: NodeId,
    /// The latest version of commands that its program knows.
    pub(crate) program: u16,
    /// The number of disks that it has lost.
    pub(crate) wipes: u64,
    /// The last recovery of the group in which it has taken part.
    pub(crate) epoch: RecoveryEpoch,
    /// The core, while the node is running.
    pub(crate) raft: Option<Raft>,
    /// The data that survive a crash.
    pub(crate) disk: Disk,
    /// The state machine, which does not survive a crash.
    pub(crate) machine: Machine,
    /// The snapshot that the machine has to restore.
    pub(crate) to_restore: Option<Snapshot>,
    /// The entries that the machine has to apply after that.
    pub(crate) to_apply: Vec<Entry>,
    /// Whether a snapshot has to be taken after that.
    pub(crate) to_freeze: bool,
    /// Whether a snapshot has to be taken after the restoration in progress.
    pub(crate) is_delayed: bool,
    /// The results of applied entries that were not shown yet.
    pub(crate) outcomes: Vec<(LogId, Applied)>,
    /// Receives snapshots in parts, while the node is running.
    pub(crate) receiver: Option<(Inbox, InboxReceiver)>,
    /// Replaced when the process stops, which breaks its connections.
    pub(crate) process: Rc<()>,
    /// Reads from the disk that were not reported yet.
    pub(crate) fetched: VecDeque<Event>,
    /// The commit index after the last step.
    pub(crate) committed: LogIndex,
    /// States of its machine that were not compared yet.
    pub(crate) states: Vec<SnapshotMeta>,
    /// Its open requests.
    pub(crate) questions: Questions,
    in_sessions: bool,
}

impl Member {
    /// A node with a disk that has entries of these terms. The first entry is the membership.
    pub(crate) fn new(
        id: NodeId,
        terms: &[u64],
        membership: &Membership,
        in_sessions: bool,
    ) -> Self {
        let mut disk = Disk::default();
        let mut previous = ChainLink::ORIGIN;
        for term in terms {
            let entry = entry_after(previous, Term::new(*term), membership);
            previous = entry.link();
            disk.durable.log.push(entry);
        }
        Self {
            id,
            program: 0,
            wipes: 0,
            epoch: RecoveryEpoch::default(),
            raft: None,
            disk,
            machine: Machine::new(in_sessions),
            to_restore: None,
            to_apply: Vec::new(),
            to_freeze: false,
            is_delayed: false,
            outcomes: Vec::new(),
            receiver: None,
            process: Rc::default(),
            fetched: VecDeque::new(),
            committed: LogIndex::ZERO,
            states: Vec::new(),
            questions: Questions::default(),
            in_sessions,
        }
    }

    /// The incarnation of the node. The first one has the number of the node, and the others have other
    /// numbers.
    pub(crate) fn incarnation(&self) -> Incarnation {
        Incarnation::new(self.id.get() + 10 * self.wipes)
    }

    /// The identity on its disk.
    pub(crate) fn identity(&self) -> Identity {
        Identity {
            cluster: CLUSTER,
            group: GROUP,
            node: self.id,
            incarnation: self.incarnation(),
            epoch: self.epoch,
        }
    }

    /// Starts from the disk, as a real node does. `salt` varies the seed of its random numbers.
    pub(crate) fn start(&mut self, config: Config, now: Timestamp, salt: u64) {
        self.disk.sync(usize::MAX); // A node that halts completes its writes.
        let snapshot = self.disk.newest_snapshot().cloned();
        if let Some(snapshot) = &snapshot {
            let last = snapshot.meta.header.last;
            let log = &mut self.disk.durable;
            let held = log.entry(last.id.index).map(Entry::link) == Some(last);
            if !held {
                log.purge(last);
            }
            if self.machine.last.id.index < last.id.index {
                self.machine.restore(snapshot);
            }
        }
        let Image {
            hard_state,
            purged,
            log,
            former,
        } = self.disk.durable.clone();
        let meta = snapshot.map(|snapshot| snapshot.meta);
        let mut recovery = Recovery::new(&config, hard_state, meta, purged)
            .expect("a snapshot covers what was purged")
            .after(former)
            .of_epoch(self.epoch);
        for entry in log {
            recovery
                .replay(entry)
                .expect("the disk of a scenario is intact");
        }
        let setup = Setup {
            id: self.id,
            incarnation: self.incarnation(),
            group: GROUP,
            config,
            command_version: self.program,
            seed: self.incarnation().get() + (salt << 32),
        };
        let applied = self.machine.last.id.index;
        let snapshots = self.disk.arriving.open().snapshots;
        self.receiver = Some(Inbox::new(INBOX_BYTES, snapshots));
        self.raft = Some(Raft::new(setup, recovery, applied, now));
        self.committed = applied;
    }

    /// Loses everything that is not durable.
    pub(crate) fn stop(&mut self, machine_is_durable: bool) {
        self.raft = None;
        if !machine_is_durable {
            self.machine = Machine::new(self.in_sessions);
        }
        self.receiver = None;
        self.process = Rc::default();
        self.to_freeze = false;
        self.is_delayed = false;
        self.outcomes.clear();
        self.to_restore = None;
        self.to_apply.clear();
        self.fetched.clear();
        self.committed = LogIndex::ZERO;
        self.states.clear();
        self.questions = Questions::default();
    }

    /// Makes `count` writes durable.
    pub(crate) fn persist(&mut self, count: usize) -> Option<Event> {
        let sequence: Sequence = self.disk.sync(count)?;
        Some(Event::Persisted(sequence))
    }

    /// Lets the machine do its waiting jobs.
    pub(crate) fn apply(&mut self) -> Option<Event> {
        let before = self.machine.last;
        if let Some(snapshot) = self.to_restore.take() {
            self.machine.restore(&snapshot);
            self.note_state();
        }
        for entry in std::mem::take(&mut self.to_apply) {
            let outcome = match self.machine.apply(&entry) {
                Applied::Replace(backup) => self.replace(&entry, &backup),
                other => other,
            };
            self.outcomes.push((entry.id(), outcome));
            self.note_state();
        }
        let last = self.machine.last;
        (last != before).then_some(Event::Applied(last.id.index))
    }

    fn note_state(&mut self) {
        let frozen = self.machine.snapshot();
        self.states.extend(frozen.map(|snapshot| snapshot.meta));
    }

    /// Applies the end of a restoration. The pieces in this node's own log become a snapshot, which the
    /// machine restores.
    fn replace(&mut self, end: &Entry, backup: &Backup) -> Applied {
        let log = &self.disk.durable;
        assert!(
            log.purged.id.index < backup.begin.index,
            "the log lost a backup"
        );
        let between = log
            .log
            .iter()
            .filter(|entry| entry.index() > backup.begin.index && entry.index() < end.index());
        let pieces: Vec<&[u8]> = between
            .filter_map(|entry| backup.piece(entry))
            .map(AsRef::as_ref)
            .collect();
        let snapshot = self.machine.snapshot_of(pieces.concat().into());
        let snapshot = snapshot.expect("a membership comes first");
        assert!(
            backup.all.is_all_of(&snapshot.meta),
            "the log holds {backup:?}"
        );
        self.machine.restore(&snapshot);
        let meta = snapshot.meta.clone();
        self.disk.keep_snapshot(snapshot);
        self.is_delayed = false;
        Applied::Replaced(meta)
    }

    /// Reads entries for the core, as the reader of a log store does.
    pub(crate) fn fetch(
        &self,
        reader: Reader,
        range: std::ops::Range<LogIndex>,
        bytes_max: usize,
    ) -> Event {
        let log = &self.disk.durable;
        if range.start <= log.purged.id.index {
            return Event::FetchPurged { reader };
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in log
            .log
            .iter()
            .filter(|entry| range.contains(&entry.index()))
        {
            bytes += entry.record_bytes();
            if !entries.is_empty() && bytes > bytes_max {
                break;
            }
            entries.push(entry.clone());
        }
        assert!(
            !entries.is_empty(),
            "{range:?} is not durable on {}",
            self.id
        );
        Event::Fetched {
            reader,
            from: range.start,
            entries,
        }
    }
}

/// The entry of `term` after `previous`. The same arguments always give the same entry, so the logs of
/// different nodes match if a scenario gives them the same terms.
pub(crate) fn entry_after(previous: ChainLink, term: Term, membership: &Membership) -> Entry {
    let payload = match previous.id.index {
        LogIndex::ZERO => Payload::membership(membership.clone()).expect("it is small"),
        _ => {
            let index = previous.id.index.next();
            Payload::Command(format!("c{index}.{term}").into_bytes().into())
        }
    };
    Entry::new(previous, term, ClusterTime::ZERO, Proposal::new(payload))
}
