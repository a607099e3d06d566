//! Classifies log entries by their meaning. A [`Payload`] only tells how an entry is stored.
//!
//! New kinds of entry must not stop older members during a rolling upgrade. So such a *skippable*
//! entry is stored as a chunk of a restore that begins at index zero. No restore begins there, so a
//! member that does not know the kind replicates the entry and skips it. The chunk's offset is the
//! number of the kind. Only this file knows that encoding: give a new kind the next number.

use bytes::Bytes;

use super::build_id::BuildId;
use super::findings::Findings;
use super::first_state::FirstStatePart;
use super::{Entry, Payload};
use crate::codec;
use crate::id::LogIndex;
use crate::membership::Membership;
use crate::restoration::Restoration;

/// The meaning of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EntryKind<'a> {
    /// A new leader's first entry.
    Blank,
    /// A command for the state machine.
    Command(&'a Bytes),
    /// A new membership.
    Membership(&'a Membership),
    /// A part of a restore.
    Restore(&'a Restoration),
    /// A step in a comparison of the members' states.
    Verification(VerificationEntry),
    /// A chunk of the initial state of a machine in memory, which precedes the first command.
    FirstState(FirstStatePart),
    /// An entry that only a newer release knows. This release skips it.
    Unknown,
}

/// An entry of a verification.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VerificationEntry {
    /// Asks every member to compute the digest of its state at this entry.
    Digest {
        /// The leader's build. Only old stored entries have it.
        build: Option<BuildId>,
    },
    /// The result of comparing the digests.
    Findings(Findings),
}

const DIGEST: u64 = 1;
const FINDINGS: u64 = 2;
const DIGEST_OF_BUILD: u64 = 3;
const CONCLUDED_FINDINGS: u64 = 4;
const FIRST_STATE: u64 = 5;

impl<'a> EntryKind<'a> {
    /// Classifies `entry`.
    #[inline]
    pub fn of(entry: &'a Entry) -> Self {
        match entry.payload() {
            Payload::Blank => Self::Blank,
            Payload::Command(command) => Self::Command(command),
            Payload::Membership { membership, .. } => Self::Membership(membership),
            Payload::Restoration { part, .. } => Self::of_stored_part(part),
        }
    }

    #[cold]
    fn of_stored_part(part: &'a Restoration) -> Self {
        let Restoration::Chunk {
            begin: LogIndex::ZERO,
            offset: number,
            data,
        } = part
        else {
            return Self::Restore(part);
        };

        match *number {
            DIGEST => Self::Verification(VerificationEntry::Digest { build: None }),
            FINDINGS => codec::decode("findings", data)
                .map(VerificationEntry::Findings)
                .map_or(Self::Unknown, Self::Verification),
            DIGEST_OF_BUILD => codec::decode("build", data)
                .map(|build| VerificationEntry::Digest { build: Some(build) })
                .map_or(Self::Unknown, Self::Verification),
            CONCLUDED_FINDINGS => codec::decode("findings", data)
                .map(|(findings, conclusion)| Findings {
                    conclusion: Some(conclusion),
                    ..findings
                })
                .map(VerificationEntry::Findings)
                .map_or(Self::Unknown, Self::Verification),
            FIRST_STATE => FirstStatePart::decode(data).map_or(Self::Unknown, Self::FirstState),
            _ => Self::Unknown,
        }
    }
}

impl VerificationEntry {
    pub(crate) fn payload(&self) -> Payload {
        match self {
            Self::Digest { build: None } => skippable_payload(DIGEST, Bytes::new()),
            Self::Digest { build: Some(build) } => {
                let data = codec::encode("build", build).expect("a number can be encoded");
                skippable_payload(DIGEST_OF_BUILD, data.into())
            }
            Self::Findings(findings) => {
                let (number, data) = match &findings.conclusion {
                    Some(conclusion) => (
                        CONCLUDED_FINDINGS,
                        codec::encode_within("findings", &(findings, conclusion), usize::MAX),
                    ),
                    None => (
                        FINDINGS,
                        codec::encode_within("findings", findings, usize::MAX),
                    ),
                };
                skippable_payload(
                    number,
                    data.expect("numbers and texts can be encoded").into(),
                )
            }
        }
    }
}

impl FirstStatePart {
    /// The payload that stores this part. An older member skips the entry, and keeps the initial
    /// state that it has computed itself.
    pub(crate) fn payload(&self) -> Payload {
        skippable_payload(FIRST_STATE, self.encode())
    }
}

fn skippable_payload(number: u64, data: Bytes) -> Payload {
    Payload::restoration(&Restoration::Chunk {
        begin: LogIndex::ZERO,
        offset: number,
        data,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Conclusion, Healed, Proposal, Suspect};
    use crate::id::{ChainLink, Incarnation, NodeId, Term};
    use crate::time::ClusterTime;

    fn entry(payload: Payload) -> Entry {
        Entry::new(
            ChainLink::default(),
            Term::new(1),
            ClusterTime::ZERO,
            Proposal::new(payload),
        )
    }

    #[test]
    fn only_a_chunk_with_a_real_beginning_belongs_to_a_restore() {
        let chunk = Restoration::Chunk {
            begin: LogIndex::FIRST,
            offset: DIGEST,
            data: Bytes::new(),
        };

        for (payload, kind) in [
            (Payload::restoration(&chunk), EntryKind::Restore(&chunk)),
            (
                VerificationEntry::Digest { build: None }.payload(),
                EntryKind::Verification(VerificationEntry::Digest { build: None }),
            ),
            (
                skippable_payload(FINDINGS, Bytes::new()),
                EntryKind::Unknown,
            ),
            (
                skippable_payload(u64::MAX, Bytes::new()),
                EntryKind::Unknown,
            ),
        ] {
            assert_eq!(EntryKind::of(&entry(payload)), kind);
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let chunk = |kind: u64| [&[1][..], &[0; 8], &kind.to_le_bytes()].concat();
        assert_eq!(
            VerificationEntry::Digest { build: None }.payload().bytes(),
            chunk(1)
        );

        let of_build = VerificationEntry::Digest {
            build: Some(BuildId::of(b"")),
        };
        assert_eq!(
            of_build.payload().bytes(),
            [chunk(3), 0x2d06_8005_38d3_94c2_u64.to_le_bytes().to_vec()].concat()
        );

        let findings = VerificationEntry::Findings(Findings {
            at: LogIndex::new(9),
            suspects: vec![Suspect {
                node: NodeId::new(3),
                incarnation: Incarnation::new(7),
                has_diverged: true,
            }],
            conclusion: None,
        });
        let numbers = [9, 1, 3, 7].map(u64::to_le_bytes);
        assert_eq!(
            findings.payload().bytes(),
            [&chunk(2), numbers.as_flattened(), &[1]].concat()
        );
    }

    #[test]
    fn the_format_of_a_conclusion_is_pinned() {
        let healed = Healed {
            index: LogIndex::new(8),
            node: NodeId::new(3),
            copy: "/c".into(),
            copied_at: LogIndex::new(11),
        };
        let findings = VerificationEntry::Findings(Findings {
            at: LogIndex::new(9),
            suspects: Vec::new(),
            conclusion: Some(Conclusion {
                revision: 5,
                is_complete: true,
                reference: vec![NodeId::new(2)],
                to_heal: vec![NodeId::new(3)],
                build: Some(BuildId::of(b"")),
                healed: vec![healed],
                has_faulty_digest: false,
            }),
        });

        let numbers = |numbers: &[u64]| {
            Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()))
        };
        let expected = [
            vec![1],
            numbers(&[0, 4, 9, 0]),
            vec![5, 0, 0, 0, 1],
            numbers(&[1, 2, 1, 3]),
            vec![1],
            numbers(&[0x2d06_8005_38d3_94c2, 1, 8, 3, 2]),
            b"/c".to_vec(),
            numbers(&[11]),
            vec![0],
        ];
        assert_eq!(findings.payload().bytes(), expected.concat());

        let stored = entry(findings.payload());
        assert_eq!(EntryKind::of(&stored), EntryKind::Verification(findings));
    }
}
