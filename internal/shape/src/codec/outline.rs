//! Checks that a value survives encoding and decoding, for types that need not implement
//! `PartialEq`. It compares the *outlines* of both values: summaries of what their `Serialize`
//! writes.
//!
//! | an outline has | it lacks | because |
//! |---|---|---|
//! | every field, variant, element and `Some` | their order | a `HashMap` has a different one after decoding |
//! | the type of each scalar, and the value of each integer, `bool` and `char` | | |
//! | whether a text, bytes or a float is empty or zero | its content, and that of a list of `u8` | the formats keep it, and a type may normalize, compress or encrypt it |

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};

use super::site::{Nil, Site, is_field_name, mix};
use super::variant_sum::BY_NAME;

/// A summary of what a value's `Serialize` writes.
#[derive(Debug, Default)]
pub struct Outline {
    sum: u64,
    /// `None` in a [brief](Detail::Brief) outline.
    sites: Option<BTreeMap<Site, Tally>>,
    /// The nils that MessagePack may not preserve.
    doubts: BTreeSet<Nil>,
    /// The last text, while it may be the name of a field.
    key: String,
}

/// How much an [`Outline`] knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Detail {
    /// It can tell that two values differ.
    Brief,
    /// It can tell where they differ, which costs a lookup for each part of the value.
    BySite,
}

/// All values at one site.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// `None` at the root.
    parent: Option<Site>,
    /// The step from the parent, for messages.
    step: String,
    sum: u64,
    pub(super) nones: u64,
    /// The number of `Some`s that are directly around a nil, or around a different one of them.
    pub(super) somes: u64,
}

/// Adds one value to an outline.
struct Recorder<'a> {
    outline: &'a mut Outline,
    site: Site,
    scope: Scope,
    /// The number of `Some`s directly around the value.
    somes: u16,
    role: Role,
}

#[derive(Clone, Copy, PartialEq)]
enum Scope {
    /// The part of a command or a response that is stored by position. It does not count.
    Positions,
    State,
    ByName,
}

#[derive(Clone, Copy)]
enum Role {
    Value,
    /// A field, with the name of its type.
    Field(&'static str),
    Element,
    FieldName,
}

/// Adds the parts of a collection or a struct.
struct Parts<'a> {
    outline: &'a mut Outline,
    /// The site of the whole.
    parent: Site,
    /// The same, after the name of the struct or the variant.
    base: Site,
    scope: Scope,
    variant: &'static str,
    /// The number of parts so far. For a sequence it stays at 1.
    position: u64,
}

#[derive(Clone, Copy)]
enum Kind {
    Bool = 1,
    Signed,
    Unsigned,
    Float,
    Char,
    Text,
    Bytes,
    None,
    Some,
    Unit,
    Named,
    Sequence,
    Map,
}

type Added = Result<(), Error>;

impl Outline {
    /// The outline of a whole state.
    pub fn of_state<T: Serialize + ?Sized>(state: &T, detail: Detail) -> Self {
        Self::of(state, Scope::State, detail)
    }

    /// The outline of the `ByName` values in a command or a response.
    pub(super) fn of_names<T: Serialize>(value: &T, detail: Detail) -> Self {
        Self::of(value, Scope::Positions, detail)
    }

    fn of<T: Serialize + ?Sized>(value: &T, scope: Scope, detail: Detail) -> Self {
        let mut outline = Self {
            sites: (detail == Detail::BySite).then(BTreeMap::new),
            ..Self::default()
        };

        let root = Recorder::new(&mut outline, Site::ROOT, scope, Role::Value);
        // The encoder meets the same error, and reports it.
        let _ = value.serialize(root);
        outline
    }

    /// How much this outline knows.
    pub fn detail(&self) -> Detail {
        match self.sites {
            Some(_) => Detail::BySite,
            None => Detail::Brief,
        }
    }

    /// Whether both are outlines of the same value.
    pub fn matches(&self, other: &Self) -> bool {
        self.sum == other.sum
    }

