//! What a scenario keeps for each node besides the simulator's `SimNode`: its state machine and its
//! unanswered requests. Also builds a node's first disk from a list of terms.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::message::{ForwardId, ReadId};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::ClusterTime;

use super::machine::SharedList;
use crate::node::SimNode;
use crate::node::clock::Clock;
use crate::node::disk::{Disk, Image};
use crate::node::machine::Machine;
use crate::world::Action;

/// The difference between the numbers of two incarnations of a node. The first has the number of the node.
pub(crate) const INCARNATIONS_APART: u64 = 10;

/// A snapshot, as a disk stores it.
pub(crate) type Snapshot = (SnapshotMeta, Machine);

/// The state machine of a node, and the work that waits for a command.
#[derive(Default)]
pub(crate) struct Member {
    pub(crate) list: SharedList,
    /// The results of log reads and snapshots that wait for the command `fetch`.
    pub(crate) fetched: VecDeque<Action>,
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

impl SimNode {
    /// A node with a disk that has entries of these terms. The first entry is the membership.
    pub(super) fn with_log(id: NodeId, terms: &[u64], membership: &Membership) -> Self {
        let mut image = Image::default();
        for term in terms {
            image.append(&[entry_after(
                image.bounds().last,
                Term::new(*term),
                membership,
            )]);
        }
        Self {
            disk: image.into(),
            ..Self::empty(id, Config::default(), Clock::new(0, 0))
        }
    }

    /// Whether it has the disk with which it began.
    pub(super) fn is_first_incarnation(&self) -> bool {
        self.incarnation.get() == self.id.get()
    }

    /// Whether the newest snapshot cannot be read for sending.
    pub(super) fn is_spoilt(&self) -> bool {
        self.disk.outside.spoilt.is_some() && self.disk.outside.spoilt == self.disk.newest_stored()
    }

    pub(super) fn newest_snapshot(&self) -> Option<&Snapshot> {
        self.disk.durable().snapshots().last()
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
