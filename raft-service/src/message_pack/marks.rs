//! A mark stands for a nil within a number of `Some`s. It is an extension of MessagePack:
//!
//! ```text
//! | 0xd5 | 0x53 | the number of `Some`s, as a big-endian u16 |
//! ```
//!
//! `rmp_serde` reads everything else. So [`WithMarks`] wraps its deserializer, and everything that this hands to a visitor. A
//! mark is shown as `Some`s even to a visitor that takes any value, so it also works in tagged enums and flattened structs.

use std::cell::Cell;
use std::fmt;
use std::io::{self, Read};
use std::marker::PhantomData;

use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

/// Whether some bytes may have marks. In those that do not, the same extension belongs to the application.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Marks {
    Absent,
    Present,
}

/// Tells whether a mark comes next. Serde has no way to look at a value without consuming it.
pub(crate) struct MarkFinder {
    marks: Marks,
    /// When the deserializer announces a `Some` or an extension, it has just read the first byte of the value.
    last_byte: Cell<u8>,
}

/// The input of the deserializer.
pub(crate) struct Watched<'a, R> {
    input: R,
    finder: &'a MarkFinder,
}

/// A deserializer, a seed, or the access to a collection or a variant.
pub(crate) struct WithMarks<'a, T> {
    inner: T,
    finder: &'a MarkFinder,
}

/// Passes each value on to a visitor.
struct Visiting<'a, V> {
    visitor: V,
    finder: &'a MarkFinder,
    /// If it has not asked for one, a newtype is an extension.
    wants_newtype: bool,
}

/// Reads a mark that is known to come next.
struct MarkReader;

/// Deserializes a nil within this many `Some`s.
struct Nested<E>(u16, PhantomData<E>);

/// Begins an extension of two bytes.
const FIRST_BYTE: u8 = 0xd5;
const EXTENSION_TYPE: u8 = b'S';

pub(super) fn mark(somes: u16) -> [u8; 4] {
    let [high, low] = somes.to_be_bytes();
    [FIRST_BYTE, EXTENSION_TYPE, high, low]
}

impl MarkFinder {
    pub(crate) fn new(marks: Marks) -> Self {
        Self {
            marks,
            last_byte: Cell::new(0),
        }
    }

    pub(crate) fn watch<R: Read>(&self, input: R) -> Watched<'_, R> {
        Watched {
            input,
            finder: self,
        }
    }

    /// `deserializer` must read from the result of [`MarkFinder::watch`].
    pub(crate) fn with_marks<T>(&self, deserializer: T) -> WithMarks<'_, T> {
        WithMarks {
            inner: deserializer,
            finder: self,
        }
    }

    fn begins_mark(&self) -> bool {
        self.marks == Marks::Present && self.last_byte.get() == FIRST_BYTE
    }
}

impl<R: Read> Read for Watched<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.input.read(out)
    }

    /// The deserializer reads the first byte of each value by this method.
    #[inline]
    fn read_exact(&mut self, out: &mut [u8]) -> io::Result<()> {
        self.input.read_exact(out)?;
        self.finder
            .last_byte
            .set(out.last().copied().unwrap_or_default());
        Ok(())
    }
}

impl<'a, T> WithMarks<'a, T> {
    fn visiting<V>(&self, visitor: V) -> Visiting<'a, V> {
        Visiting {
            visitor,
            finder: self.finder,
            wants_newtype: false,
        }
    }
}

