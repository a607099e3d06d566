//! The binary encoding of typed commands, and of the small *control values* in messages and stored
//! records.
//!
//! It is bincode's fixed-width little-endian form. Other codecs can produce the same bytes, so
//! bincode, which only this module names, can be replaced without changing a format. A command that
//! is already bytes is not encoded here.
//!
//! - Encoders and decoders have the same size limit, so an encoded value can always be read back.
//! - A decoder must consume all of its input, and returns an error for invalid bytes.
//! - Decoders do not limit the depth, so that old entries always replay. A control value must
//!   therefore not be recursive. A typed command may be, and is rejected before it is proposed if
//!   it could overflow a replica's stack.

mod exact;
#[doc(hidden)]
pub mod outline;
#[doc(hidden)]
pub mod site;
#[doc(hidden)]
pub mod spellings;
#[doc(hidden)]
pub mod stack;
#[doc(hidden)]
pub mod variant_sum;

use std::cell::Cell;
use std::io;

use bincode::config::{Configuration, Fixint, LittleEndian};
use bincode::de::read::{BorrowReader, Reader, SliceReader};
use bytes::{BufMut, BytesMut};
use serde::Serialize;
use serde::de::{DeserializeOwned, DeserializeSeed};

use self::spellings::watch_for_names;
use self::stack::StackLimited;
use self::variant_sum::{Sums, shallow_variant_sum, variant_sum};

/// The size of the largest encoded control value: 1 MiB.
pub const CONTROL_BYTES_MAX: usize = 1 << 20;
/// The size of the largest typed command or response. No entry is larger.
#[doc(hidden)]
pub const LARGE_BYTES_MAX: usize = 1 << 30;

/// The reason why a value could not be encoded or decoded.
// `r#source` keeps the errors of bincode out of the chain of causes, because they print as their `Debug` form.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The bytes do not encode the expected type, or claim more than [`CONTROL_BYTES_MAX`].
    #[error("malformed {what}: {}", describe_decoding(.r#source))]
    Malformed {
        /// The expected value.
        what: &'static str,
        /// The error of bincode.
        r#source: Box<bincode::error::DecodeError>,
    },
    /// There are more bytes after the value.
    #[error("malformed {what}: {left} bytes follow its end")]
    Trailing {
        /// The expected value.
        what: &'static str,
        /// The number of remaining bytes.
        left: usize,
    },
    /// The value is larger than [`CONTROL_BYTES_MAX`] or cannot be represented.
    #[error("cannot encode {what}: {}", describe_encoding(.r#source))]
    Unencodable {
        /// The value.
        what: &'static str,
        /// The error of bincode.
        r#source: Box<bincode::error::EncodeError>,
    },
    /// A typed command was encoded, and cannot be decoded again, so it was not proposed.
    #[error(
        "the command cannot be decoded from its own encoding ({source}): {UNSUPPORTED}. Also {SKIPPED}"
    )]
    UnsupportedCommand {
        /// The error of the decoder.
        source: Box<CodecError>,
    },
    /// A typed command was applied, and its response cannot be decoded.
    #[error(
        "the command was applied, and its response cannot be decoded ({source}): if all nodes run the \
         same program, {UNSUPPORTED}"
    )]
    UnreadableResponse {
        /// The error of the decoder.
        source: Box<CodecError>,
    },
    /// A typed command would be decoded with a different variant, so it was not proposed.
    #[error("the command would be decoded as a different one: {SKIPPED}")]
    MisreadCommand,
    /// A typed command would be decoded with a different value than the caller gave it, so it was
    /// not proposed.
    #[error(
        "the command would be applied with a different value{}: {CHANGED}",
        field.as_ref().map(|path| format!(" in `{}`", path.escape_debug())).unwrap_or_default()
    )]
    ChangedCommand {
        /// The path to the value within its `ByName`, such as `orders.*.note`. `None` if it is not a field in one.
        field: Option<String>,
    },
}

impl CodecError {
    /// Whether the value's own `Serialize` has rejected it, as for an unknown value of a protobuf enum.
    #[doc(hidden)]
    pub fn is_invalid_value(&self) -> bool {
        let Self::Unencodable { source, .. } = self else {
            return false;
        };
        matches!(**source, bincode::error::EncodeError::OtherString(_))
    }
}

