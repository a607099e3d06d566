//! Recognizes a node whose release is too old for this `raftctl`, by a route that it lacks.

use axum::http::StatusCode;

use crate::cli::failure::Failure;

/// Whether the server has no such route. A missing group or replica has a code of its own.
pub(super) fn lacks_route(failure: &Failure) -> bool {
    failure.problem().is_some_and(|problem| {
        problem.status() == StatusCode::NOT_FOUND && problem.code == "refused"
    })
}

/// The failure for an admin API that answers other requests, and lacks a route that every supported release has.
pub(super) fn too_old(url: &str) -> Failure {
    Failure::new(format!(
        "the node at {url} is too old for this command: upgrade to 0.1.8 first"
    ))
}
