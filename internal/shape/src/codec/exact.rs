//! Makes sure that the `ByName` values in a command or a response decode as the values that the
//! caller has built. MessagePack's single nil can change them, so they are encoded again with
//! different [spellings](super::spellings) if necessary.

use serde::Serialize;

use super::outline::{Detail, Outline};
use super::spellings::Spellings;

/// The path of a value that no spelling preserves. It is empty if the value is a whole `ByName`.
pub(super) struct Changed {
    pub(super) path: String,
}

pub(super) fn is_same<T: Serialize>(built: &T, decoded: &T) -> bool {
    Outline::of_names(built, Detail::Brief).matches(&Outline::of_names(decoded, Detail::Brief))
}

/// Whether plain nils may be misread.
pub(super) fn has_doubts<T: Serialize>(built: &T) -> bool {
    !Outline::of_names(built, Detail::Brief).doubts().is_empty()
}

/// Encodes `built` again, after plain nils have made it decode as `misread`. `round_trip` encodes
/// `built`, and decodes the result.
#[cold]
pub(super) fn respell<T: Serialize>(
    built: &T,
    misread: &T,
    round_trip: impl FnOnce() -> Option<(Vec<u8>, T)>,
) -> Result<Vec<u8>, Changed> {
    let written = Outline::of_names(built, Detail::BySite);
    let mut read = Outline::of_names(misread, Detail::BySite);

    let mut spellings = Spellings::default();
    spellings.learn(&written, &read);

    // If the spelled bytes do not decode, the plain ones still show the field.
    if let Some((bytes, decoded)) = spellings.used_in(round_trip) {
        read = Outline::of_names(&decoded, Detail::BySite);
        if written.matches(&read) {
            return Ok(bytes);
        }
    }

    let path = written.path_of_difference(&read);
    Err(Changed { path })
}
