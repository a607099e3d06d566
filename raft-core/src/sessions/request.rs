//! The commands of sessions, as they are stored in the log. Tests pin the format.
//!
//! ```text
//!  0       8         9      10
//!  | magic | version | kind | fields, little endian      | the machine's command ...
//! ```
//!
//! | kind | fields |
//! |---|---|
//! | 1 open | lifetime in microseconds (8), sessions (4), window (4), response bytes (4) |
//! | 2 execute | session (8), sequence (8), acknowledged below (8) |
//! | 3 keep alive | session (8) |
//! | 4 close | session (8) |
//! | 5 plain | none |
//! | 6 once | token (16), until in microseconds (8), sessions (4), response bytes (4) |
//! | 7, 8 | an [`Envelope`] |
//!
//! Any other bytes are a command for the machine, including those in the log from before the
//! machine was in [`super::Sessions`]. The magic is eight random bytes, and the first of them
//! occurs in no text, so no program writes them by accident. A command that begins with them all
//! the same gets a header of kind 5.
//!
//! Two special values select a different reply without a new kind of request: the session ID
//! [`USAGE`], and a limit that asks to [compare commands](Once::compares_commands). They change the
//! state as any other value does, so replicas that do not know them stay consistent. The same holds
//! for the lookups of `origin.rs`.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};

use super::SessionId;
use super::limits::{LIMIT_STEP, SessionLimits};
use crate::id::LogIndex;
use crate::state_machine::stamp::{Envelope, MAGIC};
use crate::time::ClusterTime;

/// The number of a command in its session, counted from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sequence(pub u64);

/// One command of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Opens a session.
    Open(SessionLimits),
    /// Executes a command once, in an open session.
    Execute {
        /// Its name.
        call: Call,
        /// The machine's command.
        command: Bytes,
    },
    /// Executes a named request once.
    Once {
        /// Its name and its limits.
        once: Once,
        /// The machine's command.
        command: Bytes,
    },
    /// Keeps a session from expiring.
    KeepAlive(SessionId),
    /// Ends a session.
    Close(SessionId),
    /// A command without a session.
    Plain(Bytes),
}

/// The name of a command: its session and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// The session.
    pub session: SessionId,
    /// The number of the command.
    pub sequence: Sequence,
    /// The client will never repeat a command below this number.
    pub acknowledged_below: Sequence,
}

/// A named request: one command that needs no session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Once {
    /// A random number that the client has chosen. Repetitions have the same one.
    pub token: u128,
    /// From this time on the command is not applied any more, and may be forgotten.
    pub until: ClusterTime,
    /// How many sessions and named requests the group may have together.
    pub sessions_max: u32,
    /// How many bytes of the response are kept.
    pub response_bytes_max: u32,
}

/// A session request in a format that only a newer release knows. It stops the node, because no
/// replica may skip a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a session command of format {version} and kind {kind} is unknown to this build")]
pub struct UnknownRequest {
    pub(crate) version: u8,
    pub(crate) kind: u8,
}

/// Makes a command without a session, for a machine in [`super::Sessions`]. It is applied as often
/// as it is in the log, and its proposer gets the machine's own response.
///
/// Nearly every command is returned unchanged, and could be proposed without this function. Only
/// one that begins like a session's gets a header. So a program needs this function only if an
/// untrusted client chooses the first bytes of its commands.
pub fn plain(command: impl Into<Bytes>) -> Bytes {
    Request::Plain(command.into()).encode()
}

/// The machine's own command in a payload that is proposed or in the log. `None` if the payload
/// only opens, renews or closes a session.
///
/// For programs that print a log, and for programs that propose payloads that others have encoded.
/// The latter must not propose a payload that is rejected here.
///
/// # Errors
/// [`UnknownRequest`].
pub fn machine_command(payload: &Bytes) -> Result<Option<Bytes>, UnknownRequest> {
    Ok(match Request::decode(payload)? {
        Request::Execute { command, .. }
        | Request::Once { command, .. }
        | Request::Plain(command) => Some(command),
        Request::Open(_) | Request::KeepAlive(_) | Request::Close(_) => None,
    })
}

