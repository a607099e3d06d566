//! The log entry, and its encoded form, the *record*. The leader encodes and checksums an entry
//! once. The same bytes are then sent and stored everywhere, and verified whenever they are read or
//! received.
//!
//! A record is a header of [`HEADER_BYTES`] and the payload. All numbers are little-endian:
//!
//! ```text
//!  0   1   2       4        8       16       24       32          40        44        48        52
//!  | v | k | needs | length | index |  term  |  time  | committed | previous| payload | check   | payload ...
//! ```
//!
//! | field | bytes | meaning |
//! |---|---|---|
//! | v | 1 | format version, [`RECORD_VERSION`] |
//! | k | 1 | kind: 0 blank (with a payload: a restore's jump), 1 command, 2 membership, 3 restore |
//! | needs | 2 | the command version that a state machine must know from this entry on |
//! | length | 4 | payload bytes |
//! | index, term | 8 + 8 | the [`LogId`] |
//! | time | 8 | [`ClusterTime`] in microseconds |
//! | committed | 8 | what the leader knew to be committed when it created the entry |
//! | previous | 4 | `check` of the entry before this one, zero for the first |
//! | payload | 4 | crc32c of the payload |
//! | check | 4 | crc32c of the 48 bytes before it |
//!
//! `check` covers the payload's checksum and the predecessor's check, so the checks form a chain:
//! two logs whose entries carry the same check at an index are the same up to there.
//!
//! `needs` never decreases along the log: it is the greatest version of the commands so far
//! ([`crate::state_machine::CommandVersions`]). So a program that is too old notices that at the
//! first such entry, whatever the entry holds.
//!
//! `committed` tells a restarted node what was committed, without an additional record or fsync.

mod batches;
pub(crate) mod build_id;
mod entries;
mod error;
mod findings;
pub(crate) mod first_state;
pub(crate) mod kind;
pub(crate) mod layout;
mod outline;
mod proposal;

pub(crate) use batches::Batches;
pub use entries::Entries;
pub use error::RecordError;
pub use findings::Healed;
pub(crate) use findings::{Conclusion, Findings, Suspect};
pub use layout::{HEADER_BYTES, RECORD_VERSION};
pub use outline::LogOutline;
pub(crate) use outline::OutlinedEntry;
pub use proposal::Proposal;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::{Buf, Bytes};

use self::layout::{
    CHECK_AT, COMMAND_VERSION_AT, COMMITTED_AT, INDEX_AT, LENGTH_AT, PAYLOAD_CHECK_AT, PREVIOUS_AT,
    TERM_AT, TIME_AT,
};
use crate::codec::{self, CodecError};
use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::membership::Membership;
use crate::restoration::Restoration;
use crate::time::ClusterTime;

const KIND_BLANK: u8 = 0;
const KIND_COMMAND: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;
const KIND_RESTORATION: u8 = 3;
/// A jump, which ends a restore by skipping log indexes, is stored as a blank entry with a payload.
const KIND_JUMP: u8 = KIND_BLANK;

/// One entry of the log. Cloning shares the payload.
#[derive(Clone, PartialEq, Eq)]
pub struct Entry {
    id: LogId,
    command_version: u16,
    time: ClusterTime,
    committed: LogIndex,
    previous: u32,
    payload_check: u32,
    check: u32,
    version: u8,
    payload: Payload,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Payload {
    /// The no-op entry that a new leader appends first, to commit the entries of earlier terms
    /// (thesis §6.4).
    Blank,
    /// A command for the state machine, opaque to Raft.
    Command(Bytes),
    /// A membership, in force from the moment the entry is appended (thesis §4.1).
    Membership {
        /// The decoded membership.
        membership: Arc<Membership>,
        /// Its bytes, as the leader encoded them.
        encoded: Bytes,
    },
    /// A step of a restore, which replaces the group's state by a backup.
    Restoration {
        /// The decoded part. A chunk's data share the memory of `encoded`.
        part: Arc<Restoration>,
        /// Its bytes, as the leader encoded them.
        encoded: Bytes,
    },
}

impl Payload {
    /// A membership with its encoding.
    ///
    /// # Errors
    /// [`CodecError::Unencodable`] if it takes more than 1,023 KiB.
    pub fn membership(membership: Membership) -> Result<Self, CodecError> {
        // Snapshot headers and offers contain the membership, and must be encodable too.
        const BYTES_MAX: usize = codec::CONTROL_BYTES_MAX - 1_024;
        let encoded = codec::encode_within("membership", &membership, BYTES_MAX)?.into();
        Ok(Self::Membership {
            membership: Arc::new(membership),
            encoded,
        })
    }

