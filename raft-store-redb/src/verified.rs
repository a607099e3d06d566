//! The storage backend between redb and its file. It detects a page that changes on disk while the
//! database is open, which redb does not. It also reads ahead and coalesces writes.

use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use raft_core::internal::stores::{note_fsync, unreadable_as_invalid};
use redb::{BackendError, StorageBackend};

use crate::gathered::GatheredWrites;

/// Keeps a checksum of each block that was read or written, and compares it with later reads.
///
/// redb verifies its pages while it opens a database, and trusts them from then on. If a page were
/// altered later, redb could panic, even twice, which ends the process, or copy the page with a new
/// checksum into the next commit. The opening reads every page in use through this type, so all of
/// them have a checksum from then on. This costs 8 bytes of memory for each block: 2 MiB per GiB.
#[derive(Debug)]
pub(crate) struct Verified<B> {
    medium: B,
    ahead: ReadAhead,
    gathered: Mutex<GatheredWrites>,
    /// The checksums by block. `None` if the block was never read or written as a whole.
    checksums: RwLock<Vec<Option<u32>>>,
}

/// The size of redb's pages. redb reads and writes them as a whole and aligned. It writes only its
/// header in parts, and reads the header only while opening.
const BLOCK: usize = 4096;

impl<B: StorageBackend> Verified<B> {
    pub(crate) fn new(medium: B) -> Self {
        Self {
            medium,
            ahead: ReadAhead::default(),
            gathered: Mutex::default(),
            checksums: RwLock::default(),
        }
    }

    /// Writes the buffered pages. It discards the read-ahead window before it unlocks, so a read
    /// finds each write either in the buffer or in the file.
    fn flush(&self) -> io::Result<()> {
        let mut gathered = self.gathered.lock();
        self.ahead.change(|| gathered.flush(&self.medium))
    }

    /// Compares the data that were read with the known checksums. Returns whether a block has no
    /// checksum yet.
    fn check(&self, first: usize, data: &[u8]) -> io::Result<bool> {
        let checksums = self.checksums.read();
        let mut unknown = false;
        for (block, bytes) in (first..).zip(data.chunks_exact(BLOCK)) {
            match checksums.get(block) {
                Some(Some(expected)) if *expected != crc32c::crc32c(bytes) => {
                    let at = block * BLOCK;
                    let text = format!("the page at byte {at} changed since it was written");
                    return Err(io::Error::new(ErrorKind::InvalidData, text));
                }
                Some(Some(_)) => {}
                Some(None) | None => unknown = true,
            }
        }
        Ok(unknown)
    }
}

/// Records the checksums of blocks that have none.
fn learn(checksums: &mut Vec<Option<u32>>, first: usize, data: &[u8]) {
    for (block, bytes) in (first..).zip(data.chunks_exact(BLOCK)) {
        if block >= checksums.len() {
            checksums.resize(block + 1, None);
        }
        if let Some(known) = checksums.get_mut(block) {
            known.get_or_insert_with(|| crc32c::crc32c(bytes));
        }
    }
}

/// Removes the checksums of the blocks that `length` bytes at `offset` touch.
fn forget(checksums: &mut [Option<u32>], offset: u64, length: usize) {
    let end = block_at(
        offset
            .saturating_add(length as u64)
            .saturating_add(BLOCK as u64 - 1),
    );
    let touched = block_at(offset).min(checksums.len())..end.min(checksums.len());
    checksums.get_mut(touched).unwrap_or_default().fill(None);
}

fn block_at(offset: u64) -> usize {
    usize::try_from(offset / BLOCK as u64).unwrap_or(usize::MAX)
}

/// The first block, if the range consists of complete blocks.
fn whole_blocks(offset: u64, length: usize) -> Option<usize> {
    let whole = offset.is_multiple_of(BLOCK as u64) && length.is_multiple_of(BLOCK);
    whole.then(|| block_at(offset))
}

