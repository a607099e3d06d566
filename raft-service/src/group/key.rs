//! The key by which a client marks the repetitions of a request.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use xxhash_rust::xxh3::xxh3_128;

/// The key of a request that a client may repeat, for [`Group::execute_keyed`](crate::Group::execute_keyed). The default is
/// no key.
///
/// As an argument of a handler, it is the header `Idempotency-Key`, or no key if the request lacks that. All clients and
/// routes of a group share the keys, so use random ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdempotencyKey(pub(crate) Option<u128>);

impl IdempotencyKey {
    /// A key of any length. The group stores its 128-bit hash.
    pub fn new(key: impl AsRef<[u8]>) -> Self {
        // All nodes and releases must compute the same hash.
        Self(Some(xxh3_128(key.as_ref())))
    }

    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let header = headers.get("idempotency-key");
        header.map(Self::new).unwrap_or_default()
    }
}

impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&parts.headers))
    }
}
