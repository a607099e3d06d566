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
use xxhash_rust::xxh3::xxh3_64;

use super::message_pack::{add_maps, entries, is_empty, text};

/// A stored field that is neither null nor empty, and that the program skips.
#[derive(Debug)]
pub(crate) struct DroppedField {
    /// The keys that lead to its first occurrence, such as `orders.*.note`.
    pub(super) path: String,
    pub(crate) name: String,
    pub(super) is_allowed: bool,
}

/// One occurrence of a field that is not written again.
pub(crate) struct Occurrence<'a> {
    /// The keys that lead to its struct. One that is not a string is `*`.
    pub(super) parents: &'a [&'a str],
    pub(super) name: &'a str,
    pub(super) value: &'a [u8],
    /// The fields of that struct that only the program has, with their encoded defaults.
    pub(super) unstored: &'a [(&'a str, &'a [u8])],
}

struct Search<'a> {
    stored: &'a [u8],
    loads: &'a dyn Fn(&mut dyn Read) -> bool,
    is_allowed: &'a dyn Fn(&Occurrence<'_>) -> bool,
    path: Vec<&'a str>,
    /// Whether the program skips a key in a kind of struct.
    trials: BTreeMap<(Kind, &'a [u8]), bool>,
    found: Vec<DroppedField>,
    has_reached_limit: bool,
}

/// Hashes of the keys that a map has before and after. They stand for its type, which the bytes do not name.
type Kind = [u64; 2];

/// The values that some maps have under one key.
#[derive(Default)]
struct Values<'a> {
    count: usize,
    maps: Vec<&'a [u8]>,
}

type ByKey<'a> = BTreeMap<&'a [u8], Values<'a>>;

/// An extension of MessagePack. Serde can skip it and buffer it, but makes no number, text, collection or variant of it.
const UNACCEPTABLE: &[u8] = b"\xd4\x00\x00";
/// A key that no struct has.
const UNKNOWN_KEY: &[u8] = b"\xa1\x00";
/// Each level reads its part of the bytes again.
const DEPTH_MAX: usize = 128;
/// Each trial decodes the bytes again.
const TRIALS_MAX: usize = 64;

/// Compares the `stored` bytes with those that the program has `rewritten` after decoding them. `loads` tells whether it decodes
/// some bytes. Each name is listed once for each answer of `is_allowed`.
pub(crate) fn dropped_fields(
    stored: &[u8],
    rewritten: &[u8],
    loads: &dyn Fn(&mut dyn Read) -> bool,
    is_allowed: &dyn Fn(&Occurrence<'_>) -> bool,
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
        loads,
        is_allowed,
        path: Vec::new(),
        trials: BTreeMap::new(),
        found: Vec::new(),
        has_reached_limit: false,
    };
    search.compare(&old, &new);

    if search.has_reached_limit {
        tracing::warn!(
            "the search for dropped fields is incomplete: the value has more than {DEPTH_MAX} levels, or more than {TRIALS_MAX} of \
             its fields have changed"
        );
    }
    search.found
}

impl<'a> Search<'a> {
    /// Compares all maps that the two values have at the current path.
    fn compare(&mut self, stored: &[&'a [u8]], rewritten: &[&'a [u8]]) {
        let old = by_key(stored);
        let mut new = by_key(rewritten);

        let lost: BTreeSet<_> = old
            .iter()
            .filter(|(key, values)| values.count > new.get(*key).map_or(0, |it| it.count))
            .map(|(key, _)| *key)
            .collect();
        let mut dropped = BTreeSet::new();
        if !lost.is_empty() {
            for (position, map) in stored.iter().copied().enumerate() {
                let counterpart = rewritten.get(position).copied().unwrap_or_default();
                dropped.extend(self.dropped_keys(map, counterpart, &lost, &old));
            }
        }

        // The values of keys that have changed, as by an alias, can only be compared all together.
        let mut old_rest = Vec::new();
        for (key, values) in old {
            match new.remove(key) {
                _ if dropped.contains(key) => {}
                Some(kept) => self.descend(text(key).unwrap_or("*"), &values.maps, &kept.maps),
                None => add_entry(key, values, &mut old_rest),
            }
        }

        let mut new_rest = Vec::new();
        for (key, values) in new {
            add_entry(key, values, &mut new_rest);
        }
        self.descend("*", &old_rest, &new_rest);
    }

