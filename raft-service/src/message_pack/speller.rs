//! Writes MessagePack as `rmp_serde` does with structs as maps, except for the nils that have a [spelling](Spellings).
//!
//! That library can neither leave out a field after the head of its map nor see the `Some`s around a nil. It writes the scalars
//! here, and every value that needs no spelling.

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

/// Writes the parts of a collection or a struct, and then inserts its head.
struct Parts<'a, 'b> {
    output: &'a mut Output<'b>,
    /// The site after the name of the struct or the variant.
    base: Site,
    start: usize,
    length: u32,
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

    fn parts(self, base: Site) -> Parts<'a, 'b> {
        Parts {
            start: self.output.bytes.len(),
            output: self.output,
            base,
            length: 0,
        }
    }

    fn of_struct(self, name: &str) -> Parts<'a, 'b> {
        let base = self.site.named(name).named("");
        self.parts(base)
    }

    fn of_variant(self, name: &str, variant: &str) -> Result<Parts<'a, 'b>, Error> {
        write_map_len(self.output.bytes, 1)?;
        self.output.library().serialize_str(variant)?;

        let base = self.site.named(name).named(variant);
        Ok(self.parts(base))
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
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Written {
        let content = self.of_variant(name, variant)?;
        content.output.write(content.base, value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let elements = self.site.each();
        Ok(self.parts(elements))
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'a, 'b>, Error> {
        Ok(self.of_struct(""))
    }

    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Parts<'a, 'b>, Error> {
        Ok(self.of_struct(name))
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        self.of_variant(name, variant)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let base = self.site;
        Ok(self.parts(base))
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Parts<'a, 'b>, Error> {
        Ok(self.of_struct(name))
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        self.of_variant(name, variant)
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

    /// The `name` must be a `str`.
    fn add_field<K, T>(&mut self, name: &K, value: &T) -> Written
    where
        K: Serialize + ?Sized,
        T: Serialize + ?Sized,
    {
        let key_start = self.output.bytes.len();
        self.output.write(self.base.key(), name)?;

        let value_start = self.output.bytes.len();
        let site = self
            .base
            .named(text(self.since(key_start)).unwrap_or_default());
        self.add(site, value)?;

        let is_none = is_null(self.since(value_start)) && self.output.was_none;
        if is_none && self.output.spellings.omits_none(site) {
            self.output.bytes.truncate(key_start);
            self.length -= 1;
        }
        Ok(())
    }

    fn since(&self, start: usize) -> &[u8] {
        self.output.bytes.split_at(start).1
    }

    fn end_array(self) -> Written {
        let mut head = Vec::new();
        write_array_len(&mut head, self.length)?;
        self.insert(head);
        Ok(())
    }

    fn end_map(self) -> Written {
        let mut head = Vec::new();
        write_map_len(&mut head, self.length)?;
        self.insert(head);
        Ok(())
    }

    fn insert(self, head: Vec<u8>) {
        self.output.bytes.splice(self.start..self.start, head);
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
        if is_field_name::<K>() {
            return self.add_field(key, value);
        }

        self.serialize_key(key)?;
        self.serialize_value(value)
    }

    fn end(self) -> Written {
        self.end_map()
    }
}

macro_rules! parts {
    ($($compound:ident::$method:ident($($name:ident)?) => $add:ident, $end:ident;)*) => {$(
        impl ser::$compound for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Written {
                self.$add($($name,)? value)
            }

            fn end(self) -> Written {
                self.$end()
            }
        }
    )*};
}

parts! {
    SerializeSeq::serialize_element() => add_element, end_array;
    SerializeTuple::serialize_element() => add_at_position, end_array;
    SerializeTupleStruct::serialize_field() => add_at_position, end_array;
    SerializeTupleVariant::serialize_field() => add_at_position, end_array;
    SerializeStruct::serialize_field(name) => add_field, end_map;
    SerializeStructVariant::serialize_field(name) => add_field, end_map;
}