const SKIPPED: &str =
    "move each variant that has serde's `skip` or `skip_deserializing` to the end of its enum";
const CHANGED: &str = "its `Deserialize` does not read back what its `Serialize` writes. The usual causes are `untagged` \
    variants that overlap, `skip_deserializing`, a `default` that is not the value which `skip_serializing_if` leaves out, and \
    `deserialize_with` outside `ByName`";
const UNSUPPORTED: &str = "its type needs a self-describing format, which the codec is not. Wrap each part that has a \
    `serde_json::Value`, or serde's `skip_serializing_if`, `flatten`, `untagged` or `tag`, in `raft_service::ByName`";

fn describe_decoding(error: &bincode::error::DecodeError) -> String {
    use bincode::error::DecodeError;

    match error {
        DecodeError::OtherString(text) => text.clone(),
        DecodeError::Other(text) => (*text).to_owned(),
        DecodeError::UnexpectedEnd { .. } => "it ends too early".to_owned(),
        DecodeError::LimitExceeded => "a length in it exceeds the limit".to_owned(),
        DecodeError::UnexpectedVariant {
            type_name, found, ..
        } => format!("{type_name} has no variant {found}"),
        DecodeError::InvalidBooleanValue(byte) => format!("{byte} is not a bool"),
        DecodeError::Utf8 { .. } | DecodeError::InvalidCharEncoding(_) => {
            "its text is not UTF-8".to_owned()
        }
        DecodeError::Serde(_) => "the encoding has no names or types".to_owned(),
        other => other.to_string(),
    }
}

fn describe_encoding(error: &bincode::error::EncodeError) -> String {
    use bincode::error::EncodeError;

    match error {
        EncodeError::OtherString(text) => text.clone(),
        EncodeError::Other(text) => (*text).to_owned(),
        EncodeError::Io { inner, .. } => inner.to_string(),
        other => other.to_string(),
    }
}

thread_local! {
    static IS_IN_RESPONSE: Cell<bool> = const { Cell::new(false) };
}

/// Restores [`IS_IN_RESPONSE`] to this value, also after a panic.
struct ResponseScope(bool);

impl ResponseScope {
    #[inline]
    fn enter() -> Self {
        Self(IS_IN_RESPONSE.replace(true))
    }
}

impl Drop for ResponseScope {
    #[inline]
    fn drop(&mut self) {
        IS_IN_RESPONSE.set(self.0);
    }
}

/// Encodes `value`, within the limit that [`decode`] has. `what` names it in the error.
///
/// # Errors
/// [`CodecError::Unencodable`] if the value cannot be serialized, or takes more than
/// [`CONTROL_BYTES_MAX`].
pub fn encode<T: Serialize>(what: &'static str, value: &T) -> Result<Vec<u8>, CodecError> {
    encode_within(what, value, CONTROL_BYTES_MAX)
}

/// As [`encode`], with a different limit.
#[doc(hidden)]
pub fn encode_within<T: Serialize>(
    what: &'static str,
    value: &T,
    bytes_max: usize,
) -> Result<Vec<u8>, CodecError> {
    let encoded = bincode::serde::encode_to_vec(value, layout());
    let encoded = encoded.map_err(|source| unencodable(what, source))?;
    check_size(what, encoded.len(), bytes_max)?;
    Ok(encoded)
}

/// Encodes `value` at the end of `out`. `what` names it in the error.
///
/// # Errors
/// As [`encode`]; part or all of the value may then be in `out`.
#[doc(hidden)]
pub fn encode_into<T: Serialize>(
    what: &'static str,
    value: &T,
    out: &mut BytesMut,
) -> Result<(), CodecError> {
    let written = bincode::serde::encode_into_std_write(value, &mut out.writer(), layout());
    let bytes = written.map_err(|source| unencodable(what, source))?;
    check_size(what, bytes, CONTROL_BYTES_MAX)
}

/// The limit of bincode applies only to decoding.
#[inline]
fn check_size(what: &'static str, bytes: usize, bytes_max: usize) -> Result<(), CodecError> {
    match bytes <= bytes_max {
        true => Ok(()),
        false => Err(too_large(what, bytes, bytes_max)),
    }
}

