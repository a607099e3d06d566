//! Matches the keys of the stored maps with those of their rewritten form, to find the fields that have vanished.
//!
//! A map may have millions of keys, so a key that both sides have costs no allocation of its own.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::edits::message_pack::{add_maps, entries, has_map, offset_in, take_value};

/// The keys that one side has more often than the other.
pub(super) struct ChangedKeys<'a>(BTreeMap<&'a [u8], Counts>);

#[derive(Default)]
struct Counts {
    stored: usize,
    rewritten: usize,
}

/// An index of those entries of some maps that contain further maps, so that the search can descend by key.
pub(super) struct Nested<'a> {
    whole: &'a [u8],
    /// The hash of each key, and its offset in `whole`. Sorted.
    entries: Vec<(u64, usize)>,
}

impl<'a> ChangedKeys<'a> {
    pub(super) fn between(stored: &[&'a [u8]], rewritten: &[&'a [u8]]) -> Self {
        let mut counts = BTreeMap::<_, Counts>::new();

        if hash_of_keys(stored) != hash_of_keys(rewritten) {
            for key in keys_of(stored) {
                counts.entry(key).or_default().stored += 1;
            }
            for key in keys_of(rewritten) {
                counts.entry(key).or_default().rewritten += 1;
            }
        }
        Self(counts)
    }

    pub(super) fn is_any_rarer(&self) -> bool {
        self.0
            .values()
            .any(|counts| counts.rewritten < counts.stored)
    }

    pub(super) fn is_rarer(&self, key: &[u8]) -> bool {
        self.0
            .get(key)
            .is_some_and(|counts| counts.rewritten < counts.stored)
    }

    pub(super) fn is_more_frequent(&self, key: &[u8]) -> bool {
        self.0
            .get(key)
            .is_some_and(|counts| counts.rewritten > counts.stored)
    }

    pub(super) fn is_gone(&self, key: &[u8]) -> bool {
        self.0.get(key).is_some_and(|counts| counts.rewritten == 0)
    }

    pub(super) fn is_new(&self, key: &[u8]) -> bool {
        self.0.get(key).is_some_and(|counts| counts.stored == 0)
    }
}

impl<'a> Nested<'a> {
    /// The `maps` are parts of `whole`.
    pub(super) fn new(whole: &'a [u8], maps: &[&'a [u8]]) -> Self {
        let mut entries: Vec<_> = maps
            .iter()
            .copied()
            .flat_map(entries)
            .filter(|(key, value)| has_map(key) || has_map(value))
            .map(|(key, _)| (xxh3_64(key), offset_in(whole, key)))
            .collect();

        entries.sort_unstable();
        Self { whole, entries }
    }

    /// Each key once.
    pub(super) fn keys(&self) -> impl Iterator<Item = &'a [u8]> {
        self.entries
            .chunk_by(|one, next| one.0 == next.0)
            .filter_map(|same| take_value(&mut self.whole.get(same.first()?.1..)?))
    }

    /// The outermost maps in the values of `key`, in their order.
    pub(super) fn maps_under(&self, key: &[u8]) -> Vec<&'a [u8]> {
        let hash = xxh3_64(key);
        let first = self.entries.partition_point(|entry| entry.0 < hash);
        let values = self
            .entries
            .iter()
            .skip(first)
            .take_while(|entry| entry.0 == hash)
            .filter_map(|(_, offset)| take_value(&mut self.whole.get(offset + key.len()..)?));

        let mut maps = Vec::new();
        for value in values {
            add_maps(value, &mut maps);
        }
        maps
    }
}

/// Does not depend on their order.
pub(super) fn hash_of_keys(maps: &[&[u8]]) -> u64 {
    keys_of(maps).map(xxh3_64).fold(0, u64::wrapping_add)
}

/// The same for one map, as if it lacked `key`.
pub(super) fn hash_of_other_keys(map: &[u8], key: &[u8]) -> u64 {
    keys_of(&[map])
        .filter(|other| *other != key)
        .map(xxh3_64)
        .fold(0, u64::wrapping_add)
}

fn keys_of<'a>(maps: &[&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    maps.iter().copied().flat_map(entries).map(|(key, _)| key)
}
