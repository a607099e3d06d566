//! Recognizes two errors of `POST /commands` by their text, because a host of 0.1.8 gives them no
//! code of their own. With both, the host has proposed nothing.

use axum::http::StatusCode;
use raft_core::id::GroupId;

use crate::api::Problem;

/// Whether the host's program does not know the command.
pub fn is_unknown_command(problem: &Problem) -> bool {
    let text = "this node's program does not know the command: upgrade it before clients propose such commands";
    *problem == Problem::new(StatusCode::CONFLICT, "refused", &text)
}

/// Whether the host has no replica of `group` that is fit to serve.
pub fn cannot_serve(problem: &Problem, group: GroupId) -> bool {
    let text =
        format!("the replica of group {group} has moved, has stopped or cannot serve: try again");
    *problem == Problem::unavailable(&text)
}
