//! Writes MessagePack as `rmp_serde` does with structs as maps, except for the nils that have a [spelling](Spellings).
//!
//! That library can neither leave out a field after the head of its map nor see the `Some`s around a nil. It writes the scalars
//! here, and every value that needs no spelling.

use std::ops::Range;

use raft_core::internal::states::{Site, Spellings, is_field_name};
use rmp::encode::{write_array_len, write_map_len};
use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer};

use super::marks::{self, Marks};
use super::walk::{is_null, text};

/// Whose forms the types choose, as by serde's `is_human_readable`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Audience {
    People,
    Programs,
}

/// Writes one value.
struct Speller<'a, 'b> {
    output: &'a mut Output<'b>,
    site: Site,
    /// The number of `Some`s directly around the value.
    somes: u16,
}

struct Output<'a> {
    bytes: &'a mut Vec<u8>,
    spellings: &'a Spellings,
    audience: Audience,
    /// Whether the last nil was a `None` without a `Some` around it.
    was_none: bool,
    marks: Marks,
}

/// Writes the parts of a collection or a struct, and then corrects its head.
struct Parts<'a, 'b> {
    output: &'a mut Output<'b>,
    /// The site after the name of the struct or the variant.
    base: Site,
    kind: Kind,
    /// The position of the head, which has the `announced` length.
    head: Range<usize>,
    announced: u32,
    length: u32,
}

#[derive(Clone, Copy)]
enum Kind {
    Array,
    Map,
}

type Written = Result<(), Error>;

/// Appends `value` to `bytes`.
pub(crate) fn spell<T: Serialize + ?Sized>(
    value: &T,
    spellings: &Spellings,
    audience: Audience,
    bytes: &mut Vec<u8>,
) -> Result<Marks, Error> {
    let mut output = Output {
        bytes,
        spellings,
        audience,
        was_none: false,
        marks: Marks::Absent,
    };
    output.write(Site::ROOT, value)?;
    Ok(output.marks)
}

impl Output<'_> {
    fn write<T: Serialize + ?Sized>(&mut self, site: Site, value: &T) -> Written {
        value.serialize(Speller {
            output: self,
            site,
            somes: 0,
        })
    }

    #[inline]
    fn library(&mut self) -> rmp_serde::Serializer<&mut Vec<u8>> {
        rmp_serde::Serializer::new(self.bytes)
    }
}

impl<'a, 'b> Speller<'a, 'b> {
    fn nil(self, is_none: bool) -> Written {
        self.output.was_none = is_none && self.somes == 0;

        match self.output.spellings.marks(self.site, self.somes) {
            0 => self.output.library().serialize_unit(),
            somes => {
                self.output.marks = Marks::Present;
                self.output.bytes.extend(marks::mark(somes));
                Ok(())
            }
        }
    }

    fn parts(self, base: Site, kind: Kind, length: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let announced = length
            .and_then(|length| length.try_into().ok())
            .unwrap_or(0);
        let start = self.output.bytes.len();
        kind.write_head(announced, self.output.bytes)?;

        Ok(Parts {
            head: start..self.output.bytes.len(),
            output: self.output,
            base,
            kind,
            announced,
            length: 0,
        })
    }

    /// Begins the variant, if this is one. Returns the site of the content.
    fn named(&mut self, name: &str, variant: Option<&str>) -> Result<Site, Error> {
        if let Some(variant) = variant {
            write_map_len(self.output.bytes, 1)?;
            self.output.library().serialize_str(variant)?;
        }
        Ok(self.site.named(name).named(variant.unwrap_or_default()))
    }
}

impl Kind {
    fn write_head(self, length: u32, out: &mut Vec<u8>) -> Written {
        match self {
            Self::Array => write_array_len(out, length)?,
            Self::Map => write_map_len(out, length)?,
        };
        Ok(())
    }
}

macro_rules! by_library {
    ($($method:ident($($argument:ident: $type:ty),*),)*) => {$(
        fn $method(self, $($argument: $type),*) -> Written {
            self.output.library().$method($($argument),*)
        }
    )*};
}