    /// A part of a restore with its encoding.
    #[doc(hidden)]
    pub fn restoration(part: &Restoration) -> Self {
        let encoded = part.encode();
        // Decoding the encoded form makes both share its memory.
        let shared = Restoration::decode(&encoded);
        let part = shared.unwrap_or_else(|| part.clone());
        Self::Restoration {
            part: Arc::new(part),
            encoded,
        }
    }

    /// The encoded payload, as it is sent and stored.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Blank => &[],
            Self::Command(bytes) => bytes,
            Self::Membership { encoded, .. } | Self::Restoration { encoded, .. } => encoded,
        }
    }

    /// The same bytes, shared.
    #[doc(hidden)]
    pub fn shared_bytes(&self) -> Bytes {
        match self {
            Self::Blank => Bytes::new(),
            Self::Command(bytes) => bytes.clone(),
            Self::Membership { encoded, .. } | Self::Restoration { encoded, .. } => encoded.clone(),
        }
    }

    /// The part of a restore, if it is one.
    #[doc(hidden)]
    pub fn as_restoration(&self) -> Option<&Restoration> {
        match self {
            Self::Restoration { part, .. } => Some(part),
            Self::Blank | Self::Command(_) | Self::Membership { .. } => None,
        }
    }

    fn kind(&self) -> u8 {
        match self {
            Self::Blank => KIND_BLANK,
            Self::Command(_) => KIND_COMMAND,
            Self::Membership { .. } => KIND_MEMBERSHIP,
            Self::Restoration { part, .. } => kind_of(part),
        }
    }
}

fn kind_of(part: &Restoration) -> u8 {
    match part {
        Restoration::Jump { .. } => KIND_JUMP,
        _ => KIND_RESTORATION,
    }
}

/// Hashes only the ID and the checksum, which covers everything else.
impl Hash for Entry {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.link().hash(state);
    }
}

impl Entry {
    /// Creates the entry that follows `previous`, with a commit index of zero.
    pub fn new(previous: ChainLink, term: Term, time: ClusterTime, proposal: Proposal) -> Self {
        Self::after_commit(previous, term, time, LogIndex::ZERO, proposal)
    }

    /// Creates the entry that follows `previous`. `committed` is the leader's commit index.
    #[doc(hidden)]
    pub fn after_commit(
        previous: ChainLink,
        term: Term,
        time: ClusterTime,
        committed: LogIndex,
        proposal: Proposal,
    ) -> Self {
        let Proposal {
            payload,
            payload_check,
            command_version,
        } = proposal;
        let id = LogId::new(term, previous.id.index.next());
        let previous = previous.checksum;

        let mut entry = Self {
            id,
            command_version,
            time,
            committed,
            previous,
            payload_check,
            check: 0,
            version: RECORD_VERSION,
            payload,
        };

        entry.check = crc32c::crc32c(entry.header().split_at(CHECK_AT).0);
        entry
    }

    /// Term and index.
    pub fn id(&self) -> LogId {
        self.id
    }

    /// The index.
    pub fn index(&self) -> LogIndex {
        self.id.index
    }

    /// The term of the leader that created the entry.
    pub fn term(&self) -> Term {
        self.id.term
    }

    /// The command version that a state machine must know to apply this entry and those after it.
    pub fn command_version(&self) -> u16 {
        self.command_version
    }

    /// The group's time at which the leader created the entry.
    pub fn time(&self) -> ClusterTime {
        self.time
    }

    /// The leader's commit index when it created the entry. Every log that contains the entry also
    /// contains that prefix, so the prefix is committed even if the entry itself never is.
    pub fn committed(&self) -> LogIndex {
        self.committed
    }

    /// The content of the entry.
    pub fn payload(&self) -> &Payload {
        &self.payload
    }

    /// The entry's ID and checksum. The next entry stores that checksum, which forms the chain.
    pub fn link(&self) -> ChainLink {
        ChainLink {
            id: self.id,
            checksum: match self.is_of_first_format() {
                true => self.first_chain_check(),
                false => self.check,
            },
        }
    }

    /// The position after which the log continues, if this entry ends a restore with a
    /// jump over unused indexes. `None` for any other entry.
    ///
    /// The position has this entry's term and checksum. Its index is after the backup's, and at
    /// least 2³² after this entry's.
    #[doc(hidden)]
    pub fn landing(&self) -> Option<ChainLink> {
        Some(ChainLink {
            id: self.payload.as_restoration()?.landing(self.id)?,
            checksum: self.check,
        })
    }

    /// The chain checksum of an entry of format 1. It is recomputed each time, because a field for
    /// it would make every entry larger.
    #[cold]
    #[inline(never)]
    fn first_chain_check(&self) -> u32 {
        Self::first_format_chain_check(&self.header())
            .expect("the header was verified when it was read")
    }

    /// The checksum of the predecessor's record.
    pub fn previous_checksum(&self) -> u32 {
        self.previous
    }

