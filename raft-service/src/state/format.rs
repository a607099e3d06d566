//! The bytes of a state in snapshots and backups.
//!
//! ```text
//! | 0xc1 | format | MessagePack, with structs as maps | 0xc1 | revision | origin |
//! ```
//!
//! The format is 2 if the MessagePack has a [mark](Marks), and otherwise 1.
//!
//! The trailer after the state says which program wrote it. It does not affect the decoding, so a reader accepts every
//! revision. A state in JSON has neither header nor trailer.

use std::io::{BufRead as _, Read as _, Write};

use raft_core::internal::cluster::BuildId;
use raft_core::internal::states::Spellings;
use raft_core::{StateMachineError, codec};
use serde::{Deserialize, Serialize};

use super::load_context::{LoadContext, encoded};
use super::state_type::{
    AnyState, Decoded, Encoding, ErrorPaths, Input, StateType, StoredEncoding, output,
};
use crate::edits::message_pack::Marks;

/// The program that has written a state, as far as the state tells.
pub(super) struct Writer {
    /// The revision of the format. 0 if no bytes follow the state.
    pub(super) revision: u8,
    /// `None` before revision 2, and if a later release has written one that this one cannot read.
    pub(super) origin: Option<Origin>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) retired_fields: Vec<String>,
    /// It is last, so that a reader finds it before it decodes the state.
    pub(super) build: BuildId,
}

/// No UTF-8 text has this byte.
const MARK: u8 = 0xc1;
const REVISION: u8 = 3;
/// The size of the bytes before a state that is not JSON.
pub(super) const HEADER_BYTES: usize = 2;

impl Writer {
    /// Reads the bytes after a state.
    pub(super) fn of(trailer: &[u8]) -> Self {
        let (revision, origin) = match trailer {
            [MARK, 2, origin @ ..] => (2, Origin::of_revision_2(origin)),
            [MARK, revision, origin @ ..] => (*revision, codec::decode("origin", origin).ok()),
            _ => (0, None),
        };
        Self { revision, origin }
    }

    /// Identifies the program in the configuration key `accept_loss`.
    pub(super) fn id(&self) -> String {
        let build = self.origin.as_ref().map(|origin| encoded(origin.build));
        format!("{:08x}", crc32c::crc32c(&build.unwrap_or_default()))
    }

    pub(super) fn retired_fields(&self) -> impl Iterator<Item = &str> {
        self.origin
            .iter()
            .flat_map(|origin| &origin.retired_fields)
            .map(String::as_str)
    }
}

impl Origin {
    /// That revision also lists the builds that ran before the writer.
    fn of_revision_2(bytes: &[u8]) -> Option<Self> {
        let (retired_fields, _, build): (_, Vec<BuildId>, _) =
            codec::decode("origin", bytes).ok()?;
        Some(Self {
            retired_fields,
            build,
        })
    }
}

/// Writes a state without its [`trailer`].
pub(super) fn encode(
    state: &dyn AnyState,
    encoding: Encoding,
    spellings: &Spellings,
    out: &mut dyn Write,
) -> Result<(), StateMachineError> {
    let mut out = output(out);
    if let Encoding::MessagePack = encoding {
        if !spellings.is_empty() {
            let mut body = Vec::new();
            let marks = state.spell(spellings, &mut body)?;
            out.write_all(&header(marks))?;
            out.write_all(&body)?;
            return Ok(out.flush()?);
        }
        out.write_all(&header(Marks::Absent))?;
    }

    state.encode(encoding, &mut out)?;
    Ok(out.flush()?)
}

fn header(marks: Marks) -> [u8; HEADER_BYTES] {
    match marks {
        Marks::Absent => [MARK, 1],
        Marks::Present => [MARK, 2],
    }
}

/// Whether a state has marks, and the bytes after its header. `None` if it is not MessagePack of a known format.
pub(super) fn split_header(stored: &[u8]) -> Option<(Marks, &[u8])> {
    [Marks::Absent, Marks::Present]
        .into_iter()
        .find_map(|marks| Some((marks, stored.strip_prefix(&header(marks))?)))
}

/// The bytes after a state that this build writes.
pub(super) fn trailer(
    state_type: StateType,
    loading: &LoadContext,
) -> Result<Vec<u8>, StateMachineError> {
    if let Encoding::Json = state_type.encoding {
        return Ok(Vec::new());
    }

    let retired_fields = state_type.retired_fields.iter();
    let origin = Origin {
        retired_fields: retired_fields.map(|entry| (*entry).to_owned()).collect(),
        build: loading.build(),
    };
    let origin = codec::encode("RETIRED_FIELDS", &origin).map_err(StateMachineError::new)?;
    Ok([&[MARK, REVISION][..], &origin].concat())
}

pub(super) fn is_written_by(stored: &[u8], build: BuildId) -> bool {
    stored.ends_with(&encoded(build))
}

/// Reads a state in any encoding, and leaves its trailer in `from`.
pub(super) fn decode(state_type: StateType, paths: ErrorPaths, from: &mut Input<'_>) -> Decoded {
    if from.fill_buf()?.first() != Some(&MARK) {
        let Some(read_former) = state_type.read_former else {
            return (state_type.decode)(StoredEncoding::Json, paths, from);
        };

        let mut stored = Vec::new();
        from.read_to_end(&mut stored)?;
        return read_former(&stored);
    }

    let mut header = [0; HEADER_BYTES];
    from.read_exact(&mut header)?;
    match split_header(&header) {
        Some((marks, _)) => (state_type.decode)(StoredEncoding::MessagePack(marks), paths, from),
        None => Err(StateMachineError::new(format!(
            "the state has format {}, and this program reads formats 1 and 2: upgrade it",
            header[1]
        ))),
    }
}
