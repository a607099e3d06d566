//! A value that is stored with its names, inside a command or a response.

use std::fmt;
use std::io::Read;
use std::ops::{Deref, DerefMut};

use raft_core::internal::states::is_decoding_response;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use crate::replicated::{dropped_fields, is_within_depth};

/// Stores a part of a command or a response with the names of its fields and variants.
///
/// Commands and responses are stored by position, which rules out `serde_json::Value` and serde's `tag`, `untagged`, `flatten` and
/// `skip_serializing_if`. Inside this wrapper they all work, and a struct can get a further `Option` later.
///
/// ```
/// use raft_service::ByName;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// enum Command {
///     Book(ByName<Booking>),
///     Cancel(u64),
/// }
///
/// #[derive(Serialize, Deserialize)]
/// struct Booking {
///     room: u32,
///     wishes: serde_json::Value,
///     note: Option<String>, // Added later.
/// }
/// ```
///
/// A command is never applied without one of its values. A member whose `T` lacks a field waits for an upgrade, unless that field
/// is `None` or empty. So never remove a field, and rename one only with `#[serde(rename)]`. In a response, unknown fields are ignored.
/// A new field that is not an `Option` needs `#[serde(default)]`, because old commands must still decode.
///
/// In JSON and other formats for people, the wrapper is invisible. A value may have 128 levels, and `Some(None)` is read as `None`.
/// A [`Replicated`](crate::Replicated) state has names already, so keep the `T` there, without the wrapper.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ByName<T>(T);

/// Reads the bytes, and checks them as far as that needs no type.
struct StoredValue;

/// The first byte. MessagePack follows, with structs as maps, and with the forms that types choose for people.
const FORMAT: u8 = 1;
/// That of `serde_json`. It keeps a decoder within its stack.
const DEPTH_MAX: usize = 128;

impl<T> ByName<T> {
    /// Wraps a value. So does `value.into()`.
    pub const fn new(value: T) -> Self {
        Self(value)
    }

    /// The value. The wrapper also dereferences to it.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> From<T> for ByName<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<T> Deref for ByName<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for ByName<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T: Serialize> Serialize for ByName<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }

        let stored = encode(&self.0, vec![FORMAT]).map_err(ser::Error::custom)?;
        serializer.serialize_bytes(&stored)
    }
}

impl<'de, T: Serialize + DeserializeOwned> Deserialize<'de> for ByName<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer).map(Self);
        }

        let stored = deserializer.deserialize_bytes(StoredValue)?;
        decode_whole(&stored).map(Self).map_err(de::Error::custom)
    }
}

impl Visitor<'_> for StoredValue {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a `ByName` value")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        body_of(bytes).map(<[u8]>::to_vec).map_err(E::custom)
    }
}

fn body_of(bytes: &[u8]) -> Result<&[u8], String> {
    let Some(body) = bytes.strip_prefix(&[FORMAT]) else {
        return Err(format!("a `ByName` value does not have format {FORMAT}"));
    };
    if !is_within_depth(body, DEPTH_MAX) {
        return Err(format!("a `ByName` value has more than {DEPTH_MAX} levels"));
    }
    Ok(body)
}

/// Serde reads tagged enums and flattened structs as if they were for people, so an `IpAddr` or a `Uuid` must be written that way.
fn encode<T: Serialize>(value: &T, mut out: Vec<u8>) -> Result<Vec<u8>, String> {
    let mut serializer = rmp_serde::Serializer::new(&mut out)
        .with_struct_map()
        .with_human_readable();

    value.serialize(&mut serializer).map_err(text_of)?;
    Ok(out)
}

fn decode<T: DeserializeOwned>(from: &mut dyn Read) -> Result<T, String> {
    let mut deserializer = rmp_serde::Deserializer::new(from).with_human_readable();
    T::deserialize(&mut deserializer).map_err(text_of)
}

/// Fails if a command would lose a value.
fn decode_whole<T: Serialize + DeserializeOwned>(stored: &[u8]) -> Result<T, String> {
    let value = decode(&mut &*stored)?;

    if !is_decoding_response() {
        let rewritten = encode(&value, Vec::new())?;
        require_all_fields(stored, &rewritten, &|from| decode::<T>(from).is_ok())?;
    }
    Ok(value)
}

fn require_all_fields(
    stored: &[u8],
    rewritten: &[u8],
    loads: &dyn Fn(&mut dyn Read) -> bool,
) -> Result<(), String> {
    match dropped_fields(stored, rewritten, loads, &|_| false).first() {
        Some(field) => Err(format!(
            "a `ByName` value has the field `{}`, which this program lacks",
            field.name.escape_debug()
        )),
        None => Ok(()),
    }
}

fn text_of(error: impl fmt::Display) -> String {
    format!("in a `ByName` value: {error}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::IpAddr;

    use raft_core::codec;
    use raft_core::internal::program::TypeShape;
    use serde_json::{Value, json};
    use uuid::Uuid;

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
        decoded.map(|it| it.0).map_err(|error| error.to_string())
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
    fn the_depth_is_limited() {
        let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!({"a": inner}));

        assert!(as_command::<Value>(&encoded(nested(DEPTH_MAX))).is_ok());
        let error = as_command::<Value>(&encoded(nested(DEPTH_MAX + 1))).unwrap_err();
        assert!(error.contains("128 levels"), "{error}");
    }

    #[test]
    fn the_shape_allows_any_edit_inside_and_no_wrapping_of_a_released_value() {
        let new = TypeShape::of::<ByName<New>>();
        let follows = |old: TypeShape| {
            let compared = new.compare(&old, &old.variants(), "");
            compared.mismatches.is_empty()
        };

        assert!(follows(TypeShape::of::<ByName<Old>>()));
        assert!(!follows(TypeShape::of::<Old>()));
        assert!(!follows(TypeShape::of::<String>()));
    }
}
