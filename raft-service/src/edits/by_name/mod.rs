//! [`ByName`]: stores a part of a command or a response with the names of its fields.
//!
//! Commands are otherwise stored by position, so they cannot gain a field. The wrapper encodes its value as
//! MessagePack. Decoding fails if the command has a field that this program would drop, because the replicas would then
//! diverge.
//!
//! | module | job |
//! |---|---|
//! | `format` | the bytes of a value |
//! | `names` | finds the names in a command |
//! | `defaults` | leaves out the new fields that older members need not know |
//! | `lost_fields` | the fields that a command may lose |

mod defaults;
mod format;
mod lost_fields;
mod names;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use defaults::Encoded;
pub(crate) use lost_fields::LostFields;
pub(crate) use names::{has_marks, scan};

use std::fmt;
use std::io::Read;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

use raft_core::internal::program::{BY_NAME, try_made_up};
use raft_core::internal::states::{Spellings, is_in_response};
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use self::format::{Splice, Stored, format_of, splice};
use self::lost_fields::is_lost;
use crate::edits::dropped::{Decoder, Loss, Lost, Occurrence, dropped_fields};
use crate::edits::message_pack::{
    self, Audience, Marks, is_empty, is_null, spell, write_within_stack,
};

/// Stores a part of a command or a response with the names of its fields and variants.
///
/// Commands and responses are stored by position, which rules out `serde_json::Value` and serde's `tag`, `untagged`, `flatten` and
/// `skip_serializing_if`. Inside this wrapper they all work, and a struct can get further fields later.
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
/// A [`Service`](crate::Service) checks the names in a command [like its variants](crate::Shape):
///
/// | edit | result |
/// |---|---|
/// | a new `Option`, or a new field with `#[serde(default)]` | While it has its default, older members apply the command without it. |
/// | any other value in that field, or a new variant | The command waits until every member knows the name. That first use ends the rollback. |
/// | a name is gone that commands may have used | The program does not start, unless it has [retired](crate::Replicated::RETIRED_FIELDS) the field. |
/// | a new field without a default, or a type of a different kind | The program does not start. |
///
/// Serde does not reveal the names in a `Value`, in a struct with `flatten`, or in an enum with `tag` or `untagged`, so
/// those cannot be checked in advance. A member that meets an unknown variant or field there waits for an upgrade,
/// unless that field is `None` or empty. `#[serde(other)]` does not change that. In a response, unknown fields are
/// ignored.
///
/// `apply` gets the value that the caller has built. That includes the `Option<Option<T>>` of a partial update, with or without
/// `deserialize_with`. A command that would be decoded as a different value is rejected before it is proposed, as for `skip_deserializing`.
///
/// Only what the value's `Serialize` writes is stored. So a field with `skip` or `skip_serializing` is lost, and
/// `untagged` variants that write the same bytes are all read as the first of them. A type's own conversion of a text,
/// of bytes or of a float also applies.
///
/// A protobuf message works too, with the `Serialize` and `Deserialize` that `pbjson-build` generates. Its fields, the variants of its
/// oneofs and the values of its enums are all checked by name. `docs/build/embedding.md` in the repository has the build script.
///
/// In JSON and other human-readable formats, the wrapper is invisible. A value may be nested 128 levels deep. A
/// [`Replicated`](crate::Replicated) state is stored with names already, so keep the `T` there, without the wrapper.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ByName<T>(T);

/// Writes a value as bytes.
struct Writer<'a, T>(&'a T);

struct Reader<T>(PhantomData<T>);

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

        serializer.serialize_newtype_struct(BY_NAME, &Writer(&self.0))
    }
}

impl<T: Serialize> Serialize for Writer<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Only the serializer that outlines a value claims to be human-readable here, so that it sees the value and not
        // its bytes.
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }

        let spellings = Spellings::for_by_name();
        let stored = match spellings.is_empty() {
            true => encode(self.0, vec![format_of(Marks::Absent)]),
            false => encode_spelled(self.0, &spellings),
        };
        serializer.serialize_bytes(&stored.map_err(ser::Error::custom)?)
    }
}

impl<'de, T: Serialize + DeserializeOwned> Deserialize<'de> for ByName<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer).map(Self);
        }

        deserializer
            .deserialize_newtype_struct(BY_NAME, Reader(PhantomData))
            .map(Self)
    }
}

impl<'de, T: Serialize + DeserializeOwned> Visitor<'de> for Reader<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a `ByName` value")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<T, D::Error> {
        // Only the deserializer that reads shapes claims to be human-readable here, so that it sees the names.
        if content.is_human_readable() {
            return T::deserialize(content);
        }
        content.deserialize_bytes(self)
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<T, E> {
        decode_whole(bytes).map_err(E::custom)
    }
}

