//! One node of a scenario: a simulated node, and the work that waits for a command.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::consensus::Event;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Membership;
use raft_core::message::{ForwardId, ReadId};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::ClusterTime;
use raft_core::transport::{Inbox, InboxReceiver};

use super::machine::SharedList;
use crate::node::SimNode;
use crate::node::clock::Clock;
use crate::node::disk::{Disk, Image};
use crate::node::machine::Machine;

/// The difference between the numbers of two incarnations of a node. The first has the number of the node.
pub(crate) const INCARNATIONS_APART: u64 = 10;
/// No scenario sends entries through an inbox.
const INBOX_BYTES: u32 = 1 << 10;

/// A snapshot, as a disk stores it.
pub(crate) type Snapshot = (SnapshotMeta, Machine);

/// One node, running or not.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) node: SimNode,
    /// The last recovery of the group in which it has taken part.
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) list: SharedList,
    /// The snapshot that cannot be read for another node.
    pub(crate) spoilt: Option<LogId>,
    /// Tells of snapshots that have arrived in parts.
    pub(crate) receiver: InboxReceiver,
    /// Reads from the disk that were not reported yet.
    pub(crate) fetched: VecDeque<Event>,
    pub(crate) questions: Questions,
}

/// The requests that a node has not answered since its start.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    /// Reads, each with the index that its answer must reach.
    pub(crate) reads: BTreeMap<ReadId, LogIndex>,
    /// Proposals that the node has forwarded to its leader.
    pub(crate) forwards: BTreeMap<ForwardId, Vec<Bytes>>,
}

impl Member {
    /// A node with a disk that has entries of these terms. The first entry is the membership.
    pub(crate) fn new(
        id: NodeId,
        terms: &[u64],
        membership: &Membership,
        in_sessions: bool,
    ) -> Self {
        let mut image = Image::default();
        for term in terms {
            image.append(&[entry_after(
                image.bounds().last,
                Term::new(*term),
                membership,
            )]);
        }
        let mut node = SimNode::empty(id, Config::default(), Clock::new(0, 0));
        let (inbox, receiver) = Inbox::new(INBOX_BYTES, Arc::new(node.parts.clone()));
        (node.disk, node.inbox) = (image.into(), inbox);
        Self {
            node,
            epoch: RecoveryEpoch::default(),
            list: SharedList::new(in_sessions),
            spoilt: None,
            receiver,
            fetched: VecDeque::new(),
            questions: Questions::default(),
        }
    }

    /// Whether it has the disk with which it began.
    pub(crate) fn is_first_incarnation(&self) -> bool {
        self.incarnation.get() == self.id.get()
    }

    /// Ends the process. The unsynced writes stay in their queue.
    pub(crate) fn stop(&mut self, machine_is_durable: bool) {
        self.node.stop();
        if machine_is_durable {
            let applied = Some(self.machine.last.id).filter(|last| *last != LogId::ORIGIN);
            self.list.kept = self.list.kept.max(applied);
        } else {
            self.list.clear();
            self.machine = Machine::default();
        }
        self.jobs.clear();
        self.fetched.clear();
        self.questions = Questions::default();
    }

    /// Makes `count` writes durable.
    pub(crate) fn persist(&mut self, count: usize) -> Option<Event> {
        self.disk.sync(count).map(Event::Persisted)
    }

    pub(crate) fn newest_snapshot(&self) -> Option<&Snapshot> {
        self.disk.durable().snapshots().last()
    }

    /// Whether the newest snapshot cannot be read for another node.
    pub(crate) fn is_spoilt(&self) -> bool {
        self.spoilt.is_some() && self.spoilt == self.disk.newest_stored()
    }

    /// Stores a snapshot. Replaces a snapshot of the same entry.
    pub(crate) fn keep_snapshot(&mut self, (meta, machine): Snapshot) {
        self.spoilt.take_if(|spoilt| *spoilt == meta.id());
        self.disk.keep_snapshot(meta, machine);
    }
}

impl Deref for Member {
    type Target = SimNode;

    fn deref(&self) -> &SimNode {
        &self.node
    }
}

impl DerefMut for Member {
    fn deref_mut(&mut self) -> &mut SimNode {
        &mut self.node
    }
}

impl Questions {
    /// Describes the callers that are still waiting. `None` if there are none.
    pub(crate) fn waiting(&self) -> Option<String> {
        let (reads, forwards) = (self.reads.len(), self.forwards.len());
        let is_any = reads + forwards > 0;
        is_any.then(|| format!("{reads} reads and {forwards} forwarded batches"))
    }
}

/// The contents of `disk` if every queued write became durable. This is the log as its node sees it.
pub(crate) fn written(disk: &Disk) -> Image {
    let mut image = disk.durable().clone();
    for write in disk.unsynced() {
        image.perform(write);
    }
    image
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
