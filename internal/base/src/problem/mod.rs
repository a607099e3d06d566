//! The error of a request.

#[cfg(feature = "grpc")]
mod grpc;

use std::fmt::Display;

use axum::Json;
use axum::body::{HttpBody as _, to_bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use raft_core::codec::CodecError;
use raft_core::host::{DestroyedGroup, GroupError};
use raft_core::id::NodeId;
use raft_core::node::{
    ChangeMembershipError, ChangeRefusal, FoundError, Outcome, ProposeError, ReadError,
    RestoreError, SetConfigError, SnapshotError, StopReason, TransferError,
    TransferLeadershipError,
};
use raft_core::sessions::SessionError;
use raft_core::typed::TypedError;
use serde::{Deserialize, Serialize};

/// The longest text of an error, which may quote any amount of input.
const TEXT_BYTES_MAX: usize = 4096;
/// Replaces axum's text, which does not name the limit.
const BODY_TOO_LARGE: &str =
    "the request body is larger than the limit of this route, by default 2 MiB: send less at once";

/// The body of every error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// The kind of the error for programs: `not_leader`, `refused`, `unavailable` (nothing was done, and a later
    /// attempt may succeed), `unknown`, `stopped`, `no_replica` (the host has no replica of the group), `no_group`,
    /// `no_directory` (the cluster has no directory yet, or this host is not in it),
    /// `upgrade_needed` (a host may lack this feature), `not_local`, `no_token`, `no_certificate`,
    /// `no_right` or `other_site`. [`Problem::outcome`] says whether the request may have taken effect.
    pub code: String,
    /// The error and how to fix it, for people.
    pub message: String,
    /// The leader, if the code is `not_leader` and this node knows the leader.
    pub leader: Option<u64>,
    #[serde(skip)]
    status: u16,
}

impl Problem {
    /// A problem of a service's own API. `message` should name the remedy. Beyond 4 KiB, its middle is left out.
    pub fn new(status: StatusCode, code: &str, message: &dyn Display) -> Self {
        Self {
            code: code.to_owned(),
            message: shortened(message.to_string()),
            leader: None,
            status: status.as_u16(),
        }
    }

    /// Turns an error response of axum itself, for instance to invalid JSON, into a [`Problem`].
    pub async fn complete(answer: Response) -> Response {
        let status = answer.status();
        let is_error = status.is_client_error() || status.is_server_error();
        let kind = answer.headers().get(CONTENT_TYPE);
        if !is_error || kind.is_some_and(|kind| kind == "application/json") {
            return answer;
        }
        let (mut head, text) = answer.into_parts();
        // A text of a known size is in memory already.
        let size = text
            .size_hint()
            .exact()
            .and_then(|size| size.try_into().ok());
        let text = to_bytes(text, size.unwrap_or(TEXT_BYTES_MAX))
            .await
            .unwrap_or_default();
        let text = match text.as_ref() {
            [] => status.to_string().into(),
            text if text.ends_with(b"length limit exceeded") => BODY_TOO_LARGE.into(),
            text => String::from_utf8_lossy(text),
        };
        let mut answer = Self::new(status, "refused", &text).into_response();
        head.headers.remove(CONTENT_TYPE);
        head.headers.remove(CONTENT_LENGTH);
        answer.headers_mut().extend(head.headers);
        answer
    }

    /// The refusal of a request to which several rules apply, none of which grants it. A client that has
    /// proved its name learns what is missing; any other client learns all ways to do so.
    #[doc(hidden)]
    pub fn of_all(refusals: &[Self]) -> Self {
        if let Some(known) = refusals.iter().find(|it| it.code == "no_right") {
            return known.clone();
        }
        let Some(last) = refusals.last() else {
            let text = "nobody may use this API";
            return Self::new(StatusCode::FORBIDDEN, "no_right", &text);
        };
        let texts: Vec<&str> = refusals.iter().map(|it| it.message.as_str()).collect();
        Self::new(last.status(), &last.code, &texts.join("; or "))
    }

    /// Whether the failed call may have taken effect. After [`Outcome::Unknown`], which is the code `unknown`, repeat the call only
    /// if it is idempotent or has an idempotency key. For a code of your own, this is [`Outcome::NeverApplied`].
    pub fn outcome(&self) -> Outcome {
        if self.code == "unknown" {
            Outcome::Unknown
        } else {
            Outcome::NeverApplied
        }
    }

    /// The HTTP status of the response.
    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    #[doc(hidden)]
    pub fn not_leader(leader: Option<NodeId>, error: &dyn Display) -> Self {
        Self {
            leader: leader.map(NodeId::get),
            ..Self::new(StatusCode::CONFLICT, "not_leader", error)
        }
    }

    /// A command was not proposed, because it cannot be encoded.
    #[doc(hidden)]
    pub fn of_unencodable(error: &CodecError) -> Self {
        let status = match error {
            CodecError::UnsupportedCommand { .. } | CodecError::MisreadCommand => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            CodecError::ChangedCommand { .. } => StatusCode::BAD_REQUEST,
            _ if error.is_invalid_value() => StatusCode::BAD_REQUEST,
            _ => StatusCode::PAYLOAD_TOO_LARGE,
        };
        Self::new(status, "refused", error)
    }