    /// Whether the entry can directly follow `previous`: it has the next index, no lower term, and
    /// names the checksum of `previous`. The log checks the time.
    pub fn follows(&self, previous: ChainLink) -> bool {
        self.id.index == previous.id.index.next()
            && self.id.term >= previous.id.term
            && self.previous == previous.checksum
    }

    /// The same entry with a copy of its command, so that it does not keep a larger shared buffer
    /// alive.
    pub(crate) fn with_own_memory(&self) -> Self {
        let payload = match &self.payload {
            Payload::Command(command) => Payload::Command(Bytes::copy_from_slice(command)),
            other => other.clone(),
        };
        Self { payload, ..*self }
    }

    /// Whether the entry was created in format 1.
    pub(crate) fn is_of_first_format(&self) -> bool {
        self.version != RECORD_VERSION
    }

    /// Bytes of the record: header and payload.
    pub fn record_bytes(&self) -> usize {
        HEADER_BYTES + self.payload.bytes().len()
    }

    /// The encoded header, as it is sent and stored.
    #[inline] // A call would copy the header, and match on the payload once more.
    pub fn header(&self) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        // The length fits: configuration bounds an entry far below 4 GiB, and `Proposal` payloads
        // over that bound are rejected before they get here.
        let length = u32::try_from(self.payload.bytes().len()).unwrap_or(u32::MAX);
        let fields: [(usize, &[u8]); 10] = [
            (0, &[self.version, self.payload.kind()]),
            (COMMAND_VERSION_AT, &self.command_version.to_le_bytes()),
            (LENGTH_AT, &length.to_le_bytes()),
            (INDEX_AT, &self.id.index.get().to_le_bytes()),
            (TERM_AT, &self.id.term.get().to_le_bytes()),
            (TIME_AT, &self.time.as_micros().to_le_bytes()),
            (COMMITTED_AT, &self.committed.get().to_le_bytes()),
            (PREVIOUS_AT, &self.previous.to_le_bytes()),
            (PAYLOAD_CHECK_AT, &self.payload_check.to_le_bytes()),
            (CHECK_AT, &self.check.to_le_bytes()),
        ];

        for (at, bytes) in fields {
            #[expect(
                clippy::indexing_slicing,
                reason = "the offsets are constants in range"
            )]
            header[at..at + bytes.len()].copy_from_slice(bytes);
        }
        header
    }

    /// Appends the whole record to `out`.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.header());
        out.extend_from_slice(self.payload.bytes());
    }

    /// Reads one record that fills `record`, and verifies both checksums. The payload shares
    /// `record`'s memory.
    ///
    /// # Errors
    /// [`RecordError`], for any bytes that are not an intact record of a known format.
    pub fn decode(record: &Bytes) -> Result<Self, RecordError> {
        Self::decode_with(record, |payload| record.slice_ref(payload))
    }

    /// As [`Entry::decode`]. `keep` shares or copies the payload.
    pub(crate) fn decode_with(
        record: &[u8],
        keep: impl FnOnce(&[u8]) -> Bytes,
    ) -> Result<Self, RecordError> {
        if record.first() == Some(&Self::FIRST_FORMAT) {
            let (header, payload) = Self::widen_first_format(record)?;
            return Self::from_parts(&header, keep(payload));
        }
        let (header, payload) = record.split_first_chunk().ok_or(RecordError::Short {
            have: record.len(),
            need: HEADER_BYTES,
        })?;
        Self::from_parts(header, keep(payload))
    }

    /// Takes the record at the front of `records`, and verifies both checksums. The payload shares
    /// the memory of `records`.
    ///
    /// # Errors
    /// As [`Entry::decode`]; how much of `records` is left is then unspecified.
    pub fn take(records: &mut Bytes) -> Result<Self, RecordError> {
        let have = records.len();
        let short = |need| RecordError::Short { have, need };
        let header = records
            .first_chunk::<HEADER_BYTES>()
            .ok_or(short(HEADER_BYTES))?;
        let fields = Fields::verified(header)?;
        if have - HEADER_BYTES < fields.length {
            return Err(short(HEADER_BYTES + fields.length));
        }
        records.advance(HEADER_BYTES);
        let payload = records.split_to(fields.length);
        Self::from_fields(&fields, payload)
    }

    /// Puts a record together from its header and its payload, and verifies both checksums.
    ///
    /// # Errors
    /// As [`Entry::decode`].
    pub fn from_parts(header: &[u8; HEADER_BYTES], payload: Bytes) -> Result<Self, RecordError> {
        let fields = Fields::verified(header)?;
        if payload.len() != fields.length {
            return Err(RecordError::Short {
                have: HEADER_BYTES + payload.len(),
                need: HEADER_BYTES + fields.length,
            });
        }
        Self::from_fields(&fields, payload)
    }

    /// `payload` must have the length that the fields give.
    fn from_fields(fields: &Fields, payload: Bytes) -> Result<Self, RecordError> {
        let found = crc32c::crc32c(&payload);
        if found != fields.payload_check {
            return Err(RecordError::Payload {
                id: fields.id,
                found,
                expected: fields.payload_check,
            });
        }
        Ok(Self {
            id: fields.id,
            command_version: fields.command_version,
            time: fields.time,
            committed: fields.committed,
            previous: fields.previous,
            payload_check: fields.payload_check,
            check: fields.check,
            version: fields.version,
            payload: fields.payload(payload)?,
        })
    }

    /// The payload length that an intact header announces. Every format has it in the same place,
    /// so a store finds the end of a record that this build cannot decode.
    ///
    /// # Errors
    /// [`RecordError::Header`] if the header is corrupt.
    pub fn payload_length(header: &[u8; HEADER_BYTES]) -> Result<usize, RecordError> {
        match Fields::verified(header) {
            Ok(_) | Err(RecordError::Unknown { .. }) => {
                Ok(u32::from_le_bytes(array_at(header, LENGTH_AT)) as usize)
            }
            Err(error) => Err(error),
        }
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.payload {
            Payload::Blank => write!(f, "{} blank", self.id),
            Payload::Command(bytes) => write!(f, "{} command of {} bytes", self.id, bytes.len()),
            Payload::Membership { membership, .. } => write!(f, "{} {membership}", self.id),
            Payload::Restoration { part, .. } => write!(f, "{} {part:?}", self.id),
        }
    }
}

