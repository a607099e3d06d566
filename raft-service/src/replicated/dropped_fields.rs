//! Finds the stored values that a program drops when it decodes them (rule 266).
//!
//! Serde skips an unknown field silently. So the decoded value is encoded again, and compared with the stored one. Only names count:
//! the program may change a value that it has read, and the elements of a sequence are compared as a whole, in any order.
//!
//! A name that is not written again may still have been read, through an alias or a conversion. To tell, the bytes are decoded with
//! a further entry of that name, whose value no type accepts. That succeeds only if the program skips the name. Unlike a wrapper
//! around the deserializer, this also sees into tagged enums and flattened structs, which serde buffers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rmp::Marker;
use rmp::decode::read_map_len;

use super::keys::{ChangedKeys, Nested, hash_of_keys};
use crate::message_pack::{add_maps, entries, is_reordering, is_zero, offset_in, text};

/// A stored field that the program skips, and whose loss is not harmless.
#[derive(Debug)]
pub(crate) struct DroppedField {
    /// The keys that lead to its first occurrence, such as `orders.*.note`. Unless it is allowed, each key of a real map is `*`.
    pub(super) path: String,
    pub(crate) name: String,
    pub(crate) is_allowed: bool,
}

/// One occurrence of a field that is not written again.
pub(crate) struct Occurrence<'a> {
    /// The keys that lead to its struct. One that is not a string is `*`.
    pub(super) parents: &'a [&'a str],
    pub(crate) name: &'a str,
    pub(crate) value: &'a [u8],
    /// The encoded defaults of the fields that only the program has at this path.
    pub(super) unstored: &'a [&'a [u8]],
    /// Whether the value is zero, and the program has filled no field of that struct with anything else.
    pub(super) is_blank: bool,
}

/// The result if the program skips an [`Occurrence`].
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Loss {
    Harmless,
    Allowed,
    Forbidden,
}

struct Search<'a> {
    stored: &'a [u8],
    rewritten: &'a [u8],
    loads: &'a dyn Fn(&mut dyn Read) -> bool,
    judge: &'a dyn Fn(&Occurrence<'_>) -> Loss,
    path: Vec<&'a str>,
    /// Whether the program skips a key in a kind of struct.
    trials: BTreeMap<(Kind, &'a [u8]), bool>,
    found: Vec<DroppedField>,
    has_reached_limit: bool,
}

/// A stored map, and the rewritten one at the same position. That is a different element if the order has changed, so only a trial
/// shows that a field is dropped.
#[derive(Clone, Copy)]
struct Pair<'a> {
    map: &'a [u8],
    counterpart: &'a [u8],
}

/// A field that the program may have skipped.
struct Suspect<'a> {
    key: &'a [u8],
    name: &'a str,
    is_allowed: bool,
}

/// Hashes of the keys that a map has before and after. They stand for its type, which the bytes do not name.
type Kind = [u64; 2];

/// An encoded key, and its value.
type Entry<'a> = (&'a [u8], &'a [u8]);

/// A smaller map is compared faster than it is hashed.
const HASHED_BYTES_MIN: usize = 64 << 10;
/// An extension of MessagePack. Serde can skip it and buffer it, but makes no number, text, collection or variant of it.
const UNACCEPTABLE: &[u8] = b"\xd4\x00\x00";
/// A key that no struct has.
const UNKNOWN_KEY: &[u8] = b"\xa1\x00";
/// Each level reads its part of the bytes again.
const DEPTH_MAX: usize = 128;
/// Each trial decodes the bytes again.
const TRIALS_MAX: usize = 64;

