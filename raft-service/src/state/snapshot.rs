//! Writes a snapshot of a state, and checks that it loads as the same state.
//!
//! Serde does not promise that a type reads what it has written, and whether it does can depend on the values. So every
//! snapshot is loaded once before it may replace the log. The [outlines](Outline) of the saved and the loaded state,
//! which summarise their values, must match. If the check fails, the node discards the written bytes.
//!
//! Tracking the path of each value is slow, and only an error message needs it. So the first check that fails is
//! repeated with paths, and later ones track them at once.

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread;

use raft_core::internal::states::{Detail, Outline, Spellings};
use raft_core::{SnapshotView, StateMachineError};

use super::draining::Pieces;
use super::format::{decode, encode, trailer};
use super::load_context::LoadContext;
use super::state_type::{AnyState, Decoded, Encoding, ErrorPaths, StateType, input};

/// A state without its trailer.
pub(crate) struct Encoded {
    bytes: Pieces,
    outline: Outline,
}

/// Encodes a state, as it is at the time of the call. `None` if that is not possible.
pub(crate) type Encoder = Box<dyn FnOnce() -> Option<Encoded> + Send>;

/// Loads the bytes of one snapshot, and compares the result with the state that was saved.
#[derive(Clone, Copy)]
struct LoadCheck<'a> {
    state_type: StateType,
    loading: &'a LoadContext,
    /// The outline of the saved state. It has the detail for naming a path only if the check tracks paths.
    saved: &'a Outline,
}

impl StateType {
    pub(crate) fn encoded(
        self,
        state: &dyn AnyState,
        loading: &LoadContext,
    ) -> Result<Encoded, StateMachineError> {
        let (outline, spellings) = self.prepare(state, loading);

        let mut bytes = Pieces::default();
        encode(state, self.encoding, &spellings, &mut bytes)?;
        Ok(Encoded { bytes, outline })
    }

    /// The outline of a state, and the [spellings](super::load_context) that it needs. If the state has a nil in a new place
    /// where it might be misread, the state is first loaded once with plain nils, to learn them.
    pub(super) fn prepare(
        self,
        state: &dyn AnyState,
        loading: &LoadContext,
    ) -> (Outline, Spellings) {
        let outline = state.outline(match loading.paths() {
            ErrorPaths::Untracked => Detail::Brief,
            ErrorPaths::Tracked => Detail::BySite,
        });

        let known = match self.encoding {
            Encoding::MessagePack => loading.spellings_for(&outline),
            Encoding::Json => Some(Spellings::default()),
        };
        let spellings = known.unwrap_or_else(|| {
            let read = self
                .reloaded_plainly(state)
                .map(|state| state.outline(Detail::BySite));
            loading.learn(&state.outline(Detail::BySite), read.ok().as_ref())
        });
        (outline, spellings)
    }

    fn reloaded_plainly(self, state: &dyn AnyState) -> Decoded {
        let mut bytes = Pieces::default();
        encode(state, self.encoding, &Spellings::default(), &mut bytes)?;
        self.load_without_panic(ErrorPaths::Untracked, &mut bytes)
    }

    /// All members take snapshots of the same state, so a panic must not stop them.
    fn load_without_panic(self, paths: ErrorPaths, from: &mut dyn Read) -> Decoded {
        catch_unwind(AssertUnwindSafe(|| decode(self, paths, &mut input(from))))
            .unwrap_or_else(|_| Err(StateMachineError::new("its `Deserialize` panicked")))
    }
}

