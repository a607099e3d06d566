//! Identifies a field within a value, without knowing the value's type, so that an outline can say
//! where two values differ and a spelling can apply to that field alone.

use std::any::type_name;

/// A hash of the path from a value's root to one of its parts. All elements of a collection share
/// one site.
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

/// Whether a key of this type is the name of a field. Serde writes a struct with `flatten` as a map, and a collection's keys have a size.
#[inline]
pub fn is_field_name<K: ?Sized>() -> bool {
    type_name::<K>() == "str"
}

/// Spreads each bit over the whole number, and gives no two numbers the same result.
#[inline]
pub(super) fn mix(number: u64) -> u64 {
    let spread = (number ^ (number >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    spread ^ (spread >> 29)
}