macro_rules! requests {
    ($($method:ident($($argument:ident: $type:ty),*),)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            let visitor = self.visiting(visitor);
            self.inner.$method($($argument,)* visitor)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for WithMarks<'_, D> {
    type Error = D::Error;

    requests! {
        deserialize_any(),
        deserialize_bool(),
        deserialize_i8(),
        deserialize_i16(),
        deserialize_i32(),
        deserialize_i64(),
        deserialize_i128(),
        deserialize_u8(),
        deserialize_u16(),
        deserialize_u32(),
        deserialize_u64(),
        deserialize_u128(),
        deserialize_f32(),
        deserialize_f64(),
        deserialize_char(),
        deserialize_str(),
        deserialize_string(),
        deserialize_bytes(),
        deserialize_byte_buf(),
        deserialize_option(),
        deserialize_unit(),
        deserialize_unit_struct(name: &'static str),
        deserialize_seq(),
        deserialize_tuple(length: usize),
        deserialize_tuple_struct(name: &'static str, length: usize),
        deserialize_map(),
        deserialize_struct(name: &'static str, fields: &'static [&'static str]),
        deserialize_enum(name: &'static str, variants: &'static [&'static str]),
        deserialize_identifier(),
        deserialize_ignored_any(),
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = Visiting {
            wants_newtype: true,
            ..self.visiting(visitor)
        };
        self.inner.deserialize_newtype_struct(name, visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

macro_rules! scalars {
    ($($method:ident($($value:ident: $type:ty)?),)*) => {$(
        fn $method<E: de::Error>(self $(, $value: $type)?) -> Result<V::Value, E> {
            self.visitor.$method($($value)?)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Visiting<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visitor.expecting(f)
    }

    scalars! {
        visit_bool(value: bool),
        visit_i8(value: i8),
        visit_i16(value: i16),
        visit_i32(value: i32),
        visit_i64(value: i64),
        visit_i128(value: i128),
        visit_u8(value: u8),
        visit_u16(value: u16),
        visit_u32(value: u32),
        visit_u64(value: u64),
        visit_u128(value: u128),
        visit_f32(value: f32),
        visit_f64(value: f64),
        visit_str(value: &str),
        visit_bytes(value: &[u8]),
        visit_none(),
        visit_unit(),
    }

    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<V::Value, D::Error> {
        if self.finder.begins_mark() {
            let somes = content.deserialize_any(MarkReader)?;
            return Nested(somes, PhantomData).deserialize_option(self.visitor);
        }
        self.visitor.visit_some(self.finder.with_marks(content))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<V::Value, D::Error> {
        if !self.wants_newtype && self.finder.begins_mark() {
            let somes = MarkReader.visit_newtype_struct(content)?;
            return Nested(somes, PhantomData).deserialize_any(self.visitor);
        }
        self.visitor
            .visit_newtype_struct(self.finder.with_marks(content))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_seq(self.finder.with_marks(elements))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_map(self.finder.with_marks(entries))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_enum(self.finder.with_marks(variant))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for WithMarks<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(self.finder.with_marks(from))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for WithMarks<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(self.finder.with_marks(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithMarks<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_key_seed(self.finder.with_marks(seed))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(self.finder.with_marks(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for WithMarks<'a, A> {
    type Error = A::Error;
    type Variant = WithMarks<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, content) = self.inner.variant_seed(seed)?;
        Ok((name, self.finder.with_marks(content)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for WithMarks<'_, A> {
    type Error = A::Error;

    requests! {
        tuple_variant(length: usize),
        struct_variant(fields: &'static [&'static str]),
    }

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.inner
            .newtype_variant_seed(self.finder.with_marks(seed))
    }
}

impl<'de> Visitor<'de> for MarkReader {
    type Value = u16;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the mark of a `Some` around nil")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, extension: D) -> Result<u16, D::Error> {
        extension.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<u16, A::Error> {
        let somes = match parts.next_element::<u8>()? {
            Some(EXTENSION_TYPE) => parts.next_element_seed(Self)?,
            _ => None,
        };
        somes.ok_or_else(|| de::Error::invalid_type(Unexpected::Other("an extension"), &self))
    }

    /// A larger number is invalid, and would only deepen the recursion.
    fn visit_bytes<E: de::Error>(self, data: &[u8]) -> Result<u16, E> {
        match data {
            [0, somes] if *somes > 0 => Ok((*somes).into()),
            _ => Err(E::invalid_value(Unexpected::Bytes(data), &self)),
        }
    }
}

impl<'de> DeserializeSeed<'de> for MarkReader {
    type Value = u16;

    fn deserialize<D: Deserializer<'de>>(self, data: D) -> Result<u16, D::Error> {
        data.deserialize_any(self)
    }
}

impl<'de, E: de::Error> Deserializer<'de> for Nested<E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.0.checked_sub(1) {
            Some(inner) => visitor.visit_some(Self(inner, PhantomData)),
            None => visitor.visit_unit(),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.0 {
            0 => visitor.visit_none(),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, E> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}
