//! Entries, snapshots and identities for the unit tests and the integration tests.

use std::sync::Arc;

use crate::Identity;
use crate::entry::{Entry, Proposal};
use crate::id::{
    ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use crate::membership::Membership;
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::time::ClusterTime;

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(Term::new(term), LogIndex::new(index))
}

pub(crate) fn link(term: u64, index: u64, checksum: u32) -> ChainLink {
    let id = log_id(term, index);
    ChainLink { id, checksum }
}

/// The entries after `last`, each made of a term, a time in microseconds and a proposal.
pub(crate) fn chained(
    mut last: ChainLink,
    parts: impl IntoIterator<Item = (u64, u64, Proposal)>,
) -> Vec<Entry> {
    let next = |(term, micros, proposal)| {
        let time = ClusterTime::from_micros(micros);
        let entry = Entry::new(last, Term::new(term), time, proposal);
        last = entry.link();
        entry
    };
    parts.into_iter().map(next).collect()
}

/// `count` commands of one term and size after `last`. They are numbered from zero.
pub(crate) fn commands(last: ChainLink, term: u64, count: usize) -> Vec<Entry> {
    let command = |number| (term, 0, Proposal::command(format!("{number:04}")));
    chained(last, (0..count).map(command))
}

/// The header of a snapshot through `last`, of a group whose only voter is node 1.
pub(crate) fn header(last: ChainLink) -> SnapshotHeader {
    SnapshotHeader {
        last,
        time: ClusterTime::from_micros(last.id.index.get()),
        membership: Arc::new(Membership::of_voters([(1, "a:7000")]).unwrap()),
        membership_at: log_id(1, 1),
        command_version: 0,
    }
}

/// The description of a snapshot through `last` with these bytes.
pub(crate) fn meta_of(last: ChainLink, data: &[u8]) -> SnapshotMeta {
    SnapshotMeta {
        header: header(last),
        size: data.len() as u64,
        checksum: crc32c::crc32c(data),
    }
}

/// A node of the cluster that a builder names by default. Its incarnation has the node's number.
pub(crate) fn identity(node: u64) -> Identity {
    Identity {
        cluster: ClusterId::from_name("default"),
        group: GroupId::default(),
        node: NodeId::new(node),
        incarnation: Incarnation::new(node),
        epoch: RecoveryEpoch::default(),
    }
}

/// Bytes as text, two digits for each.
pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
    digits.collect::<Vec<_>>().concat()
}
