//! The bytes of a state in snapshots and backups.
//!
//! ```text
//! | 0xc1 | format | MessagePack, with structs as maps | 0xc1 | revision | origin |
//! ```
//!
//! Earlier releases ignore the bytes after the state, so they read every revision. A state in JSON has none of the other parts.

use std::io::{BufRead as _, Read as _, Write};

use raft_core::internal::cluster::BuildId;
use raft_core::{StateMachineError, codec};
use serde::{Deserialize, Serialize};

use super::builds::{Builds, encoded};
use super::state_type::{Decoded, Encoding, Input, State, StateType, output};

/// The program that has written a state, as far as the state tells.
pub(super) enum Writer {
    /// Release 0.1.3 or an earlier one.
    BeforeRevisions,
    /// Release 0.1.4.
    Revision1,
    /// `None` if a later release has written an origin that this one cannot read.
    Known(Option<Origin>),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) retired_fields: Vec<String>,
    /// The builds that have run before the writer, the newest first.
    pub(super) earlier: Vec<BuildId>,
    /// It is last, so that a reader finds it before it decodes the state.
    pub(super) build: BuildId,
}

/// No UTF-8 text has this byte.
const MARK: u8 = 0xc1;
const FORMAT: u8 = 1;
const REVISION: u8 = 2;
/// Begins a state that is not JSON.
pub(super) const HEADER: &[u8] = &[MARK, FORMAT];

impl Writer {
    /// Reads the bytes after a state.
    pub(super) fn of(trailer: &[u8]) -> Self {
        match trailer {
            [MARK, 1, ..] => Self::Revision1,
            [MARK, _, origin @ ..] => Self::Known(codec::decode("origin", origin).ok()),
            _ => Self::BeforeRevisions,
        }
    }
}

/// Writes a state without its [`trailer`].
pub(super) fn encode(
    state: &dyn State,
    encoding: Encoding,
    out: &mut dyn Write,
) -> Result<(), StateMachineError> {
    let mut out = output(out);
    if let Encoding::MessagePack = encoding {
        out.write_all(HEADER)?;
    }

    state.encode(encoding, &mut out)?;
    Ok(out.flush()?)
}

/// The bytes after a state that this build writes.
pub(super) fn trailer(
    state_type: StateType,
    builds: &Builds,
) -> Result<Vec<u8>, StateMachineError> {
    if let Encoding::Json = state_type.encoding {
        return Ok(Vec::new());
    }

    let retired_fields = state_type.retired_fields.iter();
    let origin = Origin {
        retired_fields: retired_fields.map(|it| (*it).to_owned()).collect(),
        earlier: builds.earlier(),
        build: builds.own(),
    };
    let origin = codec::encode("RETIRED_FIELDS", &origin).map_err(StateMachineError::new)?;
    Ok([&[MARK, REVISION][..], &origin].concat())
}

pub(super) fn is_written_by(stored: &[u8], build: BuildId) -> bool {
    stored.ends_with(&encoded(build))
}

/// Reads a state in either encoding, and leaves its trailer in `from`.
pub(super) fn decode(state_type: StateType, from: &mut Input<'_>) -> Decoded {
    if from.fill_buf()?.first() != Some(&MARK) {
        return (state_type.decode)(Encoding::Json, from);
    }

    let mut header = [0; 2];
    from.read_exact(&mut header)?;
    match header {
        [_, FORMAT] => (state_type.decode)(Encoding::MessagePack, from),
        [_, later] => Err(StateMachineError::new(format!(
            "the state has format {later}, and this program reads format {FORMAT}: upgrade it"
        ))),
    }
}
