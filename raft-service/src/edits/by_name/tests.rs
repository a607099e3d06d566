//! Tests of the bytes of a `ByName` value, and of what programs with different types make of them.

mod costs;
pub(crate) mod round_trips;
mod verdicts;

use std::collections::BTreeMap;
use std::net::IpAddr;

use raft_core::codec;
use raft_core::internal::program::{TypeReader, TypeShape, Variants};
use serde_json::{Value, json};
use uuid::Uuid;

use self::round_trips::{echoed, present};
use super::format::DEPTH_MAX;
use super::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Old {
    room: u8,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct New {
    room: u64,
    is_quiet: Option<bool>,
}

fn encoded(value: impl Serialize) -> Vec<u8> {
    codec::encode("command", &ByName(value)).unwrap()
}

fn as_command<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let decoded = codec::decode_large::<ByName<T>>("command", bytes);
    decoded
        .map(|wrapped| wrapped.0)
        .map_err(|error| error.to_string())
}

#[test]
fn types_that_need_names_pass_through_the_codec() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Visit { from: IpAddr, id: ByName<Uuid> },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u64),
        Text(String),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct All {
        json: Value,
        tagged: Tagged,
        untagged: Vec<Untagged>,
        #[serde(skip_serializing_if = "Option::is_none")]
        skipped: Option<u8>,
        by_pair: BTreeMap<(u8, u8), u128>,
        #[serde(flatten)]
        flattened: Old,
    }

    let value = All {
        json: json!({"a": [1, -2, 0.5, null, {"b": "c"}]}),
        tagged: Tagged::Visit {
            from: [127, 0, 0, 1].into(),
            id: Uuid::max().into(),
        },
        untagged: vec![Untagged::Number(1), Untagged::Text("a".into())],
        skipped: None,
        by_pair: [((1, 2), u128::MAX)].into(),
        flattened: Old { room: 7 },
    };
    assert_eq!(as_command(&encoded(&value)), Ok(value));
}

#[test]
fn an_older_program_reads_a_command_only_whole_and_any_response() {
    let with = |is_quiet| encoded(New { room: 7, is_quiet });
    assert_eq!(as_command(&with(None)), Ok(Old { room: 7 }));

    let response: ByName<Old> = codec::decode_response(&with(Some(false))).unwrap();
    assert_eq!(response.room, 7);

    let error = as_command::<Old>(&with(Some(false))).unwrap_err();
    assert!(error.contains("`is_quiet`"), "{error}");
}

#[test]
fn the_bytes_are_pinned_and_json_does_not_see_the_wrapper() {
    let bytes = encoded(Old { room: 7 });
    assert_eq!(bytes, b"\x08\0\0\0\0\0\0\0\x01\x81\xa4room\x07");
    assert_eq!(as_command::<New>(&bytes).unwrap().is_quiet, None);

    let from_json: ByName<Old> = serde_json::from_value(json!({"room": 7})).unwrap();
    assert_eq!(json!(from_json), json!({"room": 7}));
}

#[test]
fn the_bytes_of_a_mark_are_pinned_in_a_command_and_in_a_response() {
    type Cleared = ByName<Option<Option<u8>>>;
    let cleared: Cleared = ByName(Some(None));

    let bytes = codec::encode_command(&cleared).unwrap();
    assert_eq!(bytes, b"\x05\0\0\0\0\0\0\0\x02\xd5S\x00\x01");
    assert_eq!(as_command(&bytes), Ok(*cleared));

    let response = b"\x0c\0\0\0\0\0\0\0\x01\xc0\xc1\x01\x00\x01\xc4\x04\xd5S\x00\x01";
    assert_eq!(echoed(&cleared), response);
    assert_eq!(
        codec::decode_response::<Cleared>(response).unwrap(),
        cleared
    );
}

#[test]
fn a_variant_that_a_catch_all_takes_is_read_only_in_a_response() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        #[serde(other)]
        Unknown,
    }

    let refunded = encoded(json!({"type": "Refunded"}));
    let error = as_command::<Event>(&refunded).unwrap_err();
    assert!(error.contains("variant `Refunded`"), "{error}");

    let response: ByName<Event> = codec::decode_response(&refunded).unwrap();
    assert_eq!(*response, Event::Unknown);
}

