//! The bytes of a state in snapshots and backups, and the check that they load (rule 261).
//!
//! Serde does not promise that a type reads what it has written, and whether it does can depend on the values. So every
//! snapshot is loaded once before it may replace the log.

use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;

use raft_core::{SnapshotView, StateMachineError};
use serde::de::DeserializeOwned;
use serde::{Deserializer, Serialize};

use super::dropped_fields::{DroppedField, dropped_fields};

/// The encoding in which a state is written. Both are always read.
#[derive(Clone, Copy)]
pub(super) enum Encoding {
    MessagePack,
    Json,
}

/// Encodes `state` now. The thread that writes the view checks that the bytes load.
pub(super) fn encoded_view<S: Serialize + DeserializeOwned>(
    state: &S,
    encoding: Encoding,
) -> Result<SnapshotView, StateMachineError> {
    let mut bytes = Vec::new();
    encode(state, encoding, &mut bytes)?;

    Ok(SnapshotView::new(move |out| {
        check_loads::<S>(&mut bytes.as_slice())?;
        Ok(out.write_all(&bytes)?)
    }))
}

/// Leaves all work to the thread that writes the view. A second thread loads the bytes as they pass, so they are never
/// in memory as a whole. The node discards them if the view ends with an error.
pub(super) fn streamed_view<S: Serialize + DeserializeOwned + Send + 'static>(
    frozen: S,
    encoding: Encoding,
) -> SnapshotView {
    SnapshotView::new(move |out| {
        thread::scope(|scope| {
            let (mut from_writer, to_loader) = io::pipe()?;
            let loader = thread::Builder::new()
                .name("raft-load-check".into())
                .spawn_scoped(scope, move || {
                    let loaded = check_loads::<S>(&mut from_writer);
                    // Otherwise the writer would report a broken pipe in place of the cause.
                    io::copy(&mut from_writer, &mut io::sink())?;
                    loaded
                })?;

            let mut both = BufWriter::with_capacity(BUFFER_BYTES, Tee { out, to_loader });
            encode(&frozen, encoding, &mut both)?;
            both.flush()?;

            // This ends the loader's input.
            drop(both);
            loader.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    })
}

/// Reads a state that a different build may have written. Fails if a field seems renamed, because its data would be lost.
pub(super) fn load<S: Serialize + DeserializeOwned>(
    from: &mut dyn Read,
) -> Result<S, StateMachineError> {
    let mut stored = Vec::new();
    from.read_to_end(&mut stored)?;
    let Some(body) = stored.strip_prefix(&[MARK, FORMAT]) else {
        return decode(&mut stored.as_slice());
    };

    let mut trailer = body;
    let state = deserialize_with_path(&mut rmp_serde::Deserializer::new(&mut trailer))
        .map_err(|error| unreadable(&error))?;
    let (body, _) = body.split_at(body.len() - trailer.len());

    let dropped = dropped_fields(body, &state, |body| {
        check_loads::<S>(&mut [MARK, FORMAT].as_slice().chain(body)).is_ok()
    });
    if trailer.starts_with(&[MARK]) {
        dropped.iter().try_for_each(reject_rename)?;
    }

    // A removed field must not fail: the rollback of an added one looks the same.
    for field in dropped {
        tracing::warn!(field = ?field.path, "dropped a field of the stored state that this program does not have");
    }
    Ok(state)
}

fn unreadable(error: &StateMachineError) -> StateMachineError {
    StateMachineError::new(format!(
        "this program cannot read the stored state: {error}. Start the program that wrote it. In a new one, keep the types, keep \
         the stored names with #[serde(rename)], and give new fields #[serde(default)]"
    ))
}

fn reject_rename(field: &DroppedField) -> Result<(), StateMachineError> {
    let DroppedField {
        path,
        name,
        successor: Some(successor),
    } = field
    else {
        return Ok(());
    };

    Err(StateMachineError::new(format!(
        "this program would lose the data in `{}` of the stored state, and has `{}` instead. Start the program that wrote it. To \
         rename the field, give it #[serde(rename = {name:?})]. To delete its data, keep it with #[serde(default, skip_serializing)]",
        path.escape_debug(),
        successor.escape_debug()
    )))
}

/// Reads a state in either encoding. The error has the path of the value that cannot be read.
fn decode<S: DeserializeOwned>(from: &mut dyn Read) -> Result<S, StateMachineError> {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    if from.fill_buf()?.first() != Some(&MARK) {
        let mut json = serde_json::Deserializer::from_reader(from);
        let state = deserialize_with_path(&mut json)?;
        json.end().map_err(StateMachineError::new)?;
        return Ok(state);
    }

    let mut header = [0; 2];
    from.read_exact(&mut header)?;
    match header {
        [_, FORMAT] => deserialize_with_path(&mut rmp_serde::Deserializer::new(from)),
        [_, later] => Err(StateMachineError::new(format!(
            "the state has format {later}, and this program reads format {FORMAT}: upgrade it"
        ))),
    }
}

fn deserialize_with_path<'de, S: DeserializeOwned>(
    from: impl Deserializer<'de, Error: Send + Sync + 'static>,
) -> Result<S, StateMachineError> {
    serde_path_to_error::deserialize(from).map_err(StateMachineError::new)
}

fn encode(
    state: &impl Serialize,
    encoding: Encoding,
    out: &mut impl Write,
) -> Result<(), StateMachineError> {
    match encoding {
        Encoding::Json => serde_json::to_writer(out, state).map_err(StateMachineError::new),
        Encoding::MessagePack => {
            out.write_all(&[MARK, FORMAT])?;
            rmp_serde::encode::write_named(out, state).map_err(|error| match error {
                // Its own message leaves out the cause, such as a full disk.
                rmp_serde::encode::Error::InvalidValueWrite(cause) => io::Error::from(cause).into(),
                error => StateMachineError::new(error),
            })?;
            Ok(out.write_all(&[MARK, REVISION])?)
        }
    }
}

fn check_loads<S: DeserializeOwned>(from: &mut dyn Read) -> Result<(), StateMachineError> {
    // All members take snapshots of the same state, so a panic must not stop them.
    catch_unwind(AssertUnwindSafe(|| decode::<S>(from).map(drop)))
        .unwrap_or_else(|_| Err(StateMachineError::new("its `Deserialize` panicked")))
        .map_err(StateMachineError::unloadable)
}

/// Writes the same bytes to the snapshot and to the thread that loads it.
struct Tee<'a> {
    out: &'a mut dyn Write,
    to_loader: io::PipeWriter,
}