#[cold]
fn too_large(what: &'static str, bytes: usize, bytes_max: usize) -> CodecError {
    let text = format!("it takes {bytes} bytes, and the limit is {bytes_max}");

    // `OtherString` is for the errors of a value's own `Serialize`.
    let source = bincode::error::EncodeError::Io {
        inner: io::Error::new(io::ErrorKind::FileTooLarge, text),
        index: bytes_max,
    };
    unencodable(what, source)
}

fn unencodable(what: &'static str, source: bincode::error::EncodeError) -> CodecError {
    use bincode::error::EncodeError;

    // Serde writes a struct with a flattened field as a map of unknown length.
    let source = match source {
        EncodeError::Serde(bincode::serde::EncodeError::SequenceMustHaveLength) => {
            EncodeError::Other(UNSUPPORTED)
        }
        other => other,
    };

    let source = Box::new(source);
    CodecError::Unencodable { what, source }
}

/// Decodes exactly one value from the whole of `bytes`. `what` names it in the error.
///
/// # Errors
/// [`CodecError::Malformed`] or [`CodecError::Trailing`]; never panics, never allocates more than
/// [`CONTROL_BYTES_MAX`].
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    decode_as(what, bytes, layout())
}

/// Encodes a typed command, and makes sure that a replica decodes it as itself. The node limits its size.
///
/// # Errors
/// [`CodecError::Unencodable`], [`CodecError::UnsupportedCommand`], [`CodecError::MisreadCommand`] or
/// [`CodecError::ChangedCommand`].
#[doc(hidden)]
pub fn encode_command<T: Serialize + DeserializeOwned>(command: &T) -> Result<Vec<u8>, CodecError> {
    let sum = match shallow_variant_sum(command) {
        Some(sum) => Some(sum),
        None => {
            check_stack(command)?;
            variant_sum(command)
        }
    };

    let (bytes, has_names) = watch_for_names(|| encode_within("command", command, LARGE_BYTES_MAX));
    let bytes = bytes?;

    let decoded = decode_large::<T>("command", &bytes).map_err(Box::new);
    let decoded = decoded.map_err(|source| CodecError::UnsupportedCommand { source })?;
    let decoded_sum = variant_sum(&decoded);
    if decoded_sum != sum && !is_normal_form(&decoded) {
        let variants = |sum: Option<Sums>| sum.map(|sum| sum.variants);
        return Err(match variants(decoded_sum) == variants(sum) {
            true => CodecError::ChangedCommand { field: None },
            false => CodecError::MisreadCommand,
        });
    }

    if !has_names || exact::is_same(command, &decoded) {
        return Ok(bytes);
    }
    respell(command, &decoded)
}

#[cold]
fn respell<T: Serialize + DeserializeOwned>(built: &T, misread: &T) -> Result<Vec<u8>, CodecError> {
    let round_trip = || {
        let bytes = encode_within("command", built, LARGE_BYTES_MAX).ok()?;
        let decoded = decode_large("command", &bytes).ok()?;
        Some((bytes, decoded))
    };

    exact::respell(built, misread, round_trip).map_err(|changed| CodecError::ChangedCommand {
        field: Some(changed.path).filter(|path| !path.is_empty()),
    })
}

/// Encodes the response to a typed command, without a limit.
#[inline]
#[doc(hidden)]
pub fn encode_response<T: Serialize + DeserializeOwned>(
    response: &T,
) -> Result<Vec<u8>, CodecError> {
    let (bytes, has_names) = watch_for_names(|| encode_within("response", response, usize::MAX));
    let bytes = bytes?;

    match has_names {
        true => Ok(respell_response(response, &bytes).unwrap_or(bytes)),
        false => Ok(bytes),
    }
}

/// Encodes a response again if its `plain` bytes would be misread. `None` if no better bytes are
/// found; that is no error, because the command is applied in any case.
fn respell_response<T: Serialize + DeserializeOwned>(built: &T, plain: &[u8]) -> Option<Vec<u8>> {
    if !exact::has_doubts(built) {
        return None;
    }

    let _scope = ResponseScope::enter();
    let decoded = decode_large("response", plain).ok()?;
    if exact::is_same(built, &decoded) {
        return None;
    }
    respell(built, &decoded).ok()
}

