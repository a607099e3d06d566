//! Finds out how a program's `Deserialize` treats a stored field, by experiment.
//!
//! Serde does not say which fields a type reads. So a *trial* decodes the stored bytes with one change. For example, if
//! they still decode with a value that no type accepts, the program skips that field.
//!
//! Unlike a wrapper around the deserializer, this also sees into tagged enums and flattened structs, which serde buffers.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};

use raft_core::internal::program::try_made_up;
use rmp::Marker;
use rmp::decode::read_map_len;

use super::keys::hash_of_keys;
use crate::edits::message_pack::{Entry, is_reordering, offset_in};

/// The program's type of the stored value.
#[derive(Clone, Copy)]
pub(crate) struct Decoder<'a> {
    /// Whether it decodes these bytes.
    pub(crate) loads: &'a dyn Fn(&mut dyn Read) -> bool,
    pub(crate) rewrites: &'a Rewriter<'a>,
    /// A command is only read, so it loses nothing that the program does not write.
    pub(crate) is_state: bool,
}

/// Decodes a value, and encodes it again. `None` if either fails.
type Rewriter<'a> = dyn Fn(&mut dyn Read) -> Option<Vec<u8>> + 'a;

/// A stored map, and the rewritten one at the same position. That is a different element if the order has changed, so only a trial
/// shows that a field is dropped.
#[derive(Clone, Copy)]
pub(super) struct MapPair<'a> {
    pub(super) map: &'a [u8],
    pub(super) counterpart: &'a [u8],
}

/// Runs trials and caches their answers, up to [`QUESTIONS_MAX`]. Beyond that, each answer is `false`.
pub(super) struct Trials<'a> {
    stored: &'a [u8],
    rewritten: &'a [u8],
    decoder: Decoder<'a>,
    answers: BTreeMap<(TypeHash, Question<'a>), bool>,
    pub(super) has_reached_limit: bool,
}

/// Hashes of the keys that a map has before and after. They stand for its type, which the bytes do not name.
type TypeHash = [u64; 2];

