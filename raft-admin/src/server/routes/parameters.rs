//! Parses query parameters, and rejects those that a route would ignore.
//!
//! An ignored parameter is dangerous: the caller may have meant a different node, or a condition.
//! So each route that changes something rejects an unexpected body, and a destructive one also
//! rejects unknown query parameters.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use axum::body::Bytes;
use axum::extract::{FromRequest as _, Request};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;

use crate::api::Problem;

const NODE: &str = "node";
pub(super) const ACCEPT_LOSS: &str = "accept_loss";
pub(super) const COPY: &str = "copy";
pub(super) const ERASE: &str = "erase";
pub(super) const IF_ABSENT: &str = "if_absent";
pub(super) const RESTORE: &str = "restore";

/// The routes that read no body, by the last segment of their path. The others reject unknown fields.
const WITHOUT_BODY: &[&str] = &[
    "bring-back",
    "destroy",
    "discard",
    "dismiss-healings",
    "drain",
    "drop-copy",
    "found",
    "rebalance",
    "rebuild",
    "restart",
    "resume",
    "snapshot",
    "verify",
];

/// The query parameters of a destructive route. `None` for any other route.
fn taken_by(route: &str) -> Option<&'static [&'static str]> {
    match route {
        "members" => Some(&[ACCEPT_LOSS]),
        "restore" => Some(&[RESTORE]),
        "forget" | "remove" | "placement" | "roster" | "found" | "rebuild" => Some(&[]),
        "destroy" => Some(&[NODE, ACCEPT_LOSS]),
        "discard" => Some(&[NODE, ACCEPT_LOSS, ERASE]),
        "bring-back" => Some(&[NODE, COPY]),
        "drop-copy" => Some(&[NODE, COPY, ACCEPT_LOSS]),
        _ => None,
    }
}

/// Middleware that applies these checks. It runs before a request is forwarded, because the next
/// node may be of a release that checks nothing.
pub(super) async fn reject_unused(request: Request, next: Next) -> Result<Response, Problem> {
    if request.method() != Method::POST {
        return Ok(next.run(request).await);
    }

    let route = request.uri().path().rsplit('/').next().unwrap_or_default();
    if let Some(names) = taken_by(route) {
        check_query(request.uri(), names)?;
    } else if value::<u64>(request.uri(), "host", "a number").is_ok_and(|it| it.is_some()) {
        // Other unknown parameters are ignored here. But `host` is what `raftctl` calls the node,
        // and ignoring it would make the wrong node act.
        return Err(invalid(
            "nothing was done: this route has no parameter \"host\". Name a node with `node`",
        ));
    }

    if !WITHOUT_BODY.contains(&route) {
        return Ok(next.run(request).await);
    }

    let (head, body) = request.into_parts();
    let body = match Bytes::from_request(Request::from_parts(head.clone(), body), &()).await {
        Ok(body) => body,
        Err(rejection) => return Ok(rejection.into_response()),
    };
    // Clients send `null` or `{}` for no body.
    let fields = serde_json::from_slice::<Option<BTreeMap<String, IgnoredAny>>>(&body);
    if !body.trim_ascii().is_empty() && !fields.is_ok_and(|it| it.unwrap_or_default().is_empty()) {
        return Err(invalid(
            "nothing was done: this route takes no body. Give its parameters in the query, such as ?node=3",
        ));
    }

    Ok(next.run(Request::from_parts(head, body.into())).await)
}

/// Fails unless each parameter is one of `names`, and is given once.
pub(super) fn check_query(uri: &Uri, names: &[&str]) -> Result<(), Problem> {
    let mut seen = BTreeSet::new();
    for (name, _) in pairs(uri) {
        if !names.contains(&name) {
            return Err(rejected(
                &format!("this route has no parameter {name:?}"),
                names,
            ));
        }
        if !seen.insert(name) {
            return Err(invalid(&format!(
                "nothing was done: {name} is given twice. Send one request for each value"
            )));
        }
    }
    Ok(())
}

fn rejected(reason: &str, names: &[&str]) -> Problem {
    let advice = match names {
        [] => "Leave it out".to_owned(),
        names => format!("Its query parameters are: {}", names.join(", ")),
    };
    invalid(&format!("nothing was done: {reason}. {advice}"))
}

/// The names and the decoded values in the query. A name alone has the value `true`.
pub(super) fn pairs(uri: &Uri) -> impl Iterator<Item = (&str, String)> {
    let pairs = uri.query().unwrap_or_default().split('&');
    pairs.filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
        let value = value.replace('+', " ");
        (
            name,
            percent_decode_str(&value).decode_utf8_lossy().into_owned(),
        )
    })
}

/// `None` if the query lacks the parameter. `expected` describes its values.
pub(super) fn value<T: FromStr>(
    uri: &Uri,
    name: &str,
    expected: &str,
) -> Result<Option<T>, Problem> {
    let found = pairs(uri).find(|(found, _)| *found == name);
    found
        .map(|(_, value)| parse(name, &value, expected))
        .transpose()
}

pub(super) fn is_set(uri: &Uri, name: &str) -> Result<bool, Problem> {
    Ok(value(uri, name, "true or false")?.unwrap_or(false))
}

pub(super) fn parse<T: FromStr>(name: &str, value: &str, expected: &str) -> Result<T, Problem> {
    let parsed = value.parse();
    parsed.map_err(|_| invalid(&format!("{name} is {value:?}, and must be {expected}")))
}

pub(super) fn invalid(text: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
}