    fn descend(&mut self, key: &'a str, stored: &[&'a [u8]], rewritten: &[&'a [u8]]) {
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

    /// Records and returns those of the `lost` keys that the program skips in one `map`. Its `counterpart` is the rewritten map at
    /// the same position, which is a different element if the order has changed. So only a trial decides.
    fn dropped_keys(
        &mut self,
        map: &'a [u8],
        counterpart: &'a [u8],
        lost: &BTreeSet<&'a [u8]>,
        all_stored: &ByKey<'a>,
    ) -> Vec<&'a [u8]> {
        let kept: BTreeSet<_> = entries(counterpart).map(|(key, _)| key).collect();
        let suspects: Vec<_> = entries(map)
            .filter(|(key, value)| lost.contains(key) && !kept.contains(key) && !is_empty(value))
            .filter_map(|(key, value)| Some((key, text(key)?, value)))
            .collect();
        if suspects.is_empty() {
            return Vec::new();
        }

        // A real map reads every key. One trial shows that, however many of its keys the program has normalized.
        let kind = [map, counterpart].map(hash_of_keys);
        let is_new = |name: &str| self.found.iter().all(|field| field.name != name);
        let new_names = suspects.iter().filter(|(_, name, _)| is_new(name)).count();
        if new_names > 1 && !self.skips(map, kind, UNKNOWN_KEY) {
            return Vec::new();
        }

        let unstored: Vec<_> = entries(counterpart)
            .filter(|(key, _)| !all_stored.contains_key(key))
            .filter_map(|(key, default)| Some((text(key)?, default)))
            .collect();

        let mut dropped = Vec::new();
        for (key, name, value) in suspects {
            let is_allowed = (self.is_allowed)(&Occurrence {
                parents: &self.path,
                name,
                value,
                unstored: &unstored,
            });

            let is_same = |it: &DroppedField| it.name == name && it.is_allowed == is_allowed;
            if self.found.iter().any(is_same) {
                dropped.push(key);
            } else if self.skips(map, kind, key) {
                dropped.push(key);
                self.found.push(DroppedField {
                    path: [self.path.as_slice(), &[name]].concat().join("."),
                    name: name.to_owned(),
                    is_allowed,
                });
            }
        }
        dropped
    }

    /// Whether the stored bytes still decode if `map` begins with an unacceptable value for `key`.
    fn skips(&mut self, map: &[u8], kind: Kind, key: &'a [u8]) -> bool {
        if let Some(is_skipped) = self.trials.get(&(kind, key)) {
            return *is_skipped;
        }
        if self.trials.len() == TRIALS_MAX {
            self.has_reached_limit = true;
            return false;
        }

        let offset = map.as_ptr().addr() - self.stored.as_ptr().addr();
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

fn by_key<'a>(maps: &[&'a [u8]]) -> ByKey<'a> {
    let mut by_key = ByKey::new();
    for (key, value) in maps.iter().copied().flat_map(entries) {
        let values = by_key.entry(key).or_default();
        values.count += 1;
        add_maps(value, &mut values.maps);
    }
    by_key
}

/// A key may be a struct too.
fn add_entry<'a>(key: &'a [u8], values: Values<'a>, maps: &mut Vec<&'a [u8]>) {
    add_maps(key, maps);
    maps.extend(values.maps);
}

fn hash_of_keys(map: &[u8]) -> u64 {
    entries(map)
        .map(|(key, _)| xxh3_64(key))
        .fold(0, u64::wrapping_add)
}

#[cfg(test)]
mod tests {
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
        let found = dropped_fields(&stored, &rewritten, &loads, &|_| false);
        found.into_iter().map(|field| field.path).collect()
    }

    #[test]
    fn a_field_is_found_once_unless_it_is_always_null_or_empty() {
        let stored = json!({"mail": [{"label": ""}, {"label": "a"}, {"label": "b"}]});
        assert_eq!(
            dropped::<BTreeMap<String, Vec<Job>>>(&stored),
            ["mail.label"]
        );

        let stored = json!({"a": null, "b": "", "c": [], "d": {}, "e": false, "f": 0});
        assert_eq!(dropped::<Job>(&stored), ["e", "f"]);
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
