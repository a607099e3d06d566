//! The buffer in which a commit is assembled.
//!
//! Direct I/O needs whole blocks at an aligned memory address. [`Blocks`] gets that alignment from
//! a plain `Vec`, by skipping its first bytes.

use std::ops::{Deref, DerefMut};

/// Files are written in whole blocks of this size, at multiples of it. It is the physical sector of
/// most disks, and a power failure may destroy the whole sector that is being written. Many disks
/// report a smaller one than they have.
pub(crate) const BLOCK_BYTES: usize = 4096;
/// The memory alignment that direct I/O needs for such blocks.
const MEMORY_ALIGNMENT: usize = BLOCK_BYTES;

/// A byte buffer that is aligned for direct I/O, as long as it stays within its reserved capacity.
#[derive(Debug, Default)]
pub(crate) struct Blocks {
    /// Padding, and then the bytes.
    memory: Vec<u8>,
    padding: usize,
}

impl Blocks {
    /// Reserves aligned room for `additional` bytes and the rest of their last block.
    pub(crate) fn reserve(&mut self, additional: usize) {
        let needed = (self.len() + additional).next_multiple_of(BLOCK_BYTES);
        if self.padding + needed <= self.memory.capacity() && self.is_aligned() {
            return;
        }
        let mut memory: Vec<u8> = Vec::with_capacity(MEMORY_ALIGNMENT + needed);
        let padding = memory.as_ptr().addr().wrapping_neg() % MEMORY_ALIGNMENT;
        memory.resize(padding, 0);
        memory.extend_from_slice(self);
        *self = Self { memory, padding };
    }

    /// A vector that ends with the bytes, to append further ones.
    pub(crate) fn end(&mut self) -> &mut Vec<u8> {
        &mut self.memory
    }

    /// Pads with zeros to at least `length` bytes, in whole blocks, and aligns the buffer.
    pub(crate) fn fill_to(&mut self, length: usize) {
        let length = length.max(self.len()).next_multiple_of(BLOCK_BYTES);
        self.reserve(length - self.len());
        self.memory.resize(self.padding + length, 0);
    }

    /// Pads the last block with zeros, and aligns the buffer.
    pub(crate) fn fill_block(&mut self) {
        self.fill_to(0);
    }

    /// Whether the buffer is aligned for direct I/O.
    pub(crate) fn is_aligned(&self) -> bool {
        self.as_ptr().addr().is_multiple_of(MEMORY_ALIGNMENT)
    }
}

impl From<Vec<u8>> for Blocks {
    /// Adds zeros until the bytes are whole blocks.
    fn from(memory: Vec<u8>) -> Self {
        let mut blocks = Self { memory, padding: 0 };
        blocks.fill_block();
        blocks
    }
}

impl Deref for Blocks {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.memory.get(self.padding..).unwrap_or_default()
    }
}

impl DerefMut for Blocks {
    fn deref_mut(&mut self) -> &mut [u8] {
        self.memory.get_mut(self.padding..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_move_only_if_they_outgrow_the_reserved_room() {
        let mut blocks = Blocks::default();
        blocks.reserve(700);
        let address = blocks.as_ptr();
        blocks.end().extend([1; 700]);
        blocks.fill_block();
        assert!(blocks.is_aligned() && blocks.as_ptr() == address);
        blocks.end().extend([2; 10_000]);
        blocks.fill_block();
        assert!(blocks.is_aligned());
        assert!(*blocks == [&[1; 700][..], &[0; 3396], &[2; 10_000], &[0; 2288]].concat());
    }
}
