//! Reads the data of one snapshot and verifies it on the way.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom};

use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::error::is_unreadable;
use crate::store::{SnapshotRead, StoreError};

/// Returns the data. The last bytes are returned only if the checksum over all of them is right, so
/// a caller that reads exactly the announced size is told of corruption too.
pub(super) struct FileReader {
    place: String,
    file: BufReader<File>,
    id: String,
    /// The position of the first byte of the data.
    data_at: u64,
    size: u64,
    left: u64,
    checksum: u32,
    expected: u32,
}

impl FileReader {
    /// `file` must be positioned at the first byte of the data that `meta` describes.
    pub(super) fn new(
        place: String,
        mut file: BufReader<File>,
        meta: &SnapshotMeta,
    ) -> Result<Self, StoreError> {
        let data_at = file.stream_position();
        Ok(Self {
            data_at: data_at.map_err(StoreError::io(&place, "find the data"))?,
            place,
            file,
            id: meta.to_string(),
            size: meta.size,
            left: meta.size,
            checksum: 0,
            expected: meta.checksum,
        })
    }

    fn corrupt(&self, detail: &str) -> io::Error {
        let error = StoreError::damaged(&self.place, &self.id, &detail);
        io::Error::new(ErrorKind::InvalidData, error)
    }
}

impl SnapshotRead for FileReader {
    fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
        let Some(left) = self.size.checked_sub(kept.size) else {
            return Err(self.corrupt("the receiver has kept more bytes than the snapshot has"));
        };
        self.file.seek(SeekFrom::Start(self.data_at + kept.size))?;
        self.left = left;
        self.checksum = kept.checksum;
        Ok(true)
    }
}

impl Read for FileReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let wanted = usize::try_from(self.left).map_or(out.len(), |left| left.min(out.len()));
        let out = out.get_mut(..wanted).unwrap_or_default();
        if self.left > 0 && out.is_empty() {
            return Ok(0);
        }
        let count = match self.file.read(out) {
            Err(error) if is_unreadable(&error) => return Err(self.corrupt(&error.to_string())),
            read => read?,
        };
        if count == 0 && self.left > 0 {
            return Err(self.corrupt("the file is truncated"));
        }
        let got = out.get(..count).unwrap_or_default();
        self.checksum = crc32c::crc32c_append(self.checksum, got);
        self.left -= count as u64;
        if self.left == 0 && self.checksum != self.expected {
            let (found, expected) = (self.checksum, self.expected);
            return Err(self.corrupt(&format!(
                "checksum {found:08x} over the data, expected {expected:08x}"
            )));
        }
        Ok(count)
    }
}