/// Appends `value` to `out`. It uses the human-readable forms, because serde expects those of an `IpAddr` or a `Uuid`
/// inside tagged enums and flattened structs.
fn encode<T: Serialize>(value: &T, out: Vec<u8>) -> Result<Vec<u8>, String> {
    write_within_stack(value, Audience::People, out).map_err(text_of)
}

/// Encodes a value in which a `Some` around nil needs a mark. It has been encoded without marks before, so it fits into
/// the stack.
#[cold]
fn encode_spelled<T: Serialize>(value: &T, spellings: &Spellings) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    let marks = spell(value, spellings, Audience::People, &mut body).map_err(text_of)?;
    if marks == Marks::Absent || !is_in_response() {
        return Ok([&[format_of(marks)], body.as_slice()].concat());
    }

    let whole = Splice {
        range: 0..body.len(),
        replacement: encode(value, Vec::new())?,
    };
    let (plain, appendix) =
        splice(Marks::Absent, &body, vec![whole]).expect("one splice cannot overlap");
    Ok([plain, appendix].concat())
}

fn decode<T: DeserializeOwned>(marks: Marks, body: &[u8]) -> Result<T, String> {
    let mut reader = message_pack::Reader::new(body, marks, Audience::People);
    T::deserialize(&mut reader).map_err(text_of)
}

/// Decodes the body of a trial, which comes in pieces.
fn decode_changed<T: DeserializeOwned>(marks: Marks, from: &mut dyn Read) -> Option<T> {
    let mut body = Vec::new();
    from.read_to_end(&mut body).ok()?;
    decode(marks, &body).ok()
}

/// Decodes a stored value with its appendix. Fails if a command would lose a field or a variant; a response may.
fn decode_whole<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let stored = Stored::parse(bytes)?;
    let mut marks = stored.marks;
    let value = decode(marks, stored.body)?;

    if is_in_response() {
        marks = Marks::Present;
    } else {
        let rewritten = encode(&value, Vec::with_capacity(stored.body.len()))?;
        let decoder = Decoder {
            loads: &|from| decode_changed::<T>(marks, from).is_some(),
            rewrites: &|from| encode(&decode_changed::<T>(marks, from)?, Vec::new()).ok(),
            is_state: false,
        };
        require_all_fields(stored.body, &rewritten, decoder, omits_defaults::<T>)?;
    }
    if stored.appendix.is_empty() {
        return Ok(value);
    }

    // A program may reject the fields that were left out for it, as with `deny_unknown_fields`.
    let patched = stored
        .patched()
        .ok_or("a `ByName` value has an unknown appendix")?;
    Ok(decode(marks, &patched).unwrap_or(value))
}

/// Whether `T` is a struct that writes no field with its default, as a protobuf message does.
fn omits_defaults<T: Serialize + DeserializeOwned>() -> bool {
    const ONE_UNKNOWN_FIELD: &[u8] = b"\x81\xa1\x00\xc0";
    const NO_FIELD: &[u8] = b"\x80";

    let rewrite = || encode(&decode::<T>(Marks::Absent, ONE_UNKNOWN_FIELD)?, Vec::new());
    try_made_up(rewrite).is_some_and(|rewritten| rewritten.is_ok_and(|bytes| bytes == NO_FIELD))
}

fn require_all_fields(
    stored: &[u8],
    rewritten: &[u8],
    decoder: Decoder<'_>,
    omits_defaults: fn() -> bool,
) -> Result<(), String> {
    let judge = |field: &Occurrence<'_>| loss_in_command(field, omits_defaults);
    let dropped = dropped_fields(stored, rewritten, decoder, &judge);

    match dropped.iter().find(|field| !field.is_allowed) {
        Some(field) => Err(format!(
            "a `ByName` value has the {} `{}`, which this program lacks",
            if field.lost == Lost::Variant {
                "variant"
            } else {
                "field"
            },
            field.name.escape_debug()
        )),
        None => Ok(()),
    }
}

/// Whether a command may lose this field. Unlike in a state, a zero counts as data, because the proposer's default may
/// be a different value. An empty value counts too if the type writes no defaults: it may be a variant without content.
fn loss_in_command(field: &Occurrence<'_>, omits_defaults: fn() -> bool) -> Loss {
    if is_null(field.value) || (is_empty(field.value) && !omits_defaults()) {
        Loss::Harmless
    } else if is_lost(field.name) {
        Loss::Allowed
    } else {
        Loss::Forbidden
    }
}

fn text_of(error: impl fmt::Display) -> String {
    format!("in a `ByName` value: {error}")
}