#[test]
fn the_depth_is_limited() {
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!({"a": inner}));

    assert!(as_command::<Value>(&encoded(nested(DEPTH_MAX))).is_ok());
    let error = as_command::<Value>(&encoded(nested(DEPTH_MAX + 1))).unwrap_err();
    assert!(error.contains("128 levels"), "{error}");
}

#[test]
fn a_value_that_would_overflow_the_stack_is_not_encoded() {
    let mut value = ByName((0..200_000).fold(Value::Null, |inner, _| Value::Array(vec![inner])));

    let error = codec::encode_command(&value).unwrap_err();
    assert!(error.to_string().contains("nested too deeply"), "{error}");

    // Dropping it whole would recurse too.
    while let Some(inner) = value.as_array_mut().and_then(Vec::pop) {
        value = ByName(inner);
    }
}

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

fn number<const N: u8>() -> u8 {
    N
}

/// The first sentence of the first mismatch.
fn mismatch<Old: DeserializeOwned, New: DeserializeOwned>() -> Option<String> {
    let old = TypeShape::of::<Old>();
    let compared = TypeShape::of::<New>().compare(&old, &old.variants(), "");
    let text = compared.mismatches.first()?.to_string();
    Some(text.split_once(" now. ").unwrap().0.to_owned())
}

/// The bytes that are proposed after an upgrade from `Old`, and the new names that are left in them.
fn proposed<Old: DeserializeOwned, New: Serialize + DeserializeOwned>(
    command: &New,
) -> (Vec<u8>, Vec<String>) {
    let old = TypeShape::of::<Old>();
    let shape = TypeShape::of::<New>();
    let used = shape.compare(&old, &old.variants(), "").used;
    let new_in = |bytes: &[u8]| {
        let mut found = Variants::new();
        scan(&shape, bytes, &mut |id| found.extend([id]));
        &found - &used
    };

    let bytes = codec::encode_command(command).unwrap();
    let encoded = Encoded {
        shape: &shape,
        reader: TypeReader::of_commands::<New>(),
        bytes: &bytes,
    };
    let bytes = encoded.without_defaults(&new_in(&bytes)).unwrap_or(bytes);

    let names = new_in(&bytes)
        .into_iter()
        .map(|id| shape.name_of(id))
        .collect();
    (bytes, names)
}

#[test]
fn a_used_name_must_stay_and_a_new_field_needs_a_default() {
    types! {
        struct Renamed { suite: u8 }
        struct Required { room: u8, id: Uuid }
        struct Retyped { room: String }
        enum Stay<T> { Night { guests: BTreeMap<String, (u8, Option<T>)> } }
        enum Visit { Day }
    }

    assert_eq!(
        mismatch::<ByName<Old>, ByName<Renamed>>().unwrap(),
        "ByName.room is missing"
    );
    assert_eq!(
        mismatch::<ByName<Old>, ByName<Required>>().unwrap(),
        "ByName.id is required"
    );
    assert_eq!(
        mismatch::<ByName<Old>, ByName<Retyped>>().unwrap(),
        "ByName.room was u8, and is String"
    );
    assert_eq!(
        mismatch::<ByName<Stay<Old>>, ByName<Visit>>().unwrap(),
        "ByName::Night is missing"
    );
    assert_eq!(
        mismatch::<ByName<Stay<New>>, ByName<Stay<Old>>>().unwrap(),
        "ByName::Night.guests[].1.1.is_quiet is missing"
    );

    assert!(mismatch::<Old, ByName<Old>>().is_some());
    assert!(mismatch::<String, ByName<Old>>().is_some());
}

