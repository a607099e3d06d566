//! [`IdempotencyKey`]: lets a client retry a request without having it applied twice.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use crate::call::request::{self, CommandName, IDEMPOTENCY_KEY};

/// The idempotency key of a request, which lets a client retry it safely at any node. Pass it to
/// [`Group::execute_keyed`](crate::Group::execute_keyed). The default is no key.
///
/// As an argument of a handler, it is the header `Idempotency-Key`, or no key if the request lacks that. All clients and
/// routes of a group share the keys, so use random ones.
///
/// A call with a known key counts as a retry, and gets the first response, in two cases:
///
/// - It has the same command.
/// - It handles the same HTTP request: the same site, client certificate, method, path, query, body and headers.
///   Headers of connections, proxies and traces are ignored.
///
/// So a handler may put a `HashMap`, the time or a random ID into its command. Any other call with a known key fails
/// with the status 422. If customers share a group, put the customer into the command too.
///
/// The site is the name in `X-Forwarded-Host`, `Forwarded` or `Host`. An IP address, `localhost` and the name of a node in the
/// configuration are not sites, so a client may retry at a different node's own address. Requests are compared by a short hash, so
/// about one in a million different requests with a reused key gets the first response instead of the status 422.
///
/// A command takes one log entry, with a key or without. A retry with a different command takes two or more. A key's
/// expiry needs the cluster time, so a replica's first keyed command takes two entries if it has seen no write or
/// election since it started or installed a snapshot. After an election or a restart in an idle group, a key may be
/// remembered for longer than its lifetime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdempotencyKey(Key);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Key {
    #[default]
    Absent,
    /// Usually an unset variable of a client, whose requests would all count as retries of each other.
    Empty,
    Given(CommandName),
}

impl IdempotencyKey {
    /// A key of any length. The group stores its 128-bit hash. A command with an empty key is rejected.
    pub fn new(key: impl AsRef<[u8]>) -> Self {
        match key.as_ref() {
            // Clients may quote the header's value.
            b"" | b"\"\"" => Self(Key::Empty),
            // All nodes and releases must compute the same hash.
            key => Self(Key::Given(CommandName::new(xxh3_128(key)))),
        }
    }

    /// The same key, with the bytes that identify the client's request. They take the place of the HTTP request when a retry is
    /// compared with the first attempt, so include who is asking, and everything that the client can choose.
    ///
    /// Use it where the service does not see the request: in a spawned task, in a route that was not given to the
    /// [`Service`](crate::Service), or with a different protocol. Without it, only the commands are compared there.
    #[must_use]
    pub fn for_request(mut self, request: impl AsRef<[u8]>) -> Self {
        if let Key::Given(name) = &mut self.0 {
            name.request_hash = Some(xxh3_64(request.as_ref()));
        }
        self
    }

    fn of(headers: &HeaderMap) -> Self {
        headers
            .get(IDEMPOTENCY_KEY)
            .map(Self::new)
            .unwrap_or_default()
    }

    /// The name for one command to `group`, which its fallbacks share. `None` without a key.
    pub(crate) fn name_in(self, group: GroupId) -> Result<Option<CommandName>, Problem> {
        match self.0 {
            Key::Absent => Ok(None),
            Key::Empty => {
                let text = "the Idempotency-Key is empty: send a random key, or none";
                Err(Problem::new(StatusCode::BAD_REQUEST, "refused", &text))
                    .inspect_err(request::note_failure)
            }
            Key::Given(name) if name.request_hash.is_some() => Ok(Some(name)),
            Key::Given(name) => Ok(Some(request::name_for_key(group, name.key))),
        }
    }
}

/// The key in the metadata `idempotency-key` of a gRPC call, or no key if the call lacks that.
#[cfg(feature = "grpc")]
impl<T> From<&tonic::Request<T>> for IdempotencyKey {
    fn from(request: &tonic::Request<T>) -> Self {
        Self::of(request.metadata().as_ref())
    }
}

impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&parts.headers))
    }
}
