//! The serde `Deserializer` of a [`Reader`]: reads one MessagePack value, and passes it to a visitor as `rmp_serde`
//! would.

use rmp::Marker;
use rmp::decode::marker_to_len;
use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use rmp_serde::decode::Error;
use serde::de::value::SeqDeserializer;
use serde::de::{Deserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::byte_list::{is_byte_list, visit_byte_list};
use super::parts::{Extension, Parts, Variant};
use super::tokens::Reader;
use crate::edits::message_pack::audience::Audience;
use crate::edits::message_pack::input::Input;
use crate::edits::message_pack::marks::Nested;

/// How a visitor is shown a binary value.
#[derive(Clone, Copy)]
enum Binary {
    AsBytes,
    AsSequence,
}

impl<I: Input> Reader<I> {
    fn visit_any<'de, V: Visitor<'de>>(
        &mut self,
        binary: Binary,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let marker = self.take_marker()?;

        match marker {
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
                let length = self.take_length(marker)?;
                self.take_slice(length, |text| visit_text(text, visitor))
            }
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
                let length = self.take_length(marker)?;
                self.visit_parts(length, |elements| visitor.visit_seq(elements))
            }
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
                let length = self.take_length(marker)?;
                self.visit_parts(length, |entries| visitor.visit_map(entries))
            }
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => {
                let length = self.take_length(marker)?;
                self.take_slice(length, |bytes| match binary {
                    Binary::AsBytes => visitor.visit_bytes(bytes),
                    Binary::AsSequence => {
                        visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
                    }
                })
            }
            _ if is_extension(marker) => self.visit_extension(marker, visitor),
            _ => self.visit_scalar(marker, visitor),
        }
    }

    #[inline]
    fn visit_parts<T>(
        &mut self,
        length: u32,
        visit: impl FnOnce(&mut Parts<'_, I>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.enter()?;
        let mut parts = Parts {
            reader: self,
            left: length,
        };
        let value = visit(&mut parts)?;
        let left = parts.left;
        self.leave();

        match left {
            0 => Ok(value),
            _ => Err(Error::LengthMismatch(length - left)),
        }
    }

    #[cold]
    fn visit_extension<'de, V: Visitor<'de>>(
        &mut self,
        marker: Marker,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.marks.begin_with(marker) {
            return Nested::of_mark(self.take()?)?.deserialize_any(visitor);
        }

        let length = self.take_length(marker)?;
        self.enter()?;
        let value = visitor.visit_newtype_struct(Extension::new(self, length));
        self.leave();
        value
    }

    #[inline(never)]
    fn visit_scalar<'de, V: Visitor<'de>>(
        &mut self,
        marker: Marker,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match marker {
            Marker::Null => visitor.visit_unit(),
            Marker::True => visitor.visit_bool(true),
            Marker::False => visitor.visit_bool(false),
            Marker::FixPos(number) => visitor.visit_u8(number),
            Marker::FixNeg(number) => visitor.visit_i8(number),
            Marker::U8 => visitor.visit_u8(u8::from_be_bytes(self.take()?)),
            Marker::U16 => visitor.visit_u16(u16::from_be_bytes(self.take()?)),
            Marker::U32 => visitor.visit_u32(u32::from_be_bytes(self.take()?)),
            Marker::U64 => visitor.visit_u64(u64::from_be_bytes(self.take()?)),
            Marker::I8 => visitor.visit_i8(i8::from_be_bytes(self.take()?)),
            Marker::I16 => visitor.visit_i16(i16::from_be_bytes(self.take()?)),
            Marker::I32 => visitor.visit_i32(i32::from_be_bytes(self.take()?)),
            Marker::I64 => visitor.visit_i64(i64::from_be_bytes(self.take()?)),
            Marker::F32 => visitor.visit_f32(f32::from_be_bytes(self.take()?)),
            Marker::F64 => visitor.visit_f64(f64::from_be_bytes(self.take()?)),
            other => Err(Error::TypeMismatch(other)),
        }
    }

    #[inline]
    fn visit_number<'de, V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        let marker = self.take_marker()?;
        self.visit_scalar(marker, visitor)
    }
}

