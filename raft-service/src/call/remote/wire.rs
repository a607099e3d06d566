//! The messages of `POST /raft/commands`, by which a host without a replica proposes commands at one that has it.
//!
//! The header [`ADDRESS`] names the group. The bodies are MessagePack with the names of the fields, so a later release may add some.
//! The body of an error is a [`Rejection`] as JSON.

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::id::{GroupId, LogId};
use raft_core::node::Applied;
use serde::{Deserialize, Serialize};

use crate::call::error::{CallError, Kind};
use crate::call::local::{Lineage, Needs};

pub(crate) const PATH: &str = "/commands";
pub(crate) const ADDRESS: HeaderName = HeaderName::from_static("raft-group");

/// The header [`ADDRESS`], as JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct Address {
    /// The cluster's ID, because a different cluster may have taken over the receiver's address.
    pub(crate) cluster: String,
    pub(crate) group: GroupId,
}

/// The body of a request.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Question {
    /// Answered with the `Facts`.
    Facts { needs: Needs, within: Duration },
    /// Answered with a [`Verdict`] on each payload of each parcel.
    Propose(Vec<Parcel>),
}

/// The payloads of one lane's attempt, in their order.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Parcel {
    pub(super) lineage: Lineage,
    pub(super) within: Duration,
    pub(super) payloads: Vec<Bytes>,
}

/// The result of one payload: its log entry and response, or an error with its HTTP status.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Applied(LogId, Bytes),
    Failed(Kind, u16, Problem),
}

/// The error of a whole request.
#[derive(Serialize, Deserialize)]
pub(crate) struct Rejection {
    #[serde(flatten)]
    pub(crate) problem: Problem,
    /// Set if this member has proposed nothing, and a different one may take the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) declined: Option<Declined>,
}

/// The reason why a member leaves a request to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Declined {
    /// The member's program does not know the only command.
    UnknownCommand,
    /// The member's replica has moved, has stopped or is not fit to serve.
    CannotServe,
}

impl Rejection {
    pub(crate) fn cannot_serve(group: GroupId) -> Self {
        let problem = Problem::unavailable(&format!(
            "the replica of group {group} has moved, has stopped or cannot serve: try again"
        ));
        let declined = Some(Declined::CannotServe);
        Self { problem, declined }
    }
}

impl From<Problem> for Rejection {
    fn from(problem: Problem) -> Self {
        let declined = None;
        Self { problem, declined }
    }
}

impl From<CallError> for Rejection {
    fn from(error: CallError) -> Self {
        let declined = (error.kind == Kind::UnknownCommand).then_some(Declined::UnknownCommand);
        let problem = error.into();
        Self { problem, declined }
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        // The problem supplies the status and the headers.
        let mut answer = self.problem.clone().into_response();
        *answer.body_mut() = Json(self).into_response().into_body();
        answer
    }
}

impl From<Result<Applied, CallError>> for Verdict {
    fn from(result: Result<Applied, CallError>) -> Self {
        match result {
            Ok(Applied { id, response }) => Self::Applied(id, response),
            Err(error) => {
                let (kind, problem) = (error.kind, Problem::from(error));
                Self::Failed(kind, problem.status().as_u16(), problem)
            }
        }
    }
}

impl From<Verdict> for Result<Applied, CallError> {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Applied(id, response) => Ok(Applied { id, response }),
            Verdict::Failed(kind, status, Problem { code, message, .. }) => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
                Err(CallError::new(kind, Problem::new(status, &code, &message)))
            }
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    let encoded = rmp_serde::to_vec_named(message);
    encoded.expect("the messages have no map").into()
}
