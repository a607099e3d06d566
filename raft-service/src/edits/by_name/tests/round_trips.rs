//! Tests that values come back unchanged as commands, responses and states. The values are generated from serde's whole
//! data model.

#![expect(
    clippy::disallowed_types,
    reason = "the order of a hash map must make no difference"
)]

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::marker::PhantomData;

use bytes::Bytes;
use raft_core::codec::{self, CodecError};
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::cluster::BuildId;
use raft_core::time::ClusterTime;
use raft_core::{Committed, EntryMeta, TypedStateMachine};
use raft_test_support::sampled;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::edits::by_name::ByName;
use crate::state::{InMemory, Replicated, StateCodec};

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

types! {
    enum Any {
        Unit,
        Signed(i8, i16, i32, i64),
        Unsigned(u8, u16, u32, u64),
        Wide(i128, u128),
        Floats(f32, f64),
        Others(bool, char, String, Bytes, Vec<u8>, (), Marker),
        Json(Option<Value>),
        Nils(Option<()>, Option<Option<Option<u8>>>, Option<Newtype<Option<Marker>>>),
        Optional(Option<Box<Any>>),
        List(Vec<Option<Option<Any>>>),
        Set(HashSet<Option<Option<u8>>>),
        Map(HashMap<String, Option<Option<Any>>>),
        ByPair(BTreeMap<(u8, Option<()>), Any>),
        Tuple(Box<(Any, Pair, [Option<()>; 2])>),
        Struct { change: Box<Change>, patch: Box<Patch> },
        Tagged(Box<Tagged>),
        Adjacent(Box<Adjacent>),
        Untagged(Option<Untagged>),
        Flattened(Box<Flattened>),
        Nested(Box<ByName<Option<Option<Any>>>>),
        Lossy(Lossy),
    }

    struct Marker;
    struct Newtype<T>(T);
    struct Pair(Option<Option<bool>>, Any);

    struct Change {
        phone: Option<Option<Any>>,
    }

    struct Patch {
        #[serde(default, deserialize_with = "present")]
        phone: Option<Option<Any>>,
        #[serde(default, deserialize_with = "present")]
        deeper: Option<Option<Option<u8>>>,
        #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
        skipped: Option<Option<u8>>,
    }

    #[serde(tag = "type")]
    enum Tagged {
        Unit,
        Patch(Patch),
        Fields { limit: Option<Option<u8>> },
    }

    #[serde(tag = "type", content = "data")]
    enum Adjacent {
        Unit,
        Limit(Option<Option<u8>>),
        Change(Change),
    }

    #[serde(untagged)]
    enum Untagged {
        Unit,
        Number(u64),
        Limits(Vec<Option<Option<u8>>>),
    }

    struct Flattened {
        limit: Option<Option<u8>>,
        #[serde(flatten)]
        patch: Patch,
        #[serde(flatten)]
        rest: BTreeMap<String, Option<()>>,
    }

    // No encoding of these is read back.
    enum Lossy {
        Shadowed(Overlapping),
        Unread {
            #[serde(skip_deserializing)]
            count: u8,
        },
        OtherDefault {
            #[serde(default = "one", skip_serializing_if = "Option::is_none")]
            beds: Option<u8>,
        },
    }

    #[serde(untagged)]
    enum Overlapping {
        Narrow(u8),
        Wide(u64),
    }
}

/// Returns its commands.
#[derive(Serialize, Deserialize)]
struct Echo<T>(PhantomData<T>);

struct Generator {
    seed: u64,
    /// Whether the value has a part that cannot be kept.
    is_lossy: bool,
    /// Whether serde buffers the current part, which it cannot do with an integer of 128 bits.
    is_buffered: bool,
}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Replicated for Echo<T> {
    type Command = T;
    type Response = T;

    fn apply(&mut self, _: EntryMeta, command: T) -> T {
        command
    }
}

/// The usual reader for a field of a partial update, where null clears the value and absence keeps it.
pub(crate) fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

fn one() -> Option<u8> {
    Some(1)
}

/// The encoded response of a machine that returns its command.
pub(super) fn echoed<T: Serialize + DeserializeOwned + Send + Sync + 'static>(
    command: &T,
) -> Vec<u8> {
    let committed = Committed {
        id: LogId::new(Term::new(1), LogIndex::new(1)),
        time: ClusterTime::default(),
        command: codec::encode_command(command).unwrap().into(),
    };

    let mut machine = InMemory::new(Echo::<T>(PhantomData));
    machine.apply_encoded_batch(&[committed]).unwrap().concat()
}

