//! Parses the body of `POST /kv`, a list of changes, with memory in proportion to its size. It
//! stops keeping entries at the first invalid one.
//!
//! In its error, `serde_json` quotes a string of the wrong type in full, with escapes that take up
//! to six times its size. So no long string may reach a place where a different type is expected.

use std::fmt;

use axum::Json;
use axum::extract::{DefaultBodyLimit, FromRequest as _, Request};
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::codec::CONTROL_BYTES_MAX;
use raft_core::internal::text::decode_text;
use serde::de::{self, IgnoredAny, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::service::{bad_request, too_large};
use crate::kv::{Change, Command, Condition, Guard, KEY_BYTES_MAX, Test, Transaction};

/// The outcome of parsing a list of entries.
struct Batch(Result<Transaction, Problem>);

/// The entries so far, and lower bounds of their encoded sizes without the values.
#[derive(Default)]
struct Entries {
    changes: Vec<Change>,
    change_bytes: usize,
    guards: Vec<Guard>,
    guard_bytes: usize,
}

/// A [`ChangeRequest`](crate::api::ChangeRequest) whose value may be missing.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    key: String,
    /// `None` if the field is missing, so that the entry only checks its condition (a guard).
    /// `Some(None)` for a delete.
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<String>>,
    #[serde(default, rename = "if", deserialize_with = "condition")]
    condition: Condition,
}

/// An encoded change or guard has at least so many bytes besides its key.
const HEAD_BYTES_MIN: usize = 13;
/// The longest JSON text of a condition. It leaves room for any indentation.
const CONDITION_BYTES_MAX: usize = 4096;

pub(super) async fn parse(headers: &HeaderMap, body: Bytes) -> Result<Transaction, Problem> {
    // Some editors begin a file with a byte order mark, which RFC 8259 §8.1 lets a parser ignore.
    let json = decode_text(&body).map_err(|error| bad_request(&format!("the batch's {error}")))?;
    let mut request = Request::new(body.slice_ref(json.as_bytes()).into());
    request.headers_mut().clone_from(headers);
    // The body has already passed the server's size limit. Without this, the new request would get
    // axum's default limit, which is lower.
    DefaultBodyLimit::disable().apply(&mut request);

    let Json(Batch(transaction)) = Json::from_request(request, &())
        .await
        .map_err(|error| Problem::new(error.status(), "refused", &error.body_text()))?;
    transaction
}

pub(super) fn check_key(key: &str) -> Result<(), Problem> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Ok(());
    }
    Err(bad_request(&format!(
        "a key has from 1 to {KEY_BYTES_MAX} bytes, not {}",
        key.len()
    )))
}

pub(super) fn too_many_keys() -> Problem {
    too_large("the keys and conditions of the batch exceed the limit of 1 MiB: split it")
}

impl Entries {
    fn add(&mut self, json: &str) -> Result<(), Problem> {
        let number = self.changes.len() + self.guards.len() + 1;
        let invalid = |fault: &dyn fmt::Display| {
            let text = format_args!("entry {number} of the batch: {fault}");
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", &text)
        };

        if json.starts_with('"') {
            return Err(invalid(&"expected an object with a key, not a string"));
        }
        let Entry {
            key,
            value,
            condition,
        } = serde_json::from_str(json).map_err(|error| invalid(&error))?;
        check_key(&key)?;

        match value {
            Some(value) => {
                self.change_bytes += key.len() + HEAD_BYTES_MIN;
                self.changes.push(Change {
                    key,
                    value: value.map(Bytes::from),
                    condition,
                });
            }
            None if condition == Condition::Always => {
                return Err(invalid(&format_args!(
                    "{key:?} has neither a value nor a condition: to delete the key, write \"value\": null"
                )));
            }
            None => {
                self.guard_bytes += key.len() + HEAD_BYTES_MIN;
                let test = Test::AnyOf(vec![condition]);
                self.guards.push(Guard { key, test });
            }
        }

        if self.change_bytes.max(self.guard_bytes) > CONTROL_BYTES_MAX {
            return Err(too_many_keys());
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Entries::default())
    }
}

impl<'de> Visitor<'de> for Entries {
    type Value = Batch;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of entries")
    }

    fn visit_str<E: de::Error>(self, _: &str) -> Result<Batch, E> {
        Err(E::invalid_type(Unexpected::Other("string"), &self))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Batch, A::Error> {
        while let Some(entry) = list.next_element::<&RawValue>()? {
            if let Err(problem) = self.add(entry.get()) {
                // Skip the remaining entries, because the parser would report unread input as a
                // syntax error.
                IgnoredAny.visit_seq(list)?;
                return Ok(Batch(Err(problem)));
            }
        }

        Ok(Batch(Ok(Transaction {
            guards: self.guards,
            command: Command(self.changes),
        })))
    }
}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(from).map(Some)
}

fn condition<'de, D: Deserializer<'de>>(from: D) -> Result<Condition, D::Error> {
    let json = <&RawValue>::deserialize(from)?.get();
    if json.len() > CONDITION_BYTES_MAX {
        return Err(de::Error::custom("\"if\" is too long for a condition"));
    }
    serde_json::from_str(json)
        .map_err(|error| de::Error::custom(format_args!("in \"if\": {error}")))
}

#[cfg(test)]
mod tests {
    use axum::http::header::CONTENT_TYPE;

    use super::*;

    async fn parsed(json: String) -> Result<Transaction, Problem> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, "application/json".parse().unwrap())]);
        parse(&headers, json.into()).await
    }

    #[tokio::test]
    async fn parsing_stops_at_the_limit_of_a_batch_and_not_before() {
        let key = "k".repeat(100);
        for (rest, count) in [(r#""value": null"#, 9_279), (r#""if": "absent""#, 8_400)] {
            let entries = |count| format!(r#"{{"key": "{key}", {rest}}},"#).repeat(count);

            let largest = entries(count);
            let largest = parsed(format!("[{}]", largest.trim_end_matches(','))).await;
            largest.unwrap().encode().unwrap();

            // The last entry would get status 422.
            let rejected = parsed(format!("[{}7]", entries(9_280))).await;
            assert_eq!(rejected.unwrap_err(), too_many_keys());
        }
    }

    #[tokio::test]
    async fn a_long_string_in_the_wrong_place_is_never_escaped() {
        for (batch, status) in [
            ("LONG", 422),
            ("[LONG]", 422),
            (r#"[{"key": LONG}]"#, 400),
            (r#"[{"key": "k", LONG: 1}]"#, 422),
            (r#"[{"key": "k", "if": LONG}]"#, 422),
            (r#"[{"key": "k", "if": {"changed_by": LONG}}]"#, 422),
        ] {
            let long = format!("\"{}\"", "\x7f".repeat(100_000));
            let problem = parsed(batch.replace("LONG", &long)).await.unwrap_err();

            assert_eq!(problem.status(), status, "{batch}");
            assert!(problem.message.len() < 5000, "{batch}");
            assert!(!problem.message.contains("\\u{7f}"), "{batch}");
        }
    }
}
