//! Faults of a snapshot store that concern its files: `FileSnapshotStore`, with one of its precautions undone.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_conformance::files::read_files;
use raft_conformance::{OnDirectory, directory};
use raft_core::id::{LogId, LogIndex};
use raft_core::memory::MemoryStores;
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    FileSnapshotStore, SnapshotRead, SnapshotSink, SnapshotStore, StoreError, Stores,
};
use tempfile::TempDir;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    TrustsTheKeptPart,
    ResumesWithoutChecks,
    RetentionRemovesCorruptFiles,
    LeavesTemporaryFiles,
    DoesNotSyncItsDirectory,
}

pub(crate) fn careless(fault: Option<Fault>) -> OnDirectory<TempDir> {
    OnDirectory::new(directory, move |directory| open_careless(directory, fault))
}

pub(crate) fn open_careless(root: &Path, fault: Option<Fault>) -> Result<Stores, StoreError> {
    let folder = root.join("data/snapshots");
    if fault == Some(Fault::DoesNotSyncItsDirectory) && !folder.exists() {
        fs::create_dir_all(&folder).map_err(StoreError::io("snapshots", "create"))?;
    }

    let inner = FileSnapshotStore::open(&folder)?;
    let root = root.to_owned();
    Ok(Stores {
        snapshots: Arc::new(Careless { inner, root, fault }),
        ..MemoryStores::new().open()
    })
}

struct Careless {
    inner: FileSnapshotStore,
    root: PathBuf,
    fault: Option<Fault>,
}

impl Careless {
    /// A file with the bare bytes of a snapshot.
    fn bare_file(&self, id: LogId) -> PathBuf {
        self.root.join(id.index.to_string())
    }
}

impl SnapshotStore for Careless {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.inner.list()
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        self.inner.damaged()
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let sink = self.inner.create(header)?;
        if matches!(
            self.fault,
            Some(Fault::LeavesTemporaryFiles | Fault::ResumesWithoutChecks)
        ) {
            return Ok(BareSink::continuing(sink, &self.bare_file(header.last.id)));
        }
        Ok(sink)
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        if self.fault == Some(Fault::TrustsTheKeptPart) {
            let sink = self.inner.create(&meta.header)?;
            return Ok(BareSink::continuing(sink, &self.bare_file(meta.id())));
        }
        self.inner.receive(meta)
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let (meta, reader) = self.inner.open(last)?;
        if self.fault == Some(Fault::ResumesWithoutChecks) {
            let bare = fs::read(self.bare_file(last)).unwrap();
            return Ok((meta, Box::new(BareReader { reader, bare })));
        }
        Ok((meta, reader))
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        if self.fault == Some(Fault::RetentionRemovesCorruptFiles) {
            let errors = format!("{:?}", self.inner.damaged()?);
            let files = read_files(&self.root).unwrap();
            for name in files.keys().filter(|name| errors.contains(*name)) {
                fs::remove_file(self.root.join(name)).unwrap();
            }
        }
        self.inner.retain(keep, through)
    }
}

/// Also writes to a file that it never verifies or removes.
struct BareSink {
    sink: Box<dyn SnapshotSink>,
    file: fs::File,
    kept: ContentDigest,
}

impl BareSink {
    fn continuing(mut sink: Box<dyn SnapshotSink>, path: &Path) -> Box<Self> {
        let earlier = fs::read(path).unwrap_or_default();
        sink.write_all(&earlier).unwrap();
        let mut kept = ContentDigest::NOTHING;
        kept.add(&earlier);

        let file = fs::File::options()
            .create(true)
            .append(true)
            .open(path)
            .unwrap();
        Box::new(Self { sink, file, kept })
    }
}

impl Write for BareSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes)?;
        self.sink.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

impl SnapshotSink for BareSink {
    fn kept(&self) -> ContentDigest {
        self.kept
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        self.sink.finish()
    }

    fn discard(self: Box<Self>) {
        self.sink.discard();
    }
}

/// Changes to the unverified bytes when it starts in the middle.
struct BareReader {
    reader: Box<dyn SnapshotRead>,
    bare: Vec<u8>,
}

impl Read for BareReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.reader.read(out)
    }
}

impl SnapshotRead for BareReader {
    fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
        self.reader = Box::new(io::Cursor::new(bytes::Bytes::from(self.bare.clone())));
        self.reader.start_after(kept)
    }
}
