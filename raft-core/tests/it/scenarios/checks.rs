//! Conditions that must hold after every step. They are checked from outside, by the messages and the disks
//! of the nodes, and not by what the nodes believe.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::HardState;
use raft_core::consensus::{Leadership, RoleName, Write};
use raft_core::entry::{Entry, Payload};
use raft_core::id::{ChainLink, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::message::{Body, Message};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::Timestamp;

use super::disk::{Disk, Image};
use super::print::Parcel;

/// Records the whole history of the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checks {
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<(NodeId, Incarnation, Term), NodeId>,
    entries: BTreeMap<LogId, Entry>,
    committed: Vec<Decided>,
    states: BTreeMap<LogId, SnapshotMeta>,
}

/// A committed entry.
#[derive(Clone, Copy, Debug)]
struct Decided {
    link: ChainLink,
    /// The term of the leader that committed it.
    term: Term,
    at: Timestamp,
}

/// The disk of one incarnation of a node, also after it was lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnedDisk<'a> {
    pub(crate) owner: (NodeId, Incarnation),
    pub(crate) durable: &'a Image,
}

/// The entries that one node considers committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit<'a> {
    pub(crate) node: NodeId,
    pub(crate) term: Term,
    pub(crate) committed: LogIndex,
    /// Its log, including entries that are not durable yet.
    pub(crate) log: &'a Image,
    pub(crate) at: Timestamp,
}

impl Checks {
    /// The conditions that still apply to a group that was recovered from `image`.
    pub(crate) fn recovered(&self, image: &Image) -> Self {
        let mut kept = self.clone();
        let is_kept = |decided: &&Decided| image.holds(decided.link);
        let count = self.committed.iter().take_while(is_kept).count();
        kept.committed.truncate(count);
        kept
    }

    /// A message may leave only if the sender's disk has everything that the message promises (rule 2).
    pub(crate) fn message_leaves(&mut self, message: &Message, disk: &Disk) {
        let state = remembered(&disk.durable);
        let Message { from, to, term, .. } = *message;
        let voter = (from, message.incarnation);
        let moved_on = state.term > term;
        let line = || Parcel::Message(message.clone()).line();
        match &message.body {
            Body::Vote { .. } => {
                self.count_vote(voter, term, from);
                let kept = moved_on || state.term == term && state.vote == Some(from);
                assert!(kept, "`{}` left, the disk holds {state}", line());
            }
            Body::VoteReply { granted: true } => {
                self.count_vote(voter, term, to);
                let kept = moved_on || state.term == term && state.vote == Some(to);
                assert!(kept, "`{}` left, the disk holds {state}", line());
            }
            Body::AppendAccepted { matched } => {
                let last = disk.durable.last();
                let kept = moved_on || state.term == term && last.id.index >= *matched;
                assert!(kept, "`{}` left, the disk holds {state} and {last}", line());
            }
            Body::SnapshotInstalled { through } => {
                let last = disk.durable.last();
                let snapshot = disk.newest_snapshot().map(|found| found.meta.id().index);
                let kept = last.id.index >= *through || snapshot >= Some(*through);
                assert!(kept, "`{}` left, the log ends with {last}", line());
            }
            Body::PreVote { .. }
            | Body::PreVoteReply { .. }
            | Body::VoteReply { granted: false }
            | Body::Append { .. }
            | Body::AppendRejected { .. }
            | Body::Heartbeat { .. }
            | Body::HeartbeatReply { .. }
            | Body::TimeoutNow
            | Body::PrepareToLead
            | Body::ReadyToLead
            | Body::MemberMoved { .. }
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Propose { .. }
            | Body::ProposeReply { .. }
            | Body::Responses { .. } => {}
        }
    }

    /// A node votes once in each term (thesis §3.4), also across restarts. An incarnation that has lost its
    /// disk has forgotten its votes, so each incarnation is counted separately.
    fn count_vote(
        &mut self,
        (voter, incarnation): (NodeId, Incarnation),
        term: Term,
        candidate: NodeId,
    ) {
        let votes = &mut self.votes;
        let counted = *votes.entry((voter, incarnation, term)).or_insert(candidate);
        assert_eq!(
            counted, candidate,
            "node {voter} voted for two in term {term}"
        );
    }

    /// Election safety and leader completeness (thesis §3.2, figure 3.2).
    pub(crate) fn leadership_changed(&mut self, node: NodeId, leadership: Leadership, disk: &Disk) {
        if leadership.role != RoleName::Leader {
            return;
        }
        let Leadership { term, .. } = leadership;
        let leader = *self.leaders.entry(term).or_insert(node);
        assert_eq!(leader, node, "term {term} has two leaders");
        let state = remembered(&disk.durable);
        assert!(
            state.term == term && state.vote == Some(node),
            "node {node} leads term {term} before its own vote is durable: {state}"
        );
        // A vote that arrives very late may elect the leader of an old term. That leader need not have the
        // entries that later leaders have committed.
        let mut earlier = self.committed.iter().rev();
        if let Some(Decided { link, .. }) = earlier.find(|decided| decided.term < term) {
            let log = disk.with_queue();
            assert!(
                log.holds(*link),
                "node {node} leads term {term} without the committed {link}; it has {}",
                log.last()
            );
        }
    }

    /// Log matching, and leaders that only append (thesis §3.2, figure 3.2).
    pub(crate) fn writes(&mut self, node: NodeId, role: RoleName, write: &Write) {
        let truncates = write.truncate_from.is_some();
        assert!(
            !(truncates && role == RoleName::Leader),
            "leader {node} truncates its log: {write:?}"
        );
        for entry in &write.append {
            self.log_holds(node, entry);
        }
    }

