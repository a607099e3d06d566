//! Manages the free space at the end of the newest segment, so that a commit seldom has to grow the
//! file.
//!
//! ```text
//!  | commits | zeros, or old commits | allocated, and never written |
//!            end                     written                        size
//! ```
//!
//! The first write to a block also updates the file system's metadata, which takes about as long as
//! a one-block commit. So during a run of such small commits, a thread writes zeros ahead of them.
//! For larger commits the zeros would cost more than they save.

use std::io;
use std::ops::Range;

use crate::format::blocks::{BLOCK_BYTES, Blocks};
use crate::writer::synced_file::SyncedFile;

/// Zeros are written after this many commits of one block in a row.
const SMALL_COMMITS_MIN: u32 = 16;
/// Zeros begin this far after the end of the log, so that they are on the disk before a commit
/// reaches them.
const ZEROS_LEAD_BYTES: u64 = 256 << 10;
/// The size of one write of zeros. It is small, because a commit can wait behind it in the disk's
/// queue.
const ZEROS_BYTES: u64 = 64 << 10;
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
    /// The end of the part that was written before. Only speed depends on it, so it may be an
    /// estimate.
    written: u64,
    /// The number of commits since the last one of more than a block.
    small_commits: u32,
}

impl Room {
    /// A file of `size` bytes, of which the first `written` are known to have been written.
    pub(super) fn new(size: u64, written: u64) -> Self {
        Self {
            size,
            written,
            small_commits: 0,
        }
    }

    /// Counts a commit, and returns the part of the file to fill with zeros now.
    pub(super) fn zeros_after(&mut self, commit: Range<u64>) -> Option<Range<u64>> {
        self.small_commits = match commit.end - commit.start <= BLOCK_BYTES as u64 {
            true => self.small_commits.saturating_add(1),
            false => 0,
        };
        let start = commit.end + ZEROS_LEAD_BYTES;
        if self.small_commits < SMALL_COMMITS_MIN || !(self.written..self.size).contains(&start) {
            return None;
        }
        self.written = self.size.min(start + ZEROS_BYTES);
        Some(start..self.written)
    }

    /// Records a write that ends at `end`.
    pub(super) fn note_write(&mut self, end: u64) {
        self.written = self.written.max(end);
        self.size = self.size.max(end);
    }

    /// Makes the file at least `needed` bytes long, after a commit of `commit_bytes`. Up to the
    /// size `full` it takes more, for later commits. The caller syncs the file.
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

    /// Makes the file at least `size` bytes long. After an error it may have grown by less. The
    /// caller syncs the file.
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

    /// Enlarges the file without writing to it, if that is possible. Returns whether it has this
    /// size now.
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
    fn zeros_stay_ahead_of_a_run_of_small_commits_and_within_the_file() {
        let zeros_kib = |written_kib: u64, commit_kib: fn(u64) -> u64| {
            let mut room = Room::new(480 << 10, written_kib << 10);
            let mut zeros = Vec::new();
            let mut end = 0;
            for number in 0..480 {
                let start = end;
                end += commit_kib(number) << 10;
                let range = room.zeros_after(start..end);
                zeros.extend(range.map(|range| range.start >> 10..range.end >> 10));
            }
            zeros
        };
        assert_eq!(zeros_kib(0, |_| 4), [320..384, 384..448, 448..480]);
        assert_eq!(zeros_kib(480, |_| 4), []);
        let mixed = |number| if number % 16 == 0 { 8 } else { 4 };
        assert_eq!(zeros_kib(0, mixed), []);
    }

    #[test]
    fn a_file_without_preallocated_space_grows_by_zeros_in_proportion_to_the_commit() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = SyncedFile::open(&directory.path().join("file"), true).unwrap();
        let mut room = Room::new(0, 0);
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
