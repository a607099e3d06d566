//! Buffers that free their memory as they are read.
//!
//! A large state would otherwise need the memory for its whole encoding and for the decoded value at the same time.

use std::collections::VecDeque;
use std::io::{self, Read, Write};

/// A reader that shrinks its buffer as it goes.
///
/// The bytes are kept in reverse, because an allocation can shrink only at its end. Small pieces would not do: an allocator keeps
/// those for the thread that made them, and a different thread decodes.
#[derive(Default)]
pub(super) struct Draining(Vec<u8>);

/// Collects an encoding of unknown size in large pieces, and frees them as it is read. A single buffer would be copied
/// each time that it doubles, and new memory costs more than the encoding.
#[derive(Default)]
pub(super) struct Pieces {
    unread: VecDeque<Vec<u8>>,
    current: Draining,
}

/// Large enough that an allocator frees it for all threads.
const PIECE_BYTES: usize = 32 << 20;

impl Draining {
    pub(super) fn new(mut bytes: Vec<u8>) -> Self {
        bytes.reverse();
        Self(bytes)
    }
}

impl Read for Draining {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = out.len().min(self.0.len());
        let left = self.0.len() - count;

        let (out, _) = out.split_at_mut(count);
        let (_, piece) = self.0.split_at(left);
        out.copy_from_slice(piece);
        out.reverse();
        self.0.truncate(left);

        // In steps that are proportional to the rest, because an allocator may copy that.
        let capacity = self.0.capacity();
        if left < capacity - capacity / 16 {
            self.0.shrink_to_fit();
        }
        Ok(count)
    }
}

impl Pieces {
    pub(super) fn copy_to(&self, out: &mut dyn Write) -> io::Result<()> {
        self.unread
            .iter()
            .try_for_each(|piece| out.write_all(piece))
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.unread.back_mut() {
            Some(last) if last.len() + bytes.len() <= PIECE_BYTES => last.extend_from_slice(bytes),
            Some(_) => {
                let mut next = Vec::with_capacity(PIECE_BYTES.max(bytes.len()));
                next.extend_from_slice(bytes);
                self.unread.push_back(next);
            }
            // Most states are small, so the first piece grows.
            None => self.unread.push_back(bytes.to_vec()),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Pieces {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.current.0.is_empty()
            && let Some(next) = self.unread.pop_front()
        {
            self.current = Draining::new(next);
        }
        self.current.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_read_in_order_and_freed_on_the_way() {
        let bytes = Vec::from_iter(0..=u8::MAX);
        let mut draining = Draining::new(bytes.clone());

        let mut read = vec![0; 200];
        draining.read_exact(&mut read).unwrap();
        assert!(draining.0.capacity() < 100);

        draining.read_to_end(&mut read).unwrap();
        assert_eq!(read, bytes);
    }

    #[test]
    fn a_large_encoding_is_not_copied_as_it_grows() {
        const PART_BYTES: usize = 1 << 20;
        let parts = 4 * PIECE_BYTES / PART_BYTES + 1;
        let (part, mut pieces) = (vec![7; PART_BYTES], Pieces::default());

        let allocated = allocation_counter::measure(|| {
            (0..parts).for_each(|_| pieces.write_all(&part).unwrap());
        });
        assert!(
            allocated.bytes_total < 7 * PIECE_BYTES as u64,
            "{allocated:?}"
        );
    }

    #[test]
    fn pieces_are_copied_and_read_in_order() {
        let unread = VecDeque::from([vec![1, 2], vec![], vec![3]]);
        let mut pieces = Pieces {
            unread,
            ..Pieces::default()
        };

        let (mut copied, mut read) = (Vec::new(), Vec::new());
        pieces.copy_to(&mut copied).unwrap();
        pieces.read_to_end(&mut read).unwrap();
        assert_eq!([copied, read], [[1, 2, 3]; 2]);
    }
}
