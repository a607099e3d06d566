//! Makes up values for the elements of a tuple that come before the one that is probed.
//!
//! A type may reject a value, as a date rejects most texts. The run then fails, and the next one tries a different candidate
//! at the innermost place that has failed. If none fits, only a [real sample](super::gaps) gets past the type.

use std::any::type_name;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use crate::codec::{self, variant_sum::BY_NAME};

/// Encoded values that programs have written, by the name of their type.
pub type RealSamples = BTreeMap<String, Vec<u8>>;

/// A type may panic at a value that it has not written itself. That must not end the process.
pub(super) const MAY_SAMPLE: bool = cfg!(panic = "unwind");

/// The names of fields or variants, with their aliases among them.
pub(super) type Names = &'static [&'static str];

/// The variants that a value is to have, from the outside in: each as the name of its enum, and its index.
pub(super) type Route = Vec<(String, usize)>;

/// Ends a run.
#[derive(Debug)]
pub(super) enum Stop {
    /// The reason does not matter.
    Done,
    MissingField(&'static str),
    /// The type has only these variants.
    UnknownVariant(Names),
}

/// The candidates that have been tried.
pub(super) struct Samples<'de> {
    real: &'de RealSamples,
    failures: BTreeMap<ElementKey, usize>,
    /// The candidate for the value that is being made.
    candidate: usize,
    depth: usize,
    /// Whether the next run would try something that this one has not.
    pub(super) has_new_candidate: bool,
    /// The type of the element for which this run has got no value.
    pub(super) obstacle: Option<&'static str>,
    /// Whether a `ByName` gets a value of its content. Otherwise it gets bytes, which it rejects.
    pub(super) enters_wrappers: bool,
    /// Whether the run is inside a `ByName`, where types have their forms for people.
    pub(super) is_by_name: bool,
    route: Route,
    /// The number of variants of the route that this run has taken.
    taken: usize,
    /// The number of options and lists that this run has filled in search of the next one.
    detours: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ElementKey {
    position: usize,
    parent: &'static str,
    value: &'static str,
    is_by_name: bool,
}

struct Elements<'a, 'de> {
    samples: &'a mut Samples<'de>,
    parent: &'static str,
    positions: std::ops::Range<usize>,
}

struct EmptyMap;

const TEXTS: [&str; 12] = [
    "1",
    "sample",
    "2001-01-01T01:01:01Z",
    "2001-01-01T01:01:01",
    "2001-01-01",
    "01:01:01",
    "01010101-0101-4101-8101-010101010101",
    "01010101010101010101010101",
    "https://example.com/",
    "sample@example.com",
    "1.1.1",
    "USD",
];
const CANDIDATES: usize = TEXTS.len();
const NUMBERS: [u8; 3] = [1, 0, 100];
const BYTE_LENGTHS: [usize; 6] = [16, 32, 64, 20, 12, 8];
const NESTING_MAX: usize = 16;
const DETOURS_MAX: usize = 8;

impl<'de> Samples<'de> {
    pub(super) fn new(real: &'de RealSamples) -> Self {
        Self {
            real,
            failures: BTreeMap::new(),
            candidate: 0,
            depth: 0,
            has_new_candidate: false,
            obstacle: None,
            enters_wrappers: true,
            is_by_name: false,
            route: Route::new(),
            taken: 0,
            detours: 0,
        }
    }

    pub(super) fn along(route: Route, real: &'de RealSamples) -> Self {
        Self {
            route,
            ..Self::new(real)
        }
    }

    pub(super) fn has_ended_route(&self) -> bool {
        self.taken == self.route.len()
    }

    pub(super) fn begin_run(&mut self) {
        self.depth = 0;
        self.has_new_candidate = false;
        self.obstacle = None;
        self.is_by_name = false;
        self.taken = 0;
        self.detours = 0;
    }

    /// A value for the element at `position` of the visitor `parent`.
    pub(super) fn make<S: DeserializeSeed<'de>>(
        &mut self,
        parent: &'static str,
        position: usize,
        seed: S,
    ) -> Result<S::Value, Stop> {
        let place = ElementKey {
            position,
            parent,
            value: type_name::<S::Value>(),
            is_by_name: self.is_by_name,
        };

        let made = match self.enter(place)? {
            Some(real) => codec::decode_seed(seed, real).ok_or(Stop::Done),
            None => seed.deserialize(&mut *self),
        };
        self.leave(place, made.is_ok());
        // A field that is missing within this value must not pass for one of its parent.
        made.or(Err(Stop::Done))
    }