/// The snapshot of a state that is already encoded. The thread that writes it checks the bytes, and frees them
/// meanwhile. So it needs `encode_again` to find the path of an error.
pub(crate) fn encoded_view(
    encoded: Encoded,
    encode_again: Encoder,
    state_type: StateType,
    loading: Arc<LoadContext>,
) -> SnapshotView {
    SnapshotView::new(move |out| {
        encoded.bytes.copy_to(out)?;

        let check = |Encoded { mut bytes, outline }| {
            let check = LoadCheck {
                state_type,
                loading: &loading,
                saved: &outline,
            };
            check.run(&mut bytes)
        };
        let paths = paths_of(&encoded.outline);
        check(encoded)
            .map_err(|error| with_path(error, paths, &loading, || check(encode_again()?).err()))?;

        Ok(out.write_all(&trailer(state_type, &loading)?)?)
    })
}

/// The snapshot of a frozen copy. The thread that writes it also encodes and checks it.
pub(super) fn streamed_view(
    frozen: Box<dyn AnyState>,
    state_type: StateType,
    loading: Arc<LoadContext>,
) -> SnapshotView {
    SnapshotView::new(move |out| {
        let paths = loading.paths();
        stream(&*frozen, state_type, &loading, out)?.map_err(|error| {
            with_path(error, paths, &loading, || {
                let repeated = stream(&*frozen, state_type, &loading, &mut io::sink());
                repeated.ok()?.err()
            })
        })?;

        Ok(out.write_all(&trailer(state_type, &loading)?)?)
    })
}

