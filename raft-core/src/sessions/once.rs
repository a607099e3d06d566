//! Executes a single command exactly once, without a session to open and close.

use std::time::Duration;

use bytes::Bytes;

use super::client::ask;
use super::error::SessionError;
use super::exchange::Exchange;
use super::limits::{NamedLimits, SessionLimits};
use super::proposer::Proposer;
use crate::store::rng::entropy;
use crate::time::ClusterTime;

/// Applies one command exactly once and returns its response, retrying as often as needed. It takes
/// one log entry, whereas a [`SessionClient`](super::SessionClient) takes three: to open a session,
/// to use it, and to close it. This is for programs that end after one change, such as a
/// command-line tool. The command is a [named request](execute_named) with a random name.
///
/// `now` is the group's current time, from the leader's [`RaftStatus::time`]. The command is
/// applied within [`SessionLimits::lifetime`] after `now` or never, and the group remembers it for
/// that long. Choose a lifetime longer than `within`. If `now` is further back than the lifetime,
/// the command is rejected.
///
/// [`RaftStatus::time`]: crate::node::RaftStatus::time
///
/// # Errors
/// [`SessionError`]. Its [outcome](SessionError::outcome) says whether the command was applied, as
/// far as that is known.
pub async fn execute_once<P: Proposer>(
    proposer: &P,
    command: impl Into<Bytes>,
    limits: SessionLimits,
    now: ClusterTime,
    within: Duration,
) -> Result<Bytes, SessionError> {
    let token = u128::from(entropy()) << 64 | u128::from(entropy());
    execute_named(proposer, token, command, limits, now, within).await
}

/// As [`execute_once`], with an idempotency key `name` that the caller chooses. While the group
/// remembers the request, a command with the same name is not applied again, even if it comes from
/// a different proposer. It gets the first response instead. Use it in a server whose clients send
/// an idempotency key, and may retry at a different server.
///
/// Of `limits`, only the lifetime and the size of a response count. The table of named requests has
/// its [default size](NamedLimits::table_bytes_max). With the default lifetime of an hour it
/// sustains 1,000 requests a second with responses of up to 90 bytes. [`execute_named_with`] sets
/// the size too.
///
/// # Errors
/// As [`execute_named_with`].
pub async fn execute_named<P: Proposer>(
    proposer: &P,
    name: u128,
    command: impl Into<Bytes>,
    limits: SessionLimits,
    now: ClusterTime,
    within: Duration,
) -> Result<Bytes, SessionError> {
    limits.validate()?;
    let limits = NamedLimits {
        lifetime: limits.lifetime,
        response_bytes_max: limits.response_bytes_max,
        ..NamedLimits::default()
    };
    execute_named_with(proposer, name, command, limits, now, within).await
}

/// As [`execute_named`], with all limits of named requests.
///
/// A request normally takes one log entry. It takes three when the table might be full, which is
/// estimated as if every stored response had the largest size. So do not set
/// [`NamedLimits::response_bytes_max`] higher than needed.
///
/// # Errors
/// As [`execute_once`]. [`SessionError::TooManySessions`] if the table of named requests is full,
/// and [`SessionError::NameReused`] if the group remembers a different command under this name.
pub async fn execute_named_with<P: Proposer>(
    proposer: &P,
    name: u128,
    command: impl Into<Bytes>,
    limits: NamedLimits,
    now: ClusterTime,
    within: Duration,
) -> Result<Bytes, SessionError> {
    let exchange = Exchange::named(name, [None; 2], limits, now)?;
    Ok(ask(proposer, exchange, command.into(), within)
        .await?
        .response)
}

/// As [`execute_named_with`], for a command whose bytes may differ in a retry, because it has a
/// `HashMap`, a timestamp or a random ID. `request_hash` is a hash of the client's request from
/// which the command was built.
///
/// A retry gets the first response if its command or its hash is the same. If only the hash is, the
/// retry takes a second entry. The group keeps about 20 bits of the hash, so one in a million
/// reuses of a name for a different request gets the first response instead of an error. The name
/// is remembered for up to a second longer.
///
/// # Errors
/// As [`execute_named_with`]. [`SessionError::NameReused`] only if both the command and the hash
/// differ.
pub async fn execute_named_from<P: Proposer>(
    proposer: &P,
    name: u128,
    request_hash: u64,
    command: impl Into<Bytes>,
    limits: NamedLimits,
    now: ClusterTime,
    within: Duration,
) -> Result<Bytes, SessionError> {
    let hashes = [Some(request_hash), None];
    let exchange = Exchange::named(name, hashes, limits, now)?;
    Ok(ask(proposer, exchange, command.into(), within)
        .await?
        .response)
}
