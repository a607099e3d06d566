//! The conditions that hold in every state ([`Raft::check_state`]), and those that hold between the
//! states before and after a step ([`check_step`]). Tests check both after every step. The second
//! check is cheap, and runs in production too.

use super::Raft;
use super::state::role::Role;
use crate::hard_state::HardState;
use crate::id::{ChainLink, LogId, LogIndex};

/// The values of a state that [`check_step`] compares with the state after the step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    hard_state: HardState,
    committed: LogIndex,
    applied: LogIndex,
    base: LogId,
    last: ChainLink,
    leads: bool,
}

impl Mark {
    pub(super) fn of(raft: &Raft) -> Self {
        let state = &raft.state;
        Self {
            hard_state: state.hard_state,
            committed: state.committed,
            applied: state.apply.applied,
            base: state.log.base().id,
            last: state.log.last(),
            leads: matches!(raft.role, Role::Leader(_)),
        }
    }
}

/// Checks that a step has undone nothing that other nodes may rely on: the term, the vote, the
/// commit and applied indexes, a purge, or a leader's own entries.
///
/// # Panics
/// If an invariant is violated, because continuing would lose data.
pub(super) fn check_step(before: &Mark, raft: &Raft) {
    let now = Mark::of(raft);
    let id = raft.state.id;

    assert!(
        now.hard_state.term >= before.hard_state.term,
        "node {id} went back from {} to {}",
        before.hard_state,
        now.hard_state
    );
    if let Some(vote) = before.hard_state.vote
        && before.hard_state.term == now.hard_state.term
    {
        // Election safety (thesis §3.4).
        assert_eq!(
            now.hard_state.vote,
            Some(vote),
            "node {id} changed its vote in a term"
        );
    }

    assert!(
        now.committed >= before.committed,
        "node {id} took its commit index back from {} to {}",
        before.committed,
        now.committed
    );
    assert!(
        now.applied >= before.applied,
        "node {id} took its applied index back from {} to {}",
        before.applied,
        now.applied
    );
    assert!(
        now.base.index >= before.base.index,
        "node {id} unpurged {}",
        before.base
    );

    if before.leads && now.leads && before.hard_state.term == now.hard_state.term {
        // Leader append-only (thesis §3.5): the former last entry is still there, or was purged.
        let kept = raft.state.log.link_at(before.last.id.index);
        let is_purged = now.base.index > before.last.id.index;
        assert!(
            is_purged || kept == Some(before.last),
            "leader {id} replaced its own entry {}",
            before.last
        );
    }
}

impl Raft {
    /// Checks the conditions that hold in every state. For tests, simulators and fuzzers: it reads
    /// the whole state and is not cheap.
    ///
    /// # Panics
    /// If an invariant is violated. The message has the offending values.
    pub fn check_state(&self) {
        let state = &self.state;
        state.log.check();
        state.pending.check();
        state.memberships.check(state.id);

        let last = state.log.last().id;
        let committed = state.committed;
        assert!(
            last.term <= state.term(),
            "entry {last} is from after {}",
            state.hard_state
        );
        assert!(
            committed <= last.index,
            "committed {committed} > last {last}"
        );
        assert!(
            state.log.base().id.index <= committed,
            "purged what is not committed"
        );

        assert!(state.apply.applied <= state.apply.handed);
        assert!(
            state.apply.handed <= committed,
            "handed {} > committed {committed}",
            state.apply.handed
        );

        if let Some(snapshot) = state.compaction.snapshot {
            assert!(
                snapshot.index <= committed,
                "snapshot {snapshot} > committed {committed}"
            );
        }
        assert!(
            state.memberships.current_at().index <= last.index,
            "membership beyond the log"
        );

        self.check_role(last);
    }

    fn check_role(&self, last: LogId) {
        let state = &self.state;
        match &self.role {
            Role::Leader(leader) => {
                assert_eq!(
                    leader.term,
                    state.term(),
                    "a leader leads the term it was elected in"
                );
                // It has voted for itself, durably, before any other vote counted.
                assert_eq!(
                    state.hard_state.vote,
                    Some(state.id),
                    "a leader voted for itself"
                );
                assert!(
                    leader.first <= last.index,
                    "a leader begins with an entry of its term"
                );
                for (peer, progress) in leader.peers.iter() {
                    assert!(
                        progress.matched < progress.next,
                        "peer {peer}: {progress:?}"
                    );
                    assert!(
                        progress.next <= last.index.next(),
                        "peer {peer}: {progress:?}"
                    );
                }
            }
            Role::Candidate(_) => {
                assert_eq!(
                    state.hard_state.vote,
                    Some(state.id),
                    "a candidate votes for itself"
                );
            }
            Role::Follower(follower) => {
                assert!(follower.verified <= last.index, "verified beyond the log");
                assert!(
                    follower.leader.is_some() || !follower.is_delegated,
                    "a delegated follower has a leader"
                );
                assert_ne!(
                    follower.leader,
                    Some(state.id),
                    "a follower follows another node"
                );
            }
            Role::PreCandidate(_) => {} // Only questions have been sent.
        }
    }
}
