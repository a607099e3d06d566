//! The statuses with which the server ends a call that has begun.

use axum::http::{HeaderMap, StatusCode};
use raft_base::Problem;
use tonic::Status;

/// The trailers of a call whose response has failed half way.
pub(crate) fn trailers_after(error: &axum::Error) -> HeaderMap {
    trailers_of(&interrupted(error))
}

pub(crate) fn trailers_of(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // It cannot fail, because the message is percent-encoded.
    let _ = status.add_header(&mut trailers);
    trailers
}

/// The status of a call that this node ends, and a different one may serve. Clients reconnect only
/// after `UNAVAILABLE`. It has no `raft-code`, as after a lost connection, because the handler may
/// have acted.
pub(crate) fn ended_because(reason: &str) -> Status {
    Status::unavailable(format!("{reason}; the call may have had an effect"))
}

pub(super) fn interrupted(error: &axum::Error) -> Status {
    Problem::new(StatusCode::BAD_GATEWAY, "unknown", error).into()
}
