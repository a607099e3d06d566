//! Conditional requests for one key (RFC 9110 §13). A key's entity tag is its version.

use std::fmt::Write as _;

use axum::extract::FromRequestParts;
use axum::http::header::{HeaderName, IF_MATCH, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use raft_admin::server::Problem;

use super::service::bad_request;
use crate::kv::{Condition, Test};

/// The headers `If-Match` and `If-None-Match`.
#[derive(Debug)]
pub(super) struct Preconditions {
    if_match: Option<Test>,
    if_none_match: Option<Test>,
}

/// The condition for an entity tag that cannot match any key.
const NEVER: Condition = Condition::ChangedBy(u64::MAX);

impl Preconditions {
    /// The tests that a key must pass to be changed.
    pub(super) fn tests(self) -> Vec<Test> {
        self.if_match
            .into_iter()
            .chain(self.if_none_match)
            .collect()
    }

    /// Whether the client of a read already has this version, according to `If-None-Match`. Fails
    /// if `If-Match` does not hold.
    pub(super) fn is_cached(&self, key: &str, version: u64) -> Result<bool, Problem> {
        let fails = |test: &Option<Test>| {
            test.as_ref()
                .is_some_and(|test| !test.is_met(Some(version)))
        };
        match fails(&self.if_match) {
            true => Err(condition_failed(key, Some(version))),
            false => Ok(fails(&self.if_none_match)),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Preconditions {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        Ok(Self {
            if_match: conditions(&parts.headers, &IF_MATCH)?.map(Test::AnyOf),
            if_none_match: conditions(&parts.headers, &IF_NONE_MATCH)?.map(Test::NoneOf),
        })
    }
}

/// The entity tag of a key that this entry was the last to change.
pub(super) fn etag(changed_by: u64) -> String {
    // Allocate the exact size, so that the string becomes a header value without another
    // allocation.
    let digits = changed_by.max(1).ilog10() as usize + 1;
    let mut tag = String::with_capacity(digits + 2);
    write!(tag, "\"{changed_by}\"").expect("a string takes any text");
    tag
}

pub(super) fn condition_failed(key: &str, changed_by: Option<u64>) -> Problem {
    let text = match changed_by {
        Some(entry) => format!("nothing was changed: entry {entry} was the last to change {key:?}"),
        None => format!("nothing was changed: there is no key {key:?}"),
    };
    Problem::new(StatusCode::PRECONDITION_FAILED, "condition_failed", &text)
}

/// One condition for each tag in all lines of a header. `None` without that header.
fn conditions(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Vec<Condition>>, Problem> {
    let mut conditions: Option<Vec<_>> = None;
    for line in headers.get_all(name) {
        let line = String::from_utf8_lossy(line.as_bytes());
        let parsed = parse(&line, name == IF_NONE_MATCH).ok_or_else(|| {
            bad_request(&format!(
                "invalid {name} header: write the ETag of a response with its quotes, as in \"17\", a list of them, or *"
            ))
        })?;
        conditions.get_or_insert_default().extend(parsed);
    }
    Ok(conditions)
}

/// Parses `*` or a list of entity tags. A weak tag matches only in a weak comparison.
fn parse(line: &str, compares_weakly: bool) -> Option<Vec<Condition>> {
    if line.trim() == "*" {
        return Some(vec![Condition::Exists]);
    }
    let (mut rest, mut conditions) = (line, Vec::new());
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        if rest.is_empty() {
            // An empty header is more likely an unset variable than a condition.
            return Some(conditions).filter(|conditions| !conditions.is_empty());
        }
        let weak = rest.strip_prefix("W/");
        let (tag, after) = weak.unwrap_or(rest).strip_prefix('"')?.split_once('"')?;
        // Tags are opaque, so "017" is not "17".
        let version = tag
            .parse()
            .ok()
            .filter(|version: &u64| version.to_string() == tag);
        let version = version.filter(|_| weak.is_none() || compares_weakly);
        conditions.push(version.map_or(NEVER, Condition::ChangedBy));
        rest = after;
    }
}