/// A visitor that takes bytes also gets a text that is not UTF-8.
#[inline]
fn visit_text<'de, V: Visitor<'de>>(bytes: &[u8], visitor: V) -> Result<V::Value, Error> {
    match str::from_utf8(bytes) {
        Ok(text) => visitor.visit_str(text),
        Err(invalid) => visitor
            .visit_bytes::<Error>(bytes)
            .map_err(|_| Error::Utf8Error(invalid)),
    }
}

#[inline]
fn is_extension(marker: Marker) -> bool {
    matches!(
        marker,
        Marker::FixExt1
            | Marker::FixExt2
            | Marker::FixExt4
            | Marker::FixExt8
            | Marker::FixExt16
            | Marker::Ext8
            | Marker::Ext16
            | Marker::Ext32
    )
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.visit_number(visitor)
        }
    )*};
}

macro_rules! sequences {
    ($($method:ident($($argument:ty),*),)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* visitor: V) -> Result<V::Value, Error> {
            self.visit_any(Binary::AsSequence, visitor)
        }
    )*};
}

impl<'de, I: Input> Deserializer<'de> for &mut Reader<I> {
    type Error = Error;

    numbers! {
        deserialize_bool
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
    }

    sequences! {
        deserialize_tuple(usize),
        deserialize_tuple_struct(&'static str, usize),
        deserialize_struct(&'static str, &'static [&'static str]),
    }

    forward_to_deserialize_any! {
        bytes byte_buf unit map identifier str string char ignored_any
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.visit_any(Binary::AsBytes, visitor)
    }

    #[inline]
    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.take_if(Marker::F32) {
            Some(data) => visitor.visit_f32(f32::from_be_bytes(data)),
            None => self.visit_number(visitor),
        }
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.take_if(Marker::F64) {
            Some(data) => visitor.visit_f64(f64::from_be_bytes(data)),
            None => self.visit_number(visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i128(self.take_wide_integer()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128(self.take_wide_integer()?.cast_unsigned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.take_marker()? {
            Marker::Null => visitor.visit_none(),
            marker if self.marks.begin_with(marker) => {
                Nested::of_mark(self.take()?)?.deserialize_option(visitor)
            }
            marker => {
                self.peeked = Some(marker);
                visitor.visit_some(self)
            }
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.take_marker()? {
            marker @ (Marker::Array16 | Marker::Array32) if is_byte_list::<V>() => {
                let length = self.take_length(marker)?;
                self.visit_parts(length, |elements| visit_byte_list(elements, visitor))
            }
            marker => {
                self.peeked = Some(marker);
                self.visit_any(Binary::AsSequence, visitor)
            }
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.take_marker()? {
            Marker::Null | Marker::FixArray(0) => visitor.visit_unit(),
            marker => {
                self.peeked = Some(marker);
                self.deserialize_any(visitor)
            }
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name != MSGPACK_EXT_STRUCT_NAME {
            return visitor.visit_newtype_struct(self);
        }

        let marker = self.take_marker()?;
        if !is_extension(marker) {
            return Err(Error::TypeMismatch(marker));
        }
        let length = self.take_length(marker)?;
        visitor.visit_newtype_struct(Extension::new(self, length))
    }

    /// A variant is a map with one entry, or only its name.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let marker = self.take_marker()?;
        self.peeked = Some(marker);

        let has_content = match marker_to_len(&mut self.input, marker) {
            Ok(1) => true,
            Ok(entries) => return Err(Error::LengthMismatch(entries)),
            Err(_) => false,
        };
        if has_content {
            self.peeked = None;
        }

        visitor.visit_enum(Variant {
            reader: self,
            has_content,
        })
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.audience == Audience::People
    }
}
