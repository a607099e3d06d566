//! The list of a checkpoint's files. The stream of a checkpoint is this manifest, and then the
//! bytes of each file. All numbers are little-endian.
//!
//! ```text
//! | "raftckpt" | version (4) | size of the stream (8) | n (4) | files (n) | crc32c of all this (4) |
//!
//! each file: | length of the name (1) | name | size (8) | crc32c (4) | XXH3-128 (16) |
//! ```

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, ErrorKind, Read};

use bytes::{Buf, BufMut};

use super::files::{FileDigest, joined};
use crate::snapshot::ContentDigest;

const MAGIC: [u8; 8] = *b"raftckpt";
const VERSION: u32 = 1;
/// The size of the magic number, the version and the stream's size, which together identify a
/// manifest.
pub(super) const SIGNATURE_BYTES: usize = MAGIC.len() + 4 + 8;
const PREFIX_BYTES: usize = SIGNATURE_BYTES + 4;
const CHECK_BYTES: usize = 4;
/// Enough for 100,000 files with names of 130 bytes.
const FILES_BYTES_MAX: usize = 16 << 20;

/// A file of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) name: String,
    pub(super) digest: FileDigest,
}

/// A valid list of files, in the order of the stream.
#[derive(Clone, Debug)]
pub(crate) struct Manifest {
    pub(super) files: Vec<Listed>,
    pub(super) encoded: Vec<u8>,
}

impl Manifest {
    pub(super) fn new(files: Vec<Listed>) -> io::Result<Self> {
        let (mut list, mut names, mut size) = (Vec::new(), BTreeSet::new(), 0_u64);
        for Listed { name, digest } in &files {
            // A name comes from another node or from a backup, and must not lead out of its
            // directory.
            let is_plain = !matches!(name.as_str(), "" | "." | "..")
                && !name.contains(|char: char| char.is_control() || "/\\:".contains(char));
            let length = u8::try_from(name.len()).ok().filter(|_| is_plain);
            let Some(length) = length.filter(|_| names.insert(name)) else {
                return Err(invalid(format!(
                    "it has a file named {name:?}; each name must be unique, have at most 255 bytes, and no \
                     slash, backslash, colon or control character"
                )));
            };

            list.put_u8(length);
            list.put_slice(name.as_bytes());
            list.put_u64_le(digest.content.size);
            list.put_u32_le(digest.content.checksum);
            list.put_u128_le(digest.hash);
            size = size.saturating_add(digest.content.size);
        }

        let length = u32::try_from(list.len()).ok();
        let Some(length) = length.filter(|_| list.len() <= FILES_BYTES_MAX && size < 1 << 62)
        else {
            return Err(invalid(format!(
                "it has {} files with {size} bytes, which is too much for a list of {FILES_BYTES_MAX} bytes",
                files.len()
            )));
        };

        let mut encoded = signature(size + (PREFIX_BYTES + list.len() + CHECK_BYTES) as u64);
        encoded.put_u32_le(length);
        encoded.put_slice(&list);
        encoded.put_u32_le(crc32c::crc32c(&encoded));
        Ok(Self { files, encoded })
    }

    /// Reads the manifest, and no byte after it. The error is `UnexpectedEof` if it is incomplete.
    pub(super) fn read(from: &mut dyn Read) -> io::Result<Self> {
        let mut encoded = vec![0; PREFIX_BYTES];
        from.read_exact(&mut encoded)?;
        let Some(mut prefix) = encoded.strip_prefix(&MAGIC) else {
            return Err(invalid("the snapshot is not a checkpoint"));
        };
        let (version, _, length) = (
            prefix.get_u32_le(),
            prefix.get_u64_le(),
            prefix.get_u32_le() as usize,
        );

        if version != VERSION {
            let text = format!(
                "the checkpoint has format {version}, and this build reads {VERSION}: upgrade this program"
            );
            return Err(io::Error::new(ErrorKind::Unsupported, text));
        }
        if length > FILES_BYTES_MAX {
            return Err(invalid(format!("its list claims {length} bytes")));
        }

        // Grow the buffer as bytes arrive, so that a corrupt length cannot allocate much memory.
        let (mut rest, wanted) = (Vec::new(), length + CHECK_BYTES);
        if from.take(wanted as u64).read_to_end(&mut rest)? < wanted {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        encoded.put_slice(&rest);

        // Encoding the list again verifies the names, the size of the stream and the CRC.
        match decode_files(rest.split_at(length).0).map(Self::new) {
            Some(Ok(manifest)) if manifest.encoded == encoded => Ok(manifest),
            Some(Err(error)) => Err(error),
            Some(Ok(_)) | None => Err(invalid("its list of files is corrupt")),
        }
    }

    /// The digest of `head` followed by the checkpoint's whole stream.
    pub(super) fn digest_after(&self, head: &[u8]) -> ContentDigest {
        let files = self.files.iter().map(|file| file.digest.content);
        files.fold(self.digest_before_files(head), joined)
    }

    /// The files, each with the offset of its end in a stream that begins with `head`.
    pub(super) fn ends_after(self, head: &[u8]) -> Vec<(Listed, u64)> {
        let mut end = (head.len() + self.encoded.len()) as u64;
        let files = self.files.into_iter().map(|file| {
            end += file.digest.content.size;
            (file, end)
        });
        files.collect()
    }

    pub(super) fn digest_before_files(&self, head: &[u8]) -> ContentDigest {
        let mut digest = ContentDigest::NOTHING;
        digest.add(head);
        digest.add(&self.encoded);
        digest
    }
}

/// Whether `bytes` begin a checkpoint whose stream has this size.
pub(super) fn begins_stream(bytes: &[u8], size: u64) -> bool {
    bytes.starts_with(&MAGIC) && bytes.starts_with(&signature(size))
}

fn signature(size: u64) -> Vec<u8> {
    [&MAGIC[..], &VERSION.to_le_bytes(), &size.to_le_bytes()].concat()
}

fn decode_files(mut list: &[u8]) -> Option<Vec<Listed>> {
    let mut files = Vec::new();
    while let Ok(length) = list.try_get_u8() {
        let (name, rest) = list.split_at_checked(length.into())?;
        list = rest;
        let (size, checksum) = (list.try_get_u64_le().ok()?, list.try_get_u32_le().ok()?);
        let digest = FileDigest {
            content: ContentDigest { size, checksum },
            hash: list.try_get_u128_le().ok()?,
        };
        let name = String::from_utf8(name.to_vec()).ok()?;
        files.push(Listed { name, digest });
    }
    Some(files)
}

pub(super) fn invalid(detail: impl fmt::Display) -> io::Error {
    let text = format!("invalid checkpoint: {detail}");
    io::Error::new(ErrorKind::InvalidData, text)
}
