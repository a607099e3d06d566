//! Sends commands to, and takes them from, a host that runs 0.1.8, as during a rolling upgrade.
//!
//! That release also uses `POST /raft/commands`, but with one named command in each request, and the receiving member
//! does the retries.
//!
//! The body is the encoded command, and that of a successful answer the encoded response. The header [`ENVELOPE`] has the rest.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::future::join_all;
use raft_admin::server::Problem;
use raft_core::id::LogId;
use raft_core::node::{Applied, Outcome};
use raft_http::Retry;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::error::{CallError, Kind};
use super::local::LocalReplica;
use super::pending::{PendingCall, Successors};
use super::remote::Remote;
use super::remote::wire::{Address, PATH, Rejection};
use super::request::CommandName;
use super::route::Call;

pub(crate) const ENVELOPE: HeaderName = HeaderName::from_static("raft-command");
const NEEDS_FALLBACK: HeaderName = HeaderName::from_static("raft-needs-fallback");
const IS_LASTING: HeaderName = HeaderName::from_static("raft-is-lasting");

/// A [`Call`] without its command, as JSON. It has the fields of an [`Address`] too.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    cluster: String,
    group: raft_core::id::GroupId,
    timeout: Duration,
    name: u128,
    request_hash: Option<u64>,
    anonymous_hash: Option<u64>,
    lifetime: Duration,
    response_bytes_max: u32,
    table_bytes_max: u64,
    sessions_since: Option<u16>,
    has_fallback: bool,
}

/// Sends each call in a request of its own, so they may overtake each other. Returns whether the next attempt needs no pause.
pub(super) async fn submit_singly(remote: &Remote, calls: &mut [PendingCall]) -> bool {
    let submitted = join_all(calls.iter_mut().map(|pending| submit(remote, pending))).await;
    submitted.contains(&true)
}

async fn submit(remote: &Remote, pending: &mut PendingCall) -> bool {
    let (now, call) = (Instant::now(), &pending.call);
    // The member gives the name a new expiry each time. So a retry is safe only while the group surely remembers the
    // first attempt.
    let is_remembered = call.name.is_some() && now < call.began + call.limits.lifetime / 2;
    let is_safe =
        pending.outcome == Outcome::NeverApplied || call.sessions_since.is_none() || is_remembered;
    if !is_safe || pending.is_opening || !pending.is_wanted(now) {
        let text = "the host of the group runs an earlier release, and has not answered in time";
        return pending.fail(Problem::unavailable(&text).into());
    }

    let call = &mut pending.call;
    if pending.outcome == Outcome::NeverApplied {
        call.command = remote.hooks().adapt(std::mem::take(&mut call.command));
    }
    if let Some(objection) = remote.hooks().objection(&call.command) {
        return pending.note_failure(objection.into(), Successors::default());
    }

    // The command gets a name, because its repetition may reach a different host.
    let name = *call.name.get_or_insert_with(CommandName::random);
    call.retry_until = call.retry_until.min(call.began + call.limits.lifetime / 2);
    (pending.exchange, pending.was_sent_to_older_host) = (None, true);

    match send(remote, &pending.call, name, now).await {
        Ok(response) => pending.end(Ok(Applied {
            id: LogId::default(),
            response,
        })),
        Err(error) if error.kind == Kind::NameReused => pending.end(Err(error)),
        Err(error) => pending.note_failure(error, Successors::default()),
    }
}

async fn send(
    remote: &Remote,
    call: &Call,
    name: CommandName,
    now: Instant,
) -> Result<Bytes, CallError> {
    let timeout = call.deadline().saturating_duration_since(now);
    let envelope = Envelope {
        cluster: remote.cluster(),
        group: remote.group,
        timeout,
        name: name.key,
        request_hash: name.request_hash,
        anonymous_hash: name.anonymous_hash,
        lifetime: call.limits.lifetime,
        response_bytes_max: call.limits.response_bytes_max,
        table_bytes_max: call.limits.table_bytes_max,
        sessions_since: call.sessions_since,
        has_fallback: call.has_fallback,
    };
    let envelope = serde_json::to_string(&envelope).expect("an envelope has no map");

    let retries = call.retry_until.saturating_duration_since(now);
    let prefer = format!("wait={}", retries.as_secs_f64().ceil());
    let head = || {
        let head = Request::post(PATH).header(ENVELOPE, &envelope);
        head.header("prefer", &prefer)
    };
    let kind_of = |status, headers: &HeaderMap| match status {
        StatusCode::UNPROCESSABLE_ENTITY => Some(Kind::NameReused),
        _ if headers.contains_key(NEEDS_FALLBACK) => Some(Kind::HeldBack),
        _ => headers.contains_key(IS_LASTING).then_some(Kind::Lasting),
    };
    remote.offer(head, &call.command, timeout, kind_of).await
}

impl Envelope {
    pub(crate) fn address(&self) -> Address {
        Address {
            cluster: self.cluster.clone(),
            group: self.group,
        }
    }

    pub(crate) fn into_call(self, local: Arc<LocalReplica>, command: Bytes) -> Call {
        let mut call = Call::new(local, command, self.timeout.min(Retry::TIMEOUT_MAX));
        call.name = Some(CommandName {
            key: self.name,
            request_hash: self.request_hash,
            anonymous_hash: self.anonymous_hash,
        });
        call.limits.lifetime = self.lifetime;
        call.limits.response_bytes_max = self.response_bytes_max;
        call.limits.table_bytes_max = self.table_bytes_max;
        call.sessions_since = self.sessions_since;
        call.has_fallback = self.has_fallback;
        call
    }
}

/// The answer to a call that has failed.
pub(crate) fn rejection(error: CallError, needs_fallback: bool) -> Response {
    let is_lasting =
        error.kind == Kind::Lasting || (error.kind == Kind::HeldBack && !needs_fallback);
    let fallback = needs_fallback.then_some([(NEEDS_FALLBACK, "true")]);
    let lasting = is_lasting.then_some([(IS_LASTING, "true")]);
    (fallback, lasting, Rejection::from(error)).into_response()
}