/// Encodes and decodes a deeply nested command on a limited stack. Any other error is left to the caller, which meets it again.
#[cold]
fn check_stack<T: Serialize + DeserializeOwned>(command: &T) -> Result<(), CodecError> {
    use bincode::BorrowDecode;
    use bincode::serde::BorrowCompat;

    let mut writer = StackLimited::new(Vec::new());
    let _ = bincode::serde::encode_into_std_write(command, &mut writer, layout());

    let excess = writer.excess().or_else(|| {
        let reader = StackLimited::new(SliceReader::new(&writer.inner));
        let layout = UNLIMITED.with_limit::<LARGE_BYTES_MAX>();
        let mut decoder = bincode::de::DecoderImpl::new(reader, layout, ());
        let _ = BorrowCompat::<T>::borrow_decode(&mut decoder);
        bincode::de::Decoder::reader(&mut decoder).excess()
    });

    match excess {
        Some(reason) => {
            let source = bincode::error::EncodeError::Other(reason);
            Err(unencodable("command", source))
        }
        None => Ok(()),
    }
}

impl Reader for StackLimited<SliceReader<'_>> {
    fn read(&mut self, bytes: &mut [u8]) -> Result<(), bincode::error::DecodeError> {
        if !self.admits_caller() {
            return Err(bincode::error::DecodeError::LimitExceeded);
        }
        self.inner.read(bytes)
    }
}

impl<'a> BorrowReader<'a> for StackLimited<SliceReader<'a>> {
    fn take_bytes(&mut self, length: usize) -> Result<&'a [u8], bincode::error::DecodeError> {
        self.inner.take_bytes(length)
    }
}

/// Whether `decoded` survives a second round trip. That tells two cases apart: a type that converts
/// a variant or an `Option` on purpose when it is read then keeps the result, whereas after a
/// skipped variant each decoding moves on to the next one.
#[cold]
fn is_normal_form<T: Serialize + DeserializeOwned>(decoded: &T) -> bool {
    encode_within("command", decoded, LARGE_BYTES_MAX)
        .and_then(|bytes| decode_large::<T>("command", &bytes))
        .is_ok_and(|again| variant_sum(&again) == variant_sum(decoded))
}

/// As [`decode`], for a typed command or response, which may be as large as an entry. If `bytes` is
/// longer than [`CONTROL_BYTES_MAX`], a corrupt length in it may allocate up to 1 GiB.
///
/// # Errors
/// As [`decode`].
pub fn decode_large<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    match bytes.len() <= CONTROL_BYTES_MAX {
        true => decode(what, bytes),
        false => decode_as(what, bytes, UNLIMITED.with_limit::<LARGE_BYTES_MAX>()),
    }
}

/// Decodes the response to a typed command.
///
/// # Errors
/// [`CodecError::UnreadableResponse`].
#[doc(hidden)]
pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let _scope = ResponseScope::enter();
    decode_large("response", bytes).map_err(|source| CodecError::UnreadableResponse {
        source: Box::new(source),
    })
}

/// Whether this thread decodes a response, or encodes one with spellings. Serde has no other way to tell a value what it is a part of.
#[doc(hidden)]
pub fn is_in_response() -> bool {
    IS_IN_RESPONSE.get()
}

/// As [`decode`], for a value that a seed makes. `None` in place of any error.
pub(crate) fn decode_seed<'de, S: DeserializeSeed<'de>>(
    seed: S,
    bytes: &'de [u8],
) -> Option<S::Value> {
    let (value, used) = bincode::serde::seed_decode_from_slice(seed, bytes, layout()).ok()?;
    (used == bytes.len()).then_some(value)
}

fn decode_as<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
    layout: impl bincode::config::Config,
) -> Result<T, CodecError> {
    whole(
        what,
        bytes,
        bincode::serde::decode_from_slice(bytes, layout),
    )
}

/// As [`decode`], for a value that borrows its texts and bytes.
#[doc(hidden)]
pub fn decode_borrowed<'a, T: serde::Deserialize<'a>>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<T, CodecError> {
    let decoded = bincode::serde::borrow_decode_from_slice(bytes, layout());
    whole(what, bytes, decoded)
}