impl Generator {
    fn new(seed: u64) -> Self {
        Self {
            seed,
            is_lossy: false,
            is_buffered: false,
        }
    }

    /// Its size varies as much as its value.
    fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let significant = self.below(N + 1);
        std::array::from_fn(|position| match position < significant {
            true => self.next().to_le_bytes()[0],
            false => 0,
        })
    }

    fn next(&mut self) -> u64 {
        self.seed = xxh3_64_with_seed(b"round trips", self.seed);
        self.seed
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end as u64).unwrap()
    }

    fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.below(3) > 0).then(|| make(self))
    }

    fn twice_maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<Option<T>> {
        self.maybe(|this| this.maybe(make))
    }

    fn several<T, C: FromIterator<T>>(&mut self, mut make: impl FnMut(&mut Self) -> T) -> C {
        (0..self.below(4)).map(|_| make(self)).collect()
    }

    fn buffered<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.is_buffered, true);
        let made = make(self);
        self.is_buffered = outer;
        made
    }

    fn byte(&mut self) -> u8 {
        // The first byte of a mark must not be taken for one.
        [0, 1, 0xc0, 0xd5, 0xff][self.below(5)]
    }

    fn text(&mut self) -> String {
        ["", "a", "é\0", "Unit"][self.below(4)].repeat(self.below(20))
    }

    fn scalars(&mut self) -> Any {
        match self.below(7) {
            0 => Any::Signed(
                i8::from_le_bytes(self.bytes()),
                i16::from_le_bytes(self.bytes()),
                i32::from_le_bytes(self.bytes()),
                i64::from_le_bytes(self.bytes()),
            ),
            1 => Any::Unsigned(
                self.byte(),
                u16::from_le_bytes(self.bytes()),
                u32::from_le_bytes(self.bytes()),
                u64::from_le_bytes(self.bytes()),
            ),
            2 if !self.is_buffered => Any::Wide(
                i128::from_le_bytes(self.bytes()),
                u128::from_le_bytes(self.bytes()),
            ),
            3 => Any::Floats(
                f32::from(self.byte()) / 3.0,
                [0.0, f64::INFINITY, 0.1 + 0.2][self.below(3)],
            ),
            4 => Any::Others(
                self.below(2) == 0,
                ['\0', 'a', '🦀'][self.below(3)],
                self.text(),
                self.several(Self::byte),
                self.several(Self::byte),
                (),
                Marker,
            ),
            5 => Any::Json(self.maybe(|this| {
                [Value::Null, json!({"a": [null, -1, 0.5], "b": null})][this.below(2)].clone()
            })),
            6 => Any::Nils(
                self.maybe(|_| ()),
                self.maybe(|this| this.twice_maybe(Self::byte)),
                self.maybe(|this| Newtype(this.maybe(|_| Marker))),
            ),
            _ => Any::Unit,
        }
    }

    fn any(&mut self, levels: u8) -> Any {
        let Some(levels) = levels.checked_sub(1) else {
            return self.scalars();
        };
        let any = |this: &mut Self| this.any(levels);

        match self.below(16) {
            0 => Any::Optional(self.maybe(any).map(Box::new)),
            1 => Any::List(self.several(|this| this.twice_maybe(any))),
            2 => Any::Set(self.several(|this| this.twice_maybe(Self::byte))),
            3 => {
                let keys: BTreeSet<_> = self.several(Self::text);
                Any::Map(
                    keys.into_iter()
                        .map(|key| (key, self.twice_maybe(any)))
                        .collect(),
                )
            }
            4 => Any::ByPair([((self.byte(), self.maybe(|_| ())), any(self))].into()),
            5 => {
                let pair = Pair(self.twice_maybe(|_| true), any(self));
                Any::Tuple(Box::new((
                    any(self),
                    pair,
                    [(); 2].map(|()| self.maybe(|_| ())),
                )))
            }
            6 | 7 => Any::Struct {
                change: Box::new(self.change(levels)),
                patch: Box::new(self.patch(levels)),
            },
            8 => Any::Tagged(Box::new(match self.below(3) {
                0 => Tagged::Unit,
                1 => Tagged::Patch(self.buffered(|this| this.patch(levels))),
                _ => Tagged::Fields {
                    limit: self.twice_maybe(Self::byte),
                },
            })),
            9 => Any::Adjacent(Box::new(match self.below(3) {
                0 => Adjacent::Unit,
                1 => Adjacent::Limit(self.twice_maybe(Self::byte)),
                _ => Adjacent::Change(self.change(levels)),
            })),
            10 => Any::Untagged(self.maybe(|this| match this.below(3) {
                0 => Untagged::Unit,
                1 => Untagged::Number(this.next()),
                _ => Untagged::Limits(this.several(|this| this.twice_maybe(Self::byte))),
            })),
            11 => Any::Flattened(Box::new(Flattened {
                limit: self.twice_maybe(Self::byte),
                patch: self.buffered(|this| this.patch(levels)),
                rest: self.several(|this| (this.text(), this.maybe(|_| ()))),
            })),
            12 if !self.is_buffered => Any::Nested(Box::new(self.twice_maybe(any).into())),
            13 if self.below(4) == 0 => Any::Lossy(self.lossy()),
            _ => self.scalars(),
        }
    }

    fn change(&mut self, levels: u8) -> Change {
        let phone = self.twice_maybe(|this| this.any(levels));
        Change { phone }
    }

    fn patch(&mut self, levels: u8) -> Patch {
        Patch {
            phone: self.twice_maybe(|this| this.any(levels)),
            deeper: self.maybe(|this| this.twice_maybe(Self::byte)),
            skipped: self.twice_maybe(Self::byte),
        }
    }

    fn lossy(&mut self) -> Lossy {
        self.is_lossy = true;
        match self.below(3) {
            0 => Lossy::Shadowed(Overlapping::Wide(7)),
            1 => Lossy::Unread { count: 7 },
            _ => Lossy::OtherDefault { beds: None },
        }
    }
}