/// Whether the payload belongs to a session, and is not the machine's own command.
pub(crate) fn is_of_a_session(payload: &[u8]) -> bool {
    payload.starts_with(MAGIC)
}

const FIRST_MAGIC: u8 = 0x5e;
const VERSION: u8 = 2;
const OPEN: u8 = 1;
const EXECUTE: u8 = 2;
const KEEP_ALIVE: u8 = 3;
const CLOSE: u8 = 4;
const PLAIN: u8 = 5;
const ONCE: u8 = 6;
/// The magic, the version, the kind, and the longest fields.
const HEADER_BYTES_MAX: usize = MAGIC.len() + 2 + 32;

/// The session ID of a usage query: a keepalive for it changes nothing, and is answered with the
/// size of the tables. No log reaches this index, so no real session has it.
pub(super) const USAGE: SessionId = SessionId::new(LogIndex::new(0xfe75_7361_6765_3f9d));
/// The value of the low byte of `sessions_max` that asks to [compare
/// commands](Once::compares_commands). No round number has this low byte, so an ordinary limit does
/// not ask by accident.
const COMPARES: u32 = 0xa7;

impl Request {
    /// The bytes that are stored in the log.
    pub fn encode(&self) -> Bytes {
        if let Self::Plain(command) = self
            && !is_of_a_session(command)
        {
            return command.clone();
        }

        let command = match self {
            Self::Execute { command, .. } | Self::Once { command, .. } | Self::Plain(command) => {
                &command[..]
            }
            Self::Open(_) | Self::KeepAlive(_) | Self::Close(_) => &[],
        };
        self.encode_with(command)
    }

    /// As [`Request::encode`], with `command` in place of the request's own. That avoids cloning
    /// the command's `Bytes`, which may allocate.
    pub(super) fn encode_with(&self, command: &[u8]) -> Bytes {
        let mut header = [0; HEADER_BYTES_MAX];
        let mut rest = &mut header[..];
        rest.put_slice(MAGIC);
        rest.put_slice(&[VERSION, self.kind()]);

        match self {
            Self::Open(limits) => limits.encode_into(&mut rest),
            Self::Execute { call, .. } => {
                rest.put_u64_le(call.session.index().get());
                rest.put_u64_le(call.sequence.0);
                rest.put_u64_le(call.acknowledged_below.0);
            }
            Self::Once { once, .. } => {
                rest.put_u128_le(once.token);
                rest.put_u64_le(once.until.as_micros());
                rest.put_u32_le(once.sessions_max);
                rest.put_u32_le(once.response_bytes_max);
            }
            Self::KeepAlive(session) | Self::Close(session) => {
                rest.put_u64_le(session.index().get());
            }
            Self::Plain(_) => {}
        }

        // With spare capacity, `Bytes` would take a second allocation.
        let length = HEADER_BYTES_MAX - rest.len();
        [header.split_at(length).0, command].concat().into()
    }

    /// Decodes any bytes. The command shares their memory. Bytes that no client of this version
    /// encodes, such as a header that is truncated, are a plain command, because no command may be
    /// skipped.
    ///
    /// # Errors
    /// [`UnknownRequest`] if a later version has written it.
    pub fn decode(bytes: &Bytes) -> Result<Self, UnknownRequest> {
        match Envelope::decode(bytes) {
            Envelope::Bare(_) => Self::decode_bare(bytes),
            Envelope::Stamped { payload, .. } => Self::decode_bare(&bytes.slice_ref(payload)),
            // A preparation has no command. Treat it as a no-op: a keepalive for session zero,
            // which never exists.
            Envelope::Preparation(_) => Ok(Self::KeepAlive(SessionId::new(LogIndex::ZERO))),
        }
    }

    fn decode_bare(bytes: &Bytes) -> Result<Self, UnknownRequest> {
        let plain = || Self::Plain(bytes.clone());
        let Some([version, kind, fields @ ..]) = bytes.strip_prefix(MAGIC) else {
            return Ok(plain());
        };
        if *version != VERSION || !(OPEN..=ONCE).contains(kind) {
            return Err(UnknownRequest {
                version: *version,
                kind: *kind,
            });
        }
        Ok(Self::decode_fields(*kind, fields, bytes).unwrap_or_else(plain))
    }

