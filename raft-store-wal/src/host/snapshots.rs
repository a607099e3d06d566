//! The snapshot store of one group of a host. Small snapshots are records of the log, and larger
//! ones are files.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use raft_core::id::{GroupId, LogId, LogIndex};
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError, free_bytes};

use super::frames::{encode_id, encode_snapshot};
use super::log::Log;
use super::snapshot_files::{SnapshotFiles, nearest_folder};
use super::snapshot_view::SnapshotView;
use crate::format::frame::Kind;

#[derive(Clone, Debug)]
pub(super) struct Snapshots {
    pub(super) log: Arc<Log>,
    pub(super) files: Arc<SnapshotFiles>,
    pub(super) group: GroupId,
}

struct Sink {
    store: Snapshots,
    header: SnapshotHeader,
    /// The data, until there is a file.
    small: Vec<u8>,
    file: Option<Box<dyn SnapshotSink>>,
    /// Whether the data could not be moved to a file.
    has_failed: bool,
}

/// A snapshot with more data is a file.
const SMALL_BYTES_MAX: usize = 64 << 10;

impl Snapshots {
    fn view(&self) -> Result<SnapshotView<'_>, StoreError> {
        Ok(SnapshotView {
            log: &self.log.files,
            group: self.group,
            large: self.files.existing(self.group)?.map(|store| store as _),
        })
    }

    /// Writes a record of this group durably. Other groups that wait share the fsync.
    fn commit(&self, kind: Kind, record: &[u8]) -> Result<(), StoreError> {
        let group = self.group;
        self.log
            .stage(group, |frames, _| frames.record(group, kind, record))?;
        self.log.commit_group(group)
    }

    fn remove_small(&self, id: LogId) -> Result<(), StoreError> {
        match self.log.files.look(self.group, |state| state.snapshot(id)) {
            Some(_) => self.commit(Kind::SnapshotRemoval, &encode_id(id)),
            None => Ok(()),
        }
    }

    fn remove_file(&self, id: LogId) -> Result<(), StoreError> {
        let Some(files) = self.files.existing(self.group)? else {
            return Ok(());
        };
        let found = files.list()?.into_iter().find(|meta| meta.id() == id);
        found.map_or(Ok(()), |meta| files.remove_snapshot(&meta))
    }

    fn sink(
        &self,
        header: &SnapshotHeader,
        file: Option<Box<dyn SnapshotSink>>,
    ) -> Box<dyn SnapshotSink> {
        Box::new(Sink {
            store: self.clone(),
            header: header.clone(),
            small: Vec::new(),
            file,
            has_failed: false,
        })
    }
}

impl SnapshotStore for Snapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.view()?.list()
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        self.view()?.damaged()
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Ok(self.sink(header, None))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let is_large = meta.size > SMALL_BYTES_MAX as u64;
        let file = is_large.then(|| self.files.open(self.group)?.receive(meta));
        Ok(self.sink(&meta.header, file.transpose()?))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        self.view()?.open(last)
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        free_bytes(&nearest_folder(&self.files.data))
    }

    fn remove_snapshot(&self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        self.remove_small(meta.id())?;
        self.remove_file(meta.id())
    }

    fn data_directory(&self) -> Option<PathBuf> {
        Some(self.files.data.to_path_buf())
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        let ids = self.list()?.into_iter().map(|meta| meta.id());
        for id in ids.filter(|id| id.index <= through).skip(keep.max(1)) {
            self.remove_small(id)?;
            self.remove_file(id)?;
        }
        Ok(())
    }
}

impl Sink {
    fn move_to_file(&mut self) -> io::Result<()> {
        self.has_failed = true;
        let files = self.store.files.open(self.store.group);
        let mut file = files
            .and_then(|store| store.create(&self.header))
            .map_err(as_io)?;
        file.write_all(&std::mem::take(&mut self.small))?;
        (self.file, self.has_failed) = (Some(file), false);
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        match self.has_failed {
            true => Err(io::Error::other("an earlier write failed")),
            false => Ok(()),
        }
    }
}

/// Keeps the kind by which callers recognize a full disk.
fn as_io(error: StoreError) -> io::Error {
    match error.is_disk_full() {
        true => io::Error::new(io::ErrorKind::StorageFull, error),
        false => io::Error::other(error),
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.check()?;
        if self.file.is_none() && self.small.len() + bytes.len() > SMALL_BYTES_MAX {
            self.move_to_file()?;
        }
        match &mut self.file {
            Some(file) => file.write(bytes),
            None => self.small.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl SnapshotSink for Sink {
    fn kept(&self) -> ContentDigest {
        self.file
            .as_ref()
            .map_or(ContentDigest::NOTHING, |file| file.kept())
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let place = &self.store.log.files.place;
        self.check()
            .map_err(StoreError::io(place, "finish a snapshot"))?;
        let id = self.header.last.id;
        if let Some(file) = self.file {
            let meta = file.finish()?;
            self.store.remove_small(id)?;
            return Ok(meta);
        }
        let meta = SnapshotMeta {
            header: self.header,
            size: self.small.len() as u64,
            checksum: crc32c::crc32c(&self.small),
        };
        let record = encode_snapshot(place, &meta, &self.small)?;
        self.store.commit(Kind::Snapshot, &record)?;
        self.store.remove_file(id)?;
        Ok(meta)
    }

    fn discard(self: Box<Self>) {
        if let Some(file) = self.file {
            file.discard();
        }
    }
}
