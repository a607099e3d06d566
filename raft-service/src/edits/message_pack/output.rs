//! The encoder's buffer. It keeps the whole encoding, or passes it to a stream in large pieces.
//!
//! The head of a collection has its length, which may be known only at its end. So the encoder can hold the bytes back
//! until it has corrected the head.

use std::io::Write;
use std::ops::Range;

use rmp::Marker;
use rmp::encode::{ValueWriteError, write_str_len};
use rmp_serde::encode::Error;

pub(super) struct Output<'a> {
    /// The bytes that have not been passed on.
    pub(super) bytes: Vec<u8>,
    stream: Option<&'a mut dyn Write>,
    /// The number of heads in `bytes` that may still change.
    held: usize,
    /// The size at which `bytes` are passed on. It is out of reach while they must stay, so that each element costs one comparison.
    full_bytes: usize,
}

pub(super) type Written = Result<(), Error>;

/// The usual capacity of a pipe.
const PIECE_BYTES: usize = 64 << 10;

impl<'a> Output<'a> {
    /// Appends everything to `bytes`.
    pub(super) fn kept(bytes: Vec<u8>) -> Self {
        Self {
            bytes,
            stream: None,
            held: 0,
            full_bytes: usize::MAX,
        }
    }

    pub(super) fn passed_to(stream: &'a mut dyn Write) -> Self {
        Self {
            stream: Some(stream),
            full_bytes: PIECE_BYTES,
            ..Self::kept(Vec::new())
        }
    }

    /// Keeps all bytes at their positions until the matching [`Output::release`]. Returns the range of those from `start` on.
    pub(super) fn hold_from(&mut self, start: usize) -> Range<usize> {
        self.held += 1;
        self.full_bytes = usize::MAX;
        start..self.bytes.len()
    }

    pub(super) fn release(&mut self) {
        self.held -= 1;
        if self.held == 0 && self.stream.is_some() {
            self.full_bytes = PIECE_BYTES;
        }
    }

    /// Names are short, and the library would make a call for each.
    #[inline]
    pub(super) fn append_text(&mut self, text: &str) -> Written {
        let Ok(length @ 0..32) = u8::try_from(text.len()) else {
            return self.append_long_text(text);
        };

        self.bytes.push(Marker::FixStr(length).to_u8());
        self.bytes.extend_from_slice(text.as_bytes());
        Ok(())
    }

    #[inline(never)]
    fn append_long_text(&mut self, text: &str) -> Written {
        write_str_len(&mut self.bytes, length_of(text.len())?)?;
        self.append(text.as_bytes())
    }

    /// Does not copy a large `content` on its way to a stream.
    #[inline]
    pub(super) fn append(&mut self, content: &[u8]) -> Written {
        if content.len() >= self.full_bytes {
            return self.pass_on_with(content);
        }

        self.bytes.extend_from_slice(content);
        self.pass_on_if_full()
    }

    #[inline]
    pub(super) fn pass_on_if_full(&mut self) -> Written {
        if self.bytes.len() < self.full_bytes {
            return Ok(());
        }
        self.pass_on()
    }

    #[cold]
    pub(super) fn pass_on(&mut self) -> Written {
        self.pass_on_with(&[])
    }

    #[cold]
    fn pass_on_with(&mut self, content: &[u8]) -> Written {
        if let Some(stream) = &mut self.stream {
            for piece in [&self.bytes, content] {
                let written = stream.write_all(piece);
                written.map_err(ValueWriteError::InvalidDataWrite)?;
            }
            self.bytes.clear();
        }
        Ok(())
    }
}

#[inline]
pub(super) fn length_of(parts: usize) -> Result<u32, Error> {
    u32::try_from(parts)
        .map_err(|_| Error::InvalidDataModel("a collection has more than 4,294,967,295 parts"))
}