    /// Decodes a command from an entry of format 1. The session prefix of that format is too short
    /// to be distinguished from a machine's own command, so it is recognised only in such entries.
    /// The fields are the same as in the current format.
    pub(super) fn decode_first_format(bytes: Bytes) -> Self {
        let [FIRST_MAGIC, 1, kind @ OPEN..=PLAIN, 0, fields @ ..] = bytes.as_ref() else {
            return Self::Plain(bytes);
        };
        // A malformed request had no effect in format 1. So turn it into a no-op: a keepalive for
        // session zero, which never exists.
        let nothing = Self::KeepAlive(SessionId::new(LogIndex::ZERO));
        Self::decode_fields(*kind, fields, &bytes).unwrap_or(nothing)
    }

    /// Decodes the fields of a request. `None` if they are malformed. `fields` must be a suffix of
    /// `whole`, whose memory the command shares.
    fn decode_fields(kind: u8, mut fields: &[u8], whole: &Bytes) -> Option<Self> {
        let request = match kind {
            OPEN => {
                let limits = SessionLimits::take(&mut fields)?;
                limits.validate().ok()?;
                Self::Open(limits)
            }
            EXECUTE => {
                let call = Call {
                    session: session(&mut fields)?,
                    sequence: Sequence(fields.try_get_u64_le().ok()?),
                    acknowledged_below: Sequence(fields.try_get_u64_le().ok()?),
                };
                let makes_sense = call.acknowledged_below <= call.sequence;
                let command = whole.slice_ref(fields);
                return makes_sense.then_some(Self::Execute { call, command });
            }
            ONCE => {
                let once = Once {
                    token: fields.try_get_u128_le().ok()?,
                    until: ClusterTime::from_micros(fields.try_get_u64_le().ok()?),
                    sessions_max: fields.try_get_u32_le().ok()?,
                    response_bytes_max: fields.try_get_u32_le().ok()?,
                };
                let makes_sense = once.limits().validate().is_ok();
                let command = whole.slice_ref(fields);
                return makes_sense.then_some(Self::Once { once, command });
            }
            KEEP_ALIVE => Self::KeepAlive(session(&mut fields)?),
            CLOSE => Self::Close(session(&mut fields)?),
            _ => return Some(Self::Plain(whole.slice_ref(fields))),
        };

        fields.is_empty().then_some(request)
    }

    fn kind(&self) -> u8 {
        match self {
            Self::Open(_) => OPEN,
            Self::Execute { .. } => EXECUTE,
            Self::KeepAlive(_) => KEEP_ALIVE,
            Self::Close(_) => CLOSE,
            Self::Plain(_) => PLAIN,
            Self::Once { .. } => ONCE,
        }
    }
}

impl Once {
    /// Whether the client wants an error if the name is in use for a different command, and
    /// understands that reply. Otherwise it gets the response to the other command.
    pub(super) fn compares_commands(&self) -> bool {
        self.sessions_max % LIMIT_STEP == COMPARES
    }

    /// The largest value up to `limit` whose low byte is [`COMPARES`]. `None` if there is none.
    pub(super) fn comparing_limit(limit: u32) -> Option<u32> {
        Some(limit - limit.checked_sub(COMPARES)? % LIMIT_STEP)
    }

    /// The limits of the request, as those of a session. It ends at `until` and not by its
    /// lifetime.
    fn limits(&self) -> SessionLimits {
        SessionLimits {
            lifetime: Duration::from_micros(1),
            sessions_max: self.sessions_max,
            window_max: 1,
            response_bytes_max: self.response_bytes_max,
        }
    }
}

