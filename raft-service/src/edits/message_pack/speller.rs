//! The MessagePack encoder. It writes the bytes of `rmp_serde` with structs as maps, except where a plain nil would be
//! misread.
//!
//! [`Spellings`] lists those places, by their *site* in the value's type. A nil there is written as a
//! [mark](super::marks), or its field is left out.
//!
//! `rmp_serde` can neither leave out a field after the head of its map, nor see the `Some`s around a nil, nor write
//! many elements at once. It still writes most scalars here.

use std::io::{self, Write};
use std::ops::Range;

use raft_core::internal::program::StackLimited;
use raft_core::internal::states::{Site, Spellings, is_field_name};
use rmp::Marker;
use rmp::encode::{write_array_len, write_bin_len, write_map_len};
use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer};

use super::audience::Audience;
use super::bits_of::{bits_of, is_reference_to};
use super::marks::{self, Marks};
use super::numbers::{BLOCK_ELEMENTS, LONG_LIST, pack_bytes};
use super::output::{Output, Written, length_of};
use super::steps::count_step;
use super::walk::{is_null, text};

/// Writes one value.
struct Speller<'a, 'b> {
    context: &'a mut Context<'b>,
    site: Site,
    /// The number of `Some`s directly around the value.
    somes: u16,
}

/// The part that all values of one encoding share.
struct Context<'a> {
    output: Output<'a>,
    /// `None` if every nil is plain.
    spellings: Option<&'a Spellings>,
    audience: Audience,
    stack: Option<StackLimited<io::Sink>>,
    /// Whether the last nil was a `None` without a `Some` around it.
    was_none: bool,
    marks: Marks,
}

/// Writes the parts of a collection or a struct, and then corrects its head.
struct Parts<'a, 'b> {
    context: &'a mut Context<'b>,
    /// The site after the name of the struct or the variant.
    base: Site,
    kind: Kind,
    /// The position of the head, which has the `announced` length. `None` if it is final.
    head: Option<Range<usize>>,
    announced: u32,
    length: usize,
}

#[derive(Clone, Copy)]
enum Kind {
    Array,
    Map,
}

/// Appends `value` to `bytes`, with its nils written as `spellings` require. Returns whether that took any mark.
pub(crate) fn spell<T: Serialize + ?Sized>(
    value: &T,
    spellings: &Spellings,
    audience: Audience,
    bytes: &mut Vec<u8>,
) -> Result<Marks, Error> {
    let mut context = Context {
        spellings: Some(spellings),
        ..Context::new(Output::kept(std::mem::take(bytes)), audience)
    };

    context.write(Site::ROOT, value)?;
    *bytes = context.output.bytes;
    Ok(context.marks)
}

/// Writes `value` with plain nils. Only a collection that does not announce its length is in memory as a whole.
pub(crate) fn write_plainly<T: Serialize + ?Sized>(
    value: &T,
    audience: Audience,
    out: &mut dyn Write,
) -> Written {
    let mut context = Context::new(Output::passed_to(out), audience);
    context.write(Site::ROOT, value)?;
    context.output.pass_on()
}

/// Appends `value` with plain nils to `bytes`. Fails before it would overflow the stack.
pub(crate) fn write_within_stack<T: Serialize + ?Sized>(
    value: &T,
    audience: Audience,
    bytes: Vec<u8>,
) -> Result<Vec<u8>, Error> {
    let mut context = Context {
        stack: Some(StackLimited::new(io::sink())),
        ..Context::new(Output::kept(bytes), audience)
    };

    let written = context.write(Site::ROOT, value);
    if let Some(reason) = context.stack.and_then(|stack| stack.excess()) {
        return Err(ser::Error::custom(reason));
    }
    written.map(|()| context.output.bytes)
}

impl<'a> Context<'a> {
    fn new(output: Output<'a>, audience: Audience) -> Self {
        Self {
            output,
            spellings: None,
            audience,
            stack: None,
            was_none: false,
            marks: Marks::Absent,
        }
    }

    #[inline]
    fn write<T: Serialize + ?Sized>(&mut self, site: Site, value: &T) -> Written {
        count_step();
        value.serialize(Speller {
            context: self,
            site,
            somes: 0,
        })
    }

    /// Only spellings need the hash of a name.
    #[inline]
    fn site_of(&self, whole: Site, name: &str) -> Site {
        match self.spellings {
            Some(_) => site_after(whole, name),
            None => whole,
        }
    }

    /// Each level of a value calls this.
    #[inline]
    fn check_stack(&mut self) -> Written {
        match self.stack.as_mut().map(|stack| stack.write(&[])) {
            Some(Err(excess)) => Err(ser::Error::custom(excess)),
            _ => Ok(()),
        }
    }

