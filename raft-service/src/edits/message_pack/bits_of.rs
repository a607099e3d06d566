//! Extracts the bits of a number from a generic list element, so that a long list of numbers can be encoded in blocks.
//!
//! Serde shows a value only to a serializer, so this is a serializer that accepts nothing but `u8`, `f32` and `f64`.

use std::any::type_name;
use std::fmt::Error;

use serde::ser::{Impossible, Serialize, Serializer};

struct BitsOf;

/// Whether `Element` is what the collections of `Number` hand to a serializer. The compiler computes it.
#[inline]
pub(super) fn is_reference_to<Number, Element>() -> bool {
    type_name::<Element>() == type_name::<&Number>()
}

/// The bits of a `u8`, an `f32` or an `f64` as `N` big-endian bytes. Any other element gives zeros.
#[inline]
pub(super) fn bits_of<const N: usize>(element: impl Serialize) -> [u8; N] {
    let bits = element.serialize(BitsOf).unwrap_or_default().to_be_bytes();
    *bits.last_chunk().expect("no number has more bytes")
}

macro_rules! rejected {
    ($($method:ident$(<$value:ident>)?($($argument:ty),*) -> $result:ty,)*) => {$(
        fn $method$(<$value: Serialize + ?Sized>)?(self, $(_: $argument),*) -> Result<$result, Error> {
            Err(Error)
        }
    )*};
}

type Parts = Impossible<u64, Error>;

impl Serializer for BitsOf {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    #[inline]
    fn serialize_u8(self, byte: u8) -> Result<u64, Error> {
        Ok(byte.into())
    }

    #[inline]
    fn serialize_f32(self, float: f32) -> Result<u64, Error> {
        Ok(float.to_bits().into())
    }

    #[inline]
    fn serialize_f64(self, float: f64) -> Result<u64, Error> {
        Ok(float.to_bits())
    }

    rejected! {
        serialize_bool(bool) -> u64,
        serialize_i8(i8) -> u64,
        serialize_i16(i16) -> u64,
        serialize_i32(i32) -> u64,
        serialize_i64(i64) -> u64,
        serialize_u16(u16) -> u64,
        serialize_u32(u32) -> u64,
        serialize_u64(u64) -> u64,
        serialize_char(char) -> u64,
        serialize_str(&str) -> u64,
        serialize_bytes(&[u8]) -> u64,
        serialize_none() -> u64,
        serialize_some<T>(&T) -> u64,
        serialize_unit() -> u64,
        serialize_unit_struct(&'static str) -> u64,
        serialize_unit_variant(&'static str, u32, &'static str) -> u64,
        serialize_newtype_struct<T>(&'static str, &T) -> u64,
        serialize_newtype_variant<T>(&'static str, u32, &'static str, &T) -> u64,
        serialize_seq(Option<usize>) -> Parts,
        serialize_tuple(usize) -> Parts,
        serialize_tuple_struct(&'static str, usize) -> Parts,
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Parts,
        serialize_map(Option<usize>) -> Parts,
        serialize_struct(&'static str, usize) -> Parts,
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Parts,
    }
}
