//! The snapshots as a node sees them: its snapshot store, with the [stubs](super::stub) in it resolved.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::sync::Arc;

use super::directory::{Checkpoint, StateDirectory};
use super::incoming::Incoming;
use super::manifest::{Manifest, SIGNATURE_BYTES, begins_stream};
use super::reader::CheckpointReader;
use super::stub::{self, Stub, store_error};
use crate::id::{LogId, LogIndex};
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};

/// A receiver looks for a manifest within this many bytes. After a longer session table, a checkpoint is stored as
/// a stream.
const HEAD_BYTES_MAX: usize = 64 << 20;

/// A snapshot store in which a checkpoint opens as its stream. [`SnapshotStore::list`] has the size of each stub.
pub struct NodeSnapshots {
    store: Arc<dyn SnapshotStore>,
    directory: Option<StateDirectory>,
}

impl NodeSnapshots {
    pub(crate) fn new(store: Arc<dyn SnapshotStore>, directory: Option<StateDirectory>) -> Self {
        Self { store, directory }
    }

    /// Whether the snapshot has no state, because the state machine has that.
    pub(crate) fn is_placeholder(&self, meta: &SnapshotMeta) -> Result<bool, StoreError> {
        Ok(Stub::of(self.store.as_ref(), meta)? == Some(Stub::Placeholder))
    }

    /// The newest snapshot that reaches this index and is no placeholder.
    pub(crate) fn newest_whole(&self, reaches: LogIndex) -> Result<Option<LogId>, StoreError> {
        for meta in self.store.list()? {
            if meta.id().index >= reaches && !self.is_placeholder(&meta)? {
                return Ok(Some(meta.id()));
            }
        }
        Ok(None)
    }

    pub(crate) fn store_placeholder(
        &self,
        header: &SnapshotHeader,
        head: &[u8],
    ) -> Result<SnapshotMeta, StoreError> {
        Stub::Placeholder.store(self.store.as_ref(), header, head)
    }

    /// Whether the checkpoint can stay where it is. Otherwise it has to be written as a stream.
    pub(crate) fn can_keep(&self, checkpoint: &Checkpoint) -> bool {
        let directory = self.directory.as_ref();
        directory.is_some_and(|directory| directory.is(checkpoint.home()))
    }

    /// Makes a checkpoint the snapshot of `header`, durably. Returns the description of its stream.
    pub(crate) fn store_checkpoint(
        &self,
        header: &SnapshotHeader,
        head: &[u8],
        checkpoint: Checkpoint,
    ) -> io::Result<SnapshotMeta> {
        let manifest = checkpoint.describe()?;
        let hold = checkpoint.seal(&manifest)?;
        let stored = Stub::Checkpoint(*hold).store(self.store.as_ref(), header, head);
        let stored = stored.map_err(io::Error::other)?;
        Ok(described(stored, manifest.digest_after(head)))
    }

    fn named_checkpoints(&self) -> Result<BTreeSet<u64>, StoreError> {
        let mut named = BTreeSet::new();
        for meta in self.store.list()? {
            if let Some(Stub::Checkpoint(number)) = Stub::of(self.store.as_ref(), &meta)? {
                named.insert(number);
            }
        }
        Ok(named)
    }
}

impl SnapshotStore for NodeSnapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.store.list()
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        self.store.damaged()
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.store.create(header)
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let stream = self.store.receive(meta)?;
        let Some(home) = self.directory.clone().filter(|_| stream.kept().size == 0) else {
            return Ok(stream);
        };
        Ok(Box::new(Receiver {
            store: Arc::clone(&self.store),
            home,
            meta: meta.clone(),
            head: Vec::new(),
            stream: Some(stream),
            form: Form::Unknown { searched: 0 },
        }))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let (meta, data) = self.store.open(last)?;
        let Some(found) = Stub::of(self.store.as_ref(), &meta)? else {
            return Ok((meta, data));
        };
        let head = stub::head(self.store.as_ref(), &meta)?;
        let Stub::Checkpoint(number) = found else {
            return Ok((meta, Box::new(PlaceholderReader(Cursor::new(head)))));
        };
        let Some(directory) = &self.directory else {
            let place = meta.to_string();
            let detail = "it is a checkpoint in a StateDirectory, and the state machine has none: return the \
                          directory from StateMachine::state_directory";
            let detail = detail.to_owned();
            return Err(StoreError::Misuse { place, detail });
        };
        let loaded = directory.load(number);
        let (manifest, files, hold) = loaded.map_err(|error| store_error(&meta, "read", error))?;
        let meta = described(meta, manifest.digest_after(&head));
        let reader = CheckpointReader::new(&head, manifest, files, hold);
        Ok((meta, Box::new(reader)))
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        self.store.free_bytes()
    }

    fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        self.store.stored_bytes()
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.store.retain(keep, through)?;
        let Some(directory) = &self.directory else {
            return Ok(());
        };
        Incoming::remove_if_overtaken(directory, through);
        let swept = directory.sweep(|| self.named_checkpoints());
        swept.map_err(StoreError::io("checkpoints", "remove"))
    }
}

