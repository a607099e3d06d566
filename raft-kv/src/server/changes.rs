//! The requests that change keys.

use std::sync::Arc;

use axum::Json;
use axum::extract::{DefaultBodyLimit, FromRequest as _, Path, Request, State};
use axum::http::header::{CONTENT_RANGE, ETAG, HeaderName};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::node::ProposeError;
use serde::{Deserialize, Deserializer};

use super::keyed;
use super::preconditions::{Preconditions, condition_failed, etag};
use super::service::{Service, bad_request, failed, too_large};
use crate::api::Changed;
use crate::kv::{
    Change, Command, Condition, Done, Effect, Guard, KEY_BYTES_MAX, Test, Transaction,
};

/// Takes the whole request, because the extractor of the headers would copy them all.
pub(super) async fn put(
    State(service): State<Arc<Service>>,
    Path(key): Path<String>,
    preconditions: Preconditions,
    request: Request,
) -> Result<Response, Problem> {
    let name = request.headers().get(IDEMPOTENCY_KEY).cloned();
    let is_part = request.headers().contains_key(CONTENT_RANGE);
    let value = match Bytes::from_request(request, &()).await {
        Ok(value) => value,
        Err(rejection) => return Ok(rejection.into_response()),
    };
    // RFC 9110 §14.5: the part would be stored as the whole value.
    if is_part {
        return Err(bad_request(
            "Content-Range is not supported: send the whole value",
        ));
    }
    let transaction = Transaction::of_key(Change::put(key, value), preconditions.tests());
    service.change(&transaction, name.as_ref()).await
}

pub(super) async fn delete(
    State(service): State<Arc<Service>>,
    Path(key): Path<String>,
    preconditions: Preconditions,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let transaction = Transaction::of_key(Change::delete(key), preconditions.tests());
    service
        .change(&transaction, headers.get(IDEMPOTENCY_KEY))
        .await
}

pub(super) async fn change_all(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Problem> {
    let transaction = batch(&headers, body).await?;
    service
        .change(&transaction, headers.get(IDEMPOTENCY_KEY))
        .await
}

/// A [`ChangeRequest`](crate::api::ChangeRequest) whose value may be missing.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BatchEntry {
    key: String,
    /// `None` for a guard, and `Some(None)` for a delete.
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<String>>,
    #[serde(default, rename = "if")]
    condition: Condition,
}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(from).map(Some)
}

/// Parses the body of `POST /kv`.
async fn batch(headers: &HeaderMap, body: Bytes) -> Result<Transaction, Problem> {
    // Some editors begin a file with a byte-order mark, which RFC 8259 §8.1 lets a parser ignore.
    let json = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
    let mut request = Request::new(body.slice_ref(json).into());
    request.headers_mut().clone_from(headers);
    // The body has passed the server's limit. A new request would get axum's, which is lower.
    DefaultBodyLimit::disable().apply(&mut request);
    let Json(entries) = Json::<Vec<BatchEntry>>::from_request(request, &())
        .await
        .map_err(|error| Problem::new(error.status(), "refused", &error.body_text()))?;

    let (mut changes, mut guards) = (Vec::new(), Vec::new());
    for entry in entries {
        let (key, condition) = (entry.key, entry.condition);
        match entry.value {
            Some(value) => changes.push(Change {
                key,
                value: value.map(Bytes::from),
                condition,
            }),
            None if condition == Condition::Always => {
                let text = format!(
                    "the entry for {key:?} has neither a value nor a condition: to delete the key, write \"value\": null"
                );
                let status = StatusCode::UNPROCESSABLE_ENTITY;
                return Err(Problem::new(status, "refused", &text));
            }
            None => {
                let test = Test::AnyOf(vec![condition]);
                guards.push(Guard { key, test });
            }
        }
    }

    let command = Command(changes);
    Ok(Transaction { guards, command })
}

impl Service {
    /// Makes the changes once. A request with the same `Idempotency-Key` and the same changes is a repetition.
    async fn change(
        &self,
        transaction: &Transaction,
        idempotency_key: Option<&HeaderValue>,
    ) -> Result<Response, Problem> {
        let command = self.encode(transaction)?;
        let response = match idempotency_key {
            None => self.replica.execute(command).await?,
            Some(header) if header.is_empty() || header == "\"\"" => {
                return Err(bad_request(
                    "the Idempotency-Key is empty: send a random key, or none",
                ));
            }
            // Boxed, so that it does not enlarge the future of every change.
            Some(header) => Box::pin(keyed::execute(self, header, transaction, command)).await?,
        };
        let Done { id, effect } = Done::decode(&response).map_err(|error| failed(&error))?;
        match effect {
            Effect::Changed { existed } => {
                let changed = Changed {
                    index: id.index.get(),
                    term: id.term.get(),
                    existed,
                };
                Ok(([(ETAG, etag(changed.index))], Json(changed)).into_response())
            }
            Effect::ConditionFailed { change, changed_by } => {
                let key = transaction.keys().nth(change as usize);
                Err(condition_failed(key.unwrap_or_default(), changed_by))
            }
            Effect::NotUnderstood => Err(failed(&"the store cannot decode the command")),
        }
    }

    /// Encodes a command that is within all limits. So a request beyond them never waits for a leader.
    fn encode(&self, transaction: &Transaction) -> Result<Bytes, Problem> {
        let mut lengths = transaction.keys().map(str::len);
        if let Some(length) = lengths.find(|length| !(1..=KEY_BYTES_MAX).contains(length)) {
            let text = format!("a key has from 1 to {KEY_BYTES_MAX} bytes, not {length}");
            return Err(bad_request(&text));
        }
        let command = transaction.encode().map_err(|_| {
            too_large("the keys and conditions of the batch exceed the limit of 1 MiB: split it")
        })?;
        let (bytes, bytes_max) = (command.len(), self.node().config().entry_bytes_max);
        match bytes <= bytes_max {
            true => Ok(command),
            false => Err(ProposeError::TooLarge { bytes, bytes_max }.into()),
        }
    }
}

/// The header by which a client marks repetitions of a request.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