    /// Two entries with the same index and term are equal, and so are all entries before them.
    pub(crate) fn log_holds(&mut self, node: NodeId, entry: &Entry) {
        let known = self.entries.entry(entry.id());
        let known = known.or_insert_with(|| entry.clone());
        assert_eq!(
            known.link(),
            entry.link(),
            "node {node} has another entry {}",
            entry.id()
        );
    }

    /// The entry that a proposal has become contains its command.
    pub(crate) fn became(&self, command: &Bytes, at: LogId) {
        let entry = self.entries.get(&at);
        let carried = entry.map(|entry| entry.payload().shared_bytes());
        assert_eq!(
            carried.as_ref(),
            Some(command),
            "a proposal is said to be {at}"
        );
    }

    /// The last entry that the group had committed before `at`, or until now.
    pub(crate) fn committed_before(&self, at: Option<Timestamp>) -> LogIndex {
        let is_before = |decided: &Decided| at.is_none_or(|at| decided.at < at);
        LogIndex::new(self.committed.partition_point(is_before) as u64)
    }

    /// Whether this incarnation has sent a vote that `state` does not record.
    pub(crate) fn has_voted_since(&self, voter: (NodeId, Incarnation), state: HardState) -> bool {
        let is_recorded =
            |term: Term| term < state.term || term == state.term && state.vote.is_some();
        let mut votes = self.votes.keys();
        votes.any(|(node, incarnation, term)| (*node, *incarnation) == voter && !is_recorded(*term))
    }

    /// Whether `node` was ever the only voter, and so decided without sending anything.
    pub(crate) fn was_alone(&self, node: NodeId) -> bool {
        self.entries.values().any(|entry| {
            matches!(entry.payload(), Payload::Membership { membership, .. }
                if membership.voters().len() == 1 && membership.is_voter(node))
        })
    }

    /// The last committed membership, and all that were written after it. A recovery ends all memberships
    /// before the term `since`.
    pub(crate) fn memberships_in_question(&self, since: Term) -> Vec<Arc<Membership>> {
        let committed = self.committed.len() as u64;
        let is_membership = |entry: &&Entry| matches!(entry.payload(), Payload::Membership { .. });
        let is_committed = |entry: &&Entry| self.committed_is(entry);
        let written = self.entries.values().filter(is_membership);
        let last = written
            .clone()
            .filter(is_committed)
            .max_by_key(|entry| entry.index());
        let later = written.filter(|entry| entry.index().get() > committed);
        let in_question = last.into_iter().chain(later);
        in_question
            .filter(|entry| entry.term() >= since)
            .filter_map(|entry| match entry.payload() {
                Payload::Membership { membership, .. } => Some(Arc::clone(membership)),
                _ => None,
            })
            .collect()
    }

    fn committed_is(&self, entry: &Entry) -> bool {
        let at = usize::try_from(entry.index().get()).unwrap_or(usize::MAX);
        let decided = self.committed.get(at - 1);
        decided.is_some_and(|decided| decided.link == entry.link())
    }

    /// All state machines that have applied the same entries have the same state.
    pub(crate) fn state_is(&mut self, node: NodeId, state: &SnapshotMeta) {
        let known = self.states.entry(state.id());
        let known = known.or_insert_with(|| state.clone());
        assert_eq!(
            known,
            state,
            "the state of node {node} after {} is another than that of other nodes",
            state.id()
        );
    }

    /// State machine safety: all nodes commit the same entries. Each entry is durable on a majority of the
    /// membership before the step, or of the one after it.
    pub(crate) fn commits(
        &mut self,
        commit: Commit<'_>,
        in_force: [&Membership; 2],
        disks: &[OwnedDisk<'_>],
    ) {
        let Commit {
            node, committed, ..
        } = commit;
        let is_committed = |entry: &&Entry| entry.index() <= committed;
        for entry in commit.log.log.iter().filter(is_committed) {
            let at = usize::try_from(entry.index().get()).unwrap_or(usize::MAX);
            let link = entry.link();
            if let Some(known) = self.committed.get(at - 1) {
                assert_eq!(
                    known.link,
                    link,
                    "node {node} committed another entry at {}",
                    entry.index()
                );
                continue;
            }
            assert_eq!(self.committed.len() + 1, at, "{entry:?} left a gap");
            let Commit { term, at, .. } = commit;
            self.committed.push(Decided { link, term, at });
            let kept = in_force.iter().any(|group| is_durable(link, group, disks));
            assert!(
                kept,
                "{link} was committed without a majority: {in_force:?}"
            );
        }
        let known = self.committed.len() as u64;
        assert!(
            committed.get() <= known,
            "node {node} committed {committed}, beyond its log"
        );
    }
}

/// Whether a majority of the voters has the entry durably, or a majority of each half of a joint
/// membership. A disk that was lost later counts if it had the entry when its node acknowledged it. Only
/// the recorded incarnation of a node counts.
fn is_durable(link: ChainLink, group: &Membership, disks: &[OwnedDisk<'_>]) -> bool {
    let has_it = |voter: &&NodeId| {
        disks.iter().any(|disk| {
            let (owner, incarnation) = disk.owner;
            let recorded = group.incarnation(owner);
            let counts = recorded.is_none_or(|recorded| recorded == incarnation);
            owner == **voter && counts && disk.durable.holds(link)
        })
    };
    [group.voters(), group.outgoing()]
        .into_iter()
        .all(|voters| voters.is_empty() || voters.iter().filter(has_it).count() * 2 > voters.len())
}

/// The term and vote of a node that starts from `image`. The term of the last entry also counts, because
/// entries may be stored before their term when a group is created or a snapshot arrives.
fn remembered(image: &Image) -> HardState {
    let term = image.last().id.term;
    match image.hard_state {
        state if state.term >= term => state,
        _ => HardState { term, vote: None },
    }
}
