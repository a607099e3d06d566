//! Detects cheaply that a command decodes as a different one, as it does after a variant with
//! serde's `skip`. It adds up the indexes of a value's variants, and counts its `Some`s. Unlike the
//! encoded bytes, these sums do not depend on the order of a `HashMap`.

use std::fmt::{Display, Error};

use serde::ser::{self, Serialize, Serializer};

/// The name of the newtype by which `raft_service::ByName` makes itself known to this crate's serializers and deserializers.
pub const BY_NAME: &str = "$raft::ByName";

/// No stack is in danger at this depth.
const SHALLOW_LEVELS_MAX: usize = 32;

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Sums {
    pub(super) variants: u64,
    somes: u64,
}

struct Sum {
    total: Sums,
    levels_left: usize,
}

type Added = Result<(), Error>;

/// `None` if the value cannot be serialized. Values that are stored by name do not count.
pub(super) fn variant_sum(value: &impl Serialize) -> Option<Sums> {
    sum_within(value, usize::MAX)
}

/// As [`variant_sum`], and also `None` if the value is nested deeply.
pub(super) fn shallow_variant_sum(value: &impl Serialize) -> Option<Sums> {
    sum_within(value, SHALLOW_LEVELS_MAX)
}

fn sum_within(value: &impl Serialize, levels_max: usize) -> Option<Sums> {
    let mut sum = Sum {
        total: Sums::default(),
        levels_left: levels_max,
    };
    value.serialize(&mut sum).ok()?;
    Some(sum.total)
}

impl Sum {
    #[inline]
    fn add(&mut self, index: u32) -> &mut Self {
        self.total.variants = self.total.variants.wrapping_add(index.into());
        self
    }

    #[inline]
    fn descend<T: Serialize + ?Sized>(&mut self, value: &T) -> Added {
        let levels_left = self.levels_left;
        self.levels_left = levels_left.checked_sub(1).ok_or(Error)?;
        let added = value.serialize(&mut *self);
        self.levels_left = levels_left;
        added
    }
}

macro_rules! ignore {
    ($($method:ident($($argument:ty)?),)*) => {$(
        #[inline]
        fn $method(self $(, _: $argument)?) -> Added {
            Ok(())
        }
    )*};
}

macro_rules! enter {
    ($($method:ident($($argument:ty),*),)*) => {$(
        #[inline]
        fn $method(self $(, _: $argument)*) -> Result<Self, Error> {
            Ok(self)
        }
    )*};
}

impl Serializer for &mut Sum {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    ignore! {
        serialize_bool(bool),
        serialize_i8(i8),
        serialize_i16(i16),
        serialize_i32(i32),
        serialize_i64(i64),
        serialize_i128(i128),
        serialize_u8(u8),
        serialize_u16(u16),
        serialize_u32(u32),
        serialize_u64(u64),
        serialize_u128(u128),
        serialize_f32(f32),
        serialize_f64(f64),
        serialize_char(char),
        serialize_str(&str),
        serialize_bytes(&[u8]),
        serialize_none(),
        serialize_unit(),
        serialize_unit_struct(&'static str),
    }

    enter! {
        serialize_seq(Option<usize>),
        serialize_tuple(usize),
        serialize_tuple_struct(&'static str, usize),
        serialize_map(Option<usize>),
        serialize_struct(&'static str, usize),
    }

    fn collect_str<T: Display + ?Sized>(self, _: &T) -> Added {
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Added {
        self.total.somes += 1;
        self.descend(value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Added {
        if name == BY_NAME {
            return Ok(());
        }
        self.descend(value)
    }

    #[inline]
    fn serialize_unit_variant(self, _: &str, index: u32, _: &str) -> Added {
        self.add(index).serialize_unit()
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        index: u32,
        _: &str,
        value: &T,
    ) -> Added {
        self.add(index).descend(value)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &str,
        index: u32,
        _: &str,
        _: usize,
    ) -> Result<Self, Error> {
        Ok(self.add(index))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &str,
        index: u32,
        _: &str,
        _: usize,
    ) -> Result<Self, Error> {
        Ok(self.add(index))
    }

    /// As in the codec.
    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! compounds {
    ($($compound:ident: $($method:ident($($name:ty)?)),*;)*) => {$(
        impl ser::$compound for &mut Sum {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Added {
                self.descend(value)
            })*

            ignore! { end(), }
        }
    )*};
}

compounds! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(&'static str);
    SerializeStructVariant: serialize_field(&'static str);
}
