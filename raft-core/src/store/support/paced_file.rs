//! Writes a large file in slices, with an fsync after each, so that it does not delay the log on
//! the same disk.
//!
//! Otherwise the kernel would flush many mebibytes at once, and an fsync of the log would wait for
//! all of them.

use std::fs::File;
use std::io::{self, Write};

const SLICE_BYTES: usize = 1 << 20;

/// A file that never has more than one slice waiting for the disk. The caller must fsync the last
/// slice.
#[derive(Debug)]
pub(crate) struct PacedFile<F = File> {
    file: F,
    unsynced_bytes: usize,
}

/// A file whose writes can be made durable.
pub(crate) trait SyncData: Write {
    fn sync_data(&mut self) -> io::Result<()>;
}

impl<F: SyncData> PacedFile<F> {
    pub(crate) fn new(file: F) -> Self {
        Self {
            file,
            unsynced_bytes: 0,
        }
    }

    /// Makes all written bytes durable. After an error they may be lost, even if a later call
    /// succeeds.
    pub(crate) fn sync_data(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.unsynced_bytes = 0;
        Ok(())
    }
}

impl<F: SyncData> Write for PacedFile<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes == SLICE_BYTES {
            self.sync_data()?;
        }
        let room = SLICE_BYTES - self.unsynced_bytes;
        let written = self.file.write(bytes.get(..room).unwrap_or(bytes))?;
        self.unsynced_bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl SyncData for File {
    fn sync_data(&mut self) -> io::Result<()> {
        File::sync_data(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Counted {
        bytes: usize,
        synced_at: Vec<usize>,
    }

    impl Write for Counted {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.bytes += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl SyncData for Counted {
        fn sync_data(&mut self) -> io::Result<()> {
            self.synced_at.push(self.bytes);
            Ok(())
        }
    }

    #[test]
    fn each_mebibyte_is_synced_whatever_the_size_of_the_writes() {
        let data = vec![0; (3 << 20) + 1];
        for size in [1_000, 1 << 20, data.len()] {
            let mut paced = PacedFile::new(Counted::default());
            for part in data.chunks(size) {
                paced.write_all(part).unwrap();
            }
            assert_eq!(paced.file.synced_at, [1 << 20, 2 << 20, 3 << 20]);
            assert_eq!(paced.file.bytes, data.len());
        }
    }
}
