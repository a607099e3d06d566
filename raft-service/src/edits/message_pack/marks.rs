//! Keeps `Some(None)` apart from `None`, which MessagePack writes alike, as nil.
//!
//! A *mark* stands for a nil within a number of `Some`s. It is an extension type of MessagePack:
//!
//! ```text
//! | 0xd5 | 0x53 | the number of `Some`s, as a big-endian u16 |
//! ```
//!
//! A mark is shown as `Some`s even to a visitor that takes any value, so it also works in tagged enums and flattened structs.

use std::marker::PhantomData;

use rmp::Marker;
use serde::de::{self, Deserializer, Unexpected, Visitor};
use serde::forward_to_deserialize_any;

/// Whether some bytes may have marks. In those that do not, the same extension belongs to the application.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Marks {
    Absent,
    Present,
}

/// Deserializes a nil within this many `Some`s.
pub(super) struct Nested<E>(u16, PhantomData<E>);

/// Begins an extension of two bytes.
const MARKER: Marker = Marker::FixExt2;
const EXTENSION_TYPE: u8 = b'S';

pub(super) fn mark(somes: u16) -> [u8; 4] {
    let [high, low] = somes.to_be_bytes();
    [MARKER.to_u8(), EXTENSION_TYPE, high, low]
}

impl Marks {
    /// Whether a value with this marker is a mark.
    #[inline]
    pub(super) fn begin_with(self, marker: Marker) -> bool {
        self == Self::Present && matches!(marker, MARKER)
    }
}

impl<E: de::Error> Nested<E> {
    /// Reads the bytes of a mark after its marker. More than 255 `Some`s are invalid, and would only deepen the recursion.
    pub(super) fn of_mark(bytes: [u8; 3]) -> Result<Self, E> {
        const EXPECTED: &str = "the mark of a `Some` around nil";

        match bytes {
            [EXTENSION_TYPE, 0, somes @ 1..=u8::MAX] => Ok(Self(somes.into(), PhantomData)),
            [EXTENSION_TYPE, data @ ..] => {
                Err(E::invalid_value(Unexpected::Bytes(&data), &EXPECTED))
            }
            _ => Err(E::invalid_type(
                Unexpected::Other("an extension"),
                &EXPECTED,
            )),
        }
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
