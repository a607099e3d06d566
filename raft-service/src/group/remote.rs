//! Both ends of `POST /raft/commands`, by which a host without a replica submits a command to one that has it.
//!
//! The body is the encoded command, and that of a successful answer the encoded response. A header has the rest.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use raft_admin::http::Retry;
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_core::node::ProposeError;
use raft_core::sessions::NamedLimits;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::replicas::Replicas;
use crate::request::Name;
use crate::submission::{Failed, Submission};

/// A [`Submission`] without its command, as JSON. A later release may add fields.
#[derive(Serialize, Deserialize)]
struct Envelope {
    /// A different cluster may have taken over the address.
    cluster: String,
    group: GroupId,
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

const PATH: &str = "/commands";
const ENVELOPE: HeaderName = HeaderName::from_static("raft-command");
const NEEDS_FALLBACK: HeaderName = HeaderName::from_static("raft-needs-fallback");
const IS_LASTING: HeaderName = HeaderName::from_static("raft-is-lasting");
const RESPONSE_BYTES_MAX: usize = 1 << 30;
/// The time for the other host to report its own timeout, which tells the outcome more exactly.
const GRACE: Duration = Duration::from_secs(1);

/// Offers a command to one member after the other, until one takes it. So at most one proposes it.
pub(super) async fn submit(
    replicas: &Replicas,
    group: GroupId,
    submission: &mut Submission,
    within: Duration,
) -> Result<Bytes, Failed> {
    let began = Instant::now();
    let offers = async {
        let admin = replicas.admin();
        let mut tried = BTreeSet::new();
        let mut declined = None;

        loop {
            let left = within.saturating_sub(began.elapsed());
            let request = request(replicas, group, submission, left);
            let Some(answer) = admin
                .send_to_next_replica(group, request, &mut tried)
                .await?
            else {
                break;
            };

            // A member gives both errors before it proposes anything. Released ones mark them only by their texts.
            match read_answer(answer).await {
                Err(failed) if failed.problem == ProposeError::UnknownCommand.into() => {
                    declined = Some(too_new(group, submission));
                }
                Err(failed) if failed.problem == cannot_serve(group) => {
                    declined.get_or_insert(failed);
                }
                answer => return answer,
            }
        }

        match declined {
            Some(failed) => Err(failed),
            None => Err(Box::pin(admin.absence(group)).await.into()),
        }
    };

    let answered = timeout(within + GRACE, offers).await;
    answered.map_err(|_| unknown("has not answered in time"))?
}

/// The command gets a name, because its repetition may reach a different host.
fn request(
    replicas: &Replicas,
    group: GroupId,
    submission: &mut Submission,
    within: Duration,
) -> Request {
    let name = *submission.name.get_or_insert_with(Name::random);
    let envelope = Envelope {
        cluster: replicas.host().identity().cluster.to_string(),
        group,
        timeout: within,
        name: name.key,
        request_hash: name.request_hash,
        anonymous_hash: name.anonymous_hash,
        lifetime: submission.limits.lifetime,
        response_bytes_max: submission.limits.response_bytes_max,
        table_bytes_max: submission.limits.table_bytes_max,
        sessions_since: submission.sessions_since,
        has_fallback: submission.has_fallback,
    };
    let envelope = serde_json::to_string(&envelope).expect("an envelope has no map");

    let retries = Retry::within(within).left().as_secs_f64().ceil();
    Request::post(PATH)
        .header(ENVELOPE, envelope)
        .header("prefer", format!("wait={retries}"))
        .body(Body::from(submission.command.clone()))
        .expect("the path and the headers are ASCII")
}

async fn read_answer(answer: Response) -> Result<Bytes, Failed> {
    let (head, body) = answer.into_parts();
    let body = to_bytes(body, RESPONSE_BYTES_MAX).await;
    let body = body.map_err(|error| unknown(&format!("has sent no whole answer ({error})")))?;
    if head.status.is_success() {
        return Ok(body);
    }
    if head.status == StatusCode::NOT_FOUND {
        let text = "the host of the group takes no commands from other hosts: upgrade it, or ask it directly";
        return Err(Problem::unavailable(&text).into());
    }
    let problem = serde_json::from_slice::<Problem>(&body);
    let problem = problem.map_err(|_| unknown(&format!("has answered {}", head.status)))?;
    Err(Failed {
        problem: Problem::new(head.status, &problem.code, &problem.message),
        needs_fallback: head.headers.contains_key(NEEDS_FALLBACK),
        is_lasting: head.headers.contains_key(IS_LASTING),
    })
}

fn cannot_serve(group: GroupId) -> Problem {
    Problem::unavailable(&format!(
        "the replica of group {group} has moved, has stopped or cannot serve: try again"
    ))
}

fn too_new(group: GroupId, submission: &Submission) -> Failed {
    Failed {
        problem: Problem::unavailable(&format!(
            "no member of group {group} that serves knows the command: start the newer program on every member first"
        )),
        needs_fallback: submission.has_fallback,
        is_lasting: false,
    }
}

fn unknown(what: &str) -> Problem {
    let text = format!("the host of the group {what}: the command may have been applied");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unknown", &text)
}

/// The receiving end, without a check of the permission.
pub(crate) fn routes(replicas: Replicas) -> Router {
    let answer = async |State(replicas): State<Replicas>, request: Request| {
        let preferred = Retry::preferred_by(request.headers());
        Retry::scope(preferred, Box::pin(receive(&replicas, request))).await
    };
    Router::new().route(PATH, post(answer)).with_state(replicas)
}

async fn receive(replicas: &Replicas, request: Request) -> Result<Response, Failed> {
    let header = request.headers().get(ENVELOPE).map(HeaderValue::as_bytes);
    let envelope: Envelope =
        serde_json::from_slice(header.unwrap_or_default()).map_err(|error| {
            let text =
                format!("only hosts use this route, and the header {ENVELOPE} is invalid: {error}");
            Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
        })?;

    let group = envelope.group;
    let is_own = envelope.cluster == replicas.host().identity().cluster.to_string();
    let replica = replicas
        .running(group)
        .filter(|it| is_own && it.node().is_fit_to_serve())
        .ok_or_else(|| cannot_serve(group))?;
    replicas.admin().fence(group).check()?;
    replicas.directory().restores().check(group)?;

    let bytes_max = replica.node().config().entry_bytes_max;
    let command = to_bytes(request.into_body(), bytes_max)
        .await
        .map_err(|error| {
            let text =
                format!("cannot read the command, which may have {bytes_max} bytes: {error}");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &text)
        })?;