/// Compares the `stored` bytes with those that the program has `rewritten` after decoding them. `loads` tells whether it decodes
/// some bytes. An allowed loss is listed once for each name, and a forbidden one for each path.
pub(crate) fn dropped_fields(
    stored: &[u8],
    rewritten: &[u8],
    loads: &dyn Fn(&mut dyn Read) -> bool,
    judge: &dyn Fn(&Occurrence<'_>) -> Loss,
) -> Vec<DroppedField> {
    if stored == rewritten {
        return Vec::new();
    }

    let mut old = Vec::new();
    let mut new = Vec::new();
    add_maps(stored, &mut old);
    add_maps(rewritten, &mut new);

    let mut search = Search {
        stored,
        rewritten,
        loads,
        judge,
        path: Vec::new(),
        trials: BTreeMap::new(),
        found: Vec::new(),
        has_reached_limit: false,
    };
    search.compare(old, new);

    if search.has_reached_limit {
        tracing::warn!(
            "the search for dropped fields is incomplete: the value has more than {DEPTH_MAX} levels, or more than {TRIALS_MAX} of \
             its fields have changed"
        );
    }
    search.found
}

/// Whether `pattern`, such as `orders.*.note`, is the end of the path to a field.
pub(super) fn ends_path(pattern: &str, parents: &[&str], name: &str) -> bool {
    let Some(outer) = pattern.strip_suffix(name) else {
        return false;
    };
    let Some(outer) = outer.strip_suffix('.') else {
        return outer.is_empty();
    };

    let mut parents = parents.iter().rev();
    outer
        .rsplit('.')
        .all(|step| parents.next().is_some_and(|it| step == "*" || step == *it))
}

/// Whether `pattern` is the whole path to a field.
pub(super) fn is_path(pattern: &str, parents: &[&str], name: &str) -> bool {
    let dots = parents.len() + name.matches('.').count();
    ends_path(pattern, parents, name) && pattern.matches('.').count() == dots
}

impl<'a> Search<'a> {
    /// Compares all maps that the two values have at the current path.
    fn compare(&mut self, mut stored: Vec<&'a [u8]>, mut rewritten: Vec<&'a [u8]>) {
        for (old, new) in stored.iter_mut().zip(&mut rewritten) {
            if old.len() >= HASHED_BYTES_MIN && is_reordering(old, new) {
                *old = &[];
                *new = &[];
            }
        }

        let changed = ChangedKeys::between(&stored, &rewritten);
        let mut dropped = BTreeSet::new();
        if changed.is_any_rarer() {
            for (position, map) in stored.iter().copied().enumerate() {
                let counterpart = rewritten.get(position).copied().unwrap_or_default();
                dropped.extend(self.dropped_keys(Pair { map, counterpart }, &changed));
            }
        }

        let old = Nested::new(self.stored, &stored);
        let new = Nested::new(self.rewritten, &rewritten);

        // The values of keys that have changed, as by an alias, can only be compared all together.
        let mut old_rest = Vec::new();
        for key in old.keys().filter(|key| !dropped.contains(key)) {
            if changed.is_gone(key) {
                add_entries(&old, key, &mut old_rest);
            } else {
                self.descend(
                    text(key).unwrap_or("*"),
                    old.maps_under(key),
                    new.maps_under(key),
                );
            }
        }

        if !old_rest.is_empty() {
            let mut new_rest = Vec::new();
            for key in new.keys().filter(|key| changed.is_new(key)) {
                add_entries(&new, key, &mut new_rest);
            }

            // The order of the bytes is the most likely to pair each map with its own counterpart.
            old_rest.sort_unstable_by_key(|map| map.as_ptr());
            new_rest.sort_unstable_by_key(|map| map.as_ptr());
            self.descend("*", old_rest, new_rest);
        }
    }

    fn descend(&mut self, key: &'a str, stored: Vec<&'a [u8]>, rewritten: Vec<&'a [u8]>) {
        if stored.is_empty() || stored == rewritten {
            return;
        }
        if self.path.len() == DEPTH_MAX {
            self.has_reached_limit = true;
            return;
        }

        self.path.push(key);
        self.compare(stored, rewritten);
        self.path.pop();
    }

    /// Records and returns the keys that the program skips in one map.
    fn dropped_keys(&mut self, pair: Pair<'a>, changed: &ChangedKeys<'a>) -> Vec<&'a [u8]> {
        let (known, mut new): (Vec<_>, Vec<_>) = self
            .suspects(pair, changed)
            .into_iter()
            .partition(|suspect| self.has_found(suspect));

        // A real map reads every key. One trial shows that, however many of its keys the program has normalized.
        if new.len() > 1 && !self.skips(pair, UNKNOWN_KEY) {
            return Vec::new();
        }
        new.retain(|suspect| self.skips(pair, suspect.key));

        for suspect in &new {
            let mut path = if suspect.is_allowed {
                self.path.clone()
            } else {
                self.pattern_of(pair.map)
            };
            path.push(suspect.name);

            self.found.push(DroppedField {
                path: path.join("."),
                name: suspect.name.to_owned(),
                is_allowed: suspect.is_allowed,
            });
        }
        known.iter().chain(&new).map(|it| it.key).collect()
    }

    fn suspects(&mut self, pair: Pair<'a>, changed: &ChangedKeys<'a>) -> Vec<Suspect<'a>> {
        let missing = entries_only_in(pair.map, pair.counterpart, &|key| changed.is_rarer(key));
        if missing.is_empty() {
            return Vec::new();
        }

        let added = entries_only_in(pair.counterpart, pair.map, &|key| {
            changed.is_more_frequent(key)
        });
        let unstored: Vec<_> = added
            .iter()
            .filter(|(key, _)| changed.is_new(key))
            .map(|(_, default)| *default)
            .collect();
        let has_zero = missing.iter().any(|(_, value)| is_zero(value));
        let keeps_zeros = has_zero && !self.has_filled(pair, &missing, &added);

        missing
            .into_iter()
            .filter_map(|(key, value)| {
                let name = text(key)?;
                let loss = (self.judge)(&Occurrence {
                    parents: &self.path,
                    name,
                    value,
                    unstored: &unstored,
                    is_blank: keeps_zeros && is_zero(value),
                });

                let is_allowed = loss == Loss::Allowed;
                (loss != Loss::Harmless).then_some(Suspect {
                    key,
                    name,
                    is_allowed,
                })
            })
            .collect()
    }

    /// Whether an `added` field has a value that is not zero, and that it has not got from a `missing` one through an alias.
    fn has_filled(&mut self, pair: Pair<'a>, missing: &[Entry<'a>], added: &[Entry<'a>]) -> bool {
        let values = added.iter().filter(|(_, value)| !is_zero(value)).count();
        let sources: Vec<_> = missing
            .iter()
            .filter(|(_, value)| !is_zero(value))
            .collect();
        if values == 0 || values > sources.len() {
            return values > 0;
        }

        // The first trial spares one for each key of a real map.
        self.skips(pair, UNKNOWN_KEY)
            && values
                > sources
                    .iter()
                    .filter(|(key, _)| !self.skips(pair, key))
                    .count()
    }

    fn has_found(&self, suspect: &Suspect<'_>) -> bool {
        self.found
            .iter()
            .filter(|it| it.name == suspect.name && it.is_allowed == suspect.is_allowed)
            .any(|it| it.is_allowed || is_path(&it.path, &self.path, suspect.name))
    }

    /// The current path, which leads to `target`, with `*` for each key that is not the field of a struct.
    fn pattern_of(&mut self, target: &[u8]) -> Vec<&'a str> {
        let has_target = |part: &&[u8]| part.as_ptr_range().contains(&target.as_ptr());
        let mut pattern = self.path.clone();
        let mut value = self.stored;

        for step in &mut pattern {
            let mut maps = Vec::new();
            add_maps(value, &mut maps);
            let map = maps
                .into_iter()
                .find(has_target)
                .expect("the search came this way");

            let pair = Pair {
                map,
                counterpart: map,
            };
            if *step != "*" && (step.contains('.') || !self.skips(pair, UNKNOWN_KEY)) {
                *step = "*";
            }
            value = entries(map)
                .flat_map(<[_; 2]>::from)
                .find(has_target)
                .expect("the map has it");
        }
        pattern
    }

    /// Whether the stored bytes still decode if the map begins with an unacceptable value for `key`.
    fn skips(&mut self, pair: Pair<'_>, key: &'a [u8]) -> bool {
        let kind = [pair.map, pair.counterpart].map(|map| hash_of_keys(&[map]));
        if let Some(is_skipped) = self.trials.get(&(kind, key)) {
            return *is_skipped;
        }
        if self.trials.len() == TRIALS_MAX {
            self.has_reached_limit = true;
            return false;
        }

        let offset = offset_in(self.stored, pair.map);
        let (before, mut after) = self.stored.split_at(offset);
        let length = read_map_len(&mut after).expect("it was read as a map");

        let mut inserted = vec![Marker::Map32.to_u8()];
        inserted.extend(length.saturating_add(1).to_be_bytes());
        inserted.extend(key);
        inserted.extend(UNACCEPTABLE);

        let mut changed = before.chain(inserted.as_slice()).chain(after);
        let loaded = catch_unwind(AssertUnwindSafe(|| (self.loads)(&mut changed)));
        let is_skipped = loaded.unwrap_or(false);
        self.trials.insert((kind, key), is_skipped);
        is_skipped
    }
}

