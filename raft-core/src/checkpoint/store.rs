//! Lets the node treat placeholders and checkpoints like ordinary snapshots, with any snapshot
//! store. The store holds only a [stub](super::stub) for them, and [`NodeSnapshots`] wraps the
//! store and resolves the stubs.
//!
//! A *placeholder* records only a log position, for a state machine that keeps its data durable
//! itself. A *spool* collects the files of a backup that is being restored (see `spool`). The
//! *head* of a snapshot is what precedes the state machine's bytes: the session table, if there is
//! one.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, Cursor, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::directory::{Checkpoint, StateDirectory};
use super::incoming::Incoming;
use super::manifest::Manifest;
use super::reader::CheckpointReader;
use super::search::{Found, Search};
use super::spool::Spool;
use super::stub::{Spooled, Stub, store_error};
use crate::id::{LogId, LogIndex};
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};

const NO_DIRECTORY: &str = "it is a checkpoint in a StateDirectory, and the state machine has none: return the \
                            directory from StateMachine::state_directory";

/// A snapshot of up to this size is received without a check of the free disk space.
const UNCHECKED_BYTES: u64 = 1 << 20;
/// The disk space that must stay free for the log after a snapshot is received.
const MARGIN_BYTES: u64 = 8 << 20;

/// A snapshot store that opens a checkpoint as one stream of bytes. [`SnapshotStore::list`] reports
/// the size of each stub, not that of the stream.
pub struct NodeSnapshots {
    store: Arc<dyn SnapshotStore>,
    directory: Option<StateDirectory>,
    has_stored_placeholder: AtomicBool,
    is_state_on_disk: AtomicBool,
}

impl NodeSnapshots {
    pub(crate) fn new(store: Arc<dyn SnapshotStore>, directory: Option<StateDirectory>) -> Self {
        Self {
            store,
            directory,
            has_stored_placeholder: AtomicBool::new(false),
            is_state_on_disk: AtomicBool::new(false),
        }
    }

    /// Notes that the state machine copies a snapshot to the disk when it restores it.
    pub(crate) fn note_state_on_disk(&self) {
        self.is_state_on_disk.store(true, Ordering::Relaxed);
    }

    /// Fails if a new member has no room for its first snapshot, of which it has received `kept`
    /// bytes, and for the state machine's copy of the data. Otherwise it would acknowledge the
    /// snapshot, become a voter, and then stop with a full disk.
    ///
    /// Other members are not checked, because the space that they need is unknown: they free older
    /// snapshots, or already have some files of a checkpoint.
    fn check_room_for(&self, meta: &SnapshotMeta, kept: u64) -> Result<(), StoreError> {
        if meta.size <= UNCHECKED_BYTES || self.has_directory() {
            return Ok(());
        }

        let copies = 1 + u64::from(self.is_state_on_disk.load(Ordering::Relaxed));
        let needed = meta
            .size
            .saturating_mul(copies)
            .saturating_add(MARGIN_BYTES)
            .saturating_sub(kept);
        if let Ok(Some(free)) = self.free_bytes()
            && free < needed
            && self.list()?.is_empty()
        {
            let text = format!(
                "it needs {} MiB, and the receiver's disk has {} MiB free: free some space there",
                needed >> 20,
                free >> 20
            );
            let error = io::Error::new(io::ErrorKind::StorageFull, text);
            return Err(StoreError::io(meta.to_string(), "receive")(error));
        }
        Ok(())
    }

    /// Whether the snapshot is a placeholder, whose data only the state machine has.
    pub(crate) fn is_placeholder(&self, meta: &SnapshotMeta) -> Result<bool, StoreError> {
        let stub = Stub::of(self.store.as_ref(), meta)?;
        Ok(matches!(stub, Some(Stub::Placeholder(_))))
    }

    /// Whether a placeholder is in the store, or was stored since the start.
    pub(crate) fn uses_placeholders(&self) -> bool {
        let mut stored = self.store.list().unwrap_or_default().into_iter();
        self.has_stored_placeholder.load(Ordering::Relaxed)
            || stored.any(|meta| self.is_placeholder(&meta).unwrap_or(false))
    }

