//! Writes one snapshot to a temporary file, and renames it when it is complete.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;

use super::directory::Directory;
use super::format;
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::support::paced_file::PacedFile;
use crate::store::{SnapshotSink, StoreError};

/// An unfinished snapshot. Its file is removed if this is dropped.
pub(super) struct FileSink {
    directory: Arc<Directory>,
    path: PathBuf,
    file: BufWriter<PacedFile>,
    header: SnapshotHeader,
    head_check: u32,
    written: ContentDigest,
    state: SinkState,
}

#[derive(PartialEq)]
enum SinkState {
    Writing,
    /// A write failed. The file may lack bytes, and its checksum would not reveal that.
    Failed,
    Finished,
}

impl FileSink {
    pub(super) fn create(
        directory: Arc<Directory>,
        header: &SnapshotHeader,
    ) -> Result<Self, StoreError> {
        let path = directory.files.unfinished_path(header.last.id);
        let place = path.display().to_string();
        let head = format::head(header);
        let (head, head_check) = head.map_err(|error| StoreError::misuse(&place, &error))?;
        let file = File::create_new(&path).map_err(StoreError::io(&place, "create"))?;
        let mut sink = Self {
            directory,
            path,
            file: BufWriter::with_capacity(BUFFER_BYTES, PacedFile::new(file)),
            header: header.clone(),
            head_check,
            written: ContentDigest::NOTHING,
            state: SinkState::Writing,
        };
        sink.file
            .write_all(&head)
            .map_err(StoreError::io(place, "write"))?;
        Ok(sink)
    }

    fn complete(&mut self) -> Result<SnapshotMeta, StoreError> {
        let place = self.path.display().to_string();
        if self.state != SinkState::Writing {
            let source = io::Error::other("an earlier write failed");
            return Err(StoreError::io(place, "finish")(source));
        }
        let ContentDigest { size, checksum } = self.written;
        let trailer = format::trailer(self.head_check, size, checksum);
        self.file
            .write_all(&trailer)
            .and_then(|()| self.file.flush())
            .map_err(StoreError::io(&place, "write"))?;
        self.directory.publish(&self.path, self.header.last.id)?;
        self.state = SinkState::Finished;
        Ok(SnapshotMeta {
            header: self.header.clone(),
            size,
            checksum,
        })
    }
}

impl Write for FileSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes).inspect_err(|error| {
            if error.kind() != io::ErrorKind::Interrupted {
                self.state = SinkState::Failed;
            }
        })?;
        let taken = bytes.get(..written).unwrap_or_default();
        self.written.add(taken);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file
            .flush()
            .inspect_err(|_| self.state = SinkState::Failed)
    }
}

impl SnapshotSink for FileSink {
    fn finish(mut self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        self.complete()
    }

    fn discard(self: Box<Self>) {}
}

impl Drop for FileSink {
    fn drop(&mut self) {
        if self.state != SinkState::Finished {
            // If this fails, the next open removes the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

const BUFFER_BYTES: usize = 256 << 10;