fn session(fields: &mut &[u8]) -> Option<SessionId> {
    Some(SessionId::new(LogIndex::new(fields.try_get_u64_le().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests() -> Vec<Request> {
        let session = SessionId::new(LogIndex::new(7));
        let call = Call {
            session,
            sequence: Sequence(9),
            acknowledged_below: Sequence(3),
        };
        let command = Bytes::from_static(b"add 1");
        vec![
            Request::Open(SessionLimits::default()),
            Request::Execute {
                call,
                command: command.clone(),
            },
            Request::KeepAlive(session),
            Request::Close(session),
            Request::Once {
                once: Once {
                    token: 5 << 64 | 4,
                    until: ClusterTime::from_micros(3),
                    sessions_max: 2,
                    response_bytes_max: 1,
                },
                command: command.clone(),
            },
            Request::Plain(command),
        ]
    }

    const PREFIX: [u8; 9] = [0xf9, 0xca, 0xdd, 0x19, 0x41, 0x3a, 0x15, 0x3d, 2];

    #[test]
    fn the_format_is_pinned() {
        let execute = requests().remove(1).encode();
        let expected = [
            &PREFIX[..],
            &[2],
            &7_u64.to_le_bytes(),
            &9_u64.to_le_bytes(),
            &3_u64.to_le_bytes(),
            b"add 1",
        ];
        assert_eq!(execute, expected.concat());

        let open = requests().remove(0).encode();
        let expected = [
            &PREFIX[..],
            &[1],
            &3_600_000_000_u64.to_le_bytes(),
            &10_000_u32.to_le_bytes(),
            &64_u32.to_le_bytes(),
            &4_096_u32.to_le_bytes(),
        ];
        assert_eq!(open, expected.concat());

        let once = requests().remove(4).encode();
        let expected = [
            &PREFIX[..],
            &[6],
            &4_u64.to_le_bytes(),
            &5_u64.to_le_bytes(),
            &3_u64.to_le_bytes(),
            &2_u32.to_le_bytes(),
            &1_u32.to_le_bytes(),
            b"add 1",
        ];
        assert_eq!(once, expected.concat());
    }

    #[test]
    fn a_plain_command_stays_as_it_is_unless_it_pretends_to_be_a_sessions() {
        assert_eq!(plain("add 1"), "add 1");
        let session = requests().remove(3).encode();
        assert_eq!(
            plain(session.clone()),
            [&PREFIX[..], &[5], &session].concat()
        );
        let decoded = Request::decode(&plain(session.clone()));
        assert_eq!(decoded, Ok(Request::Plain(session)));
    }

    #[test]
    fn whatever_is_cut_short_is_a_plain_command_and_whatever_is_newer_is_unknown() {
        for request in requests().into_iter().take(5) {
            let bytes = request.encode();
            let fields = if matches!(request, Request::Execute { .. } | Request::Once { .. }) {
                bytes.len() - 5
            } else {
                bytes.len()
            };
            for length in 0..fields {
                let cut = bytes.slice(..length);
                let decoded = Request::decode(&cut);
                assert_eq!(decoded, Ok(Request::Plain(cut)), "{request:?} at {length}");
            }
        }
        for (version, kind) in [(1, 1), (3, 1), (2, 0), (2, 7)] {
            let newer = [&PREFIX[..8], &[version, kind]].concat();
            let unknown = UnknownRequest { version, kind };
            assert_eq!(Request::decode(&newer.into()), Err(unknown));
        }
    }

    #[test]
    fn a_request_of_the_first_format_counts_only_in_an_entry_of_that_format() {
        let close = Bytes::from([&[0x5e, 1, CLOSE, 0][..], &7_u64.to_le_bytes()].concat());
        let session = |index| SessionId::new(LogIndex::new(index));
        let decode = Request::decode_first_format;
        assert_eq!(decode(close.clone()), Request::Close(session(7)));
        assert_eq!(decode(close.slice(..9)), Request::KeepAlive(session(0)));
        assert_eq!(decode(close.slice(1..)), Request::Plain(close.slice(1..)));
        assert_eq!(Request::decode(&close), Ok(Request::Plain(close)));
    }

    #[test]
    fn the_machines_own_command_is_found_in_an_entry() {
        let found: Vec<_> = requests()
            .iter()
            .map(|request| machine_command(&request.encode()).unwrap())
            .collect();
        let command = Some(Bytes::from_static(b"add 1"));
        let expected = [None, command.clone(), None, None, command.clone(), command];
        assert_eq!(found, expected);
    }
}