/// The decoded value, if it has used all of `bytes`.
#[inline]
fn whole<T>(
    what: &'static str,
    bytes: &[u8],
    decoded: Result<(T, usize), bincode::error::DecodeError>,
) -> Result<T, CodecError> {
    let (value, used) = decoded.map_err(|source| CodecError::Malformed {
        what,
        source: Box::new(source),
    })?;
    match bytes.len() - used {
        0 => Ok(value),
        left => Err(CodecError::Trailing { what, left }),
    }
}

/// Decodes a value of a type that grows at its end. Fields that a later build has added are ignored; fields
/// that an earlier build lacks are read as zeros: `0`, `false`, `None`, or an empty list.
///
/// Use this only for bytes with a valid checksum. Otherwise a truncated value would pass for one of an
/// earlier build.
///
/// # Errors
/// [`CodecError::Malformed`], as [`decode`].
#[doc(hidden)]
pub fn decode_grown<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    let read = |bytes: &[u8]| bincode::serde::decode_from_slice(bytes, layout());
    let decoded = read(bytes).or_else(|_| read(&[bytes, &[0; GROWTH_BYTES_MAX]].concat()));
    let (value, _) = decoded.map_err(|source| CodecError::Malformed {
        what,
        source: Box::new(source),
    })?;
    Ok(value)
}

/// The number of bytes that may be added to a type for [`decode_grown`] while builds without them are in
/// use.
const GROWTH_BYTES_MAX: usize = 64;

#[inline]
fn layout() -> impl bincode::config::Config {
    UNLIMITED.with_limit::<CONTROL_BYTES_MAX>()
}

