//! The messages in which a leader asks the members whether they know jumps, and to try a staged backup.
//!
//! Each travels as the response to [`LogId::ORIGIN`], which no command has. A member of a release before 0.1.3 ignores
//! such a response. The leader repeats its question, so any message may be lost.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::id::{LogId, LogIndex, NodeId};
use crate::node::workers::trial::Objection;
use crate::snapshot::SnapshotMeta;

/// The first byte of a notice.
const MARK: u8 = b'R';
const WHAT: &str = "a notice about a restore";

/// May grow at its end, like every message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Notice {
    Question(Question),
    Answer {
        member: NodeId,
        begin: LogId,
        readiness: Readiness,
    },
    /// Asks whether the member knows jumps.
    JumpQuestion {
        leader: NodeId,
    },
    /// It does.
    JumpAnswer {
        member: NodeId,
        /// The largest index of a backup beyond which it can jump. Zero from release 0.1.3.
        index_max: LogIndex,
    },
}

/// Asks whether the backup loads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Question {
    pub(crate) leader: NodeId,
    /// The entry that began the restore.
    pub(crate) begin: LogId,
    /// A committed entry after which no chunk follows.
    pub(crate) through: LogIndex,
    pub(crate) backup: SnapshotMeta,
}

/// How far a member is with a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Readiness {
    /// It has not applied all chunks yet.
    Staging,
    Trying,
    Ready,
    Objects(Objection),
}

impl Notice {
    pub(crate) fn to_response(&self) -> Result<(LogId, Bytes), CodecError> {
        let mut bytes = vec![MARK];
        bytes.extend(codec::encode(WHAT, self)?);
        Ok((LogId::ORIGIN, bytes.into()))
    }

    /// `None` for any other responses.
    pub(crate) fn in_responses(responses: &[(LogId, Bytes)]) -> Option<Self> {
        let [(LogId::ORIGIN, bytes)] = responses else {
            return None;
        };
        codec::decode_grown(WHAT, bytes.strip_prefix(&[MARK])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_of_release_0_1_3_has_no_index() {
        let released = Bytes::from_static(b"R\x03\0\0\0\x02\0\0\0\0\0\0\0");
        let answer = Notice::JumpAnswer {
            member: NodeId::new(2),
            index_max: LogIndex::ZERO,
        };
        assert_eq!(
            Notice::in_responses(&[(LogId::ORIGIN, released)]),
            Some(answer)
        );
    }
}