    /// The shortest path at which two outlines differ, such as `orders.*.note`. It is empty for the root, and if one of them is brief.
    pub fn path_of_difference(&self, other: &Self) -> String {
        let differing_in = |one: &Self, other: &Self| {
            let sum_at = |outline: &Self, site| outline.tally(site).map_or(0, |tally| tally.sum);
            let sites = one.sites.iter().flat_map(BTreeMap::keys).copied();

            sites
                .filter(|site| other.sites.is_some() && sum_at(one, *site) != sum_at(other, *site))
                .map(|site| one.path_to(site))
                .min_by_key(String::len)
        };

        let paths = [differing_in(self, other), differing_in(other, self)];
        let shortest = paths.into_iter().flatten().min_by_key(String::len);
        shortest.unwrap_or_default()
    }

    /// Each `Some` around a nil, and each `None` that a field's own `Deserialize` may turn into one. In an outline
    /// [by site](Detail::BySite), that is every `None`.
    pub fn doubts(&self) -> &BTreeSet<Nil> {
        &self.doubts
    }

    pub(super) fn tally(&self, site: Site) -> Option<&Tally> {
        self.sites.as_ref()?.get(&site)
    }

    fn path_to(&self, site: Site) -> String {
        let parent_of = |tally: &&Tally| self.tally(tally.parent?);
        let tallies = std::iter::successors(self.tally(site), parent_of);

        // Sites are hashes, so a cycle is not impossible.
        let mut steps: Vec<_> = tallies.take(256).map(|tally| &*tally.step).collect();
        steps.retain(|step| !step.is_empty());
        steps.reverse();
        steps.join(".")
    }

    #[cold]
    fn tally_mut(&mut self, site: Site) -> Option<&mut Tally> {
        Some(self.sites.as_mut()?.entry(site).or_default())
    }

    #[cold]
    fn describe(&mut self, site: Site, parent: Site, variant: &str, step: &str) {
        if let Some(tally) = self.tally_mut(site).filter(|tally| tally.parent.is_none()) {
            let dot = if variant.is_empty() || step.is_empty() {
                ""
            } else {
                "."
            };
            tally.parent = Some(parent);
            tally.step = [variant, dot, step].concat();
        }
    }
}

impl<'a> Recorder<'a> {
    #[inline]
    fn new(outline: &'a mut Outline, site: Site, scope: Scope, role: Role) -> Self {
        Self {
            outline,
            site,
            scope,
            somes: 0,
            role,
        }
    }

    /// `width` tells apart the scalars of one kind.
    #[inline]
    fn add(&mut self, kind: Kind, width: u64, value: u64) {
        if self.scope == Scope::Positions {
            return;
        }

        let token = mix(self.site.hash() ^ mix(value).wrapping_add(((kind as u64) << 8) | width));
        self.outline.sum = self.outline.sum.wrapping_add(token);

        if self.outline.sites.is_some()
            && let Some(tally) = self.outline.tally_mut(self.site)
        {
            tally.sum = tally.sum.wrapping_add(token);
        }
    }

    #[inline]
    fn add_name(&mut self, name: &str) {
        self.add(Kind::Named, 0, Site::ROOT.named(name).hash());
    }

    #[inline]
    fn scalar(mut self, kind: Kind, width: u64, value: u64) -> Added {
        self.add(kind, width, value);
        Ok(())
    }

    fn wide(self, kind: Kind, value: u128) -> Added {
        let bytes = value.to_le_bytes().into_iter();
        self.scalar(
            kind,
            16,
            bytes.fold(0, |hash, byte| mix(hash) ^ u64::from(byte)),
        )
    }

