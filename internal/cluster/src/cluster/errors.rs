//! The errors that the directory's calls have in common, each with its HTTP status and its code.

use std::fmt::Display;

use axum::http::StatusCode;
use raft_core::id::GroupId;

use crate::api::Problem;

pub(super) const NO_QUORUM: &str = "the cluster's directory has no quorum, so no group is created or moved: start its voters, or use \
                                    `raftctl hosts rebuild` if they are lost";

/// The error of a request that needs a working cluster directory.
pub fn no_directory(reason: &dyn Display) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "no_directory", reason)
}

/// The error for a group that the cluster directory does not have.
pub fn no_group(group: GroupId) -> Problem {
    let text = format!("the cluster has no group {group}: `raftctl groups` lists its groups");
    Problem::new(StatusCode::NOT_FOUND, "no_group", &text)
}

pub(super) fn rejected(reason: &dyn Display) -> Problem {
    Problem::new(StatusCode::CONFLICT, "refused", reason)
}

pub(super) fn invalid(reason: &dyn Display) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "refused", reason)
}
