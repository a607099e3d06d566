//! Finds out from the first bytes of a received snapshot whether it is a checkpoint, by searching
//! for the manifest. The snapshot may be a plain stream instead, if it comes from a member with an
//! older program, or from an older backup.

use std::io::ErrorKind;

use super::manifest::{Manifest, SIGNATURE_BYTES, begins_stream};

/// The manifest must begin within this many bytes. If the session table before it is longer, the
/// checkpoint is received as an ordinary snapshot.
const HEAD_BYTES_MAX: usize = 64 << 20;

/// The search for the manifest.
pub(crate) struct Search {
    /// All bytes so far.
    pub(crate) bytes: Vec<u8>,
    /// The size of the whole snapshot.
    size: u64,
    /// No manifest begins before this offset.
    searched: usize,
}

/// The result of the search so far.
pub(crate) enum Found<'a> {
    /// More bytes are needed to decide.
    NotYet,
    /// The snapshot is an ordinary one.
    Stream,
    Checkpoint {
        head: &'a [u8],
        manifest: Manifest,
        /// The bytes after the manifest.
        rest: &'a [u8],
    },
}

impl Search {
    pub(crate) fn new(size: u64) -> Self {
        Self {
            bytes: Vec::new(),
            size,
            searched: 0,
        }
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) -> Found<'_> {
        self.bytes.extend_from_slice(bytes);

        let begins = |at: &usize| {
            let rest = self.bytes.get(*at..).unwrap_or_default();
            begins_stream(rest, self.size.wrapping_sub(*at as u64))
        };
        let end = (self.bytes.len() + 1).saturating_sub(SIGNATURE_BYTES);
        let Some(at) = (self.searched..end).find(begins) else {
            self.searched = end;
            return match self.bytes.len() > HEAD_BYTES_MAX {
                true => Found::Stream,
                false => Found::NotYet,
            };
        };

        self.searched = at;
        let (head, mut rest) = self.bytes.split_at(at);
        match Manifest::read(&mut rest) {
            Ok(manifest) => Found::Checkpoint {
                head,
                manifest,
                rest,
            },
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Found::NotYet,
            Err(_) => Found::Stream,
        }
    }
}