    #[inline]
    fn nil(mut self, kind: Kind) -> Added {
        self.add(kind, 0, self.somes.into());

        let is_none = self.somes == 0 && matches!(kind, Kind::None);
        let is_watched = || match self.role {
            _ if self.outline.sites.is_some() => true,
            Role::Field(type_name) => is_nested_option(type_name),
            Role::Value | Role::Element | Role::FieldName => false,
        };
        if self.scope != Scope::Positions && (self.somes > 0 || (is_none && is_watched())) {
            self.doubt();
        }
        Ok(())
    }

    #[cold]
    fn doubt(self) {
        let Self { site, somes, .. } = self;
        self.outline.doubts.insert(Nil { site, somes });

        if let Some(tally) = self.outline.tally_mut(site) {
            tally.nones += u64::from(somes == 0);
            tally.somes += u64::from(somes);
        }
    }

    /// `name` is that of the struct, and `variant` is empty unless it is one.
    #[inline]
    fn parts(mut self, name: &'static str, variant: &'static str) -> Parts<'a> {
        let base = self.site.named(name).named(variant);
        self.add(Kind::Named, 0, base.hash());
        self.collection(base, variant)
    }

    #[inline]
    fn collection(self, base: Site, variant: &'static str) -> Parts<'a> {
        Parts {
            outline: self.outline,
            parent: self.site,
            base,
            scope: self.scope,
            variant,
            position: 0,
        }
    }
}

macro_rules! integers {
    ($($method:ident($type:ty): $kind:ident,)*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Added {
            let mut bytes = [0; 8];
            bytes.split_at_mut(size_of::<$type>()).0.copy_from_slice(&value.to_le_bytes());
            self.scalar(Kind::$kind, size_of::<$type>() as u64, u64::from_le_bytes(bytes))
        }
    )*};
}

impl<'a> Serializer for Recorder<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    integers! {
        serialize_i8(i8): Signed,
        serialize_i16(i16): Signed,
        serialize_i32(i32): Signed,
        serialize_i64(i64): Signed,
        serialize_u16(u16): Unsigned,
        serialize_u32(u32): Unsigned,
        serialize_u64(u64): Unsigned,
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Added {
        match self.role {
            Role::Element => Ok(()),
            _ => self.scalar(Kind::Unsigned, 1, value.into()),
        }
    }

    fn serialize_i128(self, value: i128) -> Added {
        self.wide(Kind::Signed, value.cast_unsigned())
    }

    fn serialize_u128(self, value: u128) -> Added {
        self.wide(Kind::Unsigned, value)
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Added {
        self.scalar(Kind::Bool, 0, value.into())
    }

    #[inline]
    fn serialize_f32(self, value: f32) -> Added {
        self.scalar(Kind::Float, 4, (value == 0.0).into())
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Added {
        self.scalar(Kind::Float, 8, (value == 0.0).into())
    }

    #[inline]
    fn serialize_char(self, value: char) -> Added {
        self.scalar(Kind::Char, 0, value.into())
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Added {
        if let Role::FieldName = self.role {
            text.clone_into(&mut self.outline.key);
        }
        self.scalar(Kind::Text, 0, text.is_empty().into())
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Added {
        self.scalar(Kind::Bytes, 0, bytes.is_empty().into())
    }

    #[inline]
    fn serialize_none(self) -> Added {
        self.nil(Kind::None)
    }

    #[inline]
    fn serialize_unit(self) -> Added {
        self.nil(Kind::Unit)
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Added {
        self.add(Kind::Some, 0, 0);
        self.somes = self.somes.saturating_add(1);
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit_struct(mut self, name: &'static str) -> Added {
        self.add_name(name);
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, name: &'static str, _: u32, variant: &'static str) -> Added {
        self.parts(name, variant);
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        mut self,
        name: &'static str,
        value: &T,
    ) -> Added {
        if name == BY_NAME {
            // It is encoded by itself, and does not know where it is.
            self = Self::new(self.outline, Site::ROOT, Scope::ByName, Role::Value);
        }

        self.add_name(name);
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Added {
        let mut parts = self.parts(name, variant);
        value.serialize(parts.enter(parts.base, "", Role::Value))
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a>, Error> {
        let elements = self.site.each();
        Ok(self.collection(elements, ""))
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts("", ""))
    }

    #[inline]
    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(name, ""))
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a>, Error> {
        Ok(self.parts(name, variant))
    }

    #[inline]
    fn serialize_map(mut self, _: Option<usize>) -> Result<Parts<'a>, Error> {
        self.add(Kind::Map, 0, 0);
        let base = self.site;
        Ok(self.collection(base, ""))
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(name, ""))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a>, Error> {
        Ok(self.parts(name, variant))
    }

    /// As in the encoders.
    #[inline]
    fn is_human_readable(&self) -> bool {
        self.scope == Scope::ByName
    }
}

impl Parts<'_> {
    #[inline]
    fn enter(&mut self, site: Site, step: &str, role: Role) -> Recorder<'_> {
        if self.outline.sites.is_some() && self.scope != Scope::Positions {
            self.outline.describe(site, self.parent, self.variant, step);
        }
        Recorder::new(self.outline, site, self.scope, role)
    }

    fn add_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Added {
        let role = Role::Field(type_name::<T>());
        value.serialize(self.enter(self.base.named(name), name, role))
    }

    fn add_at_position<T: Serialize + ?Sized>(&mut self, value: &T, role: Role) -> Added {
        let site = self.base.at(self.position);
        self.position += 1;
        value.serialize(self.enter(site, "*", role))
    }
}

impl ser::SerializeSeq for Parts<'_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Added {
        self.position = 1;
        value.serialize(self.enter(self.base, "*", Role::Element))
    }

    /// The elements of a list of bytes have added nothing.
    #[inline]
    fn end(self) -> Added {
        let whole = Recorder::new(self.outline, self.parent, self.scope, Role::Value);
        whole.scalar(Kind::Sequence, 0, self.position)
    }
}

