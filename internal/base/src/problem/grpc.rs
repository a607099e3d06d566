//! A [`Problem`] as the status of a gRPC call.

use axum::http::StatusCode;
use raft_core::node::Outcome;
use tonic::{Code, Status};

use super::Problem;

/// Lets a tonic handler return a [`Problem`] with `?`. The metadata `raft-code` has [`Problem::code`], and `raft-leader-id` has
/// [`Problem::leader`].
///
/// | problem | gRPC code |
/// |---|---|
/// | the code `unknown`, with any HTTP status | `UNKNOWN` |
/// | the code `not_leader`, or 408, 502, 503, 504 | `UNAVAILABLE` |
/// | 400, 422 | `INVALID_ARGUMENT` |
/// | 401 | `UNAUTHENTICATED` |
/// | 403 | `PERMISSION_DENIED` |
/// | 404, 410 | `NOT_FOUND` |
/// | 405, 501 | `UNIMPLEMENTED` |
/// | 413, 429, 507 | `RESOURCE_EXHAUSTED` |
/// | any other status from 400 to 499 | `FAILED_PRECONDITION` |
/// | any other status | `INTERNAL` |
impl From<Problem> for Status {
    fn from(problem: Problem) -> Self {
        let mut status = Self::new(code_of(&problem), problem.message);

        let metadata = status.metadata_mut();
        if let Ok(code) = problem.code.parse() {
            metadata.insert("raft-code", code);
        }
        if let Some(leader) = problem.leader {
            metadata.insert("raft-leader-id", leader.into());
        }
        status
    }
}

fn code_of(problem: &Problem) -> Code {
    // Clients and proxies retry `UNAVAILABLE` by themselves.
    if problem.outcome() == Outcome::Unknown {
        return Code::Unknown;
    }
    if problem.code == "not_leader" {
        return Code::Unavailable;
    }

    match problem.status() {
        StatusCode::REQUEST_TIMEOUT
        | StatusCode::BAD_GATEWAY
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => Code::Unavailable,
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => Code::InvalidArgument,
        StatusCode::UNAUTHORIZED => Code::Unauthenticated,
        StatusCode::FORBIDDEN => Code::PermissionDenied,
        StatusCode::NOT_FOUND | StatusCode::GONE => Code::NotFound,
        StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => Code::Unimplemented,
        StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::TOO_MANY_REQUESTS
        | StatusCode::INSUFFICIENT_STORAGE => Code::ResourceExhausted,
        other if other.is_client_error() => Code::FailedPrecondition,
        _ => Code::Internal,
    }
}
