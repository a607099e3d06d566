//! Checks leader completeness: a committed entry is in the log of every leader of a later term
//! (thesis §3.6). Each new leader is checked for the last committed entry, which by log matching
//! implies all earlier ones.

use raft_core::consensus::Raft;
use raft_core::id::{NodeId, Term};

use super::{CheckResult, Checks, broken};

impl Checks {
    pub(crate) fn leads(&self, leader: NodeId, term: Term, raft: &Raft) -> CheckResult {
        let is_newest = self
            .leaders
            .keys()
            .next_back()
            .is_none_or(|newest| *newest <= term);
        // A vote that arrives very late may elect the leader of an old term. That leader need not have the
        // entries that later leaders have committed.
        let through = match is_newest {
            true => Some(self.committed()),
            false => self
                .committed_in
                .range(..term)
                .map(|(_, index)| *index)
                .max(),
        };
        let Some(committed) = through.and_then(|index| self.committed_entry(index)) else {
            return Ok(());
        };

        // If the last committed position is the landing of a jump (see `jumps.rs`), the jump entry
        // is enough: the leader skips to the landing by itself.
        let committed = self.jump_to(committed.id.index).unwrap_or(committed);
        let index = committed.id.index;
        if raft.purged() >= index || raft.link_at(index) == Some(committed) {
            return Ok(());
        }

        let has = raft.link_at(index);
        broken(
            "leader completeness",
            format!(
                "leader {leader} of term {term} lacks {committed}, which is committed: {has:?}"
            ),
        )
    }
}
