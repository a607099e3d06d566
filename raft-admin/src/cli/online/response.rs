//! Reads the body of a node's response, with a timeout and a size limit.

use axum::body::{Bytes, to_bytes};
use axum::response::Response;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::cli::failure::{Failure, OrFail as _};
use crate::http::watchdog::SILENCE_MAX;

const ANSWER_BYTES_MAX: usize = 64 << 20;

pub(super) async fn body(node: &str, answer: Response) -> Result<Bytes, Failure> {
    let body = timeout(SILENCE_MAX, to_bytes(answer.into_body(), ANSWER_BYTES_MAX)).await;
    let broken = || format!("the response of {node} was interrupted");
    body.or_fail(broken)?.or_fail(broken)
}

pub(super) fn parse<T: DeserializeOwned>(node: &str, body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).or_fail(|| format!("{node} sent an unexpected response"))
}
