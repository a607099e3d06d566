//! Verifies a partly received snapshot, so that its transfer can resume after a crash. A *mark*
//! records the size and checksum of the data so far, and the data is kept up to the last mark that
//! matches.
//!
//! This module works on readers and writers. `partial` describes the layout and keeps it in files;
//! the simulator keeps the same in memory.

use std::io::{self, ErrorKind, Read};

use crate::codec::{self, CONTROL_BYTES_MAX};
use crate::snapshot::{ContentDigest, SnapshotMeta};

/// The length of a mark.
pub const MARK_BYTES: usize = 16;
const BUFFER_BYTES: usize = 256 << 10;

/// The data that was found and agrees with its marks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Size and checksum of what agrees with the marks.
    pub kept: ContentDigest,
    /// The number of marks that agree.
    pub marks: u64,
}

impl Found {
    /// Reads marks and data. Each must begin with the given bytes; `None` if one of them does not.
    ///
    /// # Errors
    /// I/O errors. A file that ends early is not an error.
    pub fn read(
        (marks, marks_head): (&mut impl Read, &[u8]),
        (data, head): (&mut impl Read, &[u8]),
    ) -> io::Result<Option<Self>> {
        if !begins_with(marks, marks_head)? || !begins_with(data, head)? {
            return Ok(None);
        }

        let mut found = Self::default();
        let mut buffer = vec![0; BUFFER_BYTES];
        let (mut so_far, mut count) = (ContentDigest::NOTHING, 0);
        let mut mark = [0; MARK_BYTES];
        while fill(marks, &mut mark)? {
            let Some(wanted) = decode_mark(mark) else {
                return Ok(Some(found));
            };
            count += 1;

            while so_far.size < wanted.size {
                let most = (wanted.size - so_far.size).min(BUFFER_BYTES as u64);
                let part = buffer.get_mut(..usize::try_from(most).unwrap_or(BUFFER_BYTES));
                let part = part.unwrap_or_default();
                if !fill(data, part)? {
                    return Ok(Some(found));
                }
                so_far.add(part);
            }

            if so_far != wanted {
                return Ok(Some(found));
            }
            found = Self {
                kept: so_far,
                marks: count,
            };
        }
        Ok(Some(found))
    }
}

/// The bytes before the first mark. They tell which snapshot the marks belong to.
///
/// # Errors
/// If the description of the snapshot is too large to be encoded.
pub fn marks_head(meta: &SnapshotMeta) -> Result<Vec<u8>, codec::CodecError> {
    let encoded = codec::encode("snapshot", meta)?;
    // The codec's limit is far below 4 GiB.
    let length = u32::try_from(encoded.len()).unwrap_or(u32::MAX);
    let mut head = length.to_le_bytes().to_vec();
    head.extend_from_slice(&encoded);
    head.extend_from_slice(&crc32c::crc32c(&head).to_le_bytes());
    Ok(head)
}

/// Encodes one mark: the size of the data so far, and its checksum.
pub fn encode_mark(kept: ContentDigest) -> [u8; MARK_BYTES] {
    let mut mark = [0; MARK_BYTES];
    let (value, check) = mark.split_at_mut(MARK_BYTES - 4);
    let (size, checksum) = value.split_at_mut(8);
    size.copy_from_slice(&kept.size.to_le_bytes());
    checksum.copy_from_slice(&kept.checksum.to_le_bytes());
    check.copy_from_slice(&crc32c::crc32c(value).to_le_bytes());
    mark
}

fn decode_mark(mark: [u8; MARK_BYTES]) -> Option<ContentDigest> {
    let (value, check) = mark.split_at(MARK_BYTES - 4);
    let (size, checksum) = value.split_at(8);
    let kept = ContentDigest {
        size: u64::from_le_bytes(size.try_into().ok()?),
        checksum: u32::from_le_bytes(checksum.try_into().ok()?),
    };
    (crc32c::crc32c(value).to_le_bytes() == check).then_some(kept)
}

/// Whether the next bytes of `file` are `expected`.
fn begins_with(file: &mut impl Read, expected: &[u8]) -> io::Result<bool> {
    let mut found = vec![0; expected.len()];
    Ok(fill(file, &mut found)? && found == expected)
}

/// Fills `out`. Returns false if the file ends before.
fn fill(file: &mut impl Read, out: &mut [u8]) -> io::Result<bool> {
    match file.read_exact(out) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(error),
    }
}

const _: () = assert!(
    CONTROL_BYTES_MAX < u32::MAX as usize,
    "a length has four bytes"
);
