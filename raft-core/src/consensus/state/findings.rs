//! The findings of the last comparison of the members' states, and the two log entries of such a verification.
//!
//! Both entries are stored as chunks of a restore that begins at index zero. No restore does, so every release
//! replicates them and changes no state for them. The chunk's offset tells their kind.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::entry::{Entry, Payload};
use crate::id::{Incarnation, LogIndex, NodeId};
use crate::restoration::Restoration;

/// An entry of a verification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VerificationEntry {
    /// Every member digests the state that it has at this entry.
    Digest,
    /// The leader has compared the digests.
    Findings(Findings),
}

/// The members whose state is in doubt.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Findings {
    /// The entry at which the states were compared.
    pub(crate) at: LogIndex,
    pub(crate) suspects: Vec<Suspect>,
}

/// A member whose state is corrupt, or differs from that of a different member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Suspect {
    pub(crate) node: NodeId,
    /// The incarnation that was compared. In release 0.1.3, the finding ends with it.
    pub(crate) incarnation: Incarnation,
    /// Whether a majority agrees on a different state. Otherwise this one may be the best.
    pub(crate) has_diverged: bool,
}

const DIGEST: u64 = 1;
const FINDINGS: u64 = 2;

impl VerificationEntry {
    /// `None` for any other entry, and for a kind of a later release.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        let Restoration::Chunk {
            begin: LogIndex::ZERO,
            offset,
            data,
        } = entry.payload().as_restoration()?
        else {
            return None;
        };
        match *offset {
            DIGEST => Some(Self::Digest),
            FINDINGS => codec::decode("findings", data).ok().map(Self::Findings),
            _ => None,
        }
    }

    pub(crate) fn payload(&self) -> Payload {
        let begin = LogIndex::ZERO;
        let chunk = |offset, data| {
            Payload::restoration(&Restoration::Chunk {
                begin,
                offset,
                data,
            })
        };
        match self {
            Self::Digest => chunk(DIGEST, Bytes::new()),
            Self::Findings(findings) => {
                let data = codec::encode_within("findings", findings, usize::MAX);
                chunk(FINDINGS, data.expect("numbers can be encoded").into())
            }
        }
    }
}

impl Findings {
    /// Takes the place of `known`, unless those are of a later verification.
    pub(crate) fn update(self, known: &mut Option<Box<Self>>) {
        if known.as_ref().is_none_or(|known| known.at <= self.at) {
            *known = Some(Box::new(self));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_pinned() {
        let chunk = |kind: u64| [&[1][..], &[0; 8], &kind.to_le_bytes()].concat();
        assert_eq!(VerificationEntry::Digest.payload().bytes(), chunk(1));
        let findings = VerificationEntry::Findings(Findings {
            at: LogIndex::new(9),
            suspects: vec![Suspect {
                node: NodeId::new(3),
                incarnation: Incarnation::new(7),
                has_diverged: true,
            }],
        });
        let numbers = [9, 1, 3, 7].map(u64::to_le_bytes);
        assert_eq!(
            findings.payload().bytes(),
            [&chunk(2), numbers.as_flattened(), &[1]].concat()
        );
    }
}
