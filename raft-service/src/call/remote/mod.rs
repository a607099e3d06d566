//! Proposes commands from a host that has no replica of their group.
//!
//! The commands go over HTTP to a host that has one, where [`mod@serve`] proposes them once. The retries stay with the
//! sender. To save requests, concurrent attempts wait in an [`Outbox`] and are sent together.

mod serve;
pub(crate) mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_admin::server::{HostAdmin, Problem};
use raft_cluster::internal::previous_release;
use raft_core::host::Host;
use raft_core::id::GroupId;
use raft_core::internal::program::{HookSlot, hooks_of_host};
use raft_core::node::{Applied, Outcome, ProposeError};
use raft_core::sessions::SessionLimits;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

pub(crate) use self::serve::serve;
use self::wire::{ADDRESS, Address, Declined, PATH, Parcel, Question, Rejection, Verdict, encode};
use super::error::{CallError, Kind};
use super::local::{Facts, Lineage, Needs};

type Results = Vec<Result<Applied, CallError>>;

/// The size up to which attempts share a request. A request may exceed the largest entry by twice as much.
pub(crate) const SHARED_BYTES_MAX: usize = 4 << 20;
/// An upper bound of the encoding overhead of one payload in a request.
const OVERHEAD_BYTES: usize = 128;
const RESPONSE_BYTES_MAX: usize = 1 << 30;
/// Extra time for the other host to report its own timeout, which tells the outcome more exactly.
const GRACE: Duration = Duration::from_secs(1);
/// The time for which the group's [`Facts`] are cached.
const FACTS_LAST: Duration = Duration::from_secs(60);
/// The time for which it is cached that the answering member runs 0.1.8.
const PREVIOUS_RELEASE_LASTS: Duration = Duration::from_secs(2);

/// The members of a group on other hosts.
#[derive(Clone)]
pub(crate) struct Remote {
    pub(crate) host: Host,
    pub(crate) admin: HostAdmin,
    pub(crate) group: GroupId,
    pub(crate) sessions: SessionLimits,
    /// The service's runtime, which outlasts those of the callers.
    pub(crate) runtime: Handle,
}

/// The attempts that wait for the next request, and the group's cached [`Facts`].
#[derive(Default)]
pub(super) struct Outbox(Mutex<OutboxContent>);

#[derive(Default)]
struct OutboxContent {
    parcels: Vec<(Parcel, oneshot::Sender<Results>)>,
    bytes: usize,
    /// The last answer to a request for the facts, and the time of that request.
    facts: Option<(Result<Facts, CallError>, Instant)>,
}

impl Outbox {
    /// The cached facts, with the time advanced to `now`. `None` if there are none, or they are too old.
    ///
    /// # Errors
    /// [`Kind::PreviousRelease`] if a member has recently answered as a host of 0.1.8 does.
    pub(super) fn known_facts(&self, now: Instant) -> Result<Option<Facts>, CallError> {
        match self.0.lock().facts.clone() {
            Some((Ok(mut facts), asked)) if now < asked + FACTS_LAST => {
                let passed = now.saturating_duration_since(asked);
                facts.time = facts.time.map(|time| time.plus(passed + passed / 1_000));
                Ok(Some(facts))
            }
            Some((Err(error), asked)) if now < asked + PREVIOUS_RELEASE_LASTS => Err(error),
            Some(_) | None => Ok(None),
        }
    }
}

impl Remote {
    pub(super) fn hooks(&self) -> &HookSlot {
        hooks_of_host(&self.host)
    }

    pub(super) async fn read_facts(
        &self,
        outbox: &Outbox,
        needs: Needs,
        deadline: Instant,
    ) -> Result<Facts, CallError> {
        let asked = Instant::now();
        let within = deadline.saturating_duration_since(asked);
        let facts = self.ask(&Question::Facts { needs, within }, within).await;

        if facts.as_ref().err().is_none_or(is_from_previous_release) {
            outbox.0.lock().facts = Some((facts.clone(), asked));
        }
        facts
    }

    /// Proposes the payloads once, so that the log takes a prefix of them.
    ///
    /// # Errors
    /// [`Kind::PreviousRelease`]. Nothing was proposed then.
    pub(super) async fn propose(
        &self,
        outbox: &Arc<Outbox>,
        lineage: Lineage,
        mut payloads: Vec<Bytes>,
        within: Duration,
    ) -> Result<Results, CallError> {
        let count = payloads.len();
        let objection = |(at, payload)| Some((at, self.hooks().objection(payload)?));
        let objection = payloads.iter().enumerate().find_map(objection);
        payloads.truncate(objection.as_ref().map_or(count, |(at, _)| *at));

        let mut parcel = Parcel {
            lineage,
            within,
            payloads,
        };
        let mut results = self.send_shared(outbox, parcel.clone()).await;

        match results.first() {
            Some(Err(error)) if is_from_previous_release(error) => {
                outbox.0.lock().facts = Some((Err(error.clone()), Instant::now()));
                return Err(error.clone());
            }
            // Sent alone, the command is offered to each member until one knows it.
            Some(Err(error)) if error.kind == Kind::UnknownCommand => {
                parcel.payloads.truncate(1);
                results = self.send(vec![parcel]).await.concat();
            }
            // The group may have been recovered.
            Some(Err(error)) if error.kind == Kind::Passing => outbox.0.lock().facts = None,
            Some(_) | None => {}
        }

        let objection = objection.filter(|(at, _)| *at == results.len());
        results.extend(objection.map(|(_, objection)| Err(objection.into())));
        results.resize_with(count, || Err(ProposeError::Overloaded.into()));
        Ok(results)
    }