    /// The group has decided against the request, or cannot carry it out now. Nothing has changed.
    fn refused(error: &dyn Display) -> Self {
        Self::new(StatusCode::CONFLICT, "refused", error)
    }

    /// Nothing was done, and a later attempt may succeed.
    pub fn unavailable(error: &dyn Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", error)
    }

    /// The request may have been carried out, or may still be.
    #[doc(hidden)]
    pub fn unknown(error: &dyn Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unknown", error)
    }
}

/// Keeps the beginning, which names the fault, and the end, which names the remedy.
fn shortened(text: String) -> String {
    const GAP: &str = " ... ";
    const KEPT_BYTES: usize = (TEXT_BYTES_MAX - GAP.len()) / 2;

    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let beginning = (0..=KEPT_BYTES).rev().find_map(|end| text.get(..end));
    let end = (text.len() - KEPT_BYTES..).find_map(|start| text.get(start..));
    [beginning.unwrap_or_default(), end.unwrap_or_default()].join(GAP)
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut answer = (self.status(), Json(&self)).into_response();
        // Middleware need not parse the body.
        answer.extensions_mut().insert(self);

        let (name, value) = match answer.status() {
            StatusCode::UNAUTHORIZED => (WWW_AUTHENTICATE, "Bearer"),
            StatusCode::TOO_MANY_REQUESTS => (RETRY_AFTER, "1"),
            _ => return answer,
        };
        let value = HeaderValue::from_static(value);
        answer.headers_mut().insert(name, value);
        answer
    }
}

impl From<StopReason> for Problem {
    fn from(reason: StopReason) -> Self {
        let text = format!("the node has stopped: {reason}");
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", &text)
    }
}

impl From<ChangeMembershipError> for Problem {
    fn from(error: ChangeMembershipError) -> Self {
        match error {
            ChangeMembershipError::Stopped(reason) => reason.into(),
            ChangeMembershipError::Refused(ChangeRefusal::NotLeader(leader)) => {
                Self::not_leader(leader, &error)
            }
            // The leader is new, or another change is being committed.
            ChangeMembershipError::Refused(ChangeRefusal::NotReady) => Self::unavailable(&error),
            ChangeMembershipError::Refused(refusal) => Self::refused(&refusal),
            ChangeMembershipError::DifferentGroup { .. } => Self::refused(&error),
            other => Self::unknown(&other),
        }
    }
}

impl From<TransferLeadershipError> for Problem {
    fn from(error: TransferLeadershipError) -> Self {
        match error {
            TransferLeadershipError::Stopped(reason) => reason.into(),
            TransferLeadershipError::Failed(TransferError::NotLeader(leader)) => {
                Self::not_leader(leader, &error)
            }
            TransferLeadershipError::Failed(TransferError::InProgress(_)) => {
                Self::unavailable(&error)
            }
            // This node has given up its leadership, so something has changed.
            TransferLeadershipError::Failed(
                TransferError::OtherLeader(_) | TransferError::Unknown(_),
            ) => Self::unknown(&error),
            other => Self::refused(&other),
        }
    }
}

impl From<GroupError> for Problem {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Stopped(reason) => reason.into(),
            GroupError::Unknown(_) => Self::new(StatusCode::NOT_FOUND, "no_replica", &error),
            GroupError::UnknownCopy { .. } => Self::new(StatusCode::NOT_FOUND, "refused", &error),
            GroupError::InvalidLabel | GroupError::InvalidMembership(_) => {
                Self::new(StatusCode::BAD_REQUEST, "refused", &error)
            }
            GroupError::NoLeader(_) | GroupError::TimedOut(_) | GroupError::NotDeleted { .. } => {
                Self::unknown(&error)
            }
            other => Self::refused(&other),
        }
    }
}

impl From<DestroyedGroup> for Problem {
    fn from(destroyed: DestroyedGroup) -> Self {
        Self::new(StatusCode::NOT_FOUND, "no_replica", &destroyed)
    }
}

impl From<FoundError> for Problem {
    fn from(error: FoundError) -> Self {
        match error {
            FoundError::Stopped(reason) => reason.into(),
            other => Self::refused(&other),
        }
    }
}

impl From<ProposeError> for Problem {
    fn from(error: ProposeError) -> Self {
        match error {
            _ if error.outcome() == Outcome::Unknown => Self::unknown(&error),
            ProposeError::Stopped { reason, .. } => reason.into(),
            ProposeError::TooLarge { .. } => {
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &error)
            }
            // Only an operator can end this, but the client is not at fault.
            ProposeError::Unprepared { .. } => Self::unavailable(&error),
            _ if !error.is_retryable() => Self::refused(&error),
            _ => Self::unavailable(&error),
        }
    }
}

