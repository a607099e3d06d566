//! The requests that change keys.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::{ETAG, HeaderName, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::node::{Outcome, ReadMode};
use raft_core::sessions::{NamedLimits, SessionError, execute_named_with};
use xxhash_rust::xxh3::Xxh3;

use super::service::{Service, WRITE_TIMEOUT, failed};
use crate::api::{ChangeRequest, Changed};
use crate::kv::{Change, Command, Condition, Done, Effect, KEY_BYTES_MAX};

pub(super) async fn put(
    State(service): State<Arc<Service>>,
    Path(key): Path<String>,
    headers: HeaderMap,
    value: Bytes,
) -> Result<Response, Problem> {
    let change = Change {
        key,
        value: Some(value),
        condition: condition(&headers)?,
    };
    service.change(vec![change], &headers).await
}

pub(super) async fn delete(
    State(service): State<Arc<Service>>,
    Path(key): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let change = Change {
        key,
        value: None,
        condition: condition(&headers)?,
    };
    service.change(vec![change], &headers).await
}

pub(super) async fn change_all(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    Json(requests): Json<Vec<ChangeRequest>>,
) -> Result<Response, Problem> {
    let change = |request: ChangeRequest| Change {
        key: request.key,
        value: request.value.map(Bytes::from),
        condition: request.condition,
    };
    let changes = requests.into_iter().map(change).collect();
    service.change(changes, &headers).await
}

impl Service {
    /// Makes the changes once. A request with the same `Idempotency-Key` and the same changes is a repetition.
    async fn change(&self, changes: Vec<Change>, headers: &HeaderMap) -> Result<Response, Problem> {
        let command = Command(changes);
        let encoded = command.encode().map_err(|_| {
            let text = format!(
                "a key has from 1 to {KEY_BYTES_MAX} bytes, and a request up to 1 MiB of keys"
            );
            bad_request(&text)
        })?;
        let response = match headers.get(IDEMPOTENCY_KEY) {
            None => self.session.execute(&encoded, WRITE_TIMEOUT).await?,
            Some(header) => self.change_named(header, &command, encoded).await?,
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
                let change = usize::try_from(change).ok();
                let change = change.and_then(|position| command.0.get(position));
                let key = change.map_or("", |change| &change.key);
                Err(condition_failed(key, changed_by))
            }
            Effect::NotUnderstood => Err(failed(&"the store cannot decode the command")),
        }
    }

    /// Makes two named requests. The first reserves the header for these changes of these keys. The second
    /// makes the changes, under the name that servers of every release give them, so that a retry during a
    /// rolling upgrade is recognized.
    async fn change_named(
        &self,
        header: &HeaderValue,
        Command(changes): &Command,
        command: Bytes,
    ) -> Result<Bytes, Problem> {
        let within = REMEMBERED / 10;
        let now = self.node().read_point(ReadMode::Timed { within }).await?;
        let mut limits = NamedLimits::default();
        limits.lifetime = REMEMBERED;
        limits.response_bytes_max = RESPONSE_BYTES_MAX;
        limits.table_bytes_max = TABLE_BYTES_MAX;
        let execute = |name, command| {
            execute_named_with(self.node(), name, command, limits, now.time, WRITE_TIMEOUT)
        };
        let mut name = Xxh3::new();
        name.update(header.as_bytes());
        name.update(&command);
        let name = name.digest128();
        let reserved = execute(reservation_name(header, changes), reservation(name)?).await;
        reserved.map_err(not_reserved)?;
        Ok(execute(name, command).await?)
    }
}

/// The header by which a client marks repetitions of a request.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// How long a change with that header is remembered.
const REMEMBERED: Duration = Duration::from_secs(700);
/// More than any [`Done`] takes.
const RESPONSE_BYTES_MAX: u32 = 64;
/// Room for 1,400 changes a second.
const TABLE_BYTES_MAX: u64 = 512 << 20;

/// The name of a header's reservation. The same header may be used for different keys.
fn reservation_name(header: &HeaderValue, changes: &[Change]) -> u128 {
    let mut hash = Xxh3::with_seed(1);
    let keys = changes.iter().map(|change| change.key.as_bytes());
    for part in [header.as_bytes()].into_iter().chain(keys) {
        hash.update(&(part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.digest128()
}

/// A command that differs for each `name`, and changes nothing, because its condition never holds.
fn reservation(name: u128) -> Result<Bytes, Problem> {
    let change = Change {
        key: format!("{name:032x}"),
        value: None,
        condition: Condition::ChangedBy(u64::MAX),
    };
    Command(vec![change])
        .encode()
        .map_err(|error| failed(&error))
}

/// The answer if a header was not reserved. The changes were not proposed then.
fn not_reserved(error: SessionError) -> Problem {
    match error {
        SessionError::NameReused => {
            let text = "nothing was changed: this Idempotency-Key was used for a different change of the same \
                        keys. Give each change its own";
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", &text)
        }
        SessionError::Unanswered { cause, .. } if cause.outcome() == Outcome::NeverApplied => {
            cause.into()
        }
        other => Problem::unavailable(&format!(
            "nothing was changed: cannot reserve the Idempotency-Key: {other}"
        )),
    }
}

/// The version of a key: the entry that was the last to change it.
pub(super) fn etag(changed_by: u64) -> String {
    format!("\"{changed_by}\"")
}

/// The condition of a request for one key.
fn condition(headers: &HeaderMap) -> Result<Condition, Problem> {
    let text = |name: HeaderName| headers.get(name).map(HeaderValue::as_bytes);
    match (text(IF_MATCH), text(IF_NONE_MATCH)) {
        (None, None) => Ok(Condition::Always),
        (Some(b"*"), None) => Ok(Condition::Exists),
        (None, Some(b"*")) => Ok(Condition::Absent),
        (Some(tag), None) => {
            let tag = str::from_utf8(tag).ok();
            let entry = tag.and_then(|tag| tag.strip_prefix('"')?.strip_suffix('"')?.parse().ok());
            let wrong = || {
                bad_request("write If-Match: \"17\", with the ETag of an answer, or If-Match: *")
            };
            entry.map(Condition::ChangedBy).ok_or_else(wrong)
        }
        _ => Err(bad_request(
            "a change can have If-Match: \"17\", If-Match: * or If-None-Match: *, and one of them",
        )),
    }
}

fn condition_failed(key: &str, changed_by: Option<u64>) -> Problem {
    let text = match changed_by {
        Some(entry) => format!("nothing was changed: entry {entry} was the last to change {key:?}"),
        None => format!("nothing was changed: there is no key {key:?}"),
    };
    Problem::new(StatusCode::PRECONDITION_FAILED, "condition_failed", &text)
}

fn bad_request(text: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
}