    async fn send_shared(&self, outbox: &Arc<Outbox>, parcel: Parcel) -> Results {
        let (count, within) = (parcel.payloads.len(), parcel.within);
        if count == 0 {
            return Vec::new();
        }

        let answer = match self.post(outbox, parcel) {
            Ok(answer) => timeout(within + GRACE, answer).await,
            Err(parcel) => return self.send(vec![parcel]).await.concat(),
        };
        let lost = || vec![Err(unknown("has not answered in time")); count];
        answer.ok().and_then(Result::ok).unwrap_or_else(lost)
    }

    /// Adds a parcel to the next request, or returns it if that has no room.
    fn post(
        &self,
        outbox: &Arc<Outbox>,
        parcel: Parcel,
    ) -> Result<oneshot::Receiver<Results>, Parcel> {
        let sizes = parcel.payloads.iter().map(Bytes::len);
        let bytes: usize = sizes.map(|size| size + OVERHEAD_BYTES).sum();
        let mut waiting = outbox.0.lock();
        if waiting.bytes + bytes > SHARED_BYTES_MAX {
            return Err(parcel);
        }

        let (reply, answer) = oneshot::channel();
        waiting.bytes += bytes;
        waiting.parcels.push((parcel, reply));
        if waiting.parcels.len() == 1 {
            self.runtime.spawn(self.clone().flush(Arc::clone(outbox)));
        }
        Ok(answer)
    }

    async fn flush(self, outbox: Arc<Outbox>) {
        // The other ready tasks add their attempts meanwhile, so a request grows with the load.
        yield_now().await;
        let (parcels, replies): (_, Vec<_>) = {
            let mut waiting = outbox.0.lock();
            waiting.bytes = 0;
            waiting.parcels.drain(..).unzip()
        };

        for (reply, results) in replies.into_iter().zip(self.send(parcels).await) {
            drop(reply.send(results));
        }
    }

    /// Returns the results of each parcel.
    async fn send(&self, parcels: Vec<Parcel>) -> Vec<Results> {
        let counts = Vec::from_iter(parcels.iter().map(|parcel| parcel.payloads.len()));
        let within = parcels.iter().map(|parcel| parcel.within).max();
        let question = Question::Propose(parcels);

        let answer = self.ask::<Vec<Vec<Verdict>>>(&question, within.unwrap_or_default());
        let error = match answer.await {
            Ok(verdicts) if verdicts.iter().map(Vec::len).eq(counts.iter().copied()) => {
                let results =
                    |verdicts: Vec<Verdict>| verdicts.into_iter().map(Into::into).collect();
                return verdicts.into_iter().map(results).collect();
            }
            Ok(_) => unknown("has answered different commands"),
            Err(error) => error,
        };
        Vec::from_iter(counts.iter().map(|count| vec![Err(error.clone()); *count]))
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        question: &Question,
        within: Duration,
    ) -> Result<T, CallError> {
        let address = Address {
            cluster: self.cluster(),
            group: self.group,
        };
        let address = serde_json::to_string(&address).expect("an address has no map");
        let body = encode(question);
        let request = || Request::post(PATH).header(ADDRESS, &address);

        // A host of 0.1.8 rejects the request at once, because its own header is missing.
        let kind_of = |status, _: &HeaderMap| {
            (status == StatusCode::BAD_REQUEST).then_some(Kind::PreviousRelease)
        };
        let answer = self.offer(request, &body, within, kind_of).await?;
        rmp_serde::from_slice(&answer)
            .map_err(|error| unknown(&format!("has sent an invalid answer ({error})")))
    }

    pub(super) fn cluster(&self) -> String {
        self.host.identity().cluster.to_string()
    }

