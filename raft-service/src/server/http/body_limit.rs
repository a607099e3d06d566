//! Limits the size of a request's body, and names the limit in the error.

use axum::body::HttpBody as _;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use raft_admin::server::Problem;

use super::errors;

/// The limit on the body of one request.
pub(super) struct BodyLimit {
    bytes_max: usize,
    /// The `Content-Length`, if the request has one.
    declared: Option<u64>,
}

impl BodyLimit {
    /// Limits the body of a request. One that declares a larger length is rejected before it is read.
    pub(super) fn apply(entry_bytes_max: usize, request: &mut Request) -> Result<Self, Problem> {
        let length = request.headers().get(CONTENT_LENGTH);
        let limit = Self {
            // An encoding such as JSON makes a body larger than its command.
            bytes_max: entry_bytes_max.max(BODY_BYTES_MIN) * 2,
            declared: length.and_then(|length| length.to_str().ok()?.parse().ok()),
        };
        if limit.declared > Some(limit.bytes_max as u64) {
            return Err(limit.exceeded());
        }
        if !request.body().is_end_stream() {
            DefaultBodyLimit::max(limit.bytes_max).apply(request);
        }
        Ok(limit)
    }

    /// Fails if an extractor has rejected the body, because its answer is plain text that does not name the limit.
    pub(super) fn check_answer(&self, answer: &Response) -> Result<(), Problem> {
        let is_rejected =
            answer.status() == StatusCode::PAYLOAD_TOO_LARGE && errors::is_plain(answer);
        if is_rejected && self.declared.is_none() {
            return Err(self.exceeded());
        }
        Ok(())
    }

    fn exceeded(&self) -> Problem {
        let text = format!(
            "the request body exceeds the limit of {} bytes: split it, or raise entry_bytes_max on every node",
            self.bytes_max
        );
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &text)
    }
}

const BODY_BYTES_MIN: usize = 1 << 20;