    let mut limits = NamedLimits::default();
    limits.lifetime = envelope.lifetime;
    limits.response_bytes_max = envelope.response_bytes_max;
    limits.table_bytes_max = envelope.table_bytes_max;
    let submission = Submission {
        command,
        name: Some(Name {
            key: envelope.name,
            request_hash: envelope.request_hash,
            anonymous_hash: envelope.anonymous_hash,
        }),
        limits,
        sessions_since: envelope.sessions_since,
        has_fallback: envelope.has_fallback,
    };
    let applied = submission.apply(replica, envelope.timeout).await?;

    let mut response = applied.into_response();
    replicas.admin().name_leader(group, &mut response);
    Ok(response)
}

impl IntoResponse for Failed {
    fn into_response(self) -> Response {
        let fallback = self.needs_fallback.then_some([(NEEDS_FALLBACK, "true")]);
        let lasting = self.is_lasting.then_some([(IS_LASTING, "true")]);
        (fallback, lasting, self.problem).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_declines_a_command_in_the_words_of_the_releases() {
        assert_eq!(
            Problem::from(ProposeError::UnknownCommand).message,
            "this node's program does not know the command: upgrade it before clients propose such commands"
        );
        assert_eq!(
            cannot_serve(GroupId::new(7)).message,
            "the replica of group 7 has moved, has stopped or cannot serve: try again"
        );
    }
}
