//! The format of the reply to a session's request: four magic bytes, one byte for the outcome, and
//! the machine's response. A plain command gets the machine's response alone.

use bytes::{Buf, Bytes};

use crate::node::SessionUsage;

/// The answer to one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The command was applied, now or before.
    Applied(Bytes),
    /// The session was opened, kept alive or closed.
    Done,
    /// Not applied now: the session does not exist any more.
    Expired,
    /// Not applied now: the client has acknowledged this command already, and will not repeat it.
    Settled,
    /// Applied before, but the response was too large to be kept.
    NotKept,
    /// Not applied: the session has too many concurrent commands.
    WindowFull,
    /// Not opened: the group has too many sessions.
    TooManySessions,
    /// Not applied: the name is in use for a different command.
    NameReused,
    /// The size of the tables.
    Usage(SessionUsage),
}

/// The response that is known for an applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Response(Bytes),
    TooLarge,
}

impl Answer {
    /// The answer to keep for `response`: the response itself, or `TooLarge` if it exceeds
    /// `bytes_max`.
    pub(super) fn of(response: &Bytes, bytes_max: u32) -> Self {
        match u32::try_from(response.len()) {
            Ok(length) if length <= bytes_max => Self::Response(response.clone()),
            Ok(_) | Err(_) => Self::TooLarge,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Response(response) => response.len() as u64,
            Self::TooLarge => 0,
        }
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Response(response) => Self::Applied(response),
            Answer::TooLarge => Self::NotKept,
        }
    }
}

/// Without these bytes, the response of a machine without [`super::Sessions`] might be taken for a
/// reply.
const MAGIC: &[u8; 4] = &[0xfb, 0xa2, 0x76, 0xed];
/// The bytes before the response in [`Reply::Applied`].
const APPLIED: &[u8; 5] = &[MAGIC[0], MAGIC[1], MAGIC[2], MAGIC[3], 0];

impl Reply {
    /// The bytes that a proposer gets.
    pub fn encode(&self) -> Bytes {
        let numbers;
        let (code, response) = match self {
            Self::Applied(response) if response.is_empty() => return Bytes::from_static(APPLIED),
            Self::Applied(response) => (0, response.as_ref()),
            Self::Done => (1, [].as_slice()),
            Self::Expired => (2, [].as_slice()),
            Self::Settled => (3, [].as_slice()),
            Self::NotKept => (4, [].as_slice()),
            Self::WindowFull => (5, [].as_slice()),
            Self::TooManySessions => (6, [].as_slice()),
            Self::NameReused => (7, [].as_slice()),
            Self::Usage(usage) => {
                numbers =
                    [usage.sessions, usage.named_requests, usage.named_bytes].map(u64::to_le_bytes);
                (8, numbers.as_flattened())
            }
        };
        [&MAGIC[..], &[code], response].concat().into()
    }

    /// `None` if the bytes are the response of a machine without [`super::Sessions`].
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        Self::decode_owned(bytes.clone())
    }

    /// As [`Reply::decode`], without the allocation that sharing the bytes takes.
    pub(super) fn decode_owned(mut bytes: Bytes) -> Option<Self> {
        Some(match bytes.strip_prefix(MAGIC)? {
            [0, ..] => {
                bytes.advance(APPLIED.len());
                Self::Applied(bytes)
            }
            [1] => Self::Done,
            [2] => Self::Expired,
            [3] => Self::Settled,
            [4] => Self::NotKept,
            [5] => Self::WindowFull,
            [6] => Self::TooManySessions,
            [7] => Self::NameReused,
            [8, numbers @ ..] if numbers.len() == 24 => {
                let mut fields = numbers;
                Self::Usage(SessionUsage {
                    sessions: fields.try_get_u64_le().ok()?,
                    named_requests: fields.try_get_u64_le().ok()?,
                    named_bytes: fields.try_get_u64_le().ok()?,
                })
            }
            _ => return None,
        })
    }
}
