//! Hides the type of a state behind [`StateType`] and [`AnyState`], to keep the application's build fast.
//!
//! Only this file and the digest are compiled again for each of the application's states.

use std::any::{Any, type_name};
use std::io::{self, BufReader, BufWriter, Read, Write};

use raft_core::StateMachineError;
use raft_core::internal::states::{Detail, Outline, Spellings};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::edits::message_pack::{Audience, Marks, Reader, spell, write_plainly};

/// The encoding in which a state is written. Both are always read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoding {
    MessagePack,
    Json,
}

/// The encoding in which a state was written.
#[derive(Clone, Copy)]
pub(super) enum StoredEncoding {
    MessagePack(Marks),
    Json,
}

/// Whether an error names the path of the value that cannot be read. In JSON it always does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ErrorPaths {
    #[default]
    Untracked,
    /// Copies every key and the name of every field.
    Tracked,
}

/// The name, the settings and the decoder of one type of state.
#[derive(Clone, Copy)]
pub(crate) struct StateType {
    pub(crate) name: &'static str,
    pub(super) encoding: Encoding,
    pub(crate) retired_fields: &'static [&'static str],
    /// The item by which the program sets them, for messages.
    pub(super) list_of_retired: &'static str,
    /// Reads a state without a header, in place of JSON.
    pub(super) read_former: Option<&'static ReadFormer>,
    /// The bytes after a MessagePack value stay in the input.
    pub(super) decode: fn(StoredEncoding, ErrorPaths, &mut Input<'_>) -> Decoded,
}

/// A state of any type.
pub(crate) trait AnyState: Any + Send {
    /// Writes the state without marks, so that `Some(None)` is a plain nil.
    fn encode(&self, encoding: Encoding, out: &mut Output<'_>) -> Result<(), StateMachineError>;

    /// Appends the state as MessagePack, with marks where `spellings` require them.
    fn spell(&self, spellings: &Spellings, out: &mut Vec<u8>) -> Result<Marks, StateMachineError>;

    fn outline(&self, detail: Detail) -> Outline;
}

pub(crate) type Decoded = Result<Box<dyn AnyState>, StateMachineError>;

type ReadFormer = dyn Fn(&[u8]) -> Decoded + Send + Sync;

/// Serde reads and writes a few bytes at a time, which must not cost a dynamic call.
pub(super) type Input<'a> = BufReader<&'a mut dyn Read>;
pub(super) type Output<'a> = BufWriter<&'a mut dyn Write>;

/// The usual capacity of a pipe.
pub(super) const BUFFER_BYTES: usize = 64 << 10;

impl StateType {
    pub(super) fn of<S: Serialize + DeserializeOwned + Send + 'static>(
        encoding: Encoding,
        retired_fields: &'static [&'static str],
    ) -> Self {
        Self {
            name: type_name::<S>(),
            encoding,
            retired_fields,
            list_of_retired: "Replicated::RETIRED_FIELDS",
            read_former: None,
            decode: decode::<S>,
        }
    }
}

impl<S: Serialize + Send + 'static> AnyState for S {
    fn encode(&self, encoding: Encoding, out: &mut Output<'_>) -> Result<(), StateMachineError> {
        match encoding {
            Encoding::Json => serde_json::to_writer(out, self).map_err(StateMachineError::new),
            Encoding::MessagePack => {
                write_plainly(self, Audience::Programs, out).map_err(with_cause)
            }
        }
    }

    fn spell(&self, spellings: &Spellings, out: &mut Vec<u8>) -> Result<Marks, StateMachineError> {
        let spelled = spellings.used_in(|| spell(self, spellings, Audience::Programs, out));
        spelled.map_err(with_cause)
    }

    fn outline(&self, detail: Detail) -> Outline {
        Outline::of_state(self, detail)
    }
}

pub(super) fn input(from: &mut dyn Read) -> Input<'_> {
    BufReader::with_capacity(BUFFER_BYTES, from)
}

pub(super) fn output(to: &mut dyn Write) -> Output<'_> {
    BufWriter::with_capacity(BUFFER_BYTES, to)
}

fn decode<S: Serialize + DeserializeOwned + Send + 'static>(
    stored: StoredEncoding,
    paths: ErrorPaths,
    from: &mut Input<'_>,
) -> Decoded {
    let state: S = match stored {
        StoredEncoding::MessagePack(marks) => {
            let mut reader = Reader::new(from, marks, Audience::Programs);

            match paths {
                ErrorPaths::Untracked => {
                    S::deserialize(&mut reader).map_err(StateMachineError::new)?
                }
                ErrorPaths::Tracked => {
                    serde_path_to_error::deserialize(&mut reader).map_err(StateMachineError::new)?
                }
            }
        }
        StoredEncoding::Json => {
            let mut json = serde_json::Deserializer::from_reader(from);
            let state = serde_path_to_error::deserialize(&mut json);
            let state = state.map_err(StateMachineError::new)?;
            json.end().map_err(StateMachineError::new)?;
            state
        }
    };
    Ok(Box::new(state))
}

fn with_cause(error: rmp_serde::encode::Error) -> StateMachineError {
    match error {
        // Its own message leaves out the cause, such as a full disk.
        rmp_serde::encode::Error::InvalidValueWrite(cause) => io::Error::from(cause).into(),
        error => StateMachineError::new(error),
    }
}