    /// Whether the state machine has a directory for checkpoints.
    pub(crate) fn has_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// If the snapshot is a placeholder that was taken while a backup was being restored, returns
    /// the progress of that restore.
    pub(crate) fn spooled(&self, meta: &SnapshotMeta) -> Result<Option<Spooled>, StoreError> {
        match Stub::of(self.store.as_ref(), meta)? {
            Some(Stub::Placeholder(spooled)) => Ok(spooled),
            Some(Stub::Checkpoint(_)) | None => Ok(None),
        }
    }

    /// Makes the spool of a backup with the digest `whole`. `None` if the manifest is not that of
    /// the whole backup.
    pub(crate) fn create_spool(
        &self,
        head: &[u8],
        manifest: Manifest,
        whole: ContentDigest,
    ) -> io::Result<Option<Spool>> {
        let directory = self.directory.as_ref();
        let Some(directory) = directory.filter(|_| manifest.digest_after(head) == whole) else {
            return Ok(None);
        };
        // A crash may have left a spool of the same backup.
        directory.sweep(|| self.named_checkpoints())?;
        Spool::create(directory, head, manifest).map(Some)
    }

    pub(crate) fn open_spool(&self, number: u64, whole: ContentDigest) -> io::Result<Spool> {
        let directory = self.directory.as_ref();
        let directory = directory.ok_or_else(|| io::Error::other(NO_DIRECTORY))?;
        Spool::open(directory, number, whole)
    }

    /// Makes a complete and durable spool the snapshot of `header`. `whole` is the digest of its
    /// stream.
    pub(crate) fn store_spool(
        &self,
        header: &SnapshotHeader,
        spool: &Spool,
        whole: ContentDigest,
    ) -> Result<SnapshotMeta, StoreError> {
        let stored = Stub::Checkpoint(*spool.hold).store(self.store.as_ref(), header, &spool.head);
        Ok(described(stored?, whole))
    }

    /// As [`SnapshotStore::create`], for bytes that `meta` describes. The files of a checkpoint go
    /// to the directory.
    pub(crate) fn import(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Ok(self.receiver(meta, self.store.create(&meta.header)?))
    }

    fn receiver(
        &self,
        meta: &SnapshotMeta,
        stream: Box<dyn SnapshotSink>,
    ) -> Box<dyn SnapshotSink> {
        let Some(home) = self.directory.clone().filter(|_| stream.kept().size == 0) else {
            return stream;
        };
        Box::new(Receiver {
            store: Arc::clone(&self.store),
            home,
            meta: meta.clone(),
            head: Vec::new(),
            stream: Some(stream),
            form: Form::Unknown(Search::new(meta.size)),
        })
    }