impl<'a, 'b> Serializer for Speller<'a, 'b> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'a, 'b>;
    type SerializeTuple = Parts<'a, 'b>;
    type SerializeTupleStruct = Parts<'a, 'b>;
    type SerializeTupleVariant = Parts<'a, 'b>;
    type SerializeMap = Parts<'a, 'b>;
    type SerializeStruct = Parts<'a, 'b>;
    type SerializeStructVariant = Parts<'a, 'b>;

    by_library! {
        serialize_bool(value: bool),
        serialize_i8(value: i8),
        serialize_i16(value: i16),
        serialize_i32(value: i32),
        serialize_i64(value: i64),
        serialize_i128(value: i128),
        serialize_u8(value: u8),
        serialize_u16(value: u16),
        serialize_u32(value: u32),
        serialize_u64(value: u64),
        serialize_u128(value: u128),
        serialize_f32(value: f32),
        serialize_f64(value: f64),
        serialize_char(value: char),
        serialize_str(value: &str),
        serialize_bytes(value: &[u8]),
        serialize_unit_struct(name: &'static str),
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str),
    }

    fn serialize_none(self) -> Written {
        self.nil(true)
    }

    fn serialize_unit(self) -> Written {
        self.nil(false)
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Written {
        self.somes = self.somes.saturating_add(1);
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Written {
        if name == MSGPACK_EXT_STRUCT_NAME {
            return self.output.library().serialize_newtype_struct(name, value);
        }
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Written {
        let site = self.named(name, Some(variant))?;
        self.output.write(site, value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let elements = self.site.each();
        self.parts(elements, Kind::Array, length)
    }

    fn serialize_tuple(self, length: usize) -> Result<Parts<'a, 'b>, Error> {
        self.serialize_tuple_struct("", length)
    }

    fn serialize_tuple_struct(
        mut self,
        name: &'static str,
        length: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        let base = self.named(name, None)?;
        self.parts(base, Kind::Array, Some(length))
    }

    fn serialize_tuple_variant(
        mut self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        let base = self.named(name, Some(variant))?;
        self.parts(base, Kind::Array, Some(length))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let base = self.site;
        self.parts(base, Kind::Map, length)
    }

    fn serialize_struct(
        mut self,
        name: &'static str,
        length: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        let base = self.named(name, None)?;
        self.parts(base, Kind::Map, Some(length))
    }

    fn serialize_struct_variant(
        mut self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        let base = self.named(name, Some(variant))?;
        self.parts(base, Kind::Map, Some(length))
    }

    fn is_human_readable(&self) -> bool {
        self.output.audience == Audience::People
    }
}

impl Parts<'_, '_> {
    fn add<T: Serialize + ?Sized>(&mut self, site: Site, value: &T) -> Written {
        let too_long = Error::InvalidDataModel("a collection has more than 4,294,967,295 parts");
        self.length = self.length.checked_add(1).ok_or(too_long)?;
        self.output.write(site, value)
    }

    fn add_at_position<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.add(self.base.at(self.length.into()), value)
    }

    fn add_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.add(self.base, value)
    }

    fn add_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
        let key_start = self.output.bytes.len();
        self.output.library().serialize_str(name)?;
        self.add_after_name(key_start, self.base.named(name), value)
    }

    /// Removes the name at `key_start` again if the field must be left out.
    fn add_after_name<T: Serialize + ?Sized>(
        &mut self,
        key_start: usize,
        site: Site,
        value: &T,
    ) -> Written {
        let value_start = self.output.bytes.len();
        self.add(site, value)?;

        let is_none = self.output.was_none && is_null(self.since(value_start));
        if is_none && self.output.spellings.omits_none(site) {
            self.output.bytes.truncate(key_start);
            self.length -= 1;
        }
        Ok(())
    }

    fn since(&self, start: usize) -> &[u8] {
        self.output.bytes.split_at(start).1
    }

    fn finish(self) -> Written {
        if self.length != self.announced {
            let mut head = Vec::new();
            self.kind.write_head(self.length, &mut head)?;
            self.output.bytes.splice(self.head, head);
        }
        Ok(())
    }
}

impl ser::SerializeMap for Parts<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Written {
        self.output.write(self.base.key(), key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.add(self.base.each(), value)
    }

    fn serialize_entry<K, T>(&mut self, key: &K, value: &T) -> Written
    where
        K: Serialize + ?Sized,
        T: Serialize + ?Sized,
    {
        let key_start = self.output.bytes.len();
        self.serialize_key(key)?;
        if !is_field_name::<K>() {
            return self.serialize_value(value);
        }

        let name = text(self.since(key_start)).unwrap_or_default();
        self.add_after_name(key_start, self.base.named(name), value)
    }

    fn end(self) -> Written {
        self.finish()
    }
}

macro_rules! parts {
    ($($compound:ident::$method:ident($($name:ident)?) => $add:ident;)*) => {$(
        impl ser::$compound for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Written {
                self.$add($($name,)? value)
            }

            fn end(self) -> Written {
                self.finish()
            }
        }
    )*};
}

parts! {
    SerializeSeq::serialize_element() => add_element;
    SerializeTuple::serialize_element() => add_at_position;
    SerializeTupleStruct::serialize_field() => add_at_position;
    SerializeTupleVariant::serialize_field() => add_at_position;
    SerializeStruct::serialize_field(name) => add_field;
    SerializeStructVariant::serialize_field(name) => add_field;
}