/// The entries of `map` that the `other` one lacks, among those whose key `has_changed`.
fn entries_only_in<'a>(
    map: &'a [u8],
    other: &[u8],
    has_changed: &dyn Fn(&[u8]) -> bool,
) -> Vec<Entry<'a>> {
    let shared: BTreeSet<_> = entries(other)
        .map(|(key, _)| key)
        .filter(|key| has_changed(key))
        .collect();

    entries(map)
        .filter(|(key, _)| has_changed(key) && !shared.contains(key))
        .collect()
}

/// A key may be a struct too.
fn add_entries<'a>(nested: &Nested<'a>, key: &'a [u8], maps: &mut Vec<&'a [u8]>) {
    add_maps(key, maps);
    maps.extend(nested.maps_under(key));
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};
    use serde_json::{Value, json};

    use super::*;

    #[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(default)]
    struct Job {
        #[serde(alias = "title")]
        name: Lowercase,
        #[serde(alias = "steps", skip_serializing_if = "Vec::is_empty")]
        parts: Vec<Job>,
        #[serde(skip_serializing)]
        _ignored: String,
    }

    #[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(from = "String")]
    struct Lowercase(String);

    impl From<String> for Lowercase {
        fn from(text: String) -> Self {
            Self(text.to_lowercase())
        }
    }

    fn dropped<S: Serialize + DeserializeOwned>(stored: &Value) -> Vec<String> {
        let stored = rmp_serde::to_vec_named(stored).unwrap();
        let state: S = rmp_serde::from_slice(&stored).unwrap();
        let rewritten = rmp_serde::to_vec_named(&state).unwrap();

        let loads = |from: &mut dyn Read| rmp_serde::from_read::<_, S>(from).is_ok();
        let judge = |field: &Occurrence<'_>| {
            if field.is_blank {
                Loss::Harmless
            } else {
                Loss::Forbidden
            }
        };
        let found = dropped_fields(&stored, &rewritten, &loads, &judge);
        found.into_iter().map(|field| field.path).collect()
    }

    #[test]
    fn a_field_is_found_once_unless_it_is_always_zero() {
        let stored = json!({"mail": [{"label": ""}, {"label": "a"}, {"label": "b"}]});
        assert_eq!(dropped::<BTreeMap<String, Vec<Job>>>(&stored), ["*.label"]);

        let stored =
            json!({"a": null, "b": "", "c": [], "d": {}, "e": false, "f": 0, "g": 0.0, "h": [0]});
        assert_eq!(dropped::<Job>(&stored), ["h"]);
    }

    #[test]
    fn a_pattern_names_the_end_of_a_path() {
        let is_named = |pattern| ends_path(pattern, &["orders", "17", "details"], "note");

        for pattern in ["note", "details.note", "orders.*.details.note"] {
            assert!(is_named(pattern), "{pattern}");
        }
        for pattern in ["footnote", "details", "orders.note", "*.*.*.*.note"] {
            assert!(!is_named(pattern), "{pattern}");
        }
    }

    #[test]
    fn a_value_under_an_alias_is_not_a_default_that_may_have_replaced_a_zero() {
        assert_eq!(dropped::<Job>(&json!({"title": "a", "tries": 0})), [""; 0]);
    }

    #[test]
    fn one_renamed_value_is_found_in_a_large_map_whose_order_changes() {
        #[derive(Serialize, Deserialize)]
        struct User {
            new: Option<bool>,
        }

        let users = (0..HASHED_BYTES_MIN / 8).map(|it| (it.to_string(), json!({"new": true})));
        let mut stored = Value::from_iter(users);
        type Users = BTreeMap<Reverse<String>, User>;
        assert_eq!(dropped::<Users>(&stored), [""; 0]);

        stored["77"] = json!({"old": true});
        assert_eq!(dropped::<Users>(&stored), ["*.old"]);
    }

    #[test]
    fn a_large_map_costs_no_memory_unless_its_records_change_and_then_little() {
        const RECORDS: u64 = 1 << 13;

        let stored = BTreeMap::from_iter((0..RECORDS).map(|id| (id, json!({"balance": 7}))));
        let stored = rmp_serde::to_vec(&stored).unwrap();
        let peak_bytes = |record: Value| {
            let reversed = (0..RECORDS).map(|id| (Reverse(id), &record));
            let rewritten = rmp_serde::to_vec(&BTreeMap::from_iter(reversed)).unwrap();
            let search = || dropped_fields(&stored, &rewritten, &|_| true, &|_| Loss::Forbidden);
            allocation_counter::measure(|| drop(search())).bytes_max
        };

        assert!(peak_bytes(json!({"balance": 7})) < 1024);
        assert!(peak_bytes(json!({"balance": 7, "note": ""})) < 48 * RECORDS);
    }

    #[test]
    fn a_field_that_is_read_is_not_dropped_whatever_becomes_of_it() {
        let stored = json!([{"title": "B", "_ignored": "a"}, {"name": "A", "steps": [{}]}]);
        assert_eq!(dropped::<BTreeSet<Job>>(&stored), [""; 0]);
    }

    #[test]
    fn a_field_is_found_below_an_alias_and_below_any_number_of_normalized_keys() {
        assert_eq!(
            dropped::<Job>(&json!({"steps": [{"tries": 3}]})),
            ["*.tries"]
        );

        let stored = (0..2 * TRIALS_MAX).map(|it| (format!("Job {it}"), json!({"tries": 3})));
        let stored = Value::from_iter(stored);
        assert_eq!(dropped::<BTreeMap<Lowercase, Job>>(&stored), ["*.tries"]);
    }

    #[test]
    fn a_name_that_one_type_reads_is_still_found_in_a_different_one() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "type")]
        enum Event {
            Paid { note: String },
            Renamed(Job),
            Sent {},
        }

        let event = |kind| json!({"type": kind, "note": "a"});
        assert_eq!(
            dropped::<Vec<Event>>(&json!([event("Paid"), event("Sent")])),
            ["note"]
        );

        let event = |kind| json!({"type": kind, "title": "a"});
        assert_eq!(
            dropped::<Vec<Event>>(&json!([event("Renamed"), event("Sent")])),
            ["title"]
        );
    }

    #[test]
    fn a_field_is_found_beside_a_flattened_struct() {
        #[derive(Serialize, Deserialize)]
        struct Outer {
            #[serde(flatten)]
            job: Job,
        }

        assert_eq!(
            dropped::<Outer>(&json!({"title": "a", "tries": 3})),
            ["tries"]
        );
    }
}
