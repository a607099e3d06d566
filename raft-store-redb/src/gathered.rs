//! Coalesces the writes of adjacent pages.
//!
//! redb writes each page with a system call of its own, and in no particular order. The pages of
//! appended entries are mostly adjacent, and a file system takes one large write much faster.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use redb::StorageBackend;

/// Buffered writes that have not reached the file yet. They do not overlap.
#[derive(Debug, Default)]
pub(crate) struct GatheredWrites {
    /// The place of each write in `bytes`, by its offset in the medium.
    writes: BTreeMap<u64, Range<usize>>,
    bytes: Vec<u8>,
    /// A buffer for one run of adjacent writes.
    run: Vec<u8>,
}

/// The most that is buffered.
const BYTES_MAX: usize = 1 << 20;
/// A larger write gains nothing from a copy.
const WRITE_BYTES_MAX: usize = 32 << 10;

impl GatheredWrites {
    /// As [`StorageBackend::write`], but the data may wait for the next [`flush`](Self::flush).
    pub(crate) fn write(
        &mut self,
        medium: &dyn StorageBackend,
        offset: u64,
        data: &[u8],
    ) -> io::Result<()> {
        if self.overlaps(offset, data.len()) || self.bytes.len() + data.len() > BYTES_MAX {
            self.flush(medium)?;
        }
        if !(1..=WRITE_BYTES_MAX).contains(&data.len()) {
            return medium.write(offset, data);
        }

        let start = self.bytes.len();
        self.bytes.extend_from_slice(data);
        self.writes.insert(offset, start..self.bytes.len());
        Ok(())
    }

    /// Whether a waiting write changes any of `length` bytes at `offset`.
    pub(crate) fn overlaps(&self, offset: u64, length: usize) -> bool {
        self.writes
            .range(..offset.saturating_add(length as u64))
            .next_back()
            .is_some_and(|(start, place)| start + place.len() as u64 > offset)
    }

    /// Passes all writes to the medium. After an error they still wait, so no later sync succeeds
    /// without them.
    pub(crate) fn flush(&mut self, medium: &dyn StorageBackend) -> io::Result<()> {
        let mut writes = self.writes.iter().peekable();
        while let Some((&start, _)) = writes.peek().copied() {
            self.run.clear();
            while let Some((_, place)) =
                writes.next_if(|(offset, _)| **offset == start + self.run.len() as u64)
            {
                let data = self.bytes.get(place.clone());
                self.run
                    .extend_from_slice(data.expect("each write was appended"));
            }
            medium.write(start, &self.run)?;
        }

        self.writes.clear();
        self.bytes.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    fn medium_of(length: usize) -> InMemoryBackend {
        let medium = InMemoryBackend::new();
        medium.set_len(length as u64).unwrap();
        medium
    }

    fn start_of(medium: &InMemoryBackend) -> [u8; 8] {
        let mut bytes = [0; 8];
        medium.read(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn adjacent_writes_become_one_in_any_order() {
        let medium = medium_of(8);
        let mut gathered = GatheredWrites::default();
        for (offset, data) in [(6, b"ef"), (0, b"ab"), (4, b"cd")] {
            gathered.write(&medium, offset, data).unwrap();
        }
        assert!(gathered.overlaps(1, 1) && !gathered.overlaps(2, 2));

        gathered.flush(&medium).unwrap();
        assert_eq!(&start_of(&medium), b"ab\0\0cdef");
        assert_eq!(gathered.run, b"cdef");
    }

    #[test]
    fn the_later_of_two_overlapping_writes_wins() {
        for length in [8, WRITE_BYTES_MAX + 1] {
            let medium = medium_of(length);
            let mut gathered = GatheredWrites::default();
            gathered.write(&medium, 2, b"old").unwrap();
            gathered.write(&medium, 0, &vec![7; length]).unwrap();

            gathered.flush(&medium).unwrap();
            assert_eq!(start_of(&medium), [7; 8]);
        }
    }

    #[test]
    fn a_write_that_has_failed_is_not_forgotten() {
        let medium = medium_of(0);
        let mut gathered = GatheredWrites::default();
        gathered.write(&medium, 0, b"beyond the end").unwrap();

        gathered.flush(&medium).unwrap_err();
        gathered.flush(&medium).unwrap_err();
    }
}