impl ser::SerializeMap for Parts<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Added {
        key.serialize(self.enter(self.base.key(), "*", Role::Value))
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Added {
        value.serialize(self.enter(self.base.each(), "*", Role::Value))
    }

    fn serialize_entry<K, T>(&mut self, key: &K, value: &T) -> Added
    where
        K: Serialize + ?Sized,
        T: Serialize + ?Sized,
    {
        if !is_field_name::<K>() {
            self.serialize_key(key)?;
            return self.serialize_value(value);
        }

        let reader = Recorder::new(self.outline, self.base, Scope::Positions, Role::FieldName);
        key.serialize(reader)?;

        let name = std::mem::take(&mut self.outline.key);
        let added = self.add_field(&name, value);
        self.outline.key = name;
        added
    }

    #[inline]
    fn end(self) -> Added {
        Ok(())
    }
}

macro_rules! parts {
    ($($compound:ident::$method:ident($($name:ident)?) => $add:ident($($role:expr)?),)*) => {$(
        impl ser::$compound for Parts<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Added {
                self.$add($($name,)? value $(, $role)?)
            }

            #[inline]
            fn end(self) -> Added {
                Ok(())
            }
        }
    )*};
}

parts! {
    SerializeTuple::serialize_element() => add_at_position(Role::Element),
    SerializeTupleStruct::serialize_field() => add_at_position(Role::Value),
    SerializeTupleVariant::serialize_field() => add_at_position(Role::Value),
    SerializeStruct::serialize_field(name) => add_field(),
    SerializeStructVariant::serialize_field(name) => add_field(),
}

/// Whether the type is an `Option` of a type that can be nil itself. This only chooses when a state gets a trial before its
/// snapshot. The comparison after a snapshot finds the other cases.
#[inline]
fn is_nested_option(type_name: &str) -> bool {
    const OPTION: &str = "core::option::Option<";

    let content = type_name.trim_start_matches('&').strip_prefix(OPTION);
    content.is_some_and(|content| {
        content.starts_with(OPTION) || content == "()>" || content.ends_with("::Value>")
    })
}
