//! Decodes the marker of a rebuild in its first layout, which lacks
//! [`FormerIncarnations::stores_were_empty`].

use crate::FormerIncarnations;
use crate::codec::{self, CodecError};

/// Returns the former incarnations, the directory for the corrupt data, and whether the data was
/// moved there.
pub(crate) fn decode(encoded: &[u8]) -> Result<(FormerIncarnations, String, bool), CodecError> {
    let ((identity, earlier, unknown, reason, is_repaired), aside, is_moved) =
        codec::decode("marker", encoded)?;
    let former = FormerIncarnations {
        identity,
        earlier,
        unknown,
        reason,
        is_repaired,
        stores_were_empty: false,
    };
    Ok((former, aside, is_moved))
}
