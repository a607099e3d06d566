//! How a nil is written so that it is read back as itself.
//!
//! MessagePack has one nil for `None`, `Some(None)`, `Some(())` and `Some(Value::Null)`. What a field makes of it depends on its
//! `Deserialize`, so a trial with plain nils tells:
//!
//! | a nil is read as | `None` is written as | `Some(None)` is written as |
//! |---|---|---|
//! | `None`, by a derived `Deserialize` | nil | a mark for one `Some` |
//! | `Some(None)`, by the `deserialize_with` of a partial update | no field | nil |
//!
//! A site whose values survive the trial has no spelling, so they keep their bytes.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::outline::Outline;

/// A hash of the way from the root of a value to some of its parts. All elements of a collection share one.
///
/// | part | its site, from that of the whole |
/// |---|---|
/// | a field of a struct or a variant | `named(type).named(variant).named(field)`, where a missing name is empty |
/// | a field of a tuple | `named(type).named(variant).at(position)` |
/// | the content of a newtype variant | `named(type).named(variant)` |
/// | an element, or a value of a map | `each()` |
/// | a key of a map | `key()` |
/// | a field beside or within `flatten` | `named(field)` |
/// | the content of a `Some` or a newtype | the same |
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site(u64);

/// A `None` or a unit, within a number of `Some`s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Nil {
    pub(super) site: Site,
    pub(super) somes: u16,
}

/// The spelling of each site at which plain nils are misread. Clones share their memory.
#[derive(Clone, Debug, Default)]
pub struct Spellings(Option<Arc<BTreeMap<Site, Spelling>>>);

#[derive(Clone, Copy, Debug)]
struct Spelling {
    /// Whether the field's `Deserialize` puts a `Some` around what it reads, so that a mark stands for one less.
    adds_some: bool,
    omits_none: bool,
}

/// Restores [`CURRENT`] to this value, also after a panic.
struct Scope(Spellings);

thread_local! {
    /// Serde has no other way to reach a `ByName` within a value.
    static CURRENT: RefCell<Spellings> = const { RefCell::new(Spellings(None)) };
    /// The number of `ByName` values that this thread has encoded.
    static ENCODED_BY_NAME: Cell<u64> = const { Cell::new(0) };
}

impl Site {
    /// The site of a state, and that of the content of each `ByName`.
    pub const ROOT: Self = Self(0);

    /// The site after the name of a type, a variant or a field.
    #[inline]
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        // Apart from the site, so that the compiler computes it for a literal.
        let hash = name.bytes().fold(1, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        self.step(hash)
    }

    /// The site after a position in a tuple.
    #[inline]
    #[must_use]
    pub fn at(self, position: u64) -> Self {
        self.step(position.wrapping_add(4))
    }

    /// The site of the elements of a sequence, or of the values of a map.
    #[inline]
    #[must_use]
    pub fn each(self) -> Self {
        self.step(2)
    }

    /// The site of the keys of a map.
    #[inline]
    #[must_use]
    pub fn key(self) -> Self {
        self.step(3)
    }

    #[inline]
    pub(super) fn hash(self) -> u64 {
        self.0
    }

    #[inline]
    fn step(self, number: u64) -> Self {
        Self(mix(self.0.wrapping_add(number)))
    }
}

impl Spellings {
    /// Adds what a trial with plain nils has shown. Both outlines must be [by site](super::outline::Detail::BySite).
    pub fn learn(&mut self, written: &Outline, read: &Outline) {
        for Nil { site, .. } in written.doubts() {
            let counts = |outline: &Outline| {
                let tally = outline.tally(*site);
                tally.map_or((0, 0), |tally| (tally.nones, tally.somes))
            };
            let (nones, somes) = counts(written);
            let (nones_read, somes_read) = counts(read);
            if (nones, somes) == (nones_read, somes_read) {
                continue;
            }

            let spelling = Spelling {
                adds_some: somes_read > 0,
                omits_none: somes_read > 0 || nones_read < nones,
            };
            Arc::make_mut(self.0.get_or_insert_default()).insert(*site, spelling);
        }
    }

    /// Whether every nil is plain.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The number of `Some`s that the mark of a nil must stand for. With 0 it is a plain nil.
    pub fn marks(&self, site: Site, somes: u16) -> u16 {
        let spelling = self.of(site);
        spelling.map_or(0, |spelling| {
            somes.saturating_sub(spelling.adds_some.into())
        })
    }

    /// Whether a field is left out if it is `None`.
    pub fn omits_none(&self, site: Site) -> bool {
        self.of(site).is_some_and(|spelling| spelling.omits_none)
    }

    /// Gives these spellings to each `ByName` that is encoded within `encode`.
    pub fn used_in<T>(&self, encode: impl FnOnce() -> T) -> T {
        let _scope = Scope(CURRENT.replace(self.clone()));
        encode()
    }

    /// The spellings for the `ByName` that is being encoded. The call also tells the codec that its value has one.
    pub fn for_by_name() -> Self {
        ENCODED_BY_NAME.set(ENCODED_BY_NAME.get().wrapping_add(1));
        CURRENT.with_borrow(Self::clone)
    }

    fn of(&self, site: Site) -> Option<Spelling> {
        self.0.as_ref()?.get(&site).copied()
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.set(std::mem::take(&mut self.0));
    }
}

/// Whether a key of this type is the name of a field. Serde writes a struct with `flatten` as a map, and a collection's keys have a size.
#[inline]
pub fn is_field_name<K: ?Sized>() -> bool {
    type_name::<K>() == "str"
}

/// The result of `encode`, and whether it has encoded a `ByName`.
#[inline]
pub(super) fn watch_for_names<T>(encode: impl FnOnce() -> T) -> (T, bool) {
    let before = ENCODED_BY_NAME.get();
    let encoded = encode();
    (encoded, ENCODED_BY_NAME.get() != before)
}

/// Spreads each bit over the whole number, and gives no two numbers the same result.
#[inline]
pub(super) fn mix(number: u64) -> u64 {
    let spread = (number ^ (number >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    spread ^ (spread >> 29)
}