/// Returns the fates that are frequent. `check` also learns whether a value has a part that cannot be kept.
fn check_values(mut check: impl FnMut(&Any, bool) -> &'static str) -> Vec<&'static str> {
    let mut fates = BTreeMap::<_, u64>::new();
    for seed in 0..sampled(2_000, 200_000) {
        let mut generator = Generator::new(seed);
        let value = generator.any(3);
        *fates.entry(check(&value, generator.is_lossy)).or_default() += 1;
    }

    fates.retain(|_, count| *count >= 20);
    fates.into_keys().collect()
}

#[test]
fn a_command_is_applied_as_it_was_built_or_rejected_and_keeps_its_bytes_if_they_work() {
    let fates = check_values(|value, is_lossy| {
        let command = (7_u8, ByName::new(value.clone()));
        let bytes = match codec::encode_command(&command) {
            Err(CodecError::ChangedCommand { .. }) if is_lossy => return "rejected",
            encoded => encoded.unwrap_or_else(|error| panic!("{value:?}: {error}")),
        };
        assert_eq!(
            codec::decode::<(u8, ByName<Any>)>("command", &bytes).unwrap(),
            command
        );

        let response = codec::decode_response::<(u8, ByName<Any>)>(&echoed(&command));
        assert_eq!(response.unwrap(), command);

        let plain = codec::encode("command", &command).unwrap();
        if codec::decode::<(u8, ByName<Any>)>("command", &plain).unwrap() != command {
            return "spelled";
        }
        assert_eq!(bytes, plain, "{value:?}");
        "plain"
    });
    assert_eq!(fates, ["plain", "rejected", "spelled"]);
}

#[test]
fn a_state_is_loaded_as_it_was_saved_or_its_snapshot_fails_and_keeps_its_bytes_if_they_work() {
    // What one state has taught the codec must not harm a later one.
    let codec = StateCodec::<Any>::new();
    let start_again = || codec.loading.begin(BuildId::of(b"any"), None);
    start_again();
    let mut is_frozen = false;

    let fates = check_values(|state, is_lossy| {
        is_frozen = !is_frozen;
        let view = match is_frozen {
            true => codec.snapshot_of_copy(state.clone()),
            false => codec.snapshot(state).unwrap(),
        };

        let mut bytes = Vec::new();
        if let Err(error) = view.write(&mut bytes) {
            assert!(is_lossy, "{state:?}: {error}");
            // After a failure the checks are more detailed, until the next start.
            if is_frozen {
                start_again();
            }
            return "rejected";
        }
        assert_eq!(codec.restore(&mut bytes.as_slice()).unwrap(), *state);

        let plain = rmp_serde::to_vec_named(state).unwrap();
        if rmp_serde::from_slice::<Any>(&plain).unwrap() != *state {
            return "spelled";
        }
        assert_eq!(bytes[..2], *b"\xc1\x01");
        assert!(bytes[2..].starts_with(&plain), "{state:?}");
        "plain"
    });
    assert_eq!(fates, ["plain", "rejected", "spelled"]);
}