/// Encodes `state` to `out`, while a second thread loads the bytes as they pass. So they are in memory as a whole only
/// if they need spellings. The inner result is that of the check.
fn stream(
    state: &dyn AnyState,
    state_type: StateType,
    loading: &LoadContext,
    out: &mut dyn Write,
) -> Result<Result<(), StateMachineError>, StateMachineError> {
    let (outline, spellings) = state_type.prepare(state, loading);
    let check = LoadCheck {
        state_type,
        loading,
        saved: &outline,
    };

    thread::scope(|scope| {
        let (mut from_writer, to_loader) = io::pipe()?;
        let loader = thread::Builder::new()
            .name("raft-load-check".into())
            .spawn_scoped(scope, move || {
                let loaded = check.run(&mut from_writer);
                // Otherwise the writer would report a broken pipe in place of the cause.
                io::copy(&mut from_writer, &mut io::sink())?;
                Ok(loaded)
            })?;

        let mut both = Tee { out, to_loader };
        encode(state, state_type.encoding, &spellings, &mut both)?;

        // This ends the loader's input.
        drop(both);
        loader.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// The `error` of a check, or that of its repetition with paths. The snapshot fails even if a command has fixed the state since.
fn with_path(
    error: StateMachineError,
    paths: ErrorPaths,
    loading: &LoadContext,
    repeat: impl FnOnce() -> Option<StateMachineError>,
) -> StateMachineError {
    loading.note_unloadable();

    match paths {
        ErrorPaths::Tracked => error,
        ErrorPaths::Untracked => repeat().unwrap_or(error),
    }
}

fn paths_of(outline: &Outline) -> ErrorPaths {
    match outline.detail() {
        Detail::BySite => ErrorPaths::Tracked,
        _ => ErrorPaths::Untracked,
    }
}

impl LoadCheck<'_> {
    fn run(self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let loaded = self
            .state_type
            .load_without_panic(paths_of(self.saved), from);
        let loaded = loaded
            .map_err(StateMachineError::unloadable)?
            .outline(self.saved.detail());
        if loaded.matches(self.saved) {
            return Ok(());
        }

        self.loading.note_misreading();
        let path = self.saved.path_of_difference(&loaded);
        let separator = if path.is_empty() { "" } else { ": " };
        Err(StateMachineError::unloadable(format!(
            "{}{separator}a value is loaded as a different one than was saved",
            path.escape_debug()
        )))
    }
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

    use raft_core::id::GroupId;
    use raft_core::internal::cluster::BuildId;
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Deserializer, Serialize};

    use super::super::state_type::BUFFER_BYTES;
    use super::*;
    use crate::edits::message_pack::generated::Dice;
    use crate::edits::message_pack::steps::steps_of;

    #[derive(Clone, Serialize, Deserialize)]
    struct Queue {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        paused: Vec<u8>,
    }

    fn loading() -> Arc<LoadContext> {
        let loading = LoadContext::new("State");
        loading.begin(BuildId::of(b"any"), None);
        Arc::new(loading)
    }

    /// The results of writing both kinds of view.
    fn write_both<S>(state: S, encoding: Encoding) -> [Result<Vec<u8>, String>; 2]
    where
        S: Clone + Serialize + DeserializeOwned + Send + 'static,
    {
        let state_type = StateType::of::<S>(encoding, &[]);
        let shared = loading();
        let first = state_type.encoded(&state, &shared).unwrap();
        let (copy, for_copy) = (state.clone(), Arc::clone(&shared));
        let again = Box::new(move || state_type.encoded(&copy, &for_copy).ok());
        let encoded = encoded_view(first, again, state_type, shared);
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
    fn the_bytes_in_a_state_are_written_checked_and_loaded_in_blocks() {
        const FILE_BYTES: usize = 100_000;

        let mut dice = Dice(1);
        let files = BTreeMap::from_iter((0..4_u8).map(|id| (id, dice.bytes(FILE_BYTES))));
        let state_type = StateType::of::<BTreeMap<u8, Vec<u8>>>(Encoding::MessagePack, &[]);
        let writer = loading();

        let mut stored = Vec::new();
        let steps = steps_of(|| {
            let encoded = state_type.encoded(&files, &writer).unwrap();
            let view = encoded_view(encoded, Box::new(|| None), state_type, Arc::clone(&writer));
            view.write(&mut stored).unwrap();
        });
        assert!(steps < 200, "{steps}");
        assert!(stored[2..].starts_with(&rmp_serde::to_vec_named(&files).unwrap()));

        let other_build = LoadContext::new("State");
        other_build.begin(BuildId::of(b"other"), None);
        for reader in [&*writer, &other_build] {
            let group = Some(GroupId::default());
            let load = || state_type.load(reader, group, &mut stored.as_slice());
            let steps = steps_of(|| assert!(load().is_ok()));
            assert!(steps < 200, "{steps}");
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
    fn a_snapshot_that_loads_as_a_different_state_fails_with_the_path_of_the_field() {
        #[derive(Clone, Serialize, Deserialize)]
        struct Counted {
            #[serde(skip_deserializing)]
            visits: u32,
        }

        for encoding in [Encoding::MessagePack, Encoding::Json] {
            let pages = BTreeMap::from([("home".to_owned(), Counted { visits: 3 })]);

            for written in write_both(pages, encoding) {
                let error = written.unwrap_err();
                assert!(error.contains("*.visits: a value is loaded as"), "{error}");
            }
        }
    }

    #[test]
    fn a_misread_none_of_any_type_fails_only_one_snapshot() {
        #[derive(Serialize, Deserialize)]
        struct Limits {
            #[serde(default, deserialize_with = "null_is_unlimited")]
            quota: Option<u64>,
        }

        fn null_is_unlimited<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
            Ok(Option::deserialize(from)?.or(Some(u64::MAX)))
        }

        let loading = loading();
        let write = || {
            let state_type = StateType::of::<Limits>(Encoding::MessagePack, &[]);
            let state = Box::new(Limits { quota: None });
            streamed_view(state, state_type, Arc::clone(&loading)).write(&mut Vec::new())
        };
        assert!(write().is_err());
        write().unwrap();
    }

    #[test]
    fn a_panic_while_loading_only_fails_the_snapshot() {
        #[derive(Clone, Serialize)]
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
        let expected = io::Error::from(io::ErrorKind::WriteZero);

        let state_type = StateType::of::<String>(Encoding::MessagePack, &[]);
        let view = streamed_view(Box::new(long_text()), state_type, loading());
        let error = view.write(&mut small_disk.as_mut_slice()).unwrap_err();
        assert_eq!(error.to_string(), expected.to_string());
    }
}
