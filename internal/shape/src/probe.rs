//! Learns about a type without having a value of it. A *probe* is a deserializer that follows one
//! path into the type, records what the type asks for there, and gives up.
//!
//! It completes no value, so it also works for types that validate theirs. The exception is a
//! tuple, whose later elements are reached only through [samples](super::sample) of the earlier
//! ones.
//!
//! This code is compiled again for each of the user's types, so all decisions are in [`trace`](super::trace).

use std::any::type_name;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use serde::de::value::{StrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::form::Form;
use super::sample::{MAY_SAMPLE, Names, Samples, Stop};
use crate::codec::variant_sum::BY_NAME;

/// One run of a type's `Deserialize`.
pub(super) struct Probe<'a, 'de> {
    /// The steps that are left.
    pub(super) path: &'a [Step],
    pub(super) samples: &'a mut Samples<'de>,
    /// The fields that get a value in [`Step::Fill`].
    pub(super) given: &'a [&'static str],
    pub(super) seen: Option<Seen>,
}

#[derive(Clone, Copy)]
pub(super) enum Step {
    /// Into the element at this position, or into the only content. In a map, 0 is the key and 1 the value.
    Element(usize),
    /// Into a variant, or directly into a field of a struct.
    Member(u32),
    /// The same by its name.
    Named(&'static str),
    /// Asks which field a struct needs besides the given ones.
    Fill,
    /// Asks which variant or field has this index.
    IdentifyIndex(u32),
    /// Asks which variant or field has this name.
    IdentifyName(&'static str),
}

/// The finding of a probe at the end of its path.
pub(super) enum Seen {
    Plain(Form),
    /// The type asks the format what comes next.
    Any,
    /// A `ByName`.
    Wrapper(TypeKey),
    MissingField(&'static str),
    Option,
    List,
    Map,
    Tuple(usize),
    Struct(TypeKey, Content),
    Enum(TypeKey, Names),
    Variant(Content),
    /// Equal for the index, the name and the aliases of one variant or field.
    Identity(u64),
}

/// The fields of a struct or a variant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Content {
    Unnamed(usize),
    Named(Names),
}

/// Tells types apart within one program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TypeKey {
    pub(super) name: &'static str,
    /// Unlike `name`, it has the module and the generic arguments.
    visitor: &'static str,
}

/// Gives a visitor the one part that a step leads to.
struct Access<'p, 'a, 'de> {
    probe: &'p mut Probe<'a, 'de>,
    step: Step,
    /// The visitor's type, and the position of its next element.
    parent: &'static str,
    position: usize,
}

impl<'a, 'de> Probe<'a, 'de> {
    fn note(&mut self, seen: Seen) -> Stop {
        if self.path.is_empty() {
            self.seen.get_or_insert(seen);
        }
        Stop::Done
    }

    /// Takes the next step, or notes `seen` if there is none.
    fn enter(&mut self, parent: &'static str, seen: Seen) -> Result<Access<'_, 'a, 'de>, Stop> {
        let Some((step, rest)) = self.path.split_first() else {
            return Err(self.note(seen));
        };

        self.path = rest;
        Ok(Access {
            probe: self,
            step: *step,
            parent,
            position: 0,
        })
    }

    fn enter_fields<V: Visitor<'de>>(&mut self, seen: Seen, visitor: V) -> Result<V::Value, Stop> {
        let access = self.enter(type_name::<V>(), seen)?;
        if let Step::Element(_) = access.step {
            return visitor.visit_seq(access);
        }

        let is_filling = matches!(access.step, Step::Fill);
        match visitor.visit_map(access) {
            Err(Stop::MissingField(name)) if is_filling => Err(self.note(Seen::MissingField(name))),
            Ok(_) | Err(_) => Err(Stop::Done),
        }
    }
}

impl TypeKey {
    fn of<V>(name: &'static str) -> Self {
        let visitor = type_name::<V>();
        Self { name, visitor }
    }

    /// Whether the crate `pbjson-build` has generated the type's `Deserialize`, for a message or an enum of protobuf.
    pub(super) fn is_of_pbjson(self) -> bool {
        self.visitor.ends_with("::deserialize::GeneratedVisitor")
    }
}

fn last_segment(path: &str) -> &str {
    path.rsplit_once("::").map_or(path, |(_, last)| last)
}

