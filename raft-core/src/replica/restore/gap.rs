//! Advances the log beyond the backup's last index, so that no index is used twice
//! (`identifiers.rs` says why). The *gap* is the distance from the end of the log to that index.
//!
//! A small gap is padded with empty entries. A large one is skipped with a single entry, a *jump*
//! (`consensus/snapshot/jump.rs`), unless a running member has not confirmed that it can jump. Then
//! it is padded too, up to a limit. A member that is down does not prevent a jump: it gets an
//! ordinary snapshot later.

use std::collections::BTreeSet;
use std::time::Duration;

use super::poll::SILENT_TIMEOUTS;
use crate::consensus::{Raft, has_majority};
use crate::id::{LogIndex, NodeId};
use crate::replica::api::backup::BackupRejection;
use crate::restoration::IMPORT_INDEX_MAX;
use crate::time::Timestamp;

/// The largest gap that is always padded, in entries. Unlike a jump, padding rejects no writes and keeps the log.
const PADDED_MAX: u64 = 16_384;
/// The largest gap that is padded for a member that cannot jump. It takes 61 MiB of every log.
const FALLBACK_PADDED_MAX: u64 = 1 << 20;
/// The time between two log lines about the progress of the padding.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Gap {
    /// The backup's last index.
    target: LogIndex,
    /// The other members that have confirmed that they support this jump.
    upgraded: BTreeSet<NodeId>,
    /// The number of times that the remaining members were asked.
    questions: u32,
    asks_at: Timestamp,
    pads_at: Timestamp,
    logs_at: Timestamp,
}

/// The next step across a gap.
pub(super) enum Crossing {
    Wait,
    /// Ask these members whether they support jumps.
    Ask(Vec<NodeId>),
    /// Append at most this many empty entries.
    Pad(u64),
    Jump,
    /// The log has reached the backup's index.
    Done,
}

impl Gap {
    pub(super) fn new(target: LogIndex, now: Timestamp) -> Self {
        Self {
            target,
            upgraded: BTreeSet::new(),
            questions: 0,
            asks_at: now,
            pads_at: now,
            logs_at: now,
        }
    }

    pub(super) fn note_upgraded(&mut self, member: NodeId, index_max: LogIndex) {
        if self.target <= index_max.max(IMPORT_INDEX_MAX) {
            self.upgraded.insert(member);
        }
    }

    pub(super) fn pause_until(&mut self, time: Timestamp) {
        self.pads_at = time;
    }

    /// Decides what to do next. The members are still asked during the padding, so the log jumps as
    /// soon as the last one is upgraded.
    pub(super) fn advance(
        &mut self,
        raft: &Raft,
        now: Timestamp,
    ) -> Result<Crossing, BackupRejection> {
        let config = raft.config();
        let reached = raft.last_index();
        let rest = self.target.distance_from(reached);
        if rest == 0 {
            return Ok(Crossing::Done);
        }

        if rest > PADDED_MAX {
            let Some(members) = self.awaited(raft) else {
                return Ok(Crossing::Jump);
            };
            if now >= self.asks_at {
                self.asks_at = now + config.heartbeat_interval;
                self.questions = self.questions.saturating_add(1);
                return Ok(Crossing::Ask(members));
            }

            if self.questions * config.heartbeat_interval
                <= SILENT_TIMEOUTS * config.election_timeout
            {
                return Ok(Crossing::Wait);
            }
            if rest > FALLBACK_PADDED_MAX {
                return match members.first() {
                    Some(&member) => Err(BackupRejection::TooFarAhead { member, gap: rest }),
                    // No quorum is reachable. Either it returns, or this node loses its leadership.
                    None => Ok(Crossing::Wait),
                };
            }
            if now >= self.logs_at {
                self.logs_at = now + PROGRESS_INTERVAL;
                tracing::warn!(%reached, target = %self.target, ?members, "the restore fills the log up to the backup's index, because members have not confirmed that they can skip to it; check their load and their network");
            }
        }

        match now < self.pads_at {
            true => Ok(Crossing::Wait),
            false => Ok(Crossing::Pad(rest)),
        }
    }

    /// The running members that have not answered. `None` if there are none, and a quorum has answered.
    fn awaited(&self, raft: &Raft) -> Option<Vec<NodeId>> {
        let status = raft.status();
        let knows_jumps = |id| id == status.id || self.upgraded.contains(&id);
        let timeout = raft.config().election_timeout;
        let running = status
            .peers
            .iter()
            .filter(|peer| peer.last_contact < timeout);
        let awaited: Vec<NodeId> = running
            .map(|peer| peer.id)
            .filter(|id| !knows_jumps(*id))
            .collect();
        let may_jump = awaited.is_empty() && has_majority(&status.membership, knows_jumps);
        (!may_jump).then_some(awaited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restoration::BACKUP_INDEX_MAX;

    #[test]
    fn a_member_of_release_0_1_3_gets_no_jump_that_it_cannot_read() {
        let may_jump = |target, index_max| {
            let mut gap = Gap::new(target, Timestamp::ZERO);
            gap.note_upgraded(NodeId::new(2), index_max);
            !gap.upgraded.is_empty()
        };
        assert!(may_jump(IMPORT_INDEX_MAX, LogIndex::ZERO));
        assert!(!may_jump(IMPORT_INDEX_MAX.next(), LogIndex::ZERO));
        assert!(may_jump(IMPORT_INDEX_MAX.next(), BACKUP_INDEX_MAX));
    }
}
