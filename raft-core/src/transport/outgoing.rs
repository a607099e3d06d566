//! The sending side of a snapshot transfer, which all transports share. It splits a snapshot into
//! parts, and skips what the receiver already has.

use std::fmt;
use std::io::{self, ErrorKind, Read};

use bytes::Bytes;

use crate::id::Term;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::SnapshotRead;

/// A snapshot to be sent.
pub struct OutboundSnapshot {
    /// The leader's term.
    pub term: Term,
    /// The description of the snapshot.
    pub meta: SnapshotMeta,
    /// Its bytes, `meta.size` of them.
    pub data: Box<dyn SnapshotRead>,
}

/// A part of a snapshot's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPart {
    /// The position of the first byte in the snapshot.
    pub offset: u64,
    /// The bytes, at least one.
    pub data: Bytes,
}

/// The parts of a snapshot that its receiver lacks, in order. May block.
///
/// If the bytes that the receiver has kept and the remaining ones do not match the checksum, the
/// parts begin again at offset zero. Then one of the two is corrupt, and only reading the whole
/// snapshot tells which.
pub struct SnapshotParts {
    data: Box<dyn SnapshotRead>,
    bytes_max: u32,
    began_at: u64,
    offset: u64,
    has_started_over: bool,
    is_over: bool,
}

impl OutboundSnapshot {
    /// The parts that a receiver with the bytes `kept` still needs, each up to `bytes_max` bytes.
    ///
    /// # Errors
    /// I/O errors.
    pub fn parts(self, kept: ContentDigest, bytes_max: u32) -> io::Result<SnapshotParts> {
        let mut data = self.data;
        let resumes = kept.size > 0 && data.start_after(kept)?;
        let offset = if resumes { kept.size } else { 0 };
        Ok(SnapshotParts {
            data,
            bytes_max: bytes_max.max(1),
            began_at: offset,
            offset,
            has_started_over: false,
            is_over: false,
        })
    }
}

impl SnapshotParts {
    /// The offset of the next part.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Continues at `offset` if that is ahead, because the receiver has reported that it has the
    /// bytes before. Does nothing unless the snapshot is a [checkpoint](crate::checkpoint).
    ///
    /// # Errors
    /// I/O errors.
    pub fn skip_to(&mut self, offset: u64) -> io::Result<()> {
        // After starting over, the report may be about the bytes that the receiver has discarded.
        if offset > self.offset && !self.has_started_over && self.data.skip_to(offset)? {
            self.offset = offset;
        }
        Ok(())
    }

    fn read(&mut self) -> io::Result<Bytes> {
        let mut part = Vec::with_capacity(self.bytes_max as usize);
        let mut some = self.data.by_ref().take(self.bytes_max.into());
        some.read_to_end(&mut part)?;
        Ok(part.into())
    }

    fn next_part(&mut self) -> io::Result<Option<SnapshotPart>> {
        let data = match self.read() {
            Err(error) if error.kind() == ErrorKind::InvalidData && self.began_at > 0 => {
                if !self.data.start_after(ContentDigest::NOTHING)? {
                    return Err(error);
                }
                (self.began_at, self.offset, self.has_started_over) = (0, 0, true);
                self.read()?
            }
            read => read?,
        };
        if data.is_empty() {
            return Ok(None);
        }
        let offset = self.offset;
        self.offset += data.len() as u64;
        Ok(Some(SnapshotPart { offset, data }))
    }
}

impl Iterator for SnapshotParts {
    type Item = io::Result<SnapshotPart>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let next = self.next_part().transpose();
        self.is_over = !matches!(next, Some(Ok(_)));
        next
    }
}

impl fmt::Debug for OutboundSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutboundSnapshot")
            .field("term", &self.term)
            .field("meta", &self.meta)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for SnapshotParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotParts")
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    use crate::memory::fixtures::{link, meta_of};

    const DATA: &[u8] = b"the whole state";

    /// Finds out at the end of the data whether the bytes that the receiver has kept are the
    /// beginning of this snapshot.
    struct Verified {
        rest: Cursor<Bytes>,
        began_at: u64,
        can_start_over: bool,
    }

    impl Read for Verified {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            match self.rest.read(out)? {
                0 if self.began_at > 0 => Err(ErrorKind::InvalidData.into()),
                count => Ok(count),
            }
        }
    }

    impl SnapshotRead for Verified {
        fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
            self.began_at = kept.size;
            let moves = kept.size > 0 || self.can_start_over;
            if moves {
                self.rest.set_position(kept.size);
            }
            Ok(moves)
        }

        fn skip_to(&mut self, offset: u64) -> io::Result<bool> {
            self.rest.set_position(offset);
            Ok(true)
        }
    }

    fn outbound(data: impl SnapshotRead + 'static) -> OutboundSnapshot {
        OutboundSnapshot {
            term: Term::new(1),
            meta: meta_of(link(1, 1, 0), DATA),
            data: Box::new(data),
        }
    }

    fn verified(can_start_over: bool) -> OutboundSnapshot {
        outbound(Verified {
            rest: Cursor::new(Bytes::from_static(DATA)),
            began_at: 0,
            can_start_over,
        })
    }

    fn kept(bytes: &[u8]) -> ContentDigest {
        let mut kept = ContentDigest::NOTHING;
        kept.add(bytes);
        kept
    }

    fn parts(outbound: OutboundSnapshot, kept: ContentDigest) -> Vec<Option<(u64, Bytes)>> {
        let parts = outbound.parts(kept, 6).unwrap();
        let told = |part: io::Result<SnapshotPart>| part.ok().map(|part| (part.offset, part.data));
        parts.map(told).collect()
    }

    #[test]
    fn only_what_the_receiver_lacks_is_read() {
        let data = Cursor::new(Bytes::from_static(DATA));
        let parts = parts(outbound(data), kept(b"the "));
        let expected = [(4, "whole "), (10, "state")];
        let expected = expected.map(|(offset, text)| Some((offset, Bytes::from(text))));
        assert_eq!(parts, expected);
    }

    #[test]
    fn an_earlier_report_of_the_receiver_skips_nothing_after_a_new_start() {
        let mut parts = verified(true).parts(kept(b"the wrong"), 6).unwrap();
        assert_eq!(parts.nth(1).unwrap().unwrap().offset, 0);
        parts.skip_to(9).unwrap();
        assert_eq!(parts.next().unwrap().unwrap().offset, 6);
    }

    #[test]
    fn a_kept_part_that_does_not_fit_makes_the_sender_start_over() {
        for can_start_over in [true, false] {
            let parts = parts(verified(can_start_over), kept(b"the wrong"));
            let offsets: Vec<_> = parts
                .iter()
                .map(|part| part.as_ref().map(|p| p.0))
                .collect();
            if can_start_over {
                assert_eq!(offsets, [Some(9), Some(0), Some(6), Some(12)]);
            } else {
                assert_eq!(offsets, [Some(9), None]);
            }
        }
    }
}