/// The decoded fields of a header whose checksum is valid.
#[derive(Clone, Debug)]
struct Fields {
    version: u8,
    kind: u8,
    length: usize,
    id: LogId,
    command_version: u16,
    time: ClusterTime,
    committed: LogIndex,
    previous: u32,
    payload_check: u32,
    check: u32,
}

impl Fields {
    #[inline(always)] // A call would copy all fields of every received entry.
    fn verified(header: &[u8; HEADER_BYTES]) -> Result<Self, RecordError> {
        let u32_at = |at: usize| u32::from_le_bytes(array_at(header, at));
        let u64_at = |at: usize| u64::from_le_bytes(array_at(header, at));

        let (checked, _) = header.split_at(CHECK_AT);
        let (found, expected) = (crc32c::crc32c(checked), u32_at(CHECK_AT));
        if found != expected {
            return Err(RecordError::Header { found, expected });
        }

        let [version, kind] = array_at(header, 0);
        let id = LogId::new(Term::new(u64_at(TERM_AT)), LogIndex::new(u64_at(INDEX_AT)));
        let is_known =
            version == RECORD_VERSION || Entry::first_format_chain_check(header).is_some();
        if !is_known || kind > KIND_RESTORATION {
            return Err(RecordError::Unknown { id, version, kind });
        }

        Ok(Self {
            version,
            kind,
            length: u32_at(LENGTH_AT) as usize,
            id,
            command_version: u16::from_le_bytes(array_at(header, COMMAND_VERSION_AT)),
            time: ClusterTime::from_micros(u64_at(TIME_AT)),
            committed: LogIndex::new(u64_at(COMMITTED_AT)),
            previous: u32_at(PREVIOUS_AT),
            payload_check: u32_at(PAYLOAD_CHECK_AT),
            check: expected,
        })
    }

    fn payload(&self, payload: Bytes) -> Result<Payload, RecordError> {
        match self.kind {
            KIND_BLANK if payload.is_empty() => Ok(Payload::Blank),
            KIND_COMMAND => Ok(Payload::Command(payload)),
            KIND_MEMBERSHIP => {
                let id = self.id;
                let membership = match self.version {
                    RECORD_VERSION => Membership::decode(&payload),
                    _ => Membership::decode_first_format(&payload, id),
                };
                let membership =
                    membership.map_err(|source| RecordError::Membership { id, source })?;
                Ok(Payload::Membership {
                    membership: Arc::new(membership),
                    encoded: payload,
                })
            }
            KIND_RESTORATION => {
                let part = Restoration::decode(&payload).filter(|part| kind_of(part) == self.kind);
                let part = part.ok_or(RecordError::Restoration { id: self.id })?;
                Ok(Payload::Restoration {
                    part: Arc::new(part),
                    encoded: payload,
                })
            }
            kind => match Restoration::decode(&payload).filter(|part| kind_of(part) == kind) {
                Some(jump) => Ok(Payload::restoration(&jump)),
                None => Err(RecordError::Unknown {
                    id: self.id,
                    version: self.version,
                    kind,
                }),
            },
        }
    }
}

#[expect(
    clippy::indexing_slicing,
    reason = "called with constant offsets inside the header"
)]
fn array_at<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&header[at..at + N]);
    bytes
}

const _: () = assert!(
    HEADER_BYTES == 52,
    "the header's size is part of the format"
);
