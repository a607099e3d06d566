//! Encodes the responses of typed machines. The command is already applied by then, so a response
//! that cannot be encoded must fail only its request, and not the replica (rule 311).

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::id::LogId;

/// Takes the place of a response that cannot be encoded. Session tables store it, so it must never
/// change, and it names no cause, which may differ between members. Its first eight bytes are
/// random, so no earlier response equals it.
pub(super) const UNENCODABLE: &[u8] = b"\xf7\x5c\xb1\x0e\x93\xd4\x6a\xe8unencodable response";

/// Encodes the response to the command in `entry`, or returns `UNENCODABLE`. The command is already
/// applied, so neither a size limit nor an error may stop the replica: every member would stop.
#[inline]
pub(super) fn encode_response<T: Serialize + DeserializeOwned>(
    entry: LogId,
    response: &T,
) -> Bytes {
    match codec::encode_response(response) {
        Ok(encoded) => encoded.into(),
        Err(error) => substitute(entry, &error),
    }
}

#[cold]
fn substitute(entry: LogId, error: &codec::CodecError) -> Bytes {
    tracing::error!(%entry, %error, "the command is applied, and its request fails");
    Bytes::from_static(UNENCODABLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_substitute_is_pinned() {
        let random = [0xf7, 0x5c, 0xb1, 0x0e, 0x93, 0xd4, 0x6a, 0xe8];
        let stored = [&random[..], b"unencodable response"].concat();

        assert_eq!(UNENCODABLE, stored);
    }
}
