//! A connection's output buffer. It gathers small frames into one write, and shares large payloads
//! instead of copying them.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};
use serde::Serialize;

use super::frame::{self, FRAME_HEADER_BYTES, FrameError, FrameKind};
use crate::codec;
use crate::entry::{Entry, Proposal};
use crate::id::GroupId;

/// A payload up to this size is copied after its header. A larger one becomes a piece of its own in
/// a vectored write, which costs about as much as copying this many bytes.
const COPIED_BYTES_MAX: usize = 4 << 10;

/// Encoded frames that wait to be written. Read them as a [`Buf`], best with vectored writes.
#[derive(Debug, Default)]
pub struct OutBuffer {
    /// Finished pieces, the oldest first.
    pieces: VecDeque<Bytes>,
    /// The bytes after the last finished piece.
    open: BytesMut,
    piece_bytes: usize,
}

/// The tail of a frame, after its control part.
pub(super) enum Tail<'a> {
    Nothing,
    Entries(&'a [Entry]),
    Commands(&'a [Proposal]),
    Raw(Bytes),
}

impl OutBuffer {
    /// An empty buffer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a keepalive frame.
    pub fn put_ping(&mut self, group: GroupId) {
        // Cannot fail, because the frame is empty.
        let _ = self.put(FrameKind::Ping, group, &Tail::Nothing, |_| Ok(()));
    }

    /// Appends an empty frame that ends a snapshot.
    pub fn put_snapshot_end(&mut self, group: GroupId) {
        let _ = self.put(FrameKind::SnapshotEnd, group, &Tail::Nothing, |_| Ok(()));
    }

    /// Appends a frame whose control part is `value`.
    pub(super) fn put_value<T: Serialize>(
        &mut self,
        (kind, group): (FrameKind, GroupId),
        what: &'static str,
        value: &T,
        tail: &Tail<'_>,
    ) -> Result<(), FrameError> {
        self.put(kind, group, tail, |open| {
            Ok(codec::encode_into(what, value, open)?)
        })
    }

    /// Appends a frame. `write` appends its control part. On an error the buffer is unchanged.
    pub(super) fn put(
        &mut self,
        kind: FrameKind,
        group: GroupId,
        tail: &Tail<'_>,
        write: impl FnOnce(&mut BytesMut) -> Result<(), FrameError>,
    ) -> Result<(), FrameError> {
        let start = self.open.len();
        self.open.resize(start + FRAME_HEADER_BYTES, 0);
        let sealed = write(&mut self.open).and_then(|()| {
            let (_, frame) = self.open.split_at_mut(start);
            frame::seal(frame, kind, group, tail.bytes())
        });
        if sealed.is_err() {
            self.open.truncate(start);
            return sealed;
        }

        match tail {
            Tail::Nothing => {}
            Tail::Raw(bytes) => self.put_bytes(bytes, || bytes.clone()),
            Tail::Commands(commands) => {
                for command in *commands {
                    let bytes = command.shared_bytes();
                    self.put_bytes(&bytes, || bytes.clone());
                }
            }
            Tail::Entries(entries) => {
                for entry in *entries {
                    self.open.extend_from_slice(&entry.header());
                    let payload = entry.payload();
                    self.put_bytes(payload.bytes(), || payload.shared_bytes());
                }
            }
        }
        Ok(())
    }

    /// Appends a payload: copies a small one, and shares a large one by calling `shared`. Sharing
    /// is not free, because it updates a reference count that other threads use too.
    fn put_bytes(&mut self, bytes: &[u8], shared: impl FnOnce() -> Bytes) {
        if bytes.len() <= COPIED_BYTES_MAX {
            self.open.extend_from_slice(bytes);
            return;
        }
        let before = self.open.split().freeze();
        for piece in [before, shared()] {
            self.piece_bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }
}

impl Tail<'_> {
    fn bytes(&self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Raw(bytes) => bytes.len(),
            Self::Entries(entries) => entries.iter().map(Entry::record_bytes).sum(),
            Self::Commands(commands) => commands.iter().map(Proposal::len).sum(),
        }
    }
}

impl Buf for OutBuffer {
    fn remaining(&self) -> usize {
        self.piece_bytes + self.open.len()
    }

    fn chunk(&self) -> &[u8] {
        match self.pieces.front() {
            Some(piece) => piece,
            None => &self.open,
        }
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let pieces = self.pieces.iter().map(|piece| &**piece);
        let open = std::iter::once(&*self.open).filter(|open| !open.is_empty());
        let mut filled = 0;
        for (slice, piece) in slices.iter_mut().zip(pieces.chain(open)) {
            *slice = IoSlice::new(piece);
            filled += 1;
        }
        filled
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(piece) = self.pieces.front_mut() {
            if count < piece.len() {
                piece.advance(count);
                self.piece_bytes -= count;
                return;
            }
            count -= piece.len();
            self.piece_bytes -= piece.len();
            self.pieces.pop_front();
        }
        self.open.advance(count);
    }
}