const UNLIMITED: Configuration<LittleEndian, Fixint> =
    bincode::config::standard().with_fixed_int_encoding();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_value_is_told_from_a_large_one_whatever_its_message() {
        struct Invalid;

        impl Serialize for Invalid {
            fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
                Err(serde::ser::Error::custom("it takes two"))
            }
        }

        assert!(encode("value", &Invalid).unwrap_err().is_invalid_value());

        let large = encode("text", &"x".repeat(CONTROL_BYTES_MAX)).unwrap_err();
        assert!(!large.is_invalid_value());
        assert_eq!(
            large.to_string(),
            "cannot encode text: it takes 1048584 bytes, and the limit is 1048576"
        );
    }

    #[test]
    fn errors_are_plain_text_without_a_cause_of_bincode() {
        use std::error::Error as _;

        for (error, text) in [
            (
                encode_within("sum", &1_u64, 1).unwrap_err(),
                "cannot encode sum: it takes 8 bytes, and the limit is 1",
            ),
            (
                decode::<u64>("sum", &[1]).unwrap_err(),
                "malformed sum: it ends too early",
            ),
            (
                decode::<std::num::NonZeroU8>("sum", &[0]).unwrap_err(),
                "malformed sum: invalid value: integer `0`, expected a nonzero u8",
            ),
        ] {
            assert_eq!(error.to_string(), text);
            assert!(error.source().is_none());
        }
    }

    #[test]
    fn a_length_that_lies_is_an_error_and_not_an_allocation() {
        let mut bytes = u64::MAX.to_le_bytes().to_vec();
        bytes.extend_from_slice(&[0; 4]);
        assert!(decode::<Vec<u64>>("list", &bytes).is_err());
        assert!(decode::<String>("text", &bytes).is_err());
        bytes.resize(CONTROL_BYTES_MAX + 1, 0);
        assert!(decode_large::<String>("text", &bytes).is_err());
    }

    #[test]
    fn a_value_that_grew_is_read_by_builds_before_and_after() {
        let (old, new) = ((7_u32, true), (7_u32, true, Some(5_u64), 3_u16));
        let [old_bytes, new_bytes] = [encode("old", &old), encode("new", &new)].map(Result::unwrap);
        assert_eq!(decode_grown::<(u32, bool)>("old", &new_bytes).unwrap(), old);
        let read: (u32, bool, Option<u64>, u16) = decode_grown("new", &old_bytes).unwrap();
        assert_eq!(read, (7, true, None, 0));
        assert!(decode_grown::<(u32, bool)>("old", &[1, 1, 1, 1, 9]).is_err());
    }

    #[test]
    fn the_error_for_a_flattened_field_names_the_wrapper() {
        #[derive(Default, Serialize)]
        struct Open {
            #[serde(flatten)]
            rest: std::collections::BTreeMap<String, u8>,
        }

        let error = encode("command", &Open::default()).unwrap_err();
        assert!(error.to_string().contains("ByName"), "{error}");
    }

    #[test]
    fn a_command_after_a_skipped_variant_is_not_encoded() {
        #[derive(Serialize, serde::Deserialize)]
        enum Command {
            Open,
            #[serde(skip_deserializing)]
            Expire,
            Archive,
            Delete,
        }

        encode_command(&vec![Some(Command::Open)]).unwrap();
        for command in [Command::Expire, Command::Archive, Command::Delete] {
            let error = encode_command(&vec![Some(command)]).unwrap_err();
            assert!(error.to_string().contains(SKIPPED), "{error}");
        }
    }

    #[test]
    fn a_command_may_convert_its_variant_on_purpose() {
        #[derive(Serialize, serde::Deserialize)]
        #[serde(from = "Result<u8, u8>")]
        enum Command {
            Former(u8),
            Current(u8),
        }

        impl From<Result<u8, u8>> for Command {
            fn from((Ok(amount) | Err(amount)): Result<u8, u8>) -> Self {
                Self::Current(amount)
            }
        }

        encode_command(&Command::Former(7)).unwrap();
    }

    #[test]
    fn a_none_that_is_read_as_some_is_not_encoded() {
        #[derive(Serialize, serde::Deserialize)]
        struct Patch {
            #[serde(deserialize_with = "present")]
            phone: Option<Option<String>>,
        }

        fn present<'de, D: serde::Deserializer<'de>>(
            from: D,
        ) -> Result<Option<Option<String>>, D::Error> {
            serde::Deserialize::deserialize(from).map(Some)
        }

        let error = encode_command(&Patch { phone: None }).unwrap_err();
        assert!(matches!(error, CodecError::ChangedCommand { field: None }));
    }

    #[derive(Serialize, serde::Deserialize)]
    enum Filter<Room> {
        All(Room),
        Not(Box<Self>),
    }

    /// Whether a filter of this depth is proposed. If so, it is also decoded as a replica does it.
    fn is_proposed<Room: Default + Serialize + DeserializeOwned>(depth: usize) -> bool {
        let all = Filter::All(Room::default());
        let mut filter = (0..depth).fold(all, |inner, _| Filter::Not(Box::new(inner)));
        let encoded = encode_command(&filter);

        // Dropping it whole would recurse too.
        while let Filter::Not(inner) = filter {
            filter = *inner;
        }

        match encoded {
            Ok(bytes) => decode_large::<Filter<Room>>("command", &bytes).is_ok(),
            Err(error) => {
                assert!(error.to_string().contains("nested too deeply"), "{error}");
                false
            }
        }
    }

    #[test]
    fn a_command_of_any_depth_is_rejected_or_fits_into_the_stack_of_a_thread() {
        fn deepest<Room: Default + Serialize + DeserializeOwned>() -> usize {
            let depths = std::iter::successors(Some(8), |depth| Some(depth * 3 / 2));
            let proposed = depths
                .take_while(|depth| *depth < 200_000)
                .filter(|depth| is_proposed::<Room>(*depth));
            proposed.last().unwrap()
        }

        let thread = std::thread::Builder::new().stack_size(2 << 20);
        let run = || (deepest::<()>(), deepest::<[[u8; 32]; 16]>());
        let (small, large) = thread.spawn(run).unwrap().join().unwrap();

        assert!((500..100_000).contains(&small), "{small}");
        assert!(large < small, "{large}");
    }

    #[test]
    fn bytes_after_the_value_are_refused() {
        let mut bytes = encode("number", &7_u32).unwrap();
        bytes.push(0);
        assert!(matches!(
            decode::<u32>("number", &bytes),
            Err(CodecError::Trailing { left: 1, .. })
        ));
    }
}