    /// Chooses the candidate. Returns it if it is a real sample.
    fn enter(&mut self, place: ElementKey) -> Result<Option<&'de [u8]>, Stop> {
        if self.depth == 0 {
            self.obstacle = Some(place.value);
        }

        let failures = self.failures.get(&place).copied().unwrap_or(0);
        let real = match failures {
            0 => self.real.get(place.value),
            // The type may have had a different name when its sample was taken.
            _ if MAY_SAMPLE && failures > CANDIDATES => {
                self.real.values().nth(failures - CANDIDATES - 1)
            }
            _ => None,
        };
        if (real.is_none() && !MAY_SAMPLE) || self.depth == NESTING_MAX {
            return Err(Stop::Done);
        }

        self.depth += 1;
        self.candidate = failures % CANDIDATES;
        Ok(real.map(Vec::as_slice))
    }

    fn leave(&mut self, place: ElementKey, is_made: bool) {
        self.depth -= 1;
        if is_made && self.depth == 0 {
            self.obstacle = None;
        }
        if is_made || self.has_new_candidate {
            return;
        }

        // A place without further candidates leaves the failure to its parent, which may have a different variant.
        let failures = self.failures.entry(place).or_default();
        if *failures < CANDIDATES + self.real.len() {
            *failures += 1;
            self.has_new_candidate = true;
        }
    }

    /// Whether an option or a list gets a content, because the route may go through it.
    fn takes_detour(&mut self) -> bool {
        self.detours += 1;
        !self.has_ended_route() && self.detours <= DETOURS_MAX
    }

    fn follow_route(&mut self, enum_name: &str) {
        if let Some((name, index)) = self.route.get(self.taken)
            && name == enum_name
            && !self.is_by_name
        {
            self.candidate = *index;
            self.taken += 1;
        }
    }

    fn choose<T: Copy>(&self, candidates: &[T]) -> Result<T, Stop> {
        let chosen = candidates.iter().cycle().nth(self.candidate);
        chosen.copied().ok_or(Stop::Done)
    }
}

macro_rules! numbers {
    ($($method:ident => $visit:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            visitor.$visit(self.choose(&NUMBERS)?.into())
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Samples<'de> {
    type Error = Stop;

    numbers! {
        deserialize_u8 => visit_u8,
        deserialize_u16 => visit_u16,
        deserialize_u32 => visit_u32,
        deserialize_u64 => visit_u64,
        deserialize_u128 => visit_u128,
        deserialize_i16 => visit_i16,
        deserialize_i32 => visit_i32,
        deserialize_i64 => visit_i64,
        deserialize_i128 => visit_i128,
        deserialize_f32 => visit_f32,
        deserialize_f64 => visit_f64,
        deserialize_char => visit_char,
    }

    serde::forward_to_deserialize_any! { str string identifier ignored_any }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_borrowed_str(self.choose(&TEXTS)?)
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_i8(self.choose(&[1, 0])?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_bool(self.choose(&[false, true])?)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_byte_buf(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_byte_buf(vec![1; self.choose(&BYTE_LENGTHS)?])
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        if self.takes_detour() {
            return visitor.visit_some(self);
        }
        visitor.visit_none()
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_unit()
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let len = if self.takes_detour() {
            1
        } else {
            self.choose(&[0, 1])?
        };
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(EmptyMap)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(Elements {
            samples: self,
            parent: type_name::<V>(),
            positions: 0..len,
        })
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let was_by_name = self.is_by_name;
        self.is_by_name |= self.enters_wrappers && name == BY_NAME;

        let made = visitor.visit_newtype_struct(&mut *self);
        self.is_by_name = was_by_name;
        made
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.follow_route(name);
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        self.is_by_name
    }
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        match self.positions.next() {
            Some(position) => Ok(Some(self.samples.make(self.parent, position, seed)?)),
            None => Ok(None),
        }
    }
}

impl<'de> MapAccess<'de> for EmptyMap {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<Option<S::Value>, Stop> {
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<S::Value, Stop> {
        Err(Stop::Done)
    }
}

impl<'de> EnumAccess<'de> for &mut Samples<'de> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Stop> {
        let index = u32::try_from(self.candidate).unwrap_or_default();
        let variant = seed.deserialize(U32Deserializer::<Stop>::new(index))?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Samples<'de> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        self.make(type_name::<S>(), 0, seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_tuple(fields.len(), visitor)
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("there is no value: the library only reads the shape of this type")
    }
}

impl std::error::Error for Stop {}

impl serde::de::Error for Stop {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Done
    }

    fn missing_field(field: &'static str) -> Self {
        Self::MissingField(field)
    }

    fn unknown_variant(_: &str, expected: Names) -> Self {
        Self::UnknownVariant(expected)
    }
}
