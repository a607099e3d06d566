//! Gives the error responses of an application's routes one format, with a truthful outcome.
//!
//! A client decides by an error's code whether its request may have been applied. But a handler may execute a command
//! and then fail with an error that claims that nothing happened. This module changes the code of such an error to
//! `unknown`.

use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use raft_admin::server::Problem;
#[cfg(feature = "grpc")]
use raft_http::grpc;

use crate::call::request::RequestRecord;

const AFTER_EFFECT: &str =
    "an earlier command of this request may have been applied, and then a call failed: ";

/// Turns a plain-text error into a [`Problem`], and corrects any code of the library's that would deny an effect of the
/// request. A response with its own content type passes unchanged, and so does a `Problem` that the handler has made.
pub(super) async fn complete(answer: Response, request: &RequestRecord) -> Response {
    let status = answer.status();
    if !status.is_client_error() && !status.is_server_error() {
        return answer;
    }

    if is_plain(&answer) {
        let answer = Problem::complete(answer).await;
        // The handler may have failed at any point, also after a command in a different task.
        if request.has_effect || status.is_server_error() {
            return with_unknown_outcome(answer, "");
        }
        return answer;
    }

    if request.later_failure.is_some()
        && answer.extensions().get::<Problem>() == request.later_failure.as_ref()
    {
        return with_unknown_outcome(answer, AFTER_EFFECT);
    }
    answer
}

/// As [`complete`], for a gRPC call.
#[cfg(feature = "grpc")]
pub(super) async fn complete_call(mut answer: Response, request: &RequestRecord) -> Response {
    if let Some(failure) = &request.later_failure
        && let Some(status) = answer.extensions().get::<tonic::Status>()
        && status.message() == failure.message
    {
        answer = failure.clone().into_response();
    }

    let has_no_route = answer.status() == StatusCode::NOT_FOUND && is_plain(&answer);
    if !has_no_route || request.has_effect {
        answer = complete(answer, request).await;
    }
    grpc::complete(answer)
}

/// Whether a response says that something does not exist.
pub(super) fn is_not_found(answer: &Response) -> bool {
    #[cfg(feature = "grpc")]
    if grpc::has_failed_with(answer, tonic::Code::NotFound) {
        return true;
    }
    answer.status() == StatusCode::NOT_FOUND
}

/// Whether the response is a bare status or a string, as the rejections of axum's extractors are.
pub(super) fn is_plain(answer: &Response) -> bool {
    let headers = answer.headers();
    let has_default_type = headers
        .get(CONTENT_TYPE)
        .is_none_or(|kind| kind == "text/plain; charset=utf-8");
    has_default_type && !headers.contains_key(CONTENT_ENCODING)
}

/// Changes the code of a [`Problem`] to `unknown`, and puts `prefix` before its message.
fn with_unknown_outcome(mut answer: Response, prefix: &str) -> Response {
    if let Some(mut problem) = answer.extensions_mut().remove::<Problem>() {
        problem.code = "unknown".into();
        problem.message.insert_str(0, prefix);
        answer.headers_mut().remove(CONTENT_LENGTH);
        answer.extensions_mut().insert(problem.clone());
        *answer.body_mut() = problem.into_response().into_body();
    }
    answer
}