macro_rules! plain {
    ($($method:ident => $form:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
            Err(self.note(Seen::Plain($form)))
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Probe<'_, 'de> {
    type Error = Stop;

    plain! {
        deserialize_identifier => Form::Opaque,
        deserialize_ignored_any => Form::Opaque,
        deserialize_bool => Form::Bool,
        deserialize_u8 => Form::Unsigned(8),
        deserialize_u16 => Form::Unsigned(16),
        deserialize_u32 => Form::Unsigned(32),
        deserialize_u64 => Form::Unsigned(64),
        deserialize_u128 => Form::Unsigned(128),
        deserialize_i8 => Form::Signed(8),
        deserialize_i16 => Form::Signed(16),
        deserialize_i32 => Form::Signed(32),
        deserialize_i64 => Form::Signed(64),
        deserialize_i128 => Form::Signed(128),
        deserialize_f32 => Form::Float(32),
        deserialize_f64 => Form::Float(64),
        deserialize_char => Form::Char,
        deserialize_str => Form::Text,
        deserialize_string => Form::Text,
        deserialize_byte_buf => Form::Bytes,
        deserialize_unit => Form::Tuple(Vec::new()),
    }

    /// An enum of protobuf takes a name or a number. It tells its names only in the error for an unknown one.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let key = TypeKey::of::<V>(last_segment(type_name::<V::Value>()));

        if self.samples.is_by_name
            && key.is_of_pbjson()
            && let Err(Stop::UnknownVariant(names)) = visitor.visit_str("")
        {
            return Err(self.note(Seen::Enum(key, names)));
        }
        Err(self.note(Seen::Any))
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let form = if MAY_SAMPLE && visitor.visit_borrowed_bytes::<Stop>(b"1").is_err() {
            Form::CheckedBytes
        } else {
            Form::Bytes
        };
        Err(self.note(Seen::Plain(form)))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_some(self.enter(type_name::<V>(), Seen::Option)?.probe)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(type_name::<V>(), Seen::List)?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(MapEntry(self.enter(type_name::<V>(), Seen::Map)?))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(type_name::<V>(), Seen::Tuple(len))?)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let key = TypeKey::of::<V>(name);
        let seen = if name == BY_NAME {
            self.samples.is_by_name = true;
            Seen::Wrapper(key)
        } else {
            Seen::Struct(key, Content::Unnamed(1))
        };

        visitor.visit_newtype_struct(self.enter(type_name::<V>(), seen)?.probe)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let seen = Seen::Struct(TypeKey::of::<V>(name), Content::Unnamed(len));
        visitor.visit_seq(self.enter(type_name::<V>(), seen)?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let seen = Seen::Struct(TypeKey::of::<V>(name), Content::Named(fields));
        self.enter_fields(seen, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let seen = Seen::Enum(TypeKey::of::<V>(name), variants);
        visitor.visit_enum(self.enter(type_name::<V>(), seen)?)
    }

    /// As in the codec, and in `ByName`. Types such as `IpAddr` choose their encoding by this.
    fn is_human_readable(&self) -> bool {
        self.samples.is_by_name
    }
}

impl<'de> Access<'_, '_, 'de> {
    /// The identifier of the field or variant that the step leads into.
    fn identifier<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        let identifier = match self.step {
            Step::Member(index) => return seed.deserialize(U32Deserializer::new(index)),
            Step::Named(name) => return seed.deserialize(StrDeserializer::new(name)),
            Step::IdentifyIndex(index) => seed.deserialize(U32Deserializer::<Stop>::new(index))?,
            Step::IdentifyName(name) => seed.deserialize(StrDeserializer::<Stop>::new(name))?,
            Step::Element(_) | Step::Fill => return Err(Stop::Done),
        };

        // A derived identifier is a private enum without traits, so only its discriminant can be compared.
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let identity = hasher.hash_one(std::mem::discriminant(&identifier));
        Err(self.probe.note(Seen::Identity(identity)))
    }

    /// Ends the run even if the type swallows the probe's error, as one that falls back to a default does.
    fn descend<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Stop {
        drop(seed.deserialize(&mut *self.probe));
        Stop::Done
    }
}

impl<'de> SeqAccess<'de> for Access<'_, '_, 'de> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        let position = self.position;
        self.position += 1;

        match self.step {
            Step::Element(wanted) if position == wanted => Err(self.descend(seed)),
            Step::Element(wanted) if position < wanted => Ok(Some(self.probe.samples.make(
                self.parent,
                position,
                seed,
            )?)),
            // A list that skips its invalid elements asks again.
            _ => Ok(None),
        }
    }
}

/// A struct as a map with one field, so that no other field needs a value, or with the given ones.
impl<'de> MapAccess<'de> for Access<'_, '_, 'de> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        self.position += 1;
        if let Step::Fill = self.step {
            let name = self.probe.given.get(self.position - 1);
            return name
                .map(|name| seed.deserialize(StrDeserializer::new(name)))
                .transpose();
        }

        if self.position > 1 {
            return Ok(None);
        }
        Ok(Some(self.identifier(seed)?))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        if let Step::Fill = self.step {
            return self.probe.samples.make(self.parent, self.position, seed);
        }
        Err(self.descend(seed))
    }
}

/// The only entry of a map.
struct MapEntry<'p, 'a, 'de>(Access<'p, 'a, 'de>);

impl<'de> MapAccess<'de> for MapEntry<'_, '_, 'de> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        self.0.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        self.0.next_element_seed(seed)?.ok_or(Stop::Done)
    }

    /// Most maps call this, so their values are reached without a sample of the key.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, Stop> {
        self.0.position += 1;
        match (self.0.position, self.0.step) {
            (1, Step::Element(0)) => Err(self.0.descend(key)),
            (1, _) => Err(self.0.descend(value)),
            _ => Ok(None),
        }
    }
}

impl<'de, 'p, 'a> EnumAccess<'de> for Access<'p, 'a, 'de> {
    type Error = Stop;
    type Variant = &'p mut Probe<'a, 'de>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        mut self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Stop> {
        Ok((self.identifier(seed)?, self.probe))
    }
}

impl<'de> VariantAccess<'de> for &mut Probe<'_, 'de> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        Err(self.note(Seen::Variant(Content::Unnamed(0))))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        let seen = Seen::Variant(Content::Unnamed(1));
        Err(self.enter(type_name::<S>(), seen)?.descend(seed))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        let seen = Seen::Variant(Content::Unnamed(len));
        visitor.visit_seq(self.enter(type_name::<V>(), seen)?)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Stop> {
        self.enter_fields(Seen::Variant(Content::Named(fields)), visitor)
    }
}
