//! Presents a checkpoint's files as one stream of bytes, for transports and backups, and verifies
//! each file on the way.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::files::{Digester, at, corrupt};
use super::manifest::{Listed, Manifest};
use crate::snapshot::ContentDigest;
use crate::store::SnapshotRead;
use crate::store::error::is_unreadable;

/// Keeps the stored checkpoint with this number from being removed.
pub(crate) type Hold = Arc<u64>;

/// Reads a checkpoint as one stream. The last bytes of a file are returned only if the file's
/// checksum is right.
pub(super) struct CheckpointReader {
    /// The bytes before the first file.
    start: Vec<u8>,
    directory: PathBuf,
    /// The files, each with the offset of its end in the stream.
    files: Vec<(Listed, u64)>,
    offset: u64,
    /// The open file that contains `offset`, with the digest of its bytes before `offset`.
    open: Option<(File, ContentDigest)>,
    _hold: Hold,
    /// Set if a file has a wrong checksum, so that the directory discards its cached digests.
    doubt: Arc<AtomicBool>,
}

impl CheckpointReader {
    pub(super) fn new(
        head: &[u8],
        manifest: Manifest,
        directory: PathBuf,
        hold: Hold,
        doubt: Arc<AtomicBool>,
    ) -> Self {
        Self {
            start: [head, &manifest.encoded].concat(),
            files: manifest.ends_after(head),
            directory,
            offset: 0,
            open: None,
            _hold: hold,
            doubt,
        }
    }

    fn read_file(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let next = self.files.partition_point(|(_, end)| *end <= self.offset);
        let Some((listed, end)) = self.files.get(next) else {
            return Ok(0);
        };

        let (path, expected) = (self.directory.join(&listed.name), listed.digest.content);
        let failed = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => corrupt(&path, "the file is missing"),
            _ if is_unreadable(&error) => corrupt(&path, &error.to_string()),
            _ => at(&path)(error),
        };

        let left = end - self.offset;
        let (mut file, mut digest) = match self.open.take() {
            Some(open) => open,
            None => {
                // After a seek, read the skipped part of the file too, so that the file's own
                // checksum can still be verified.
                let file = File::open(&path).map_err(failed)?;
                let before = &mut (&file).take(expected.size - left);
                let before = Digester::copy(before, &mut io::sink()).map_err(failed)?;
                (file, before.content)
            }
        };

        let count = (&mut file).take(left).read(out).map_err(failed)?;
        digest.add(out.get(..count).unwrap_or_default());
        if count == 0 {
            return Err(corrupt(&path, "the file is truncated"));
        }

        if (count as u64) < left {
            self.open = Some((file, digest));
        } else if digest != expected {
            self.doubt.store(true, Ordering::Relaxed);
            return Err(corrupt(&path, "the file has a wrong checksum"));
        }
        Ok(count)
    }
}

impl Read for CheckpointReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let offset = usize::try_from(self.offset).unwrap_or(usize::MAX);
        let count = match self.start.get(offset..) {
            _ if out.is_empty() => 0,
            Some(mut rest) if !rest.is_empty() => rest.read(out)?,
            _ => self.read_file(out)?,
        };
        self.offset += count as u64;
        Ok(count)
    }
}

impl SnapshotRead for CheckpointReader {
    fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
        self.skip_to(kept.size)
    }

    fn skip_to(&mut self, offset: u64) -> io::Result<bool> {
        let size = self.files.last().map(|(_, end)| *end);
        let moves = offset <= size.unwrap_or(self.start.len() as u64);
        if moves {
            (self.offset, self.open) = (offset, None);
        }
        Ok(moves)
    }
}
