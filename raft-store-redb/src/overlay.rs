//! Lets redb open a database without changing its file: reads come from the file, and writes go to
//! a copy-on-write layer in memory. Offline tools need this.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

use parking_lot::{Mutex, MutexGuard};
use redb::StorageBackend;

/// Keeps redb's writes in memory. redb has to write to a database while it opens it, and the file
/// must not change. There is little to write, because nothing is committed: a mark that the
/// database is open, and after a crash the pages that redb rebuilds.
#[derive(Debug)]
pub(crate) struct Overlay(Mutex<Image>);

#[derive(Debug)]
struct Image {
    file: File,
    /// The part of the file that is visible. From there to the length, all bytes are zero.
    seen: u64,
    length: u64,
    /// The blocks that were written, each complete.
    written: BTreeMap<u64, Vec<u8>>,
}

const BLOCK: u64 = 4096;

impl Overlay {
    /// Puts a layer over a file that is open for reading.
    pub(crate) fn new(file: File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        Ok(Self(Mutex::new(Image {
            file,
            seen: length,
            length,
            written: BTreeMap::new(),
        })))
    }

    fn image(&self) -> MutexGuard<'_, Image> {
        self.0.lock()
    }
}

impl Image {
    /// The current content of one block.
    fn read_block(&mut self, block: u64) -> io::Result<Vec<u8>> {
        if let Some(written) = self.written.get(&block) {
            return Ok(written.clone());
        }
        let mut bytes = vec![0; to_memory(BLOCK)];
        let start = block * BLOCK;
        let there = self.seen.saturating_sub(start).min(BLOCK);
        self.file.seek(SeekFrom::Start(start))?;
        let part = bytes.get_mut(..to_memory(there)).unwrap_or_default();
        self.file.read_exact(part)?;
        Ok(bytes)
    }

    fn check_range(&self, offset: u64, length: usize) -> io::Result<()> {
        match offset.checked_add(length as u64) {
            Some(end) if end <= self.length => Ok(()),
            Some(_) | None => Err(io::Error::from(ErrorKind::UnexpectedEof)),
        }
    }
}

/// The blocks that a range touches. Each has its number, the offset in the block, the offset in the
/// range, and the length.
fn pieces(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, usize, usize)> {
    let end = offset + length as u64;
    let mut at = offset;
    std::iter::from_fn(move || {
        if at >= end {
            return None;
        }
        let (block, within) = (at / BLOCK, at % BLOCK);
        let count = (BLOCK - within).min(end - at);
        let piece = (
            block,
            to_memory(within),
            to_memory(at - offset),
            to_memory(count),
        );
        at += count;
        Some(piece)
    })
}

/// For numbers up to a block's size, or the length of a slice.
fn to_memory(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl StorageBackend for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.image().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut image = self.image();
        image.check_range(offset, out.len())?;
        for (block, within, from, count) in pieces(offset, out.len()) {
            let bytes = image.read_block(block)?;
            let source = bytes.get(within..within + count).unwrap_or_default();
            if let Some(target) = out.get_mut(from..from + count) {
                target.copy_from_slice(source);
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut image = self.image();
        if length < image.length {
            // If the file is cut and extended again, the new part is zero.
            image.seen = image.seen.min(length);
            let (last, rest) = (length / BLOCK, to_memory(length % BLOCK));
            image.written.split_off(&length.div_ceil(BLOCK));
            if let Some(bytes) = image.written.get_mut(&last) {
                bytes.get_mut(rest..).unwrap_or_default().fill(0);
            }
        }
        image.length = length;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut image = self.image();
        image.check_range(offset, data.len())?;
        for (block, within, from, count) in pieces(offset, data.len()) {
            let mut bytes = image.read_block(block)?;
            let source = data.get(from..from + count).unwrap_or_default();
            if let Some(target) = bytes.get_mut(within..within + count) {
                target.copy_from_slice(source);
            }
            image.written.insert(block, bytes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// A layer over 10,000 bytes, each different from its neighbours.
    fn over_a_file() -> (Vec<u8>, Overlay) {
        let bytes: Vec<u8> = (0..10_000_u32).map(|at| (at % 251) as u8).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&bytes).unwrap();
        (bytes, Overlay::new(file).unwrap())
    }

    fn read(overlay: &Overlay, offset: usize, length: usize) -> Vec<u8> {
        let mut out = vec![0; length];
        overlay.read(offset as u64, &mut out).unwrap();
        out
    }

    #[test]
    fn writes_are_read_back_over_what_lies_below() {
        let (mut expected, overlay) = over_a_file();
        for (offset, length) in [
            (0, 3),
            (4_090, 20),
            (4_096, 4_096),
            (9_990, 10),
            (100, 9_000),
        ] {
            let data = vec![0xee; length];
            overlay.write(offset as u64, &data).unwrap();
            expected[offset..offset + length].copy_from_slice(&data);
            assert_eq!(read(&overlay, 0, 10_000), expected, "{offset} {length}");
            assert_eq!(read(&overlay, offset + 1, length - 2), data[2..]);
        }
        let mut below = vec![0; 10_000];
        let image = overlay.0.into_inner();
        let mut file = image.file;
        file.seek(SeekFrom::Start(0)).unwrap();
        file.read_exact(&mut below).unwrap();
        assert_eq!(below, over_a_file().0, "the file is as it was");
    }

    #[test]
    fn what_was_cut_off_comes_back_as_zeros() {
        let (expected, overlay) = over_a_file();
        overlay.write(8_000, &[0xee; 500]).unwrap();
        overlay.set_len(8_100).unwrap();
        assert!(
            overlay.read(8_000, &mut [0; 101]).is_err(),
            "beyond the end"
        );
        assert!(overlay.write(8_000, &[0; 101]).is_err(), "beyond the end");
        overlay.set_len(20_000).unwrap();
        assert_eq!(overlay.len().unwrap(), 20_000);
        assert_eq!(read(&overlay, 0, 8_000), expected[..8_000]);
        assert_eq!(read(&overlay, 8_000, 100), [0xee; 100]);
        assert_eq!(read(&overlay, 8_100, 11_900), vec![0; 11_900]);
    }
}
