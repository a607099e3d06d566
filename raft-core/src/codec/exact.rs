//! Makes the `ByName` values in a command or a response decode as the values that the caller has built.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::outline::{Detail, Outline};
use super::spellings::Spellings;
use super::{CodecError, LARGE_BYTES_MAX, ResponseScope, decode_large, encode_within};

/// The bytes to propose for a command, whose `plain` bytes were `decoded`.
pub(super) fn command<T: Serialize + DeserializeOwned>(
    built: &T,
    plain: Vec<u8>,
    decoded: &T,
) -> Result<Vec<u8>, CodecError> {
    match is_same(built, decoded) {
        true => Ok(plain),
        false => respell(built, decoded),
    }
}

/// The bytes of a response with a doubtful nil. `None` if its `plain` bytes are the best: the command is applied in any case.
#[cold]
pub(super) fn response<T: Serialize + DeserializeOwned>(
    built: &T,
    plain: &[u8],
) -> Option<Vec<u8>> {
    if Outline::of_names(built, Detail::Brief)?.doubts().is_empty() {
        return None;
    }

    let _scope = ResponseScope::enter();
    let decoded = decode_large("response", plain).ok()?;
    (!is_same(built, &decoded)).then(|| respell(built, &decoded).ok())?
}

fn is_same<T: Serialize>(built: &T, decoded: &T) -> bool {
    let outline = |value: &T| Outline::of_names(value, Detail::Brief).unwrap_or_default();
    outline(built).matches(&outline(decoded))
}

#[cold]
fn respell<T: Serialize + DeserializeOwned>(built: &T, misread: &T) -> Result<Vec<u8>, CodecError> {
    let outline = |value: &T| Outline::of_names(value, Detail::BySite).unwrap_or_default();
    let written = outline(built);
    let mut read = outline(misread);

    let mut spellings = Spellings::default();
    spellings.learn(&written, &read);
    let bytes = spellings.used_in(|| encode_within("command", built, LARGE_BYTES_MAX))?;

    // If the spelled bytes do not decode, the plain ones still show the field.
    if let Ok(decoded) = decode_large("command", &bytes) {
        read = outline(&decoded);
    }

    match written.matches(&read) {
        true => Ok(bytes),
        false => Err(CodecError::ChangedCommand {
            field: Some(written.path_of_difference(&read)).filter(|path| !path.is_empty()),
        }),
    }
}
