//! Finds the stored fields that a program skips when it decodes a value.
//!
//! Serde skips an unknown field silently. So the decoded value is encoded again, and compared with the stored one. Only names count:
//! the program may change a value that it has read, and the elements of a sequence are compared as a whole, in any order.
//!
//! A name that is not written again may still have been read, through an alias or a conversion. [Trials](super::trials) tell.
//! The names of variants are values, and have [a search of their own](super::variants).

use std::collections::BTreeSet;

use super::keys::Nested;
use super::level::{FIELDS_MAX, Level};
use super::loss::{DEPTH_MAX, DroppedField, Judge, Loss, Lost, Occurrence};
use super::options::OptionDetector;
use super::trials::{Decoder, MapPair, QUESTIONS_MAX, Trials, UNKNOWN_NAME};
use super::unwritten::unwritten_fields;
use super::variants::swallowed_variants;
use crate::edits::message_pack::{Entry, add_maps, entries, is_null, is_reordering, is_zero, text};

/// Walks the stored and the rewritten value together, level by level.
struct FieldSearch<'a> {
    stored: &'a [u8],
    rewritten: &'a [u8],
    is_state: bool,
    judge: &'a Judge<'a>,
    path: Vec<&'a str>,
    trials: Trials<'a>,
    /// The trials for zeros, and for fields that are read but not written. They have their own limit, so that many
    /// harmless changes cannot hide a skipped value.
    further_trials: Trials<'a>,
    found: Vec<DroppedField>,
    is_too_deep: bool,
}

/// A field that the program may have skipped.
struct Suspect<'a> {
    key: &'a [u8],
    name: &'a str,
    is_allowed: bool,
}

/// A smaller map is compared faster than it is hashed.
const HASHED_BYTES_MIN: usize = 64 << 10;

/// Compares the `stored` bytes with those that the program has `rewritten` after decoding them. An allowed loss is listed once
/// for each name, and a forbidden one for each path.
pub(crate) fn dropped_fields(
    stored: &[u8],
    rewritten: &[u8],
    decoder: Decoder<'_>,
    judge: &Judge<'_>,
) -> Vec<DroppedField> {
    if stored == rewritten {
        return Vec::new();
    }

    let mut old = Vec::new();
    let mut new = Vec::new();
    add_maps(stored, &mut old);
    add_maps(rewritten, &mut new);

    let mut search = FieldSearch {
        stored,
        rewritten,
        is_state: decoder.is_state,
        judge,
        path: Vec::new(),
        trials: Trials::new(stored, rewritten, decoder),
        further_trials: Trials::new(stored, rewritten, decoder),
        found: Vec::new(),
        is_too_deep: false,
    };
    search.compare(old, new);

    // The variants come first, because their own fields are dropped with them.
    let mut trials = Trials::new(stored, rewritten, decoder);
    let mut found = swallowed_variants(stored, rewritten, &search.found, judge, &mut trials);
    found.append(&mut search.found);

    let all_trials = [search.trials, search.further_trials, trials];
    let has_reached_limit = all_trials.iter().any(|trials| trials.has_reached_limit);
    if search.is_too_deep || has_reached_limit {
        tracing::warn!(
            "the search for dropped fields is incomplete: the value has more than {DEPTH_MAX} levels, or its changed fields \
             need more than {QUESTIONS_MAX} trials"
        );
    }
    found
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
    outer.rsplit('.').all(|step| {
        parents
            .next()
            .is_some_and(|parent| step == "*" || step == *parent)
    })
}

/// Whether `pattern` is the whole path to a field.
pub(super) fn is_path(pattern: &str, parents: &[&str], name: &str) -> bool {
    let dots = parents.len() + name.matches('.').count();
    ends_path(pattern, parents, name) && pattern.matches('.').count() == dots
}

impl<'a> FieldSearch<'a> {
    /// Compares all maps that the two values have at the current path.
    fn compare(&mut self, mut stored: Vec<&'a [u8]>, mut rewritten: Vec<&'a [u8]>) {
        for (old, new) in stored.iter_mut().zip(&mut rewritten) {
            if old.len() >= HASHED_BYTES_MIN && is_reordering(old, new) {
                *old = &[];
                *new = &[];
            }
        }

        let level = Level::new(stored, rewritten);
        let dropped = self.dropped_keys(&level);

        let changed = &level.changed;
        let old = Nested::new(self.stored, &level.stored);
        let new = Nested::new(self.rewritten, &level.rewritten);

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
            self.is_too_deep = true;
            return;
        }