    #[inline]
    fn library(&mut self) -> rmp_serde::Serializer<&mut Vec<u8>> {
        rmp_serde::Serializer::new(&mut self.output.bytes)
    }
}

impl<'a, 'b> Speller<'a, 'b> {
    #[inline]
    fn nil(self, is_none: bool) -> Written {
        self.context.was_none = is_none && self.somes == 0;

        let spellings = self.context.spellings;
        match spellings.map_or(0, |spellings| spellings.marks(self.site, self.somes)) {
            0 => self.context.library().serialize_unit(),
            somes => {
                self.context.marks = Marks::Present;
                self.context.output.bytes.extend(marks::mark(somes));
                Ok(())
            }
        }
    }

    #[inline]
    fn parts(self, base: Site, kind: Kind, length: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        self.context.check_stack()?;

        let length = length.and_then(|length| length.try_into().ok());
        let announced = length.unwrap_or(0);
        let output = &mut self.context.output;
        let start = output.bytes.len();
        kind.write_head(announced, &mut output.bytes)?;

        let may_change = length.is_none() || self.context.spellings.is_some();
        let head = may_change.then(|| output.hold_from(start));

        Ok(Parts {
            context: self.context,
            base,
            kind,
            head,
            announced,
            length: 0,
        })
    }

    /// Begins the variant, if this is one. Returns the site of the content.
    #[inline]
    fn named(&mut self, name: &str, variant: Option<&str>) -> Result<Site, Error> {
        if let Some(variant) = variant {
            self.context.check_stack()?;
            Kind::Map.write_head(1, &mut self.context.output.bytes)?;
            self.context.output.append_text(variant)?;
        }

        let of_type = self.context.site_of(self.site, name);
        Ok(self.context.site_of(of_type, variant.unwrap_or_default()))
    }
}

impl Kind {
    #[inline]
    fn write_head(self, length: u32, out: &mut Vec<u8>) -> Written {
        match (self, u8::try_from(length)) {
            (Self::Array, Ok(short @ 0..16)) => out.push(Marker::FixArray(short).to_u8()),
            (Self::Map, Ok(short @ 0..16)) => out.push(Marker::FixMap(short).to_u8()),
            _ => return self.write_long_head(length, out),
        }
        Ok(())
    }

    #[inline(never)]
    fn write_long_head(self, length: u32, out: &mut Vec<u8>) -> Written {
        match self {
            Self::Array => write_array_len(out, length)?,
            Self::Map => write_map_len(out, length)?,
        };
        Ok(())
    }
}

