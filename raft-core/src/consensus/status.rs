//! Reads the protocol's state without changing it: for the replica, and as a [`RaftStatus`].

use std::sync::Arc;

use super::Raft;
use super::state::Repair;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::report::{PeerStatus, RaftStatus};
use crate::time::{ClusterTime, Timestamp};

/// The last entry of a log, with the facts needed to estimate the group's time from it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEnd {
    pub(crate) id: LogId,
    pub(crate) time: ClusterTime,
    /// Whether it is of the current term, and not committed.
    pub(crate) is_in_flight: bool,
    /// Whether this node leads.
    pub(crate) is_own: bool,
}

impl Raft {
    /// Whether a leadership transfer is in progress that rejects proposals.
    pub fn is_transferring(&self) -> bool {
        self.state.successor().is_some()
    }

    /// Whether this node is the only initial member, and was not told to bootstrap the group.
    pub(crate) fn waits_to_be_founded(&self) -> bool {
        self.state.waits_to_bootstrap_alone()
    }

    /// On a leader: the size of proposals that are not applied yet, in bytes.
    pub fn unapplied_bytes(&self) -> usize {
        self.role
            .as_leader()
            .map_or(0, |leader| leader.unapplied_bytes)
    }

    /// The limit of [`Self::unapplied_bytes`].
    pub(crate) fn unapplied_bytes_max(&self) -> usize {
        self.state.unapplied_bytes_max()
    }

    /// On a leader: a running member that has reported a full disk.
    pub(crate) fn full_member(&self) -> Option<NodeId> {
        let leader = self.role.as_leader()?;
        let has_heard = |progress| self.state.has_heard(progress);
        let mut full = leader.full_disks.iter().copied();
        full.find(|node| leader.peers.get(node).is_some_and(has_heard))
    }

    /// The index through which a snapshot of the last entry would let the log be purged.
    pub(crate) fn purgeable_through(&self) -> LogIndex {
        let config = &self.state.config;
        let log = &self.state.log;
        log.purge_end(
            log.last().id.index,
            config.trailing_entries,
            config.trailing_bytes,
        )
    }

    /// The state of the core.
    pub fn status(&self) -> RaftStatus {
        let state = &self.state;
        let leader = self.role.as_leader();
        let peers = leader.iter().flat_map(|leader| leader.peers.iter());
        let peers = peers.map(|(id, progress)| {
            let (in_flight_messages, in_flight_bytes) = progress.in_flight();
            PeerStatus {
                id: *id,
                state: progress.state.name(),
                matched: progress.matched,
                next: progress.next,
                in_flight_messages,
                in_flight_bytes,
                last_contact: state.now.since(progress.last_contact),
                incarnation: progress.incarnation,
                counts: leader.is_some_and(|leader| leader.counted_progress(state, *id).is_some()),
                command_version: progress.command_version,
            }
        });

        RaftStatus {
            id: state.id,
            leadership: self.leadership(),
            hard_state: state.hard_state,
            last: state.log.last().id,
            time: leader.map_or(state.log.last_time(), |leader| leader.cluster_time(state)),
            durable: state.log.durable(),
            disk_waits: state.disk_waits(),
            apply_lag: state.apply.lag(state.now),
            disk_is_full: state.disk_is_full,
            committed: state.committed,
            heard_commit: state.heard_commit(),
            applied: state.apply.applied,
            purged: state.log.base().id.index,
            snapshot: state.compaction.snapshot,
            incarnation: state.incarnation,
            superseded_by: state.other_incarnation_with_vote(),
            rebuilding: state
                .repair
                .as_deref()
                .and_then(Repair::in_progress)
                .cloned(),
            obstacle: state.obstacle.clone(),
            command_version: state.log.command_version(),
            membership: Arc::clone(state.membership()),
            membership_at: state.memberships.current_at(),
            dropped: state.dropped,
            reads_waiting: state.reads.count,
            cached_bytes: state.log.cached_bytes(),
            unapplied_bytes: self.unapplied_bytes(),
            peers: peers.collect(),
        }
    }

    /// The current term and the commit index.
    pub fn term_and_commit(&self) -> (Term, LogIndex) {
        (self.state.term(), self.state.committed)
    }

    /// The last entry, with the group's time that it carries.
    pub(crate) fn log_end(&self) -> LogEnd {
        let log = &self.state.log;
        let id = log.last().id;
        LogEnd {
            id,
            time: log.last_time(),
            is_in_flight: id.term == self.state.term() && id.index > self.state.committed,
            is_own: self.role.as_leader().is_some(),
        }
    }

    /// The end of this leader's lease, and the last time as of which this node has applied every
    /// commit.
    pub(crate) fn read_limits(&self) -> (Option<Timestamp>, Option<Timestamp>) {
        let leader = self.role.as_leader();
        let lease_end = leader.and_then(|leader| leader.lease_end(&self.state));
        (lease_end, self.state.reads.complete_as_of)
    }

    /// Term and index of every entry that is not purged, for tests and inspection.
    #[doc(hidden)]
    pub fn log_ids(&self) -> Vec<LogId> {
        let log = &self.state.log;
        let (base, last) = (log.base().id.index, log.last().id.index);
        let indexes = base.get() + 1..=last.get();
        let id_at = |index| log.id_at(LogIndex::new(index));
        indexes.filter_map(id_at).collect()
    }
}
