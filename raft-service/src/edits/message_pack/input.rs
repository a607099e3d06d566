//! The bytes that a [`Reader`](super::Reader) decodes: a slice, or a stream with a buffer.

use std::io::{self, BufRead, BufReader, Read};

pub(crate) trait Input: BufRead {
    /// The next bytes, as far as they are there without a read.
    fn buffered(&self) -> &[u8];

    /// Makes no call if the bytes are buffered. `read_exact` calls `memcpy` even for one byte.
    #[inline]
    fn take_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let Some(&bytes) = self.buffered().first_chunk() else {
            return take_unbuffered(self);
        };

        self.consume(N);
        Ok(bytes)
    }

    /// Shows the next `length` bytes to `visit`. They are copied into `spare` only if they are not buffered.
    #[inline]
    fn take_slice<T>(
        &mut self,
        length: u32,
        spare: &mut Vec<u8>,
        visit: impl FnOnce(&[u8]) -> T,
    ) -> io::Result<T> {
        let (bytes, buffered_bytes) = match self.buffered().get(..length as usize) {
            Some(bytes) => (bytes, bytes.len()),
            None => (copy_unbuffered(self, length, spare)?, 0),
        };

        let visited = visit(bytes);
        self.consume(buffered_bytes);
        Ok(visited)
    }
}

impl Input for &[u8] {
    #[inline]
    fn buffered(&self) -> &[u8] {
        self
    }
}

impl<R: Read> Input for &mut BufReader<R> {
    #[inline]
    fn buffered(&self) -> &[u8] {
        self.buffer()
    }
}

#[cold]
#[inline(never)]
fn take_unbuffered<const N: usize>(input: &mut (impl Read + ?Sized)) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Reserves nothing in advance, because the length may be false.
#[cold]
#[inline(never)]
fn copy_unbuffered<'a>(
    input: &mut (impl Read + ?Sized),
    length: u32,
    copy: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    copy.clear();
    if input.take(length.into()).read_to_end(copy)? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(copy)
}
