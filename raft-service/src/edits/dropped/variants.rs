//! Finds the stored variants that a program reads as the catch-all variant of `#[serde(other)]`, and so loses.
//!
//! The name of such a variant occurs less often in the rewritten bytes. But so does a text that the program has
//! converted, or read through an alias. Two [trials](super::trials) identify a swallowed variant: its place accepts a
//! variant that no enum has, and an unknown name there gives the same result.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::loss::{DEPTH_MAX, DroppedField, Judge, Loss, Lost, Occurrence};
use super::trials::{PathHash, Trials};
use crate::edits::message_pack::{elements, entries, text, texts};

struct VariantSearch<'a, 'b> {
    /// The hashes of the encoded texts that are rarer after the rewriting.
    rarer: BTreeSet<u64>,
    dropped_fields: &'b [DroppedField],
    judge: &'b Judge<'b>,
    trials: &'b mut Trials<'a>,
    steps: Vec<Step<'a>>,
    found: Vec<DroppedField>,
}

/// A step from a collection to one of its parts.
#[derive(Clone, Copy)]
enum Step<'a> {
    Element,
    Position(u8),
    Key { map: &'a [u8] },
    Value { map: &'a [u8], key: &'a [u8] },
}

/// The bytes do not tell a tuple from a list, and each position that may have a type of its own costs trials.
const TUPLE_FIELDS_MAX: u8 = 4;

/// Lists each variant once. `dropped_fields` are those that the same two values have shown.
pub(super) fn swallowed_variants<'a>(
    stored: &'a [u8],
    rewritten: &[u8],
    dropped_fields: &[DroppedField],
    judge: &Judge<'_>,
    trials: &mut Trials<'a>,
) -> Vec<DroppedField> {
    let mut search = VariantSearch {
        rarer: rarer_texts(stored, rewritten),
        dropped_fields,
        judge,
        trials,
        steps: Vec::new(),
        found: Vec::new(),
    };

    if !search.rarer.is_empty() {
        search.walk(stored);
    }
    search.found
}

/// The hashes of the texts that occur less often in `rewritten`. A first pass sums the hashes in a few buckets, so that
/// most unchanged texts need no memory.
fn rarer_texts(stored: &[u8], rewritten: &[u8]) -> BTreeSet<u64> {
    let signed_hashes = || {
        let added = texts(stored).map(|text| (xxh3_64(text), 1_i64));
        added.chain(texts(rewritten).map(|text| (xxh3_64(text), -1)))
    };
    let bucket_of = |hash: u64| usize::from(hash.to_le_bytes()[0]);

    let mut buckets = [0_u64; 256];
    for (hash, sign) in signed_hashes() {
        if let Some(bucket) = buckets.get_mut(bucket_of(hash)) {
            *bucket = bucket.wrapping_add_signed(hash.cast_signed().wrapping_mul(sign));
        }
    }
    if buckets.iter().all(|sum| *sum == 0) {
        return BTreeSet::new();
    }

    let mut surplus = BTreeMap::<u64, i64>::new();
    for (hash, sign) in signed_hashes() {
        if buckets.get(bucket_of(hash)) != Some(&0) {
            *surplus.entry(hash).or_default() += sign;
        }
    }
    surplus.retain(|_, count| *count > 0);
    surplus.into_keys().collect()
}

impl<'a> VariantSearch<'a, '_> {
    fn walk(&mut self, value: &'a [u8]) {
        if let Some(name) = text(value) {
            return self.consider(value, name);
        }

        let length = elements(value)
            .take(usize::from(TUPLE_FIELDS_MAX) + 1)
            .count();
        let mut positions = (length <= TUPLE_FIELDS_MAX.into()).then_some(0..);
        for element in elements(value) {
            let position = positions.as_mut().and_then(Iterator::next);
            self.descend(position.map_or(Step::Element, Step::Position), element);
        }

        for (key, content) in entries(value) {
            if self.is_retired_field(key, content) {
                continue;
            }

            self.descend(Step::Key { map: value }, key);
            self.descend(Step::Value { map: value, key }, content);
        }
    }

    fn descend(&mut self, step: Step<'a>, part: &'a [u8]) {
        if self.steps.len() < DEPTH_MAX {
            self.steps.push(step);
            self.walk(part);
            self.steps.pop();
        }
    }

    /// Everything in such a field is gone on purpose.
    fn is_retired_field(&self, key: &[u8], value: &[u8]) -> bool {
        let is_dropped = |name: &&str| self.dropped_fields.iter().any(|field| field.name == *name);
        let name = text(key).filter(is_dropped);
        name.is_some_and(|name| self.loss(name, value) == Loss::Allowed)
    }

    fn consider(&mut self, encoded: &'a [u8], name: &str) {
        if !self.rarer.contains(&xxh3_64(encoded)) {
            return;
        }
        let Some((place, mut pattern)) = self.place() else {
            return;
        };
        if !self.trials.has_catch_all(place, encoded) || !self.trials.swallows(place, encoded) {
            return;
        }

        let loss = self.loss(name, encoded);
        pattern.push(name);
        let path = pattern.join(".");
        let is_allowed = loss == Loss::Allowed;
        let is_known = |known: &DroppedField| known.path == path && known.is_allowed == is_allowed;

        if loss != Loss::Harmless && !self.found.iter().any(is_known) {
            self.found.push(DroppedField {
                path,
                name: name.to_owned(),
                is_allowed,
                lost: Lost::Variant,
            });
        }
    }

    /// The current place, and its keys with `*` for each one that is not the field of a struct. `None` at the name of a field.
    fn place(&mut self) -> Option<(PathHash, Vec<&'a str>)> {
        let mut place = 0;
        let mut pattern = Vec::new();

        for step in self.steps.iter().copied() {
            match step {
                Step::Element => place = xxh3_64_with_seed(b"element", place),
                Step::Position(position) => place = xxh3_64_with_seed(&[position], place),
                Step::Key { map } | Step::Value { map, .. } => {
                    let is_struct = self.trials.is_struct(place, map);
                    let (bytes, name) = match (step, is_struct) {
                        (Step::Value { key, .. }, true) => (key, text(key)),
                        (Step::Value { .. }, false) => (b"value".as_slice(), None),
                        (_, true) => return None,
                        (_, false) => (b"key".as_slice(), None),
                    };

                    place = xxh3_64_with_seed(bytes, place);
                    pattern.push(name.filter(|name| !name.contains('.')).unwrap_or("*"));
                }
            }
        }
        Some((place, pattern))
    }

    fn loss(&self, name: &str, value: &[u8]) -> Loss {
        let parents = self.steps.iter().filter_map(|step| match step {
            Step::Element | Step::Position(_) => None,
            Step::Key { .. } => Some("*"),
            Step::Value { key, .. } => Some(text(key).unwrap_or("*")),
        });

        (self.judge)(&Occurrence {
            parents: &parents.collect::<Vec<_>>(),
            name,
            value,
            unstored: &[],
            is_blank: false,
        })
    }
}
