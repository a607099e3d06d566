//! Tells a dropped `Some(0)` or `Some(false)`, which is data, from a plain zero that was never set.
//!
//! `Some(false)` has the bytes of `false`, but its loss leaves `None`, which means something else. Any of three facts
//! shows that a field is an `Option`: it is null in some record, it is left out of some record, or the program has a
//! new `Option` that accepts its value.

use std::collections::{BTreeMap, BTreeSet};

use super::keys::hash_of_other_keys;
use super::level::{Level, value_of};
use super::trials::{MapPair, Trials};
use crate::edits::message_pack::{Entry, entries, is_null, text};

/// Decides which dropped fields of one level are `Option`s, and caches the evidence by key.
#[derive(Default)]
pub(super) struct OptionDetector<'a> {
    facts: BTreeMap<&'a [u8], OptionEvidence<'a>>,
    /// Whether each first key is the tag of an enum.
    tags: BTreeMap<&'a [u8], bool>,
}

enum OptionEvidence<'a> {
    IsOption,
    /// The types of the records that leave the field out. In a different type, it need not exist at all.
    LeftOutOf(BTreeSet<RecordType<'a>>),
}

/// A hash of the record's other keys, and its tag if it has one.
type RecordType<'a> = (u64, Option<&'a [u8]>);

impl<'a> OptionDetector<'a> {
    /// Whether the `zero` in this map is known to be the content of an `Option`.
    pub(super) fn is_some(
        &mut self,
        trials: &mut Trials<'a>,
        level: &Level<'a>,
        map: &'a [u8],
        zero: Entry<'a>,
    ) -> bool {
        let (key, _) = zero;
        let facts = match self.facts.remove(key) {
            Some(facts) => facts,
            None => self.examine(trials, level, map, zero),
        };

        let is_some = match &facts {
            OptionEvidence::IsOption => true,
            OptionEvidence::LeftOutOf(types) => {
                !types.is_empty() && types.contains(&self.type_of(trials, map, key))
            }
        };
        self.facts.insert(key, facts);
        is_some
    }

    fn examine(
        &mut self,
        trials: &mut Trials<'a>,
        level: &Level<'a>,
        map: &'a [u8],
        (key, zero): Entry<'a>,
    ) -> OptionEvidence<'a> {
        let pair = MapPair::alone(map);
        if !trials.skips(pair, key) {
            return OptionEvidence::LeftOutOf(BTreeSet::new());
        }
        if level.changed.is_gone(key) && level.values_of(key).any(is_null) {
            return OptionEvidence::IsOption;
        }

        let new_options: BTreeSet<_> = level
            .new_entries()
            .filter(|(_, value)| is_null(value))
            .map(|(key, _)| key)
            .collect();
        let has_successor = new_options
            .into_iter()
            .any(|option| trials.accepts(pair, (option, zero)) && !trials.skips(pair, option));
        if has_successor {
            return OptionEvidence::IsOption;
        }

        let types = level
            .stored
            .iter()
            .filter(|map| !map.is_empty() && value_of(map, key).is_none())
            .map(|map| self.type_of(trials, map, key))
            .collect();
        OptionEvidence::LeftOutOf(types)
    }

    /// Identifies the type of the record `map`, ignoring `key`. Serde writes an enum's tag first.
    fn type_of(&mut self, trials: &mut Trials<'a>, map: &'a [u8], key: &[u8]) -> RecordType<'a> {
        let tag = entries(map)
            .find(|(first, _)| *first != key)
            .filter(|(_, value)| text(value).is_some())
            .filter(|first| {
                let is_tag = || trials.is_tag(MapPair::alone(map), *first);
                *self.tags.entry(first.0).or_insert_with(is_tag)
            });

        (hash_of_other_keys(map, key), tag.map(|(_, value)| value))
    }
}
