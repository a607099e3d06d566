//! Frees an encoded state while it is decoded, so that the two never need their full memory together.

use std::io::{self, Read};

/// Reads a buffer once.
///
/// The bytes are kept in reverse, because an allocation can shrink only at its end. Small pieces would not do: an allocator keeps
/// those for the thread that made them, and a different thread decodes.
pub(super) struct Draining(Vec<u8>);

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
}
