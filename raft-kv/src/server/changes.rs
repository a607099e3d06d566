//! The handlers that write: `PUT`, `DELETE` and `POST /kv`. Each turns its request into one
//! transaction, has it applied exactly once, and maps the result to an HTTP response.

use std::sync::Arc;

use axum::Json;
use axum::extract::{FromRequest as _, Path, Request, State};
use axum::http::header::{CONTENT_RANGE, ETAG, HeaderName};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::node::ProposeError;

use super::preconditions::{Preconditions, condition_failed, etag};
use super::service::{Service, bad_request, failed};
use super::{batch, keyed};
use crate::api::Changed;
use crate::kv::{Change, Done, Effect, Transaction};

/// Handles `PUT /kv/KEY`. It takes the whole request, because the `HeaderMap` extractor would copy
/// all headers.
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
    // Reject a partial `PUT` (RFC 9110 §14.5), because the part would be stored as the whole value.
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
    let transaction = batch::parse(&headers, body).await?;
    service
        .change(&transaction, headers.get(IDEMPOTENCY_KEY))
        .await
}

impl Service {
    /// Applies the changes exactly once. A request with the same `Idempotency-Key` and the same
    /// changes is a retry.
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

    /// Encodes a command, and checks all size limits. A request that exceeds one thus fails without
    /// waiting for a leader.
    fn encode(&self, transaction: &Transaction) -> Result<Bytes, Problem> {
        transaction.keys().try_for_each(batch::check_key)?;
        let command = transaction.encode().map_err(|_| batch::too_many_keys())?;
        let (bytes, bytes_max) = (command.len(), self.node().config().entry_bytes_max);
        match bytes <= bytes_max {
            true => Ok(command),
            false => Err(ProposeError::TooLarge { bytes, bytes_max }.into()),
        }
    }
}

/// The header by which a client marks repetitions of a request.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