impl fmt::Debug for NodeSnapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeSnapshots").finish_non_exhaustive()
    }
}

/// Reads the head of a placeholder, and fails where the state would begin.
struct PlaceholderReader(Cursor<Vec<u8>>);

impl Read for PlaceholderReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self.0.read(out)? {
            0 if !out.is_empty() => Err(io::Error::other(
                "the snapshot is a placeholder: only the state machine has its state",
            )),
            count => Ok(count),
        }
    }
}

impl SnapshotRead for PlaceholderReader {}

/// Receives a snapshot that may be a checkpoint. A member with an older program sends a different stream.
struct Receiver {
    store: Arc<dyn SnapshotStore>,
    home: StateDirectory,
    meta: SnapshotMeta,
    /// The bytes before the manifest; all bytes, while the form is unknown.
    head: Vec<u8>,
    /// The store's sink, until the snapshot turns out to be a checkpoint.
    stream: Option<Box<dyn SnapshotSink>>,
    form: Form,
}

enum Form {
    /// No manifest begins before the offset `searched`.
    Unknown {
        searched: usize,
    },
    Stream,
    Checkpoint(Box<Incoming>),
}

impl Receiver {
    /// Decides the form of the snapshot, if the bytes so far tell it.
    fn search(&mut self, searched: usize) -> io::Result<()> {
        let rest = |at: usize| self.head.get(at..).unwrap_or_default();
        let begins = |at: &usize| begins_stream(rest(*at), self.meta.size.wrapping_sub(*at as u64));
        let end = (self.head.len() + 1).saturating_sub(SIGNATURE_BYTES);
        let Some(at) = (searched..end).find(begins) else {
            self.form = Form::Unknown { searched: end };
            return match self.head.len() > HEAD_BYTES_MAX {
                true => self.take_as_stream(),
                false => Ok(()),
            };
        };
        let mut after = rest(at);
        let manifest = match Manifest::read(&mut after) {
            Ok(manifest) => manifest,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                self.form = Form::Unknown { searched: at };
                return Ok(());
            }
            Err(_) => return self.take_as_stream(),
        };
        let after = after.to_vec();
        self.head.truncate(at);
        if let Some(stream) = self.stream.take() {
            stream.discard();
        }
        let incoming = Incoming::begin(&self.home, self.meta.id().index, &self.head, manifest)?;
        self.form = Form::Checkpoint(Box::new(incoming));
        self.write_all(&after)
    }

    fn take_as_stream(&mut self) -> io::Result<()> {
        self.form = Form::Stream;
        let bytes = std::mem::take(&mut self.head);
        self.write_all(&bytes)
    }
}

impl Write for Receiver {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match (&mut self.form, &mut self.stream) {
            (Form::Checkpoint(incoming), _) => incoming.write(bytes),
            (Form::Stream, Some(stream)) => stream.write(bytes),
            (&mut Form::Unknown { searched }, Some(_)) => {
                self.head.extend_from_slice(bytes);
                self.search(searched).map(|()| bytes.len())
            }
            (_, None) => Err(io::Error::other("an earlier write has failed")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl SnapshotSink for Receiver {
    fn skip_held(&mut self) -> io::Result<Option<ContentDigest>> {
        match &mut self.form {
            Form::Checkpoint(incoming) => incoming.skip(),
            Form::Unknown { .. } | Form::Stream => Ok(None),
        }
    }

    fn finish(mut self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let meta = self.meta.clone();
        let failed = |error| store_error(&meta, "write", error);
        if matches!(self.form, Form::Unknown { .. }) {
            self.take_as_stream().map_err(failed)?;
        }
        match (self.form, self.stream) {
            (Form::Checkpoint(incoming), _) => {
                let hold = incoming.finish().map_err(failed)?;
                Stub::Checkpoint(*hold).store(self.store.as_ref(), &meta.header, &self.head)?;
                Ok(self.meta)
            }
            (_, Some(stream)) => stream.finish(),
            (_, None) => Err(failed(io::Error::other("an earlier write has failed"))),
        }
    }

    fn discard(self: Box<Self>) {
        if let Some(stream) = self.stream {
            stream.discard();
        }
        if let Form::Checkpoint(incoming) = self.form {
            incoming.discard();
        }
    }
}

fn described(meta: SnapshotMeta, stream: ContentDigest) -> SnapshotMeta {
    SnapshotMeta {
        size: stream.size,
        checksum: stream.checksum,
        ..meta
    }
}