impl From<SessionError> for Problem {
    fn from(error: SessionError) -> Self {
        match error {
            _ if error.outcome() == Outcome::Unknown => Self::unknown(&error),
            SessionError::Unanswered { cause, .. } => cause.into(),
            other => Self::unavailable(&other),
        }
    }
}

impl From<TypedError> for Problem {
    fn from(error: TypedError) -> Self {
        match error {
            TypedError::Propose(error) => error.into(),
            TypedError::Session(SessionError::NameReused) => {
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", &error)
            }
            TypedError::Session(error) => error.into(),
            TypedError::Codec(ref cause) if error.outcome() == Outcome::NeverApplied => {
                Self::of_unencodable(cause)
            }
            // The command was applied, and its response cannot be read.
            _ => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "unknown", &error),
        }
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Stopped(reason) => reason.into(),
            ReadError::ZeroLag => Self::new(StatusCode::BAD_REQUEST, "refused", &error),
            other => Self::unavailable(&other),
        }
    }
}

impl From<SnapshotError> for Problem {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Stopped(reason) => reason.into(),
            other => Self::refused(&other),
        }
    }
}

impl From<SetConfigError> for Problem {
    fn from(error: SetConfigError) -> Self {
        match error {
            SetConfigError::Stopped(reason) => reason.into(),
            other => Self::refused(&other),
        }
    }
}

impl From<RestoreError> for Problem {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::NotLeader { leader } => Self::not_leader(leader, &error),
            other if other.outcome() == Outcome::Unknown => Self::unknown(&other),
            // The state is unchanged, and the next leader can take the same backup.
            RestoreError::Transferring { .. } | RestoreError::LeadershipLost { .. } => {
                Self::not_leader(None, &error)
            }
            RestoreError::Stopped { reason, .. } => reason.into(),
            other => Self::refused(&other),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::extract::{FromRequest as _, Request};
    use axum::http::header::ALLOW;
    use bytes::Bytes;
    use raft_core::id::{LogId, LogIndex, Term};

    use super::*;

    #[tokio::test]
    async fn the_error_for_a_large_body_names_the_limit() {
        let body =
            async |bytes| Bytes::from_request(Request::new(vec![0; bytes].into()), &()).await;
        assert!(body(2 << 20).await.is_ok());
        let answer = Problem::complete(body((2 << 20) + 1).await.into_response()).await;
        assert_eq!(answer.status(), StatusCode::PAYLOAD_TOO_LARGE);
        let text = to_bytes(answer.into_body(), TEXT_BYTES_MAX).await.unwrap();
        assert!(str::from_utf8(&text).unwrap().contains("2 MiB"), "{text:?}");
    }

    #[tokio::test]
    async fn a_long_message_keeps_its_beginning_and_its_end() {
        for padding in ["", "a", "aa"] {
            let text = format!(
                "unknown field {padding}{}, expected `id`",
                "€".repeat(100_000)
            );
            let own = Problem::new(StatusCode::BAD_REQUEST, "refused", &text);
            assert!(own.message.len() <= TEXT_BYTES_MAX);
            assert!(own.message.starts_with("unknown field") && own.message.ends_with("`id`"));

            let plain = Problem::complete((StatusCode::BAD_REQUEST, text).into_response()).await;
            assert_eq!(plain.extensions().get(), Some(&own));
        }
    }

    #[test]
    fn a_restore_that_loses_its_leader_may_be_repeated_only_before_its_last_entry() {
        let code = |error: RestoreError| Problem::from(error).code;
        let lost = |end| RestoreError::LeadershipLost { end };
        let stopped = |outcome| RestoreError::Stopped {
            reason: StopReason::Shutdown,
            outcome,
        };

        let to = NodeId::new(2);
        assert_eq!(code(RestoreError::Transferring { to }), "not_leader");
        assert_eq!(code(lost(None)), "not_leader");
        assert_eq!(code(stopped(Outcome::NeverApplied)), "stopped");

        let end = LogId::new(Term::ZERO, LogIndex::new(9));
        assert_eq!(code(lost(Some(end))), "unknown");
        assert_eq!(code(stopped(Outcome::Unknown)), "unknown");
    }

    #[test]
    fn a_client_is_not_told_to_found_a_group_that_has_no_leader() {
        let problem = Problem::from(ProposeError::NotLeader { leader: None });
        assert!(problem.message.ends_with("no leader is known"), "{problem}");
    }

    #[tokio::test]
    async fn errors_have_the_headers_that_rfc_9110_requires() {
        let anonymous = Problem::new(StatusCode::UNAUTHORIZED, "no_token", &"").into_response();
        assert_eq!(anonymous.headers()[WWW_AUTHENTICATE], "Bearer");
        let method = (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")]).into_response();
        assert_eq!(Problem::complete(method).await.headers()[ALLOW], "GET");
        let own = (
            StatusCode::UNAUTHORIZED,
            [(WWW_AUTHENTICATE, "Basic")],
            "who?",
        );
        let own = Problem::complete(own.into_response()).await;
        assert_eq!(own.headers()[WWW_AUTHENTICATE], "Basic");
        assert_eq!(own.headers()[CONTENT_TYPE], "application/json");
    }
}