impl Write for Tee<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.to_loader.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Begins a state that is not JSON, before its [`FORMAT`], and ends it, before its [`REVISION`]. No UTF-8 text has this byte.
const MARK: u8 = 0xc1;
/// MessagePack, with structs as maps.
const FORMAT: u8 = 1;
/// A version of [`FORMAT`] that earlier releases still read, because they ignore the bytes after the state.
///
/// From revision 1, a renamed field is rejected. A state without a revision is from a release in which programs could replace a field
/// on purpose, so it must keep opening.
const REVISION: u8 = 1;
/// The usual capacity of a pipe.
const BUFFER_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    struct Queue {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        paused: Vec<u8>,
    }

    /// The results of writing both kinds of view.
    fn write_both<S>(state: S, encoding: Encoding) -> [Result<Vec<u8>, String>; 2]
    where
        S: Serialize + DeserializeOwned + Send + 'static,
    {
        let encoded = encoded_view(&state, encoding).unwrap();
        [encoded, streamed_view(state, encoding)].map(|view| {
            let mut bytes = Vec::new();
            view.write(&mut bytes).map_err(|error| error.to_string())?;
            Ok(bytes)
        })
    }

    /// More than the buffers and the pipe hold.
    fn long_text() -> String {
        "x".repeat(5 * BUFFER_BYTES)
    }

    #[test]
    fn a_streamed_snapshot_has_the_bytes_of_an_encoded_one() {
        for encoding in [Encoding::MessagePack, Encoding::Json] {
            let [encoded, streamed] =
                write_both((long_text(), Queue { paused: vec![7] }), encoding);
            assert_eq!(encoded.unwrap(), streamed.unwrap());
        }
    }

    #[test]
    fn a_snapshot_that_does_not_load_fails_with_the_path_of_the_field() {
        for encoding in [Encoding::MessagePack, Encoding::Json] {
            let queues = BTreeMap::from([("mail".to_owned(), Queue { paused: Vec::new() })]);

            for written in write_both((queues, long_text()), encoding) {
                let error = written.unwrap_err();
                assert!(
                    error.contains("[0].mail: missing field `paused`"),
                    "{error}"
                );
            }
        }
    }

    #[test]
    fn a_panic_while_loading_only_fails_the_snapshot() {
        #[derive(Serialize)]
        struct Unfinished;

        impl<'de> Deserialize<'de> for Unfinished {
            fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
                panic!("not written yet")
            }
        }

        for written in write_both(Unfinished, Encoding::MessagePack) {
            assert!(written.unwrap_err().contains("panicked"));
        }
    }

    #[test]
    fn a_renamed_field_is_rejected_unless_the_state_is_from_an_earlier_release() {
        #[derive(Debug, Serialize, Deserialize)]
        struct Order {
            comment: Option<u16>,
        }

        // The number has the bytes of a revision.
        let released = b"\xc1\x01\x81\xa4note\xcd\xc1\x01";
        let order: Order = load(&mut released.as_slice()).unwrap();
        assert_eq!(order.comment, None);

        for written in write_both(
            BTreeMap::from([("note".to_owned(), 7)]),
            Encoding::MessagePack,
        ) {
            let error = load::<Order>(&mut written.unwrap().as_slice()).unwrap_err();
            assert!(error.to_string().contains(r#"rename = "note""#), "{error}");
        }
    }

    #[test]
    fn a_failed_write_is_not_blamed_on_the_state() {
        let mut small_disk = [0; 100];
        let expected = small_disk.as_mut_slice().write_all(&[0; 101]).unwrap_err();

        let view = streamed_view(long_text(), Encoding::MessagePack);
        let error = view.write(&mut small_disk.as_mut_slice()).unwrap_err();
        assert_eq!(error.to_string(), expected.to_string());
    }
}
