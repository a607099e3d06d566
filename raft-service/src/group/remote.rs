//! Both ends of `POST /raft/commands`, by which a host without a replica submits a command to one that has it.
//!
//! The body is the encoded command, and that of a successful answer the encoded response. A header has the rest. The body of
//! an error is a [`Problem`], with the further field `declined` if the sender is to ask the next member.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use raft_admin::http::Retry;
use raft_admin::server::Problem;
use raft_cluster::internal::previous_release;
use raft_core::id::GroupId;
use raft_core::sessions::NamedLimits;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::replicas::Replicas;
use crate::request::Name;
use crate::submission::{Declined, Failed, Submission, is_unknown};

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

/// The body of an error.
#[derive(Serialize, Deserialize)]
struct Rejection {
    #[serde(flatten)]
    problem: Problem,
    #[serde(skip_serializing_if = "Option::is_none")]
    declined: Option<Declined>,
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

            let failed = match read_answer(group, answer).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            match failed.declined {
                Some(Declined::UnknownCommand) => declined = Some(too_new(group, submission)),
                Some(Declined::CannotServe) => declined = declined.or(Some(failed)),
                None => return Err(failed),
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

async fn read_answer(group: GroupId, answer: Response) -> Result<Bytes, Failed> {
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

    let rejection = serde_json::from_slice(&body);
    let Rejection { problem, declined } =
        rejection.map_err(|_| unknown(&format!("has answered {}", head.status)))?;
    let problem = Problem::new(head.status, &problem.code, &problem.message);
    let declined = declined.or_else(|| declined_by_previous_release(group, &problem));
    Err(Failed {
        needs_fallback: head.headers.contains_key(NEEDS_FALLBACK),
        is_lasting: head.headers.contains_key(IS_LASTING),
        // The error of the next member would deny that the command may have been applied.
        declined: declined.filter(|_| !is_unknown(&problem)),
        problem,
    })
}

fn declined_by_previous_release(group: GroupId, problem: &Problem) -> Option<Declined> {
    if previous_release::is_unknown_command(problem) {
        return Some(Declined::UnknownCommand);
    }
    previous_release::cannot_serve(problem, group).then_some(Declined::CannotServe)
}

fn cannot_serve(group: GroupId) -> Failed {
    let problem = Problem::unavailable(&format!(
        "the replica of group {group} has moved, has stopped or cannot serve: try again"
    ));
    Failed {
        declined: Some(Declined::CannotServe),
        ..Failed::from(problem)
    }
}

fn too_new(group: GroupId, submission: &Submission) -> Failed {
    let problem = Problem::unavailable(&format!(
        "no member of group {group} that serves knows the command: start the newer program on every member first"
    ));
    Failed {
        needs_fallback: submission.has_fallback,
        ..Failed::from(problem)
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
        let rejection = Json(Rejection {
            problem: self.problem.clone(),
            declined: self.declined,
        });

        // The problem supplies the status and the other headers.
        let mut answer = (fallback, lasting, self.problem).into_response();
        *answer.body_mut() = rejection.into_response().into_body();
        answer
    }
}

#[cfg(test)]
mod tests {
    use raft_core::node::ProposeError;
    use serde_json::{Value, json};

    use super::*;

    const GROUP: GroupId = GroupId::new(7);

    async fn declined_in(answer: impl IntoResponse) -> Option<Declined> {
        let read = read_answer(GROUP, answer.into_response()).await;
        read.expect_err("the answer is an error").declined
    }

    fn declining(problem: Problem, declined: Declined) -> Failed {
        Failed {
            declined: Some(declined),
            ..Failed::from(problem)
        }
    }

    #[tokio::test]
    async fn a_member_declines_a_command_by_a_field_whatever_its_message_is() {
        let problem = Problem::unavailable(&"any words");
        assert_eq!(declined_in(Failed::from(problem.clone())).await, None);

        for (declined, name) in [
            (Declined::UnknownCommand, "unknown_command"),
            (Declined::CannotServe, "cannot_serve"),
        ] {
            let failed = || declining(problem.clone(), declined);
            assert_eq!(declined_in(failed()).await, Some(declined));

            let body = to_bytes(failed().into_response().into_body(), 1024).await;
            let sent: Value = serde_json::from_slice(&body.unwrap()).unwrap();
            let expected = json!({"code": "unavailable", "message": "any words", "leader": null, "declined": name});
            assert_eq!(sent, expected);
        }
    }

    #[tokio::test]
    async fn a_command_that_may_have_been_applied_is_not_offered_to_the_next_member() {
        let failed = declining(unknown("is slow"), Declined::CannotServe);
        assert_eq!(declined_in(failed).await, None);
    }

    /// A host of 0.1.8 sends no field, and reads none.
    #[tokio::test]
    async fn the_errors_without_their_field_are_those_of_the_previous_release() {
        let unknown_command = Problem::from(ProposeError::UnknownCommand);
        assert_eq!(
            declined_in(unknown_command).await,
            Some(Declined::UnknownCommand)
        );

        let Failed {
            problem, declined, ..
        } = cannot_serve(GROUP);
        assert_eq!(declined, Some(Declined::CannotServe));
        assert_eq!(declined_in(problem).await, declined);
    }
}
