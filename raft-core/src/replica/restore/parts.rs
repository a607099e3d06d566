//! Builds and sizes the proposals of a backup restore, its *parts*, without starving ordinary writes.
//! The parts are a *begin*, the backup's *chunks*, and an *end* or an *abort*.
//!
//! The chunks take at most half of the space for unapplied entries, so that writes have the other
//! half.

use tokio::sync::oneshot;

use crate::config::Config;
use crate::consensus::Raft;
use crate::entry::{Payload, Proposal};
use crate::id::{LogId, LogIndex};
use crate::replica::api::error::{Outcome, ProposeError, RestoreError};
use crate::replica::api::results::ProposeResult;
use crate::restoration::{CHUNK_HEAD_BYTES, Restoration};

/// The size of the largest chunk, including the overhead of its entry.
const CHUNK_BYTES_MAX: usize = 256 << 10;
/// Begin, end and abort are smaller than this. They may use the room that ordinary proposals leave, because
/// otherwise a busy group could keep a restore open.
const SMALL_BYTES: usize = 64;
/// The number of entries of padding that are proposed together.
const PADDING_MAX: usize = 16_384;

/// The result of a proposal, when there is one.
pub(crate) type Answer = oneshot::Receiver<ProposeResult>;

/// A proposal that is to be appended `count` times.
pub(crate) struct Parts {
    pub(crate) proposal: Proposal,
    pub(crate) count: usize,
    /// Takes the result of the first one.
    pub(crate) reply: oneshot::Sender<ProposeResult>,
}

impl Parts {
    pub(crate) fn one(part: &Restoration) -> (Self, Answer) {
        let (reply, answer) = oneshot::channel();
        let parts = Self {
            proposal: Proposal::new(Payload::restoration(part)),
            count: 1,
            reply,
        };
        (parts, answer)
    }

    /// At most `count` no-op entries, which advance the log past the backup's last index.
    pub(crate) fn padding(raft: &Raft, count: u64) -> (Self, Answer) {
        // Pad with aborts of a restore at index zero, where none begins. Unlike a blank entry, an
        // abort has a response to wait for.
        let begin = LogIndex::ZERO;
        let (mut parts, answer) = Self::one(&Restoration::Abort { begin });
        let room = (raft.config().unapplied_bytes_max / 2).saturating_sub(raft.unapplied_bytes());
        let fitting = (room / parts.proposal.len()).clamp(1, PADDING_MAX);
        parts.count = usize::try_from(count).map_or(fitting, |count| count.min(fitting));
        (parts, answer)
    }
}

/// Whether the leader has room for a part with this many bytes of a backup.
pub(crate) fn has_room(raft: &Raft, data_bytes: usize) -> bool {
    let bytes = CHUNK_HEAD_BYTES + data_bytes;
    let room = match bytes <= SMALL_BYTES {
        true => raft.config().unapplied_bytes_max,
        false => raft.config().unapplied_bytes_max / 2,
    };
    let waiting = raft.unapplied_bytes();
    waiting == 0 || waiting.saturating_add(bytes) <= room
}

/// The number of bytes of a backup that one entry takes. It must pass every limit and leave room.
pub(crate) fn chunk_bytes(config: &Config) -> usize {
    let limits = [
        config.entry_bytes_max,
        config.append_bytes_max,
        config.applying_bytes_max,
        config.unapplied_bytes_max / 8,
    ];
    let entry = limits.into_iter().fold(CHUNK_BYTES_MAX, usize::min);
    entry.saturating_sub(CHUNK_HEAD_BYTES).max(1)
}

/// The error for a part before the end. No end will follow.
pub(crate) fn failed_before_end(error: ProposeError) -> RestoreError {
    match error {
        ProposeError::Transferring { to } => RestoreError::Transferring { to },
        ProposeError::NotLeader { leader } => RestoreError::NotLeader { leader },
        ProposeError::LeadershipLost { .. } => RestoreError::LeadershipLost { end: None },
        ProposeError::Stopped { reason, .. } => RestoreError::Stopped {
            reason,
            outcome: Outcome::NeverApplied,
        },
        other => RestoreError::Refused(other),
    }
}

/// The error for the end, which may be in the log.
pub(crate) fn failed_at_end(error: ProposeError, end: LogId) -> RestoreError {
    match error {
        ProposeError::LeadershipLost { .. } | ProposeError::ResponseLost { .. } => {
            RestoreError::LeadershipLost { end: Some(end) }
        }
        ProposeError::Stopped { reason, outcome } => RestoreError::Stopped { reason, outcome },
        other => failed_before_end(other),
    }
}
