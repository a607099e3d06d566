//! Decides how the log gets beyond the backup's index (`node/restore/identifiers.rs`).
//!
//! A small gap is padded with empty entries. A large one is skipped by a jump (`consensus/snapshot/jump.rs`), unless a
//! running member does not know jumps. A member that is down does not prevent it: whatever its release, it gets an
//! ordinary snapshot later.

use std::collections::BTreeSet;
use std::time::Duration;

use super::poll::SILENT_TIMEOUTS;
use crate::consensus::{Raft, has_majority};
use crate::id::{LogIndex, NodeId};
use crate::time::Timestamp;

/// The largest gap that is always padded, in entries. Unlike a jump, padding rejects no writes and keeps the log.
const PADDED_MAX: u64 = 16_384;
/// The time between two log lines about the progress of the padding.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Gap {
    /// The backup's last index.
    target: LogIndex,
    /// The other members that know jumps.
    upgraded: BTreeSet<NodeId>,
    /// The number of times that the rest were asked.
    questions: u32,
    asks_at: Timestamp,
    pads_at: Timestamp,
    logs_at: Timestamp,
}

/// The next step across a gap.
pub(super) enum Crossing {
    Wait,
    /// Ask these members whether they know jumps.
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

    pub(super) fn note_upgraded(&mut self, member: NodeId) {
        self.upgraded.insert(member);
    }

    pub(super) fn pause_until(&mut self, time: Timestamp) {
        self.pads_at = time;
    }

    /// The questions continue during the padding, so the upgrade of the last member ends it.
    pub(super) fn advance(&mut self, raft: &Raft, now: Timestamp) -> Crossing {
        let config = raft.config();
        let reached = raft.last_index();
        let rest = self.target.distance_from(reached);
        if rest == 0 {
            return Crossing::Done;
        }
        if rest > PADDED_MAX {
            let Some(members) = self.awaited(raft) else {
                return Crossing::Jump;
            };
            if now >= self.asks_at {
                self.asks_at = now + config.heartbeat_interval;
                self.questions = self.questions.saturating_add(1);
                return Crossing::Ask(members);
            }
            if self.questions * config.heartbeat_interval
                <= SILENT_TIMEOUTS * config.election_timeout
            {
                return Crossing::Wait;
            }
            if now >= self.logs_at {
                self.logs_at = now + PROGRESS_INTERVAL;
                tracing::warn!(%reached, target = %self.target, ?members, "the restore fills the log up to the backup's index, because members have not confirmed that they can skip to it; upgrade them if they run a release before 0.1.3, or else check their load and their network");
            }
        }
        match now < self.pads_at {
            true => Crossing::Wait,
            false => Crossing::Pad(rest),
        }
    }

    /// The running members that have not answered. `None` if there are none, and a quorum has answered.
    fn awaited(&self, raft: &Raft) -> Option<Vec<NodeId>> {
        let status = raft.status();
        let knows_jumps = |id| id == status.id || self.upgraded.contains(&id);
        let timeout = raft.config().election_timeout;
        let running = status.peers.iter().filter(|it| it.last_contact < timeout);
        let awaited: Vec<NodeId> = running
            .map(|it| it.id)
            .filter(|id| !knows_jumps(*id))
            .collect();
        let may_jump = awaited.is_empty() && has_majority(&status.membership, knows_jumps);
        (!may_jump).then_some(awaited)
    }
}
