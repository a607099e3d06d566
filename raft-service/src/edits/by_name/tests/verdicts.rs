//! Tests that a stored `ByName` command is accepted or rejected exactly as when `rmp_serde` decodes and rewrites it.
//!
//! Stored entries must replay with their old results, also in programs whose types differ from the proposer's.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io::Read;

use raft_test_support::sampled;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use crate::edits::by_name::{decode_whole, omits_defaults, require_all_fields, text_of};
use crate::edits::dropped::Decoder;
use crate::edits::message_pack::generated::Dice;

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Debug, Default, Serialize, Deserialize)] $item)* };
}

types! {
    #[serde(default)]
    struct Whole {
        name: String,
        content: Vec<u8>,
        weights: Option<Vec<f32>>,
        kind: Option<String>,
        parts: Vec<Whole>,
    }

    #[serde(default)]
    struct Older {
        #[serde(alias = "name")]
        title: String,
        content: Vec<u8>,
        kind: Kind,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        parts: Vec<Older>,
    }

    #[serde(default)]
    struct Lenient {
        name: String,
        #[serde(deserialize_with = "or_default")]
        content: Vec<u8>,
        #[serde(skip_serializing)]
        weights: Option<Vec<f64>>,
        #[serde(deserialize_with = "or_default")]
        kind: Kind,
        parts: Vec<BTreeMap<String, Value>>,
    }

    struct Flattened {
        #[serde(flatten)]
        older: Older,
    }

    enum Kind {
        Photo,
        #[default]
        #[serde(other)]
        Unknown,
    }
}

fn or_default<'de, T: Default + Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(from).unwrap_or_default())
}

/// The former method, for a value without marks that is not nested deeply.
fn decode_by_library<T: Serialize + DeserializeOwned>(stored: &[u8]) -> Result<T, String> {
    let decode = |from: &mut dyn Read| {
        let mut library = rmp_serde::Deserializer::new(from).with_human_readable();
        T::deserialize(&mut library).map_err(text_of)
    };
    let encode = |value: &T| {
        let library = rmp_serde::Serializer::new(Vec::new());
        let mut library = library.with_struct_map().with_human_readable();
        value.serialize(&mut library).unwrap();
        library.into_inner()
    };

    let mut appendix = stored;
    IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut appendix))
        .map_err(|_| "a `ByName` value is not MessagePack")?;
    let body = &stored[..stored.len() - appendix.len()];

    let value = decode(&mut &*body)?;
    let decoder = Decoder {
        loads: &|from| decode(from).is_ok(),
        rewrites: &|from| Some(encode(&decode(from).ok()?)),
        is_state: false,
    };
    require_all_fields(body, &encode(&value), decoder, omits_defaults::<T>)?;

    match appendix {
        [] => Ok(value),
        _ => Err("a `ByName` value has an unknown appendix".to_owned()),
    }
}

fn stored_struct(dice: &mut Dice, levels: usize) -> Vec<u8> {
    let encoded = |value: Value| rmp_serde::to_vec(&value).unwrap();
    let mut names = vec!["name", "content", "weights", "kind", "parts", "note"];
    names.retain(|name| dice.one_in(if *name == "note" { 5 } else { 2 }));

    let mut stored = dice.head(0x80, 0xde, names.len());
    for name in names {
        stored.extend(encoded(json!(name)));
        stored.extend(match name {
            _ if dice.one_in(12) => dice.value(1),
            "content" if dice.one_in(2) => {
                let length = dice.length();
                encoded(json!(dice.bytes(length)))
            }
            "content" | "weights" => dice.numbers(),
            "parts" => {
                let count = dice.below(levels + 1);
                let parts: Vec<_> = (0..count)
                    .map(|_| stored_struct(dice, levels - 1))
                    .collect();
                [dice.head(0x90, 0xdc, count), parts.concat()].concat()
            }
            _ => encoded(json!(dice.pick(&["", "Photo", "Video"]))),
        });
    }
    stored
}

/// Returns the kind of the verdict.
fn compare<T: Debug + Serialize + DeserializeOwned>(stored: &[u8], seed: u64) -> &'static str {
    let verdict = decode_whole::<T>(&[&[1], stored].concat());
    let expected = decode_by_library::<T>(stored);
    assert_eq!(format!("{verdict:?}"), format!("{expected:?}"), "{seed}");

    let Err(error) = verdict else {
        return "accepted";
    };
    let kinds = ["has the field", "has the variant", "not MessagePack"];
    let kind = kinds.into_iter().find(|kind| error.contains(kind));
    kind.unwrap_or("undecodable")
}

#[test]
fn a_command_has_the_value_or_the_error_that_the_library_gave_it() {
    let mut kinds = BTreeSet::new();

    for seed in 0..sampled(600, 100_000) {
        let mut dice = Dice(seed);
        let mut stored = stored_struct(&mut dice, 2);
        dice.disturb(&mut stored);

        kinds.extend([
            compare::<Whole>(&stored, seed),
            compare::<Older>(&stored, seed),
            compare::<Lenient>(&stored, seed),
            compare::<Flattened>(&stored, seed),
            compare::<Value>(&stored, seed),
        ]);
    }
    assert_eq!(kinds.len(), 5, "{kinds:?}");
}
