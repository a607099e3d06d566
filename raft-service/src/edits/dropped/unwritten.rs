//! Finds the fields of a state that the program reads and never writes, as with `#[serde(skip_serializing)]`.
//!
//! A field may also be missing from the rewritten state because of an alias, a conversion or `skip_serializing_if`. In each of those
//! cases, a different value in that field changes what is written. So a field is lost only if no other value does.

use std::collections::BTreeSet;

use super::level::{FIELDS_MAX, Level};
use super::trials::{MapPair, Trials, UNKNOWN_NAME};
use crate::edits::message_pack::{Entry, elements, entries, is_empty, is_zero, offset_in, text};

/// The first map that has the field, and the field's entry. Its value is zero only if all stored values are.
pub(super) type Unwritten<'a> = (&'a [u8], Entry<'a>);

/// `true`, 0, 1 and "1". Serde also reads a number as the variant with that index.
const PLAIN_VALUES: [&[u8]; 4] = [b"\xc3", b"\x00", b"\x01", b"\xa11"];
const NULL: &[u8] = b"\xc0";
/// The number of a value's parts that are changed, one in each trial.
const LEAVES_MAX: usize = 4;

/// The fields of one level that are read and never written, apart from the keys that are known to be `skipped`.
pub(super) fn unwritten_fields<'a>(
    trials: &mut Trials<'a>,
    level: &Level<'a>,
    skipped: &BTreeSet<&'a [u8]>,
) -> Vec<Unwritten<'a>> {
    let mut examined = skipped.clone();
    let mut found = Vec::new();
    if level.rewritten.is_empty() {
        return found;
    }

    for map in level.stored.iter().copied() {
        let gone: Vec<_> = entries(map)
            .filter(|(key, _)| level.changed.is_gone(key) && !examined.contains(key))
            .filter(|(key, _)| text(key).is_some())
            .take(FIELDS_MAX + 1)
            .collect();
        if gone.len() > FIELDS_MAX || trials.has_reached_limit {
            continue;
        }

        let pair = MapPair::alone(map);
        for (key, value) in gone {
            examined.insert(key);
            if !trials.skips(pair, key) && !is_real_map(trials, pair, value) {
                found.extend(lost_value(trials, level, pair, key).map(|lost| (map, (key, lost))));
            }
        }
    }
    found
}

/// Whether this is a real map and not a struct: it reads any key. Such a map may normalize its keys, or drop entries on
/// purpose.
fn is_real_map<'a>(trials: &mut Trials<'a>, pair: MapPair<'a>, value: &'a [u8]) -> bool {
    !trials.skips(pair, UNKNOWN_NAME) && trials.accepts(pair, (UNKNOWN_NAME, value))
}

fn lost_value<'a>(
    trials: &mut Trials<'a>,
    level: &Level<'a>,
    pair: MapPair<'a>,
    key: &'a [u8],
) -> Option<&'a [u8]> {
    let mut values: Vec<_> = level.values_of(key).collect();
    values.sort_unstable_by_key(|value| value.as_ptr());

    let value = values.iter().copied().min_by_key(|value| is_zero(value))?;
    let mut replacements = others_than(value);
    if values.iter().any(|other| *other != value) {
        replacements.insert(0, value.to_vec());
    }

    trials
        .ignores(pair, key, &values, &replacements)
        .then_some(value)
}

/// Values that may have the same type, and a different meaning.
fn others_than(value: &[u8]) -> Vec<Vec<u8>> {
    let mut others: Vec<_> = leaves(value)
        .into_iter()
        .map(|leaf| with_changed_leaf(value, leaf))
        .chain(PLAIN_VALUES.map(Vec::from))
        .collect();

    // A program may read null as its empty value.
    if !is_zero(value) {
        others.push(NULL.to_vec());
    }
    others.retain(|other| other != value);
    others
}

/// Some numbers, booleans and texts within a value, other than keys.
fn leaves(value: &[u8]) -> Vec<&[u8]> {
    let mut leaves = Vec::new();
    let mut waiting = vec![value];

    while let Some(part) = waiting.pop().filter(|_| leaves.len() < LEAVES_MAX) {
        let inner = entries(part).map(|(_, value)| value).chain(elements(part));
        let count = waiting.len();
        waiting.extend(inner.take(FIELDS_MAX));

        if waiting.len() == count && !is_empty(part) {
            leaves.push(part);
        }
    }
    leaves
}

/// Flips the last bit, which keeps a number, a boolean and UTF-8 valid.
fn with_changed_leaf(value: &[u8], leaf: &[u8]) -> Vec<u8> {
    let mut changed = value.to_vec();
    if let Some(last) = changed.get_mut(offset_in(value, leaf) + leaf.len() - 1) {
        *last ^= 1;
    }
    changed
}