    /// Offers a request to the members in turn, until one accepts it, so at most one proposes its commands. `kind_of`
    /// classifies an error response by its status and headers, if it can.
    pub(super) async fn offer(
        &self,
        head: impl Fn() -> axum::http::request::Builder,
        body: &Bytes,
        within: Duration,
        kind_of: impl Fn(StatusCode, &HeaderMap) -> Option<Kind>,
    ) -> Result<Bytes, CallError> {
        let offers = async {
            let (mut tried, mut last) = (BTreeSet::new(), None);
            loop {
                let request = head().body(Body::from(body.clone()));
                let request = request.expect("the path and the headers are ASCII");
                let sent = self
                    .admin
                    .send_to_next_replica(self.group, request, &mut tried);
                let Some(answer) = sent.await? else { break };

                let kind = kind_of(answer.status(), answer.headers());
                let Rejection { problem, declined } = match read_answer(self.group, answer).await? {
                    Ok(body) => return Ok(body),
                    Err(rejection) => rejection,
                };
                match (declined, kind) {
                    (Some(Declined::UnknownCommand), _) => last = Some(self.too_new()),
                    (Some(Declined::CannotServe), _) => last = last.or(Some(problem.into())),
                    (None, Some(kind)) => return Err(CallError::new(kind, problem)),
                    (None, None) => return Err(problem.into()),
                }
            }

            match last {
                Some(error) => Err(error),
                None => Err(self.admin.absence(self.group).await.into()),
            }
        };

        let answered = timeout(within + GRACE, offers).await;
        answered.map_err(|_| unknown("has not answered in time"))?
    }

    fn too_new(&self) -> CallError {
        let problem = Problem::unavailable(&format!(
            "no member of group {} that serves knows the command: start the newer program on every member first",
            self.group
        ));
        CallError::new(Kind::HeldBack, problem)
    }
}

/// The outer error is for an answer that cannot be read.
async fn read_answer(
    group: GroupId,
    answer: Response,
) -> Result<Result<Bytes, Rejection>, CallError> {
    let (head, body) = answer.into_parts();
    let body = to_bytes(body, RESPONSE_BYTES_MAX).await;
    let body = body.map_err(|error| unknown(&format!("has sent no whole answer ({error})")))?;
    if head.status.is_success() {
        return Ok(Ok(body));
    }
    if head.status == StatusCode::NOT_FOUND {
        let text = "the host of the group takes no commands from other hosts: upgrade it, or ask it directly";
        return Err(Problem::unavailable(&text).into());
    }

    let rejection = serde_json::from_slice(&body);
    let Rejection { problem, declined } =
        rejection.map_err(|_| unknown(&format!("has answered {}", head.status)))?;
    let problem = Problem::new(head.status, &problem.code, &problem.message);

    // Move on to the next member only if this one surely applied nothing. Otherwise the next member's error would hide
    // that the command may have been applied.
    let declined = declined.or_else(|| declined_by_previous_release(group, &problem));
    let declined = declined.filter(|_| problem.outcome() == Outcome::NeverApplied);
    Ok(Err(Rejection { problem, declined }))
}

fn declined_by_previous_release(group: GroupId, problem: &Problem) -> Option<Declined> {
    if previous_release::is_unknown_command(problem) {
        return Some(Declined::UnknownCommand);
    }
    previous_release::cannot_serve(problem, group).then_some(Declined::CannotServe)
}

fn is_from_previous_release(error: &CallError) -> bool {
    error.kind == Kind::PreviousRelease && error.outcome() == Outcome::NeverApplied
}

fn unknown(what: &str) -> CallError {
    let text = format!("the host of the group {what}: the command may have been applied");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unknown", &text).into()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use serde_json::{Value, json};

    use super::*;

    const GROUP: GroupId = GroupId::new(7);

    async fn declined_in(answer: impl IntoResponse) -> Option<Declined> {
        let read = read_answer(GROUP, answer.into_response()).await;
        read.unwrap().err().unwrap().declined
    }

    fn declining(problem: Problem, declined: Declined) -> Rejection {
        let declined = Some(declined);
        Rejection { problem, declined }
    }

    #[tokio::test]
    async fn a_member_declines_a_command_by_a_field_whatever_its_message_is() {
        let problem = Problem::unavailable(&"any words");
        assert_eq!(declined_in(Rejection::from(problem.clone())).await, None);

        for (declined, name) in [
            (Declined::UnknownCommand, "unknown_command"),
            (Declined::CannotServe, "cannot_serve"),
        ] {
            let rejection = || declining(problem.clone(), declined);
            assert_eq!(declined_in(rejection()).await, Some(declined));

            let body = to_bytes(rejection().into_response().into_body(), 1024).await;
            let sent: Value = serde_json::from_slice(&body.unwrap()).unwrap();
            let expected = json!({"code": "unavailable", "message": "any words", "leader": null, "declined": name});
            assert_eq!(sent, expected);
        }
    }

    #[tokio::test]
    async fn a_command_that_may_have_been_applied_is_not_offered_to_the_next_member() {
        let rejection = declining(unknown("is slow").into(), Declined::CannotServe);
        assert_eq!(declined_in(rejection).await, None);
    }

    /// A host of 0.1.8 sends no field, and reads none.
    #[tokio::test]
    async fn the_errors_without_their_field_are_those_of_the_previous_release() {
        let unknown_command = Problem::from(ProposeError::UnknownCommand);
        assert_eq!(
            declined_in(unknown_command).await,
            Some(Declined::UnknownCommand)
        );

        let Rejection { problem, declined } = Rejection::cannot_serve(GROUP);
        assert_eq!(declined, Some(Declined::CannotServe));
        assert_eq!(declined_in(problem).await, declined);
    }
}
