//! One level of the comparison: all maps that the stored value and its rewritten form have at the same path.
//!
//! The records of a list are compared together, because decoding may change their order.

use super::keys::ChangedKeys;
use crate::edits::message_pack::{Entry, entries};

pub(super) struct Level<'a> {
    pub(super) stored: Vec<&'a [u8]>,
    pub(super) rewritten: Vec<&'a [u8]>,
    pub(super) changed: ChangedKeys<'a>,
}

/// A map that loses more keys than this is taken for a real map, and not a struct. The limit matters because each
/// question about a key reads the whole map.
pub(super) const FIELDS_MAX: usize = 256;

impl<'a> Level<'a> {
    pub(super) fn new(stored: Vec<&'a [u8]>, rewritten: Vec<&'a [u8]>) -> Self {
        Self {
            changed: ChangedKeys::between(&stored, &rewritten),
            stored,
            rewritten,
        }
    }

    /// The stored values of a key, in all maps.
    pub(super) fn values_of(&self, key: &[u8]) -> impl Iterator<Item = &'a [u8]> {
        self.stored.iter().filter_map(move |map| value_of(map, key))
    }

    /// The rewritten entries whose keys are not stored.
    pub(super) fn new_entries(&self) -> impl Iterator<Item = Entry<'a>> {
        self.rewritten
            .iter()
            .copied()
            .flat_map(entries)
            .filter(|(key, _)| self.changed.is_new(key))
    }
}

pub(super) fn value_of<'a>(map: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
    let (_, value) = entries(map).find(|(other, _)| *other == key)?;
    Some(value)
}
