//! Makes the date, random numbers and the like deterministic. The proposing node adds such values
//! to a command as a *stamp*, and every replica uses those. A *preparation* is an entry without a
//! command that the machine needs first, such as a schema migration.
//!
//! A stamp wraps the whole payload. So sessions, subscriptions and the checks of command types see
//! the command without it, and retries of a command may have different stamps. The header has the
//! same layout as those in `sessions/request.rs`, with two further kinds:
//!
//! ```text
//! stamped:      | magic (8) | 2 | 7 | length of the stamp (4, little endian) | stamp | payload |
//! preparation:  | magic (8) | 2 | 8 | the machine's own bytes |
//! ```
//!
//! A stamp and a preparation begin with their format, 1 or 2. Format 2 continues with a description
//! of the proposer's program:
//!
//! ```text
//! | 2 | length of the description (2, little endian) | description | further bytes |
//! ```

use std::any::Any;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::id::LogId;
use crate::machine_error::StateMachineError;
use crate::time::Timestamp;

/// A stamp adds its format times this number to its command's version. So a leader accepts it only
/// if every member knows the format.
pub const STAMP_VERSION: u16 = 30_000;

/// The start of each payload that the library has wrapped.
pub(crate) const MAGIC: &[u8; 8] = &[0xf9, 0xca, 0xdd, 0x19, 0x41, 0x3a, 0x15, 0x3d];
const STAMPED: [u8; 2] = [2, 7];
const PREPARATION: [u8; 2] = [2, 8];

/// Provides a machine's stamps and preparations. The node calls it before it proposes a command. No
/// method may block.
pub trait Stamper: Any + Send + Sync {
    /// The stamp for one proposal, in format 1.
    ///
    /// # Errors
    /// [`StateMachineError`] fails only this proposal.
    fn stamp(&self) -> Result<Vec<u8>, StateMachineError>;

    /// Whether [`Stamper::next_preparation`] is known to return nothing.
    fn is_prepared(&self) -> bool;

    /// An entry of format 1 that the machine needs before the next command, such as a migration.
    /// The node asks again when it has applied that entry.
    fn next_preparation(&self) -> NextPreparation<'_>;

    /// Whether commands may be proposed without stamps and preparations while some member is too
    /// old for them.
    fn is_optional(&self) -> bool;

    /// The format that the node tries first. It uses an earlier one while a member does not know
    /// this one.
    fn latest_format(&self) -> u16 {
        1
    }

    /// As [`Stamper::stamp`], in any format up to the latest.
    ///
    /// # Errors
    /// As [`Stamper::stamp`].
    fn stamp_in(&self, _format: u16) -> Result<Vec<u8>, StateMachineError> {
        self.stamp()
    }

    /// As [`Stamper::next_preparation`], in any format up to the latest. An entry may have
    /// `bytes_max` with its envelope.
    fn next_preparation_in(&self, _format: u16, _bytes_max: usize) -> NextPreparation<'_> {
        self.next_preparation()
    }

    /// The reason to reject `payload` before it is proposed, if it needs a preparation that has
    /// failed. If it were in the log, its session would keep the error as its response, also for
    /// retries.
    fn objection(&self, _payload: &[u8]) -> Option<String> {
        None
    }
}

/// The result of [`Stamper::next_preparation`].
pub type NextPreparation<'a> =
    Pin<Box<dyn Future<Output = Result<Option<Vec<u8>>, StateMachineError>> + Send + 'a>>;

/// The stamps of a batch. A batch never mixes these forms.
#[derive(Debug, Default)]
#[non_exhaustive]
pub enum Stamps {
    /// No entry has a stamp.
    #[default]
    Absent,
    /// Each entry has one. They have the same format, and describe the same program.
    OfEntries(BTreeMap<LogId, Bytes>),
    /// The batch is this preparation, and has no command.
    Preparation(Bytes),
}

/// A stamper, and the state that the proposals of one replica share.
pub(crate) struct Stamping {
    pub(crate) stamper: Arc<dyn Stamper>,
    /// Held while preparations are proposed, so that concurrent commands do not repeat them.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// When a stamped command was first rejected because a member had not reported its command
    /// version.
    pub(crate) silent_since: OnceLock<Timestamp>,
}

/// The outermost layer of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Envelope<'a> {
    /// A payload without a stamp.
    Bare(&'a [u8]),
    /// A payload with a stamp.
    Stamped {
        /// The result of [`Stamper::stamp`].
        stamp: &'a [u8],
        /// The bytes that the caller has proposed.
        payload: &'a [u8],
    },
    /// A result of [`Stamper::next_preparation`].
    Preparation(&'a [u8]),
}

impl Stamping {
    pub(crate) fn new(stamper: Arc<dyn Stamper>) -> Self {
        Self {
            stamper,
            turn: tokio::sync::Mutex::default(),
            silent_since: OnceLock::new(),
        }
    }
}

impl<'a> Envelope<'a> {
    /// The bytes in the log.
    pub fn encode(self) -> Bytes {
        match self {
            Self::Bare(payload) => Bytes::copy_from_slice(payload),
            Self::Stamped { stamp, payload } => {
                // The length saturates only for an entry so large that the node rejects it anyway.
                let length = u32::try_from(stamp.len()).unwrap_or(u32::MAX).to_le_bytes();
                [MAGIC.as_slice(), &STAMPED, &length, stamp, payload]
                    .concat()
                    .into()
            }
            Self::Preparation(bytes) => [MAGIC.as_slice(), &PREPARATION, bytes].concat().into(),
        }
    }

    /// The description of the proposer's program, and the bytes after it. `None` unless `own` has
    /// format 2.
    pub fn split_program(own: &[u8]) -> Option<(&[u8], &[u8])> {
        let (length, rest) = own.strip_prefix(&[2])?.split_first_chunk()?;
        rest.split_at_checked(usize::from(u16::from_le_bytes(*length)))
    }

    /// The description of the proposer's program, if the format has one.
    pub(crate) fn program(self) -> Option<&'a [u8]> {
        let own = match self {
            Self::Bare(_) => return None,
            Self::Stamped { stamp, .. } => stamp,
            Self::Preparation(bytes) => bytes,
        };
        Self::split_program(own).map(|(program, _)| program)
    }

    /// The amount by which this layer raises the version of its command.
    pub(crate) fn added_version(self) -> u16 {
        match self {
            Self::Bare(_) => 0,
            _ if self.program().is_some() => 2 * STAMP_VERSION,
            _ => STAMP_VERSION,
        }
    }

    /// Decodes the outermost layer. A truncated envelope counts as bare, and the session layer then
    /// rejects it for its unknown kind.
    #[inline]
    pub(crate) fn decode(bytes: &'a [u8]) -> Self {
        Self::unwrap_layer(bytes).unwrap_or(Self::Bare(bytes))
    }

    #[inline]
    fn unwrap_layer(bytes: &'a [u8]) -> Option<Self> {
        let (kind, fields) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        match *kind {
            STAMPED => {
                let (length, rest) = fields.split_first_chunk()?;
                let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
                let (stamp, payload) = rest.split_at_checked(length)?;
                Some(Self::Stamped { stamp, payload })
            }
            PREPARATION => Some(Self::Preparation(fields)),
            _ => None,
        }
    }
}