#[test]
fn edits_that_keep_the_names_or_that_cannot_be_seen_are_accepted() {
    types! {
        struct Room(u64);
        struct Wrapped { room: Option<Box<Room>> }
        struct Flattened { #[serde(flatten)] old: Old }
        struct Tree<T> { value: T, children: Vec<Tree<T>> }
    }

    assert_eq!(mismatch::<ByName<Tree<Old>>, ByName<Tree<New>>>(), None);
    assert_eq!(mismatch::<ByName<Old>, ByName<Wrapped>>(), None);
    assert_eq!(mismatch::<ByName<Old>, ByName<Flattened>>(), None);
    assert_eq!(mismatch::<ByName<Value>, ByName<Old>>(), None);
    assert_eq!(mismatch::<ByName<Uuid>, ByName<String>>(), None);
    assert!(!TypeShape::of::<(ByName<Tree<Value>>, u8)>().has_opaque_part());
}

#[test]
fn a_field_with_an_alias_reads_old_commands_and_its_new_name_is_held() {
    types! { struct Aliased { #[serde(alias = "room")] suite: u8 } }

    assert_eq!(mismatch::<ByName<Old>, ByName<Aliased>>(), None);
    assert_eq!(
        proposed::<ByName<Old>, _>(&ByName(Aliased { suite: 0 })).1,
        ["Aliased.suite"]
    );
}

#[test]
fn a_new_field_is_left_out_only_at_its_default() {
    types! {
        #[serde(deny_unknown_fields)]
        struct Strict { room: u8 }
        struct Grown { #[serde(default = "number::<1>")] beds: u8, room: u8, note: Option<String> }
    }
    type Command<T> = (u8, Vec<ByName<T>>, u8);

    let with = |beds| {
        ByName(Grown {
            beds,
            room: 7,
            note: None,
        })
    };
    let command = (1, vec![with(1), with(1)], 2);
    let (bytes, held) = proposed::<Command<Old>, Command<_>>(&command);
    assert_eq!(held, [""; 0]);
    assert_eq!(
        codec::decode::<Command<Grown>>("", &bytes).unwrap(),
        command
    );
    assert_eq!(
        codec::decode::<Command<Strict>>("", &bytes).unwrap().1[1].room,
        7
    );

    let (_, held) = proposed::<Command<Old>, Command<_>>(&(1, vec![with(1), with(0)], 2));
    assert_eq!(held, ["Grown.beds"]);
}

#[test]
fn a_new_field_that_clears_a_value_is_not_left_out() {
    types! {
        struct Patch {
            room: u8,
            note: Option<Option<u8>>,
            #[serde(default, deserialize_with = "present")]
            phone: Option<Option<u8>>,
        }
    }

    for (note, phone, expected) in [
        (None, None, [].as_slice()),
        (Some(None), None, &["Patch.note"]),
        (None, Some(None), &["Patch.phone"]),
    ] {
        let patch = ByName(Patch {
            room: 7,
            note,
            phone,
        });
        let (bytes, held) = proposed::<ByName<Old>, _>(&patch);
        assert_eq!(held, expected);
        assert_eq!(as_command(&bytes), Ok(patch.0));
    }
}

#[test]
fn the_appendix_is_pinned_and_outweighs_a_changed_default() {
    types! {
        struct Single { room: u8, #[serde(default = "number::<1>")] beds: u8 }
        struct Double { room: u8, #[serde(default = "number::<2>")] beds: u8 }
    }

    let (bytes, _) = proposed::<ByName<Old>, _>(&ByName(Single { room: 7, beds: 1 }));
    let pinned = b"\x01\x81\xa4room\x07\xc1\x01\x00\x01\xc4\x01\x82\x06\x00\xc4\x06\xa4beds\x01";
    assert_eq!(&bytes[8..], pinned);
    assert_eq!(as_command::<Double>(&bytes).unwrap().beds, 1);

    assert!(decode_whole::<Double>(&pinned[..pinned.len() - 1]).is_err());
}

#[test]
fn an_empty_value_counts_in_a_type_that_writes_no_default() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Older {
        #[serde(skip_serializing_if = "Option::is_none")]
        submit: Option<u8>,
    }

    let command = ByName::new(serde_json::json!({"clear": {}}));
    let encoded = codec::encode("command", &command).unwrap();

    let error = codec::decode::<ByName<Older>>("command", &encoded).unwrap_err();
    assert!(error.to_string().contains("`clear`"), "{error}");
}

#[test]
fn the_names_in_a_shape_are_pinned() {
    let pinned = json!({
        "root": {"type": 0},
        "types": [
            {"struct": {"name": "ByName", "fields": [{"names": [], "form": "checked_bytes"}]}},
            {"struct": {"name": "Old", "fields": [{"names": ["room"], "form": {"unsigned": 8}}]}},
        ],
        "by_name": {"wrappers": {"0": {"type": 1}}, "types": [1], "required": [{"of_type": 1, "index": 0}]},
    });

    let shape = TypeShape::of::<ByName<Old>>();
    assert_eq!(json!(shape), pinned);
    assert_eq!(
        serde_json::from_str::<TypeShape>(&pinned.to_string()).unwrap(),
        shape
    );
}
