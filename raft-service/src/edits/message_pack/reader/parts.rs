//! Serde's access to the inside of a compound MessagePack value: the elements of a collection, a variant, or an
//! extension.

use rmp::decode::read_nil;
use rmp_serde::decode::Error;
use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::tokens::Reader;
use crate::edits::message_pack::input::Input;

/// The elements of a sequence, or the entries of a map.
pub(super) struct Parts<'a, I> {
    pub(super) reader: &'a mut Reader<I>,
    pub(super) left: u32,
}

pub(super) struct Variant<'a, I> {
    pub(super) reader: &'a mut Reader<I>,
    /// Otherwise only its name is stored.
    pub(super) has_content: bool,
}

/// A sequence of the extension's type and its data.
pub(super) struct Extension<'a, I> {
    reader: &'a mut Reader<I>,
    data_bytes: u32,
    has_given_type: bool,
    has_given_data: bool,
}

impl<'de, I: Input> SeqAccess<'de> for Parts<'_, I> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }

        self.left -= 1;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.left.try_into().ok()
    }
}

impl<'de, I: Input> MapAccess<'de> for Parts<'_, I> {
    type Error = Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.left.try_into().ok()
    }
}

impl<'a, I> Variant<'a, I> {
    fn content(self, expected: &'static str) -> Result<&'a mut Reader<I>, Error> {
        match self.has_content {
            true => Ok(self.reader),
            false => Err(de::Error::invalid_type(Unexpected::UnitVariant, &expected)),
        }
    }
}

impl<'de, I: Input> EnumAccess<'de> for Variant<'_, I> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.reader)?, self))
    }
}

impl<'de, I: Input> VariantAccess<'de> for Variant<'_, I> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        if self.has_content {
            read_nil(&mut self.reader.input)?;
        }
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.content("newtype variant")?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.content("tuple variant")?
            .deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.content("struct variant")?
            .deserialize_tuple(fields.len(), visitor)
    }
}

impl<'a, I> Extension<'a, I> {
    pub(super) fn new(reader: &'a mut Reader<I>, data_bytes: u32) -> Self {
        Self {
            reader,
            data_bytes,
            has_given_type: false,
            has_given_data: false,
        }
    }
}

impl<'de, I: Input> Deserializer<'de> for Extension<'_, I> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de, I: Input> SeqAccess<'de> for Extension<'_, I> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        match self.has_given_data {
            true => Ok(None),
            false => seed.deserialize(self).map(Some),
        }
    }
}

/// Gives the next of the two parts.
impl<'de, I: Input> Deserializer<'de> for &mut Extension<'_, I> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.has_given_type {
            let extension_type = i8::from_be_bytes(self.reader.take()?);
            self.has_given_type = true;
            return visitor.visit_i8(extension_type);
        }

        self.reader.take_slice(self.data_bytes, |data| {
            self.has_given_data = true;
            visitor.visit_bytes(data)
        })
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}
