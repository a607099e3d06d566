//! Messages between replicas that are not part of Raft, for verifications, restores and upgrades.
//! They must pass through every transport, and must not disturb an older member.
//!
//! So each travels as the response to [`LogId::ORIGIN`]. No command has that entry, and a member
//! that does not know the request ignores it. Only this file depends on that encoding: a new
//! request is a new variant of [`PeerRequest`].

pub(crate) mod restore;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::restore::Notice;
use super::builds::message::BuildMessage;
use super::verification::message::{DigestMessage, RemedyMessage};
use crate::codec::{self, CodecError};
use crate::entry::build_id::BuildId;
use crate::id::LogId;

/// A request to a different member, or its answer. It may be lost, repeated or reordered.
///
/// Add variants only at the end. A variant may gain fields at its end, which are read as zeros if the sender lacks them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// Encoded after `DIGEST_PREFIX`, in a form that cannot gain fields.
    Digest(DigestMessage),
    /// Encoded after `RESTORE_PREFIX`.
    Restore(Notice),
    Remedy(RemedyMessage),
    /// One service tells a different one about its [program](super::program).
    Announcement(Vec<u8>),
    /// With the sender's build.
    Build(BuildId, BuildMessage),
}

/// Precedes a whole [`PeerRequest`].
const PREFIX: &[u8] = b"P";
// Two variants have framings of their own. Each prefix precedes the content of its variant.
const DIGEST_PREFIX: &[u8] = b"\xffverify";
const RESTORE_PREFIX: &[u8] = b"R";

const WHAT: &str = "a request to a peer";

impl PeerRequest {
    /// The responses that carry this request. Fails if it is larger than [`codec::CONTROL_BYTES_MAX`].
    pub(crate) fn encode(&self) -> Result<Vec<(LogId, Bytes)>, CodecError> {
        let (prefix, content) = if let Self::Digest(message) = self {
            (DIGEST_PREFIX, codec::encode(WHAT, message)?)
        } else if let Self::Restore(notice) = self {
            (RESTORE_PREFIX, codec::encode(WHAT, notice)?)
        } else {
            (PREFIX, codec::encode(WHAT, self)?)
        };

        Ok(vec![(LogId::ORIGIN, [prefix, &content].concat().into())])
    }

    /// `None` for the responses to commands, and for a request of a later release.
    pub(crate) fn decode(responses: &[(LogId, Bytes)]) -> Option<Self> {
        let [(LogId::ORIGIN, bytes)] = responses else {
            return None;
        };

        if let Some(content) = bytes.strip_prefix(DIGEST_PREFIX) {
            codec::decode(WHAT, content).ok().map(Self::Digest)
        } else if let Some(content) = bytes.strip_prefix(RESTORE_PREFIX) {
            codec::decode_grown(WHAT, content).ok().map(Self::Restore)
        } else {
            codec::decode_grown(WHAT, bytes.strip_prefix(PREFIX)?).ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{LogIndex, NodeId};
    use crate::memory::fixtures::log_id;

    fn responses(bytes: &'static [u8]) -> Vec<(LogId, Bytes)> {
        vec![(LogId::ORIGIN, Bytes::from_static(bytes))]
    }

    #[test]
    fn the_three_framings_are_pinned() {
        let leader = NodeId::new(2);

        for (request, encoded) in [
            (
                PeerRequest::Digest(DigestMessage::Working(log_id(3, 3))),
                responses(b"\xffverify\x01\0\0\0\x03\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0"),
            ),
            (
                PeerRequest::Restore(Notice::JumpQuestion { leader }),
                responses(b"R\x02\0\0\0\x02\0\0\0\0\0\0\0"),
            ),
            (
                PeerRequest::Remedy(RemedyMessage::Compared { agrees: true }),
                responses(b"P\x02\0\0\0\x02\0\0\0\x01"),
            ),
        ] {
            assert_eq!(request.encode().unwrap(), encoded);
            assert_eq!(PeerRequest::decode(&encoded), Some(request));
        }
    }

    #[test]
    fn an_answer_of_release_0_1_3_has_no_index() {
        let released = responses(b"R\x03\0\0\0\x02\0\0\0\0\0\0\0");
        let answer = Notice::JumpAnswer {
            member: NodeId::new(2),
            index_max: LogIndex::ZERO,
        };

        assert_eq!(
            PeerRequest::decode(&released),
            Some(PeerRequest::Restore(answer))
        );
    }

    #[test]
    fn a_later_request_and_the_response_to_a_command_are_ignored() {
        assert_eq!(PeerRequest::decode(&responses(b"P\xff\0\0\0")), None);

        let lookalike = Bytes::from_static(b"P\x02\0\0\0\x02\0\0\0\x01");
        assert_eq!(PeerRequest::decode(&[(log_id(1, 1), lookalike)]), None);
    }
}
