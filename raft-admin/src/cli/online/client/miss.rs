//! Classifies a failed request by what the caller may do next.
//!
//! A request that has had no effect can go to another node. One with an unknown outcome can be
//! repeated only if it is idempotent.

use axum::http::StatusCode;

use crate::api::Problem;
use crate::cli::failure::Failure;

/// The result of one request to one node.
pub(super) type Answer<T> = Result<T, Miss>;

pub(crate) enum Miss {
    /// The request failed here, but another node may accept it.
    Elsewhere(Failure),
    /// As `Elsewhere`, and nothing responds at this URL.
    Down(Failure),
    /// As `Elsewhere`, and this host has no replica of the group. It may have been removed a moment ago.
    NoReplica(Failure),
    /// Every node would reject the request.
    Rejected(Failure),
    /// The request may have been carried out, or may still be.
    Unknown(Failure),
}

impl Miss {
    pub(super) fn of_problem(problem: Problem, only_reads: bool) -> Self {
        let lacks_permission = matches!(
            problem.status(),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
        );
        let kind = match problem.code.as_str() {
            "not_leader" | "stopped" | "unavailable" | "no_directory" => Self::Elsewhere,
            "no_replica" if !only_reads => Self::NoReplica,
            "unknown" if !only_reads => Self::Unknown,
            // One node may be unable to show what a different one can. Permissions are the same everywhere.
            _ if only_reads && !lacks_permission => Self::Elsewhere,
            _ => Self::Rejected,
        };
        kind(Failure::of_problem(problem))
    }

    /// Whether an idempotent request may succeed if it is repeated later.
    pub(crate) fn is_transient(&self) -> bool {
        !matches!(self, Self::Rejected(_))
    }

    pub(crate) fn failure(self) -> Failure {
        let (Self::Elsewhere(failure)
        | Self::Down(failure)
        | Self::NoReplica(failure)
        | Self::Rejected(failure)
        | Self::Unknown(failure)) = self;
        failure
    }
}
