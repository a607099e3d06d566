//! Writes a snapshot, and checks that it loads (rule 261).
//!
//! Serde does not promise that a type reads what it has written, and whether it does can depend on the values. So every
//! snapshot is loaded once before it may replace the log. The node discards the written bytes if a view ends with an error.
//!
//! Only an error needs the path of a value. So the first check that fails is repeated with paths, and later ones track them at once.

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread;

use raft_core::{SnapshotView, StateMachineError};

use super::draining::Draining;
use super::format::{decode, encode, trailer};
use super::loading::Loading;
use super::state_type::{Paths, State, StateType, input};

/// Encodes a state, as it is at the time of the call. `None` if that is not possible.
pub(crate) type Encoder = Box<dyn FnOnce() -> Option<Vec<u8>> + Send>;

impl StateType {
    pub(crate) fn encoded(self, state: &dyn State) -> Result<Vec<u8>, StateMachineError> {
        let mut bytes = Vec::new();
        encode(state, self.encoding, &mut bytes)?;
        Ok(bytes)
    }
}

/// The thread that writes the view loads the `bytes`, and frees them meanwhile. So it must encode the state again to find the
/// path of an error.
pub(crate) fn encoded_view(
    bytes: Vec<u8>,
    encode_again: Encoder,
    state_type: StateType,
    loading: Arc<Loading>,
) -> SnapshotView {
    SnapshotView::new(move |out| {
        out.write_all(&bytes)?;

        let check = |paths, bytes| check_loads(state_type, paths, &mut Draining::new(bytes));
        let paths = loading.paths();
        check(paths, bytes).map_err(|error| {
            with_path(error, paths, &loading, || {
                check(Paths::Tracked, encode_again()?).err()
            })
        })?;

        Ok(out.write_all(&trailer(state_type, &loading)?)?)
    })
}

/// Leaves all work to the thread that writes the view.
pub(super) fn streamed_view(
    frozen: Box<dyn State>,
    state_type: StateType,
    loading: Arc<Loading>,
) -> SnapshotView {
    SnapshotView::new(move |out| {
        let paths = loading.paths();
        stream(&*frozen, state_type, paths, out)?.map_err(|error| {
            with_path(error, paths, &loading, || {
                let repeated = stream(&*frozen, state_type, Paths::Tracked, &mut io::sink());
                repeated.ok()?.err()
            })
        })?;

        Ok(out.write_all(&trailer(state_type, &loading)?)?)
    })
}

/// A second thread loads the bytes as they pass, so they are never in memory as a whole. The inner result is that thread's.
fn stream(
    state: &dyn State,
    state_type: StateType,
    paths: Paths,
    out: &mut dyn Write,
) -> Result<Result<(), StateMachineError>, StateMachineError> {
    thread::scope(|scope| {
        let (mut from_writer, to_loader) = io::pipe()?;
        let loader = thread::Builder::new()
            .name("raft-load-check".into())
            .spawn_scoped(scope, move || {
                let loaded = check_loads(state_type, paths, &mut from_writer);
                // Otherwise the writer would report a broken pipe in place of the cause.
                io::copy(&mut from_writer, &mut io::sink())?;
                Ok(loaded)
            })?;

        let mut both = Tee { out, to_loader };
        encode(state, state_type.encoding, &mut both)?;

        // This ends the loader's input.
        drop(both);
        loader.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// The `error` of a check, or that of its repetition with paths. The snapshot fails even if a command has fixed the state since.
fn with_path(
    error: StateMachineError,
    paths: Paths,
    loading: &Loading,
    repeat: impl FnOnce() -> Option<StateMachineError>,
) -> StateMachineError {
    loading.note_unloadable();

    match paths {
        Paths::Tracked => error,
        Paths::Untracked => repeat().unwrap_or(error),
    }
}

fn check_loads(
    state_type: StateType,
    paths: Paths,
    from: &mut dyn Read,
) -> Result<(), StateMachineError> {
    // All members take snapshots of the same state, so a panic must not stop them.
    let load = || decode(state_type, paths, &mut input(from)).map(drop);
    catch_unwind(AssertUnwindSafe(load))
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use raft_core::internal::cluster::BuildId;
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Deserializer, Serialize};

    use super::super::state_type::{BUFFER_BYTES, Encoding};
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    struct Queue {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        paused: Vec<u8>,
    }

    fn loading() -> Arc<Loading> {
        let loading = Loading::new("State");
        loading.begin(BuildId::of(b"any"), None);
        Arc::new(loading)
    }

    /// The results of writing both kinds of view.
    fn write_both<S>(state: S, encoding: Encoding) -> [Result<Vec<u8>, String>; 2]
    where
        S: Serialize + DeserializeOwned + Send + 'static,
    {
        let state_type = StateType::of::<S>(encoding, &[]);
        let bytes = state_type.encoded(&state).unwrap();
        let again = bytes.clone();
        let encoded = encoded_view(bytes, Box::new(|| Some(again)), state_type, loading());
        let streamed = streamed_view(Box::new(state), state_type, loading());

        [encoded, streamed].map(|view| {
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
    fn a_failed_write_is_not_blamed_on_the_state() {
        let mut small_disk = [0; 100];
        let expected = small_disk.as_mut_slice().write_all(&[0; 101]).unwrap_err();

        let state_type = StateType::of::<String>(Encoding::MessagePack, &[]);
        let view = streamed_view(Box::new(long_text()), state_type, loading());
        let error = view.write(&mut small_disk.as_mut_slice()).unwrap_err();
        assert_eq!(error.to_string(), expected.to_string());
    }
}
