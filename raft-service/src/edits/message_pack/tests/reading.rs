//! Tests the decoder against `rmp_serde`.
//!
//! A generated type makes random requests to both, and records all that it is shown. It also ignores errors, and stops
//! early.

use std::cell::RefCell;
use std::fmt::{self, Debug};
use std::io::{BufReader, Read};

use raft_test_support::sampled;
use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use serde::Deserialize;
use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, IgnoredAny, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use crate::edits::message_pack::generated::Dice;
use crate::edits::message_pack::steps::steps_of;
use crate::edits::message_pack::{Audience, Marks, Reader};

struct Probe {
    dice: RefCell<Dice>,
    notes: RefCell<Vec<String>>,
}

/// A changed byte can make a list of billions of elements, and the probe may ignore all their errors.
const NOTES_MAX: usize = 3_000;

impl Probe {
    fn notes_of<'de>(seed: u64, from: impl Deserializer<'de>) -> Vec<String> {
        let probe = Self {
            dice: RefCell::new(Dice(seed)),
            notes: RefCell::default(),
        };

        let result = probe.deserialize(from).map_err(|error| error.to_string());
        probe.note(result);
        probe.notes.into_inner()
    }

    fn note(&self, seen: impl Debug) {
        self.notes.borrow_mut().push(format!("{seen:?}"));
    }

    fn below(&self, end: usize) -> usize {
        self.dice.borrow_mut().below(end)
    }

    fn goes_on(&self) -> bool {
        self.notes.borrow().len() < NOTES_MAX && self.below(200) > 0
    }
}

impl<'de> DeserializeSeed<'de> for &Probe {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        self.note(from.is_human_readable());

        let result = match self.below(40) {
            0 => from.deserialize_bool(self),
            1 => from.deserialize_u8(self),
            2 => from.deserialize_i64(self),
            3 => from.deserialize_i128(self),
            4 => from.deserialize_u128(self),
            5 => from.deserialize_f32(self),
            6 => from.deserialize_f64(self),
            7 => from.deserialize_string(self),
            8 => from.deserialize_bytes(self),
            9 => from.deserialize_unit(self),
            10 => from.deserialize_unit_struct("", self),
            11 => from.deserialize_newtype_struct("", self),
            12 => from.deserialize_newtype_struct(MSGPACK_EXT_STRUCT_NAME, self),
            13 => from.deserialize_tuple(2, self),
            14 => from.deserialize_tuple_struct("", 2, self),
            15 => from.deserialize_struct("", &[], self),
            16 => from.deserialize_map(self),
            17 => from.deserialize_identifier(self),
            18 => IgnoredAny::deserialize(from).map(drop),
            19 => Vec::<f32>::deserialize(from).map(|floats| self.note(floats)),
            20 => Vec::<f64>::deserialize(from).map(|floats| self.note(floats)),
            21 => Option::<Vec<u8>>::deserialize(from).map(|bytes| self.note(bytes)),
            22..26 => Vec::<u8>::deserialize(from).map(|bytes| self.note(bytes)),
            26..28 => from.deserialize_seq(self),
            28..30 => from.deserialize_option(self),
            30..33 => from.deserialize_enum("", &[], self),
            _ => from.deserialize_any(self),
        };

        match result {
            Err(error) if self.below(4) > 0 => self.note(error.to_string()),
            other => other?,
        }
        Ok(())
    }
}

macro_rules! scalars {
    ($($method:ident($($value:ident: $type:ty)?),)*) => {$(
        fn $method<E: de::Error>(self $(, $value: $type)?) -> Result<(), E> {
            self.note((stringify!($method), $($value)?));
            match self.below(10) {
                0 => Err(E::custom("rejected")),
                _ => Ok(()),
            }
        }
    )*};
}