macro_rules! by_library {
    ($($method:ident($($argument:ident: $type:ty),*),)*) => {$(
        #[inline]
        fn $method(self, $($argument: $type),*) -> Written {
            self.context.library().$method($($argument),*)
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
        serialize_unit_struct(name: &'static str),
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str),
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Written {
        self.context.output.append_text(text)
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Written {
        let output = &mut self.context.output;
        write_bin_len(&mut output.bytes, length_of(bytes.len())?)?;
        output.append(bytes)
    }

    #[inline]
    fn serialize_none(self) -> Written {
        self.nil(true)
    }

    #[inline]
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
            return self.context.library().serialize_newtype_struct(name, value);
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
        self.context.write(site, value)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let elements = self.site.each();
        self.parts(elements, Kind::Array, length)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Written {
        let elements = elements.into_iter();
        let (length_min, length_max) = elements.size_hint();
        let mut parts = self.serialize_seq(length_max.filter(|max| *max == length_min))?;

        let is_long = parts.announced >= LONG_LIST;
        if is_long && is_reference_to::<u8, I::Item>() {
            parts.add_bytes(elements.map(bits_of).map(u8::from_be_bytes))?;
        } else if is_long && is_reference_to::<f32, I::Item>() {
            parts.add_floats::<4>(Marker::F32, elements.map(bits_of))?;
        } else if is_long && is_reference_to::<f64, I::Item>() {
            parts.add_floats::<8>(Marker::F64, elements.map(bits_of))?;
        } else {
            for element in elements {
                parts.add_element(&element)?;
            }
        }
        parts.finish()
    }

    #[inline]
    fn serialize_tuple(self, length: usize) -> Result<Parts<'a, 'b>, Error> {
        self.serialize_tuple_struct("", length)
    }

    #[inline]
    fn serialize_tuple_struct(
        mut self,
        name: &'static str,
        length: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        let base = self.named(name, None)?;
        self.parts(base, Kind::Array, Some(length))
    }

    #[inline]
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

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'a, 'b>, Error> {
        let base = self.site;
        self.parts(base, Kind::Map, length)
    }

    #[inline]
    fn serialize_struct(
        mut self,
        name: &'static str,
        length: usize,
    ) -> Result<Parts<'a, 'b>, Error> {
        let base = self.named(name, None)?;
        self.parts(base, Kind::Map, Some(length))
    }

    #[inline]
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

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.context.audience == Audience::People
    }
}

impl Parts<'_, '_> {
    #[inline]
    fn add<T: Serialize + ?Sized>(&mut self, site: Site, value: &T) -> Written {
        self.length += 1;
        self.context.write(site, value)?;
        self.context.output.pass_on_if_full()
    }

    #[inline]
    fn add_at_position<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.add(self.base.at(self.length as u64), value)
    }

    #[inline]
    fn add_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.add(self.base, value)
    }

    /// It is not inlined, so that the blocks are not a part of each level of a recursion.
    #[inline(never)]
    fn add_bytes(&mut self, mut bytes: impl Iterator<Item = u8>) -> Written {
        let mut plain = [0; BLOCK_ELEMENTS];
        let mut packed = [0; 2 * BLOCK_ELEMENTS];

        loop {
            let mut count = 0;
            for (slot, byte) in plain.iter_mut().zip(&mut bytes) {
                *slot = byte;
                count += 1;
            }

            self.length += count;
            let encoded = pack_bytes(plain.split_at(count).0, &mut packed);
            self.context.output.append(encoded)?;
            if count < BLOCK_ELEMENTS {
                return Ok(());
            }
        }
    }

    #[inline(never)]
    fn add_floats<const N: usize>(
        &mut self,
        marker: Marker,
        mut floats: impl Iterator<Item = [u8; N]>,
    ) -> Written {
        // Each float overwrites all of its slot except the first byte.
        let mut block = [marker.to_u8(); BLOCK_ELEMENTS * (1 + size_of::<f64>())];

        loop {
            let mut count = 0;
            let slots = block.chunks_exact_mut(1 + N).take(BLOCK_ELEMENTS);
            for (slot, float) in slots.zip(&mut floats) {
                slot.split_at_mut(1).1.copy_from_slice(&float);
                count += 1;
            }

            self.length += count;
            let (encoded, _) = block.split_at(count * (1 + N));
            self.context.output.append(encoded)?;
            if count < BLOCK_ELEMENTS {
                return Ok(());
            }
        }
    }

    #[inline]
    fn add_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
        let key_start = self.context.output.bytes.len();
        self.context.output.append_text(name)?;
        self.add_after_name(key_start, self.context.site_of(self.base, name), value)
    }

    /// Removes the name at `key_start` again if the field must be left out.
    #[inline]
    fn add_after_name<T: Serialize + ?Sized>(
        &mut self,
        key_start: usize,
        site: Site,
        value: &T,
    ) -> Written {
        let value_start = self.context.output.bytes.len();
        self.add(site, value)?;

        if let Some(spellings) = self.context.spellings {
            self.omit_none(spellings, site, key_start..value_start);
        }
        Ok(())
    }

    #[cold]
    fn omit_none(&mut self, spellings: &Spellings, site: Site, key: Range<usize>) {
        if self.context.was_none && is_null(self.since(key.end)) && spellings.omits_none(site) {
            self.context.output.bytes.truncate(key.start);
            self.length -= 1;
        }
    }

    /// Only for an encoding with spellings, which keeps all its bytes.
    fn since(&self, start: usize) -> &[u8] {
        self.context.output.bytes.split_at(start).1
    }

    #[inline]
    fn finish(self) -> Written {
        match self.head.clone() {
            Some(head) => self.correct(head),
            None => Ok(()),
        }
    }

    fn correct(self, head: Range<usize>) -> Written {
        let output = &mut self.context.output;
        output.release();

        let length = length_of(self.length)?;
        if length != self.announced {
            let mut corrected = Vec::new();
            self.kind.write_head(length, &mut corrected)?;
            output.bytes.splice(head, corrected);
        }
        Ok(())
    }
}

#[cold]
#[inline(never)]
fn site_after(whole: Site, name: &str) -> Site {
    whole.named(name)
}

impl ser::SerializeMap for Parts<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Written {
        self.context.write(self.base.key(), key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.add(self.base.each(), value)
    }

    fn serialize_entry<K, T>(&mut self, key: &K, value: &T) -> Written
    where
        K: Serialize + ?Sized,
        T: Serialize + ?Sized,
    {
        let key_start = self.context.output.bytes.len();
        self.serialize_key(key)?;
        if self.context.spellings.is_none() || !is_field_name::<K>() {
            return self.serialize_value(value);
        }

        let name = text(self.since(key_start)).unwrap_or_default();
        self.add_after_name(key_start, self.base.named(name), value)
    }

    #[inline]
    fn end(self) -> Written {
        self.finish()
    }
}

macro_rules! parts {
    ($($compound:ident::$method:ident($($name:ident)?) => $add:ident;)*) => {$(
        impl ser::$compound for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Written {
                self.$add($($name,)? value)
            }

            #[inline]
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