impl<B: StorageBackend> StorageBackend for Verified<B> {
    fn len(&self) -> io::Result<u64> {
        self.medium.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if self.gathered.lock().overlaps(offset, out.len()) {
            self.flush()?;
        }

        let read = self.ahead.read(&self.medium, offset, out);
        read.map_err(unreadable_as_invalid)?;
        let Some(first) = whole_blocks(offset, out.len()) else {
            return Ok(());
        };
        if self.check(first, out)? {
            learn(&mut self.checksums.write(), first, out);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.flush()?;
        self.ahead.change(|| self.medium.set_len(length))?;
        self.checksums.write().truncate(block_at(length));
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.flush()?;
        self.medium.sync_data().map(|()| note_fsync())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        // redb does not read a page while it writes it, so these steps need not be atomic.
        forget(&mut self.checksums.write(), offset, data.len());

        let mut gathered = self.gathered.lock();
        self.ahead
            .change(|| gathered.write(&self.medium, offset, data))?;
        drop(gathered);

        if let Some(first) = whole_blocks(offset, data.len()) {
            learn(&mut self.checksums.write(), first, data);
        }
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.flush().and(self.medium.close())
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.medium.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.medium.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.medium.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.medium.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.medium.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.medium.query_lock_range(start, end)
    }
}

/// A read-ahead window. The pages of a log mostly lie in the order of their entries, and a start
/// reads all of them.
#[derive(Debug, Default)]
struct ReadAhead {
    /// No thread waits for this lock, so a reader cannot delay a commit.
    window: Mutex<Window>,
    /// The number of changes of the medium so far.
    changes: AtomicU64,
}

#[derive(Debug, Default)]
struct Window {
    /// The position of `bytes` in the medium. `None` if they are not valid.
    start: Option<u64>,
    bytes: Vec<u8>,
    /// The number of changes before `bytes` were read.
    changes: u64,
    /// The position after the last read.
    next: u64,
    /// The number of reads in a row that began where the one before had ended.
    in_order: u32,
}

const WINDOW_BYTES: usize = 128 << 10;
/// Fewer reads in order may be chance.
const IN_ORDER_MIN: u32 = 4;

impl ReadAhead {
    /// As [`StorageBackend::read`].
    fn read(&self, medium: &dyn StorageBackend, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let Some(mut window) = self.window.try_lock() else {
            return medium.read(offset, out);
        };
        let changes = self.changes.load(Ordering::SeqCst);
        if window.changes != changes {
            (window.changes, window.start, window.in_order) = (changes, None, 0);
        }
        window.in_order = match offset == window.next {
            true => window.in_order.saturating_add(1),
            false => 0,
        };
        window.next = offset.saturating_add(out.len() as u64);
        let is_worthwhile = window.in_order >= IN_ORDER_MIN && out.len() <= WINDOW_BYTES / 4;
        if is_worthwhile
            && window.get(offset, out.len()).is_none()
            && window.fill(medium, offset).is_err()
        {
            // The error may concern pages that are not needed. Otherwise the exact read reports it.
            window.in_order = 0;
        }
        let Some(bytes) = window.get(offset, out.len()) else {
            drop(window);
            return medium.read(offset, out);
        };
        out.copy_from_slice(bytes);
        Ok(())
    }

    /// Changes the medium, and then forgets the bytes that were read before or meanwhile.
    fn change(&self, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let changed = change();
        self.changes.fetch_add(1, Ordering::SeqCst);
        changed
    }
}

impl Window {
    fn get(&self, offset: u64, length: usize) -> Option<&[u8]> {
        let at = usize::try_from(offset.checked_sub(self.start?)?).ok()?;
        self.bytes.get(at..)?.get(..length)
    }

    fn fill(&mut self, medium: &dyn StorageBackend, offset: u64) -> io::Result<()> {
        self.start = None;
        let left = usize::try_from(medium.len()?.saturating_sub(offset));
        self.bytes
            .resize(left.unwrap_or(usize::MAX).min(WINDOW_BYTES), 0);
        medium.read(offset, &mut self.bytes)?;
        self.start = Some(offset);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    #[test]
    fn pages_in_order_are_read_ahead_until_the_medium_changes() {
        let (medium, ahead) = (InMemoryBackend::new(), ReadAhead::default());
        let content: Vec<u8> = (0..100).flat_map(|page| [page; 4096]).collect();
        medium.set_len(content.len() as u64).unwrap();
        medium.write(0, &content).unwrap();
        let read = |page: u8| {
            let mut out = [0; 4096];
            ahead
                .read(&medium, u64::from(page) * 4096, &mut out)
                .map(|()| out[0])
        };
        assert!((0..90).all(|page| read(page).unwrap() == page));
        medium.write(90 * 4096, &[200]).unwrap();
        assert_eq!(read(90).unwrap(), 90, "it was read ahead");
        ahead.change(|| medium.write(91 * 4096, &[201])).unwrap();
        assert_eq!(read(91).unwrap(), 201);
        assert!((92..100).all(|page| read(page).unwrap() == page));
        assert!(read(100).is_err(), "it is after the end");
    }
}