impl<'de> Visitor<'de> for &Probe {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("anything")
    }

    scalars! {
        visit_bool(value: bool),
        visit_i8(value: i8),
        visit_i16(value: i16),
        visit_i32(value: i32),
        visit_i64(value: i64),
        visit_i128(value: i128),
        visit_u8(value: u8),
        visit_u16(value: u16),
        visit_u32(value: u32),
        visit_u64(value: u64),
        visit_u128(value: u128),
        visit_f32(value: f32),
        visit_f64(value: f64),
        visit_str(value: &str),
        visit_borrowed_str(value: &'de str),
        visit_bytes(value: &[u8]),
        visit_borrowed_bytes(value: &'de [u8]),
        visit_none(),
        visit_unit(),
    }

    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<(), D::Error> {
        self.note("some");
        match self.goes_on() {
            true => self.deserialize(content),
            false => Ok(()),
        }
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<(), D::Error> {
        self.note("newtype");
        self.deserialize(content)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        self.note(("sequence", elements.size_hint()));
        while self.goes_on() && elements.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        self.note(("map", entries.size_hint()));
        while self.goes_on() && entries.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<(), A::Error> {
        self.note("variant");
        let ((), content) = variant.variant_seed(self)?;

        match self.below(4) {
            0 => content.unit_variant(),
            1 => content.newtype_variant_seed(self),
            2 => content.tuple_variant(2, self),
            _ => content.struct_variant(&[], self),
        }
    }
}

#[test]
fn a_type_is_shown_what_the_library_shows_it_and_the_same_bytes_are_left() {
    for seed in 0..sampled(10_000, 1_000_000) {
        let mut dice = Dice(seed);
        let mut bytes = dice.value(3);
        dice.disturb(&mut bytes);
        let requests = dice.next();

        let mut library = rmp_serde::Deserializer::new(bytes.as_slice()).with_human_readable();
        let expected = Probe::notes_of(requests, &mut library);

        let mut of_slice = Reader::new(bytes.as_slice(), Marks::Absent, Audience::People);
        assert_eq!(Probe::notes_of(requests, &mut of_slice), expected, "{seed}");

        let mut stream = BufReader::with_capacity(dice.pick(&[1, 7, 50, 700]), bytes.as_slice());
        let mut of_stream = Reader::new(&mut stream, Marks::Absent, Audience::People);
        assert_eq!(
            Probe::notes_of(requests, &mut of_stream),
            expected,
            "{seed}"
        );

        let mut left = Vec::new();
        stream.read_to_end(&mut left).unwrap();
        assert_eq!(left, *library.get_ref(), "{seed}");
    }
}

#[test]
fn the_depth_has_the_limit_of_the_library() {
    let check = || {
        for (levels, is_read) in [(1023, true), (1024, false)] {
            let bytes = [vec![0x91; levels], vec![0]].concat();
            let mut reader = Reader::new(bytes.as_slice(), Marks::Absent, Audience::Programs);

            assert_eq!(IgnoredAny::deserialize(&mut reader).is_ok(), is_read);
            assert_eq!(rmp_serde::from_slice::<IgnoredAny>(&bytes).is_ok(), is_read);
        }
    };

    // The frames of an unoptimised build are large.
    let thread = std::thread::Builder::new().stack_size(32 << 20);
    thread.spawn(check).unwrap().join().unwrap();
}

#[test]
fn only_a_valid_mark_is_read_and_only_where_marks_are_announced() {
    let read = |bytes: &[u8], marks| {
        let mut reader = Reader::new(bytes, marks, Audience::Programs);
        Option::<Option<u8>>::deserialize(&mut reader).ok()
    };

    assert_eq!(read(b"\xd5S\0\x01", Marks::Present), Some(Some(None)));
    assert_eq!(read(b"\xd5S\0\x01", Marks::Absent), None);
    for invalid in [
        &b"\xd5S\0\0"[..],
        b"\xd5S\x01\x01",
        b"\xd5T\0\x01",
        b"\xd5S\0",
    ] {
        assert_eq!(read(invalid, Marks::Present), None);
    }
}

#[test]
fn a_list_of_floats_is_read_without_a_dispatch_for_each() {
    let bytes = rmp_serde::to_vec(&(vec![0.5_f32; 1000], vec![0.5_f64; 1000])).unwrap();
    let mut reader = Reader::new(bytes.as_slice(), Marks::Absent, Audience::Programs);

    let read = || <(Vec<f32>, Vec<f64>)>::deserialize(&mut reader).unwrap();
    assert_eq!(steps_of(read), 3);
}