/// A hash of the path to some values, which is the same for all entries of a real map. It stands for their type too.
pub(super) type PathHash = u64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Question<'a> {
    Accepts(Entry<'a>),
    IsTag(&'a [u8]),
    Ignores(&'a [u8]),
    IsStruct,
    HasCatchAll,
    Swallows(&'a [u8]),
}

/// The stored bytes with their changes, without a copy.
struct Pieces<'a>(VecDeque<&'a [u8]>);

/// An extension of MessagePack. Serde can skip it and buffer it, but makes no number, text, collection or variant of it.
const UNACCEPTABLE: &[u8] = b"\xd4\x00\x00";
/// An empty list and an empty map. As replacements they can show that a value matters, but not the opposite: an empty
/// map may stand for a struct with its defaults.
const EMPTY_COLLECTIONS: [&[u8]; 2] = [b"\x90", b"\x80"];
/// A text that names no field and no variant.
pub(super) const UNKNOWN_NAME: &[u8] = b"\xa1\x00";
/// The variant with the largest index, as a tag and as a whole enum. Only `#[serde(other)]` makes a variant of it.
const UNKNOWN_VARIANTS: [&[u8]; 2] = [
    b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\x81\xcf\xff\xff\xff\xff\xff\xff\xff\xff\xc0",
];
/// Each question decodes the bytes again.
pub(super) const QUESTIONS_MAX: usize = 64;

impl<'a> MapPair<'a> {
    /// For a question that does not depend on the rewritten map.
    pub(super) fn alone(map: &'a [u8]) -> Self {
        Self {
            map,
            counterpart: map,
        }
    }

    fn kind(self) -> TypeHash {
        [self.map, self.counterpart].map(|map| hash_of_keys(&[map]))
    }
}

impl<'a> Trials<'a> {
    pub(super) fn new(stored: &'a [u8], rewritten: &'a [u8], decoder: Decoder<'a>) -> Self {
        Self {
            stored,
            rewritten,
            decoder,
            answers: BTreeMap::new(),
            has_reached_limit: false,
        }
    }

    /// Whether the program passes over this key in the map, whatever its value.
    pub(super) fn skips(&mut self, pair: MapPair<'_>, key: &'a [u8]) -> bool {
        self.accepts(pair, (key, UNACCEPTABLE))
    }

    /// Whether the stored bytes still decode if the map begins with a further entry.
    pub(super) fn accepts(&mut self, pair: MapPair<'_>, entry: Entry<'a>) -> bool {
        self.ask(pair.kind(), Question::Accepts(entry), |trials| {
            trials.loads_with(pair.map, entry)
        })
    }

    /// Whether this entry of the map takes only certain texts, as the tag of an enum does.
    pub(super) fn is_tag(&mut self, pair: MapPair<'_>, (key, value): Entry<'a>) -> bool {
        self.ask(pair.kind(), Question::IsTag(key), |trials| {
            !trials.loads(value, UNKNOWN_NAME)
        })
    }

    /// Whether the program rewrites the same state if a replacement takes the place of all `values` of this key. They are in the order
    /// of the bytes. At least one of the `replacements` must decode.
    pub(super) fn ignores(
        &mut self,
        pair: MapPair<'_>,
        key: &'a [u8],
        values: &[&[u8]],
        replacements: &[Vec<u8>],
    ) -> bool {
        self.ask(pair.kind(), Question::Ignores(key), |trials| {
            let is_same_with = |replacement: &[u8]| {
                let changed = trials.rewrites(values, replacement)?;
                Some(is_reordering(&changed, trials.rewritten))
            };

            let mut results = replacements
                .iter()
                .filter_map(|replacement| is_same_with(replacement))
                .peekable();
            let when_empty = EMPTY_COLLECTIONS.into_iter().filter_map(is_same_with);
            results.peek().is_some() && results.chain(when_empty).all(|is_same| is_same)
        })
    }

    /// Whether the maps at a place pass over an unknown key. `map` is one of them.
    pub(super) fn is_struct(&mut self, place: PathHash, map: &[u8]) -> bool {
        self.ask([place; 2], Question::IsStruct, |trials| {
            trials.loads_with(map, (UNKNOWN_NAME, UNACCEPTABLE))
        })
    }

    /// Whether the texts at a place are variants of an enum with `#[serde(other)]`. `text` is one of them.
    pub(super) fn has_catch_all(&mut self, place: PathHash, text: &[u8]) -> bool {
        self.ask([place; 2], Question::HasCatchAll, |trials| {
            let takes = |replacement| trials.loads(text, replacement);
            UNKNOWN_VARIANTS.into_iter().any(takes) && !takes(UNACCEPTABLE)
        })
    }

    /// Whether the program decodes this `text` as it does an unknown name.
    pub(super) fn swallows(&mut self, place: PathHash, text: &'a [u8]) -> bool {
        self.ask([place; 2], Question::Swallows(text), |trials| {
            let changed = trials.rewrites(&[text], UNKNOWN_NAME);
            changed.is_some_and(|changed| is_reordering(&changed, trials.rewritten))
        })
    }

    fn ask(
        &mut self,
        kind: TypeHash,
        question: Question<'a>,
        trial: impl FnOnce(&Self) -> bool,
    ) -> bool {
        if let Some(answer) = self.answers.get(&(kind, question)) {
            return *answer;
        }
        if self.answers.len() == QUESTIONS_MAX {
            self.has_reached_limit = true;
            return false;
        }

        let answer = trial(self);
        self.answers.insert((kind, question), answer);
        answer
    }

    fn loads_with(&self, map: &[u8], (key, value): Entry<'_>) -> bool {
        let mut entries = map;
        let length = read_map_len(&mut entries).expect("it was read as a map");
        let (head, _) = map.split_at(map.len() - entries.len());

        let mut longer = vec![Marker::Map32.to_u8()];
        longer.extend(length.saturating_add(1).to_be_bytes());
        longer.extend(key);
        longer.extend(value);
        self.loads(head, &longer)
    }

    fn loads(&self, part: &[u8], replacement: &[u8]) -> bool {
        let mut changed = Pieces::new(self.stored, &[part], replacement);
        try_made_up(|| (self.decoder.loads)(&mut changed)).unwrap_or(false)
    }

    fn rewrites(&self, parts: &[&[u8]], replacement: &[u8]) -> Option<Vec<u8>> {
        let mut changed = Pieces::new(self.stored, parts, replacement);
        try_made_up(|| (self.decoder.rewrites)(&mut changed))?
    }
}

impl<'a> Pieces<'a> {
    /// The `parts` are slices of `whole`, in its order.
    fn new(whole: &'a [u8], parts: &[&[u8]], replacement: &'a [u8]) -> Self {
        let mut pieces = VecDeque::with_capacity(2 * parts.len() + 1);
        let mut rest = whole;

        for part in parts {
            let (before, from_part) = rest.split_at(offset_in(rest, part));
            pieces.extend([before, replacement]);
            (_, rest) = from_part.split_at(part.len());
        }

        pieces.push_back(rest);
        Self(pieces)
    }
}

impl Read for Pieces<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(piece) = self.0.front_mut() {
            if !piece.is_empty() {
                return piece.read(out);
            }
            self.0.pop_front();
        }
        Ok(0)
    }
}