    /// The newest snapshot that ends at `reaches` or later, and is not a placeholder.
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
        spooled: Option<Spooled>,
    ) -> Result<SnapshotMeta, StoreError> {
        self.has_stored_placeholder.store(true, Ordering::Relaxed);
        Stub::Placeholder(spooled).store(self.store.as_ref(), header, head)
    }

    /// Whether the checkpoint is in this node's state directory, so that it can stay there.
    /// Otherwise it has to be written to the store as a stream.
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

    /// Removes the checkpoints that a crash has left without a snapshot. They may be what has
    /// filled the disk.
    pub(crate) fn remove_unfinished(&self) {
        if let Some(directory) = &self.directory
            && let Err(error) = directory.sweep(|| self.named_checkpoints())
        {
            tracing::warn!(%error, "failed to remove unfinished checkpoints");
        }
    }

    fn named_checkpoints(&self) -> Result<BTreeSet<u64>, StoreError> {
        let mut named = BTreeSet::new();
        for meta in self.store.list()? {
            let stub = Stub::of(self.store.as_ref(), &meta)?;
            named.extend(stub.and_then(|stub| stub.number()));
        }
        Ok(named)
    }

    /// As [`SnapshotStore::retain`]. If that would remove the snapshot that ends at `spared`, it is
    /// kept in place of the oldest one that would otherwise stay.
    pub(crate) fn retain_sparing(
        &self,
        keep: usize,
        through: LogIndex,
        spared: Option<LogIndex>,
    ) -> Result<(), StoreError> {
        if let Some(spared) = spared {
            let mut listed = self.list()?;
            listed.retain(|meta| meta.id().index <= through);
            let position = listed.iter().position(|meta| meta.id().index == spared);
            let between = position.and_then(|end| listed.get(keep.max(2) - 1..end));

            for meta in between.unwrap_or_default() {
                // A custom store need not implement `remove_snapshot`. It then keeps just the
                // newest snapshots.
                if let Err(error) = self.store.remove_snapshot(meta) {
                    tracing::debug!(%error, "cannot keep an older snapshot for subscribers");
                    break;
                }
            }
        }
        self.retain(keep, through)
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
        let sink = self.store.receive(meta)?;
        self.check_room_for(meta, sink.kept().size)?;
        Ok(self.receiver(meta, sink))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let (meta, data) = self.store.open(last)?;
        let Some(found) = Stub::of(self.store.as_ref(), &meta)? else {
            return Ok((meta, data));
        };
        let head = found.head(self.store.as_ref(), &meta)?;
        let Stub::Checkpoint(number) = found else {
            return Ok((meta, Box::new(PlaceholderReader(Cursor::new(head)))));
        };
        let Some(directory) = &self.directory else {
            let (place, detail) = (meta.to_string(), NO_DIRECTORY.to_owned());
            return Err(StoreError::Misuse { place, detail });
        };
        let loaded = directory.load(number);
        let (manifest, files, hold) = loaded.map_err(|error| store_error(&meta, "read", error))?;
        let meta = described(meta, manifest.digest_after(&head));
        let reader = CheckpointReader::new(&head, manifest, files, hold, directory.doubt());
        Ok((meta, Box::new(reader)))
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        self.store.free_bytes()
    }

    fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        self.store.stored_bytes()
    }

    fn data_directory(&self) -> Option<PathBuf> {
        self.store.data_directory()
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

/// Receives a snapshot that may be a checkpoint.
struct Receiver {
    store: Arc<dyn SnapshotStore>,
    home: StateDirectory,
    meta: SnapshotMeta,
    /// The bytes before the manifest.
    head: Vec<u8>,
    /// The store's sink, until the snapshot turns out to be a checkpoint.
    stream: Option<Box<dyn SnapshotSink>>,
    form: Form,
}

/// The kind of snapshot that is arriving, as far as its first bytes show.
enum Form {
    Unknown(Search),
    Stream,
    Checkpoint(Box<Incoming>),
}

impl Receiver {
    /// Adds bytes to the search for a manifest, and sets `form` once the search has a result.
    fn search(&mut self, mut search: Search, bytes: &[u8]) -> io::Result<()> {
        match search.add(bytes) {
            Found::NotYet => self.form = Form::Unknown(search),
            Found::Stream => self.write_all(&search.bytes)?,
            Found::Checkpoint {
                head,
                manifest,
                rest,
            } => {
                if let Some(stream) = self.stream.take() {
                    stream.discard();
                }
                let incoming = Incoming::begin(&self.home, self.meta.id().index, head, manifest)?;
                (self.head, self.form) = (head.to_vec(), Form::Checkpoint(Box::new(incoming)));
                self.write_all(rest)?;
            }
        }
        Ok(())
    }

    /// Takes the unfinished search, if there is one, and sets `form` to `Stream`.
    fn take_search(&mut self) -> Option<Search> {
        match std::mem::replace(&mut self.form, Form::Stream) {
            Form::Unknown(search) => return Some(search),
            form => self.form = form,
        }
        None
    }
}

impl Write for Receiver {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(search) = self.take_search() {
            return self.search(search, bytes).map(|()| bytes.len());
        }
        match (&mut self.form, &mut self.stream) {
            (Form::Checkpoint(incoming), _) => incoming.write(bytes),
            (_, Some(stream)) => stream.write(bytes),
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
            Form::Unknown(_) | Form::Stream => Ok(None),
        }
    }

    fn finish(mut self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let meta = self.meta.clone();
        let failed = |error| store_error(&meta, "write", error);
        if let Some(search) = self.take_search() {
            self.write_all(&search.bytes).map_err(failed)?;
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
