//! Replicates the initial state of a machine in memory. Each member computes that state for itself,
//! and the results may differ. So the leader writes its own into the log before the first command
//! (rule 444).
//!
//! ```text
//! | offset: 8 bytes | size of the whole state: 8 bytes | data ...
//! ```

use bytes::{Buf, BufMut, Bytes};

use crate::id::LogIndex;

/// The index of the first leader's first entry. That entry records the bootstrap ID, and no command
/// precedes it.
pub(crate) const BOOTSTRAP: LogIndex = LogIndex::new(2);

/// A chunk of the snapshot of the leader's initial state. Nearly every such state fits into one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstStatePart {
    pub(crate) offset: u64,
    /// The size of the whole snapshot, in bytes.
    pub(crate) size: u64,
    pub(crate) data: Bytes,
}

/// The bytes of an entry's payload that are not the part's data: the part's own header, and the
/// header of the entry kind that wraps it (`kind.rs`).
const OVERHEAD_BYTES: usize = 16 + 17;

impl FirstStatePart {
    /// Splits a snapshot into parts whose payloads have at most `bytes_max` bytes. An empty
    /// snapshot has one part too.
    pub(crate) fn split(state: &Bytes, bytes_max: usize) -> impl Iterator<Item = Self> {
        let step = bytes_max.saturating_sub(OVERHEAD_BYTES).max(1);
        let offsets = (0..state.len().max(1)).step_by(step);
        offsets.map(move |offset| Self {
            offset: offset as u64,
            size: state.len() as u64,
            data: state.slice(offset..state.len().min(offset + step)),
        })
    }

    pub(crate) fn is_last(&self) -> bool {
        self.offset.saturating_add(self.data.len() as u64) >= self.size
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut encoded = Vec::with_capacity(OVERHEAD_BYTES + self.data.len());
        encoded.put_u64_le(self.offset);
        encoded.put_u64_le(self.size);
        encoded.put_slice(&self.data);
        encoded.into()
    }

    pub(super) fn decode(encoded: &Bytes) -> Option<Self> {
        let mut data = encoded.clone();
        let offset = data.try_get_u64_le().ok()?;
        let size = data.try_get_u64_le().ok()?;
        Some(Self { offset, size, data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_fit_their_entries_and_only_one_is_the_last() {
        for size in [0, 1, 6, 7, 8, 14, 15] {
            let state = Bytes::from_iter(0..size);
            let parts = Vec::from_iter(FirstStatePart::split(&state, 40));

            let (last, earlier) = parts.split_last().unwrap();
            assert!(last.is_last() && !earlier.iter().any(FirstStatePart::is_last));
            assert!(parts.iter().all(|part| part.payload().bytes().len() <= 40));
            let joined = Bytes::from_iter(parts.into_iter().flat_map(|part| part.data));
            assert_eq!(joined, state);
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let part = FirstStatePart {
            offset: 3,
            size: 5,
            data: Bytes::from_static(b"ab"),
        };
        let numbers = [0, 5, 3, 5].map(u64::to_le_bytes);

        let pinned = [&[1], numbers.as_flattened(), b"ab"].concat();
        assert_eq!(part.payload().bytes(), pinned);
        assert_eq!(FirstStatePart::decode(&part.encode()), Some(part));
    }
}