        self.path.push(key);
        self.compare(stored, rewritten);
        self.path.pop();
    }

    /// Records and returns the keys that the program drops at one level.
    fn dropped_keys(&mut self, level: &Level<'a>) -> BTreeSet<&'a [u8]> {
        let mut dropped = BTreeSet::new();
        if !level.changed.is_any_rarer() {
            return dropped;
        }

        let mut options = OptionDetector::default();
        for (position, map) in level.stored.iter().copied().enumerate() {
            let counterpart = level.rewritten.get(position).copied().unwrap_or_default();
            dropped.extend(self.skipped_keys(MapPair { map, counterpart }, level, &mut options));
        }
        if !self.is_state {
            return dropped;
        }

        for (map, entry) in unwritten_fields(&mut self.further_trials, level, &dropped) {
            dropped.insert(entry.0);

            // Even if it is blank now, the field would lose each later value.
            let suspect = self.suspect(entry, &[], false);
            if let Some(suspect) = suspect.filter(|suspect| !self.has_found(suspect)) {
                let field = self.field_of(map, &suspect);
                self.found.push(DroppedField {
                    lost: Lost::UnwrittenField,
                    ..field
                });
            }
        }
        dropped
    }

    /// Records and returns the keys that the program skips in one map.
    fn skipped_keys(
        &mut self,
        pair: MapPair<'a>,
        level: &Level<'a>,
        options: &mut OptionDetector<'a>,
    ) -> Vec<&'a [u8]> {
        let (known, mut new): (Vec<_>, Vec<_>) = self
            .suspects(pair, level, options)
            .into_iter()
            .partition(|suspect| self.has_found(suspect));

        // A real map reads every key. One trial shows that it is one, however many of its keys the program has
        // normalized.
        if new.len() > 1 && !self.trials.skips(pair, UNKNOWN_NAME) {
            return Vec::new();
        }
        new.retain(|suspect| self.trials.skips(pair, suspect.key));

        for suspect in &new {
            let field = self.field_of(pair.map, suspect);
            self.found.push(field);
        }
        known
            .iter()
            .chain(&new)
            .map(|suspect| suspect.key)
            .collect()
    }

    fn field_of(&mut self, map: &'a [u8], suspect: &Suspect<'a>) -> DroppedField {
        let mut path = if suspect.is_allowed {
            self.path.clone()
        } else {
            self.pattern_of(map)
        };
        path.push(suspect.name);

        DroppedField {
            path: path.join("."),
            name: suspect.name.to_owned(),
            is_allowed: suspect.is_allowed,
            lost: Lost::SkippedField,
        }
    }

    fn suspects(
        &mut self,
        pair: MapPair<'a>,
        level: &Level<'a>,
        options: &mut OptionDetector<'a>,
    ) -> Vec<Suspect<'a>> {
        let changed = &level.changed;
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
        let looks_for_options = self.is_state && missing.len() <= FIELDS_MAX;

        missing
            .into_iter()
            .filter_map(|(key, value)| {
                let is_blank = keeps_zeros && is_zero(value);
                let is_some = is_blank
                    && looks_for_options
                    && !is_null(value)
                    && options.is_some(&mut self.further_trials, level, pair.map, (key, value));

                self.suspect((key, value), &unstored, is_blank && !is_some)
            })
            .collect()
    }

    /// `None` if the loss of this entry is harmless.
    fn suspect(
        &self,
        (key, value): Entry<'a>,
        unstored: &[&[u8]],
        is_blank: bool,
    ) -> Option<Suspect<'a>> {
        let name = text(key)?;
        let loss = (self.judge)(&Occurrence {
            parents: &self.path,
            name,
            value,
            unstored,
            is_blank,
        });

        let is_allowed = loss == Loss::Allowed;
        (loss != Loss::Harmless).then_some(Suspect {
            key,
            name,
            is_allowed,
        })
    }

    /// Whether the program has filled an `added` field with a nonzero default, as opposed to a value that it read from
    /// a `missing` field through an alias.
    fn has_filled(
        &mut self,
        pair: MapPair<'a>,
        missing: &[Entry<'a>],
        added: &[Entry<'a>],
    ) -> bool {
        let values = added.iter().filter(|(_, value)| !is_zero(value)).count();
        let sources: Vec<_> = missing
            .iter()
            .filter(|(_, value)| !is_zero(value))
            .collect();
        if values == 0 || values > sources.len() {
            return values > 0;
        }

        // The first trial spares one for each key of a real map.
        self.trials.skips(pair, UNKNOWN_NAME)
            && values
                > sources
                    .iter()
                    .filter(|(key, _)| !self.trials.skips(pair, key))
                    .count()
    }

    fn has_found(&self, suspect: &Suspect<'_>) -> bool {
        self.found
            .iter()
            .filter(|field| field.name == suspect.name && field.is_allowed == suspect.is_allowed)
            .any(|field| field.is_allowed || is_path(&field.path, &self.path, suspect.name))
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

            let pair = MapPair::alone(map);
            if *step != "*" && (step.contains('.') || !self.trials.skips(pair, UNKNOWN_NAME)) {
                *step = "*";
            }
            value = entries(map)
                .flat_map(<[_; 2]>::from)
                .find(has_target)
                .expect("the map has it");
        }
        pattern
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

/// Adds the maps in `key` itself, which may be a struct, and those in its values.
fn add_entries<'a>(nested: &Nested<'a>, key: &'a [u8], maps: &mut Vec<&'a [u8]>) {
    add_maps(key, maps);
    maps.extend(nested.maps_under(key));
}

#[cfg(test)]
pub(super) mod tests {
    use std::cmp::Reverse;
    use std::collections::BTreeMap;
    use std::io::Read;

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
    }

    #[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(from = "String")]
    struct Lowercase(String);

    #[derive(Default, PartialEq, Serialize, Deserialize)]
    enum Role {
        Admin,
        #[default]
        Guest,
    }

    impl From<String> for Lowercase {
        fn from(text: String) -> Self {
            Self(text.to_lowercase())
        }
    }

    pub(crate) fn dropped<S: Serialize + DeserializeOwned>(stored: &Value) -> Vec<String> {
        let stored = rmp_serde::to_vec_named(stored).unwrap();
        let state: S = rmp_serde::from_slice(&stored).unwrap();
        let rewritten = rmp_serde::to_vec_named(&state).unwrap();

        let loads = |from: &mut dyn Read| rmp_serde::from_read::<_, S>(from).is_ok();
        let rewrites = |from: &mut dyn Read| {
            rmp_serde::to_vec_named(&rmp_serde::from_read::<_, S>(from).ok()?).ok()
        };
        let decoder = Decoder {
            loads: &loads,
            rewrites: &rewrites,
            is_state: true,
        };

        let judge = |field: &Occurrence<'_>| {
            if field.is_blank {
                Loss::Harmless
            } else {
                Loss::Forbidden
            }
        };
        let found = dropped_fields(&stored, &rewritten, decoder, &judge);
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

        let users =
            (0..HASHED_BYTES_MIN / 8).map(|number| (number.to_string(), json!({"new": true})));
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
            let decoder = Decoder {
                loads: &|_| true,
                rewrites: &|_| None,
                is_state: true,
            };
            let search = || dropped_fields(&stored, &rewritten, decoder, &|_| Loss::Forbidden);
            allocation_counter::measure(|| drop(search())).bytes_max
        };

        assert!(peak_bytes(json!({"balance": 7})) < 1024);
        assert!(peak_bytes(json!({"balance": 7, "note": ""})) < 48 * RECORDS);
    }

    #[test]
    fn a_field_under_an_alias_is_not_dropped_whatever_becomes_of_it() {
        let stored = json!([{"title": "B"}, {"name": "A", "steps": [{}]}]);
        assert_eq!(dropped::<BTreeSet<Job>>(&stored), [""; 0]);
    }

    #[test]
    fn a_field_that_is_read_and_never_written_is_dropped() {
        #[derive(Serialize, Deserialize)]
        #[serde(deny_unknown_fields, bound = "T: Default + DeserializeOwned")]
        struct Account<T> {
            #[serde(default, skip_serializing)]
            _secret: T,
        }

        fn is_found<T: Default + DeserializeOwned>(values: &[Value]) -> bool {
            let accounts = values
                .iter()
                .map(|value| json!({"_secret": value}))
                .collect();
            dropped::<Vec<Account<T>>>(&accounts) == ["_secret"]
        }

        assert!(is_found::<Option<String>>(&[Value::Null, json!("hash")]));
        assert!(is_found::<Option<String>>(&[Value::Null]));
        assert!(is_found::<bool>(&[json!(true)]));
        assert!(is_found::<Role>(&[json!("Admin")]));
        assert!(is_found::<Vec<Role>>(&[json!(["Admin"]), json!([])]));
        assert!(is_found::<BTreeMap<String, Job>>(&[
            json!({"ada": {"name": "hash"}})
        ]));
    }

    #[test]
    fn a_field_that_is_left_out_at_its_default_is_not_dropped() {
        #[derive(Serialize, Deserialize)]
        #[serde(bound = "T: Default + PartialEq + Serialize + DeserializeOwned")]
        struct Account<T> {
            #[serde(default, skip_serializing_if = "is_default")]
            value: T,
        }

        #[derive(PartialEq, Serialize, Deserialize)]
        #[serde(transparent)]
        struct Enabled(bool);

        impl Default for Enabled {
            fn default() -> Self {
                Self(true)
            }
        }

        fn is_default<T: Default + PartialEq>(value: &T) -> bool {
            *value == T::default()
        }

        fn is_kept<T: Default + PartialEq + Serialize + DeserializeOwned>() -> bool {
            dropped::<Account<T>>(&json!({"value": T::default()})).is_empty()
        }

        assert!(is_kept::<Option<String>>());
        assert!(is_kept::<Option<Job>>());
        assert!(is_kept::<Vec<u8>>());
        assert!(is_kept::<f32>());
        assert!(is_kept::<Enabled>());
        assert!(is_kept::<Role>());
        assert!(is_kept::<Job>());
    }

    #[test]
    fn a_field_that_is_converted_to_a_different_one_is_not_dropped() {
        #[derive(Serialize, Deserialize)]
        #[serde(from = "Former")]
        struct Account {
            is_active: bool,
            cents: String,
        }

        #[derive(Deserialize)]
        struct Former {
            status: String,
            price: f64,
        }

        impl From<Former> for Account {
            fn from(former: Former) -> Self {
                Self {
                    is_active: former.status == "active",
                    cents: format!("{:.0}", former.price * 100.0),
                }
            }
        }

        let account = |status| json!({"status": status, "price": 2.5});
        let stored = json!([account("blocked"), account("active")]);
        assert_eq!(dropped::<Vec<Account>>(&stored), [""; 0]);
    }

    #[test]
    fn a_zero_is_dropped_if_a_new_option_takes_it() {
        #[derive(Serialize, Deserialize)]
        struct Account<T> {
            new: Option<T>,
        }

        #[derive(Serialize, Deserialize)]
        struct Aliased {
            #[serde(alias = "old")]
            new: Option<bool>,
        }

        assert_eq!(dropped::<Account<bool>>(&json!({"old": false})), ["old"]);
        assert_eq!(dropped::<Account<Vec<u8>>>(&json!({"old": []})), ["old"]);

        assert_eq!(dropped::<Account<String>>(&json!({"old": false})), [""; 0]);
        assert_eq!(dropped::<Account<bool>>(&json!({"old": null})), [""; 0]);
        assert_eq!(dropped::<Aliased>(&json!({"old": false})), [""; 0]);
    }

    #[test]
    fn a_zero_is_dropped_if_a_different_record_of_its_type_has_no_value() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "a")]
        enum Event {
            Paid {},
            Sent {},
        }

        for unset in [json!({"name": "b", "old": null}), json!({"name": "b"})] {
            let stored = json!([{"name": "a", "old": false}, unset]);
            assert_eq!(dropped::<Vec<Job>>(&stored), ["old"]);
        }

        let events = |other| json!([{"a": "Paid", "old": false}, {"a": other}]);
        assert_eq!(dropped::<Vec<Event>>(&events("Paid")), ["old"]);
        assert_eq!(dropped::<Vec<Event>>(&events("Sent")), [""; 0]);
    }

    #[test]
    fn a_field_is_found_below_an_alias_and_below_any_number_of_normalized_keys() {
        assert_eq!(
            dropped::<Job>(&json!({"steps": [{"tries": 3}]})),
            ["*.tries"]
        );

        let stored =
            (0..2 * QUESTIONS_MAX).map(|number| (format!("Job {number}"), json!({"tries": 3})));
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
