//! The space after the end of the newest segment, and how it grows.
//!
//! ```text
//!  | commits | zeros, or old commits | allocated, and never written |
//!            end                     written                        size
//! ```
//!
//! The first write to a block also updates the file system's metadata. That takes about as long as a small commit, so such
//! a commit writes a few zeros for the next ones. For a large commit the zeros would cost more than they save.

use std::io;

use crate::format::blocks::{BLOCK_BYTES, Blocks};
use crate::writer::synced_file::SyncedFile;

/// Only commits of up to this size write zeros ahead.
const ZEROING_COMMIT_BYTES_MAX: usize = 16 << 10;
const ZEROS_AHEAD_BYTES: u64 = 64 << 10;
/// Without preallocation, a file grows by writes of zeros within these bounds.
const GROWTH_BYTES_MIN: u64 = 128 << 10;
const GROWTH_BYTES_MAX: u64 = 1 << 20;
/// Such a growth is enough for this many commits like the one that needs it.
const COMMITS_PER_GROWTH: u64 = 8;

/// The size of a segment's file, and the part of it that was written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    /// The file has its disk space up to here, and a write before it need not store a new size.
    pub(super) size: u64,
    /// Only speed depends on this, so it may be an estimate.
    pub(super) written: u64,
}

impl Room {
    /// Adds zeros to a small commit at `at`, if it reaches blocks that were never written.
    pub(super) fn zero_ahead(&self, frames: &mut Blocks, at: u64) {
        let end = at + frames.len() as u64;
        if end > self.written && frames.len() <= ZEROING_COMMIT_BYTES_MAX {
            let zeros = self.size.saturating_sub(end).min(ZEROS_AHEAD_BYTES);
            frames.fill_to(frames.len() + usize::try_from(zeros).unwrap_or_default());
        }
    }

    /// Records a write that ends at `end`.
    pub(super) fn note_write(&mut self, end: u64) {
        self.written = self.written.max(end);
        self.size = self.size.max(end);
    }

    /// Makes the file at least `needed` bytes long, after a commit of `commit_bytes`. Up to the size `full` it takes more,
    /// for later commits. The caller syncs the file.
    pub(super) fn grow_ahead(
        &mut self,
        file: &mut SyncedFile,
        needed: u64,
        commit_bytes: u64,
        full: u64,
    ) -> io::Result<()> {
        let with = |more: u64| (needed + more).min(full).max(needed);
        // In steps, because a start reads the whole file.
        if self.extend(file, with(self.size))? {
            return Ok(());
        }
        let step = (COMMITS_PER_GROWTH * commit_bytes).clamp(GROWTH_BYTES_MIN, GROWTH_BYTES_MAX);
        self.grow_to(file, with(step.min(self.size)))
    }

    /// Makes the file at least `size` bytes long. After an error it may have grown by less. The caller syncs the file.
    pub(super) fn grow_to(&mut self, file: &mut SyncedFile, size: u64) -> io::Result<()> {
        if self.extend(file, size)? {
            return Ok(());
        }
        while self.size < size {
            let mut zeros = Blocks::default();
            let step = (size - self.size).min(GROWTH_BYTES_MAX);
            zeros.fill_to(usize::try_from(step).unwrap_or_default());
            file.write(&zeros, self.size)?;
            self.note_write(self.size + zeros.len() as u64);
        }
        Ok(())
    }

    /// Enlarges the file without writing to it, if that is possible. Returns whether it has this size now.
    fn extend(&mut self, file: &SyncedFile, size: u64) -> io::Result<bool> {
        let size = size.next_multiple_of(BLOCK_BYTES as u64);
        if self.size < size && file.extend(size)? {
            self.size = size;
        }
        Ok(self.size >= size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_commit_in_new_blocks_writes_zeros_and_never_past_the_file() {
        let room = Room {
            size: 400 << 10,
            written: 100 << 10,
        };
        let written_kib = |at_kib: u64, kib: usize| {
            let mut frames = Blocks::from(vec![1; kib << 10]);
            room.zero_ahead(&mut frames, at_kib << 10);
            frames.len() >> 10
        };
        assert_eq!(written_kib(96, 4), 4);
        assert_eq!(written_kib(100, 4), 68);
        assert_eq!(written_kib(100, 16), 80);
        assert_eq!(written_kib(100, 20), 20);
        assert_eq!(written_kib(388, 4), 12);
        assert_eq!(written_kib(400, 4), 4);
    }

    #[test]
    fn a_file_without_preallocated_space_grows_by_zeros_in_proportion_to_the_commit() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = SyncedFile::open(&directory.path().join("file"), true).unwrap();
        let mut room = Room {
            size: 0,
            written: 0,
        };
        room.grow_to(&mut file, 2 << 20).unwrap();
        for (commit_kib, step_kib) in [(4, 128), (32, 256), (500, 1_024)] {
            let needed = room.size + BLOCK_BYTES as u64;
            room.grow_ahead(&mut file, needed, commit_kib << 10, u64::MAX)
                .unwrap();
            assert_eq!(room.size, needed + (step_kib << 10));
            assert_eq!(room.written, room.size);
            assert_eq!(file.len().unwrap(), room.size);
        }
    }
}
