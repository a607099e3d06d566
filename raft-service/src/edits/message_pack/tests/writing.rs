//! Tests the encoder against `rmp_serde`.
//!
//! A generated value makes random calls to both. Some of its collections announce no length, or a wrong one.

use std::collections::VecDeque;
use std::io::{self, Write};

use bytes::Bytes;
use raft_core::internal::states::Spellings;
use raft_test_support::sampled;
use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use serde::ser::{
    SerializeMap as _, SerializeSeq as _, SerializeStruct as _, SerializeStructVariant as _,
    SerializeTupleVariant as _,
};
use serde::{Serialize, Serializer};

use crate::edits::message_pack::generated::Dice;
use crate::edits::message_pack::{Audience, spell, write_plainly, write_within_stack};

#[derive(Clone, Copy)]
struct Generated {
    seed: u64,
    levels: usize,
    has_wrong_lengths: bool,
}

/// Notes the size of each write.
#[derive(Default)]
struct Writes(Vec<usize>);

const NAMES: [&str; 4] = [
    "",
    "name",
    "a name that has thirty-one byte",
    "a name that has thirty-two bytes",
];

impl Serialize for Generated {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut dice = Dice(self.seed);
        let name = dice.pick(&NAMES);
        let number = dice.next() >> dice.below(64);
        let length = dice.length();
        let bytes = dice.bytes(length);

        let part = |_| Self {
            seed: dice.next(),
            levels: self.levels.saturating_sub(1),
            ..*self
        };
        let parts: Vec<_> = (0..[0, 1, 2, 3, 2, 17][length % 6]).map(part).collect();
        let announced = parts.len() + usize::from(self.has_wrong_lengths && dice.one_in(3));
        let hint = dice.one_in(2).then_some(announced);

        match dice.below(if self.levels == 0 { 11 } else { 22 }) {
            0 => (number, -(number >> 1).cast_signed(), u128::from(number)).serialize(to),
            1 => (0.5_f32, f64::from_bits(number), 'é', (), None::<u8>).serialize(to),
            2 => (to.is_human_readable(), name).serialize(to),
            3 => to.serialize_str(&"x".repeat(dice.pick(&[length, length, 70_000]))),
            4 => to.serialize_bytes(&bytes),
            5 => bytes.serialize(to),
            6 => VecDeque::from(bytes).serialize(to),
            7 => to.collect_seq(bytes.iter().filter(|byte| **byte > 9)),
            8 => Vec::from_iter(bytes.into_iter().map(f32::from)).serialize(to),
            9 => Vec::from_iter(bytes.into_iter().map(f64::from)).serialize(to),
            10 => to.serialize_newtype_struct(MSGPACK_EXT_STRUCT_NAME, &(7_i8, Bytes::from(bytes))),
            11 => to.serialize_unit_struct(name),
            12 => to.serialize_unit_variant("", 0, name),
            13 => to.serialize_some(&parts),
            14 => to.serialize_newtype_variant("", 0, name, &parts),
            15 | 16 => {
                let mut list = to.serialize_seq(hint)?;
                parts
                    .iter()
                    .try_for_each(|part| list.serialize_element(part))?;
                list.end()
            }
            17 | 18 => {
                let mut map = to.serialize_map(hint)?;
                parts
                    .iter()
                    .try_for_each(|part| map.serialize_entry(name, part))?;
                map.end()
            }
            19 => {
                let mut fields = to.serialize_struct("", announced)?;
                parts
                    .iter()
                    .try_for_each(|part| fields.serialize_field(name, part))?;
                fields.end()
            }
            20 => {
                let mut fields = to.serialize_struct_variant("", 0, name, announced)?;
                parts
                    .iter()
                    .try_for_each(|part| fields.serialize_field(name, part))?;
                fields.end()
            }
            _ => {
                let mut fields = to.serialize_tuple_variant("", 0, name, announced)?;
                parts
                    .iter()
                    .try_for_each(|part| fields.serialize_field(part))?;
                fields.end()
            }
        }
    }
}

impl Write for Writes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn every_value_has_the_bytes_that_the_library_gives_it() {
    for seed in 0..sampled(600, 100_000) {
        let value = Generated {
            seed,
            levels: 3,
            has_wrong_lengths: seed % 4 == 0,
        };

        let mut streamed = Vec::new();
        write_plainly(&value, Audience::Programs, &mut streamed).unwrap();
        assert!(
            streamed == rmp_serde::to_vec_named(&value).unwrap(),
            "{seed}"
        );

        let library = rmp_serde::Serializer::new(Vec::new());
        let mut library = library.with_struct_map().with_human_readable();
        value.serialize(&mut library).unwrap();
        let kept = write_within_stack(&value, Audience::People, Vec::new()).unwrap();
        assert!(kept == library.into_inner(), "{seed}");

        if !value.has_wrong_lengths {
            let mut spelled = Vec::new();
            spell(
                &value,
                &Spellings::default(),
                Audience::People,
                &mut spelled,
            )
            .unwrap();
            assert!(spelled == kept, "{seed}");
        }
    }
}

#[test]
fn a_stream_gets_large_pieces_and_not_the_whole_value_at_once() {
    let value = (
        vec![200_u8; 1 << 18],
        vec![0.5; 1 << 16],
        vec!["text"; 1 << 16],
    );

    let mut writes = Writes::default();
    write_plainly(&value, Audience::Programs, &mut writes).unwrap();

    let (_, full) = writes.0.split_last().unwrap();
    assert!(full.len() > 20, "{full:?}");
    assert!(full.iter().all(|bytes| bytes >> 12 == 16), "{full:?}");
}
