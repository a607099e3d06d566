//! Tests that encoding, checking and decoding a `ByName` command stay cheap. They count steps of work, and measure no
//! time.

use std::cell::Cell;

use raft_core::codec;
use raft_core::internal::program::TypeShape;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::edits::by_name::{ByName, scan};
use crate::edits::message_pack::generated::Dice;
use crate::edits::message_pack::steps::steps_of;

#[derive(Serialize, Deserialize)]
struct File<T> {
    name: String,
    content: T,
}

/// Counts the calls of its `Serialize` and its `Deserialize`.
struct Counted;

thread_local! {
    static SERIALIZED: Cell<usize> = const { Cell::new(0) };
    static DESERIALIZED: Cell<usize> = const { Cell::new(0) };
}

impl Serialize for Counted {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        SERIALIZED.set(SERIALIZED.get() + 1);
        to.serialize_u8(7)
    }
}

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        DESERIALIZED.set(DESERIALIZED.get() + 1);
        u8::deserialize(from).map(|_| Self)
    }
}

fn command_with<T>(content: T) -> ByName<File<T>> {
    ByName::new(File {
        name: "cat.jpg".to_owned(),
        content,
    })
}

/// The steps of the proposer, of its search for new names, and of one replica.
fn steps_with<T: Serialize + DeserializeOwned>(content: T) -> [usize; 3] {
    let command = command_with(content);
    let shape = TypeShape::of::<ByName<File<T>>>();
    let bytes = codec::encode_command(&command).unwrap();

    [
        steps_of(|| codec::encode_command(&command).unwrap()),
        steps_of(|| scan(&shape, &bytes, &mut |_| {})),
        steps_of(|| codec::decode_large::<ByName<File<T>>>("command", &bytes).unwrap()),
    ]
}

#[test]
fn a_list_of_bytes_or_of_floats_takes_no_step_for_each_element() {
    let bytes = Vec::from_iter((0..64).flat_map(|seed| Dice(seed).bytes(1024)));
    let floats = || bytes.iter().take(30_000).copied().map(f32::from);

    for steps in [
        steps_with(bytes.clone()),
        steps_with(Some(bytes.clone())),
        steps_with(Vec::from_iter(floats())),
        steps_with(Vec::from_iter(floats().map(f64::from))),
    ] {
        assert!(steps.iter().all(|steps| *steps < 50), "{steps:?}");
    }
}

#[test]
fn a_replica_walks_reads_and_rewrites_a_command_once() {
    const TEXTS: usize = 1000;

    let passes = steps_with(vec![String::new(); TEXTS]).map(|steps| steps / TEXTS);
    assert_eq!(passes, [4, 3, 3]);
}

#[test]
fn the_calls_of_a_value_are_few() {
    let calls = || (SERIALIZED.take(), DESERIALIZED.take());

    // The proposer encodes it, does what a replica does, and takes the outlines of both values.
    let bytes = codec::encode_command(&command_with(Counted)).unwrap();
    assert_eq!(calls(), (4, 1));

    codec::decode::<ByName<File<Counted>>>("command", &bytes).unwrap();
    assert_eq!(calls(), (1, 1));

    codec::decode_response::<ByName<File<Counted>>>(&bytes).unwrap();
    assert_eq!(calls(), (0, 1));
}
