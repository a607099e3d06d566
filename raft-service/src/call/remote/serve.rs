//! Serves the request of a host that has no replica: proposes its commands here, or tells it the group's facts.
//!
//! It makes one attempt, because only the sender knows which commands are safe to retry.

use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::future::join_all;
use raft_admin::server::Problem;
use raft_http::Retry;
use smallvec::smallvec;
use tokio::time::Instant;

use super::wire::{Parcel, Question, Rejection, Verdict, encode};
use crate::call::error::{CallError, Kind};
use crate::call::local::{LocalReplica, Results};

pub(crate) async fn serve(local: &LocalReplica, body: &[u8]) -> Result<Bytes, Rejection> {
    let question = rmp_serde::from_slice(body).map_err(|error| {
        let text = format!("only hosts use this route, and the body is invalid: {error}");
        Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
    })?;

    let parcels = match question {
        Question::Propose(parcels) => parcels,
        Question::Facts { mut needs, within } => {
            needs.time_within = needs.time_within.min(Some(Retry::TIMEOUT_MAX));
            let deadline = Instant::now() + within.min(Retry::TIMEOUT_MAX);
            return Ok(encode(&local.read_facts(needs, deadline).await?));
        }
    };
    let results = join_all(parcels.into_iter().map(|parcel| propose(local, parcel))).await;

    // If every command failed for a reason of this member, fail the whole request, so that the sender tries a different
    // member.
    let is_shared = |error: &CallError| match error.kind {
        Kind::Passing => true,
        Kind::UnknownCommand => results.iter().flatten().count() == 1,
        _ => false,
    };
    let mut all = results.iter().flatten();
    if all
        .clone()
        .all(|result| result.as_ref().is_err_and(is_shared))
        && let Some(Err(error)) = all.next()
    {
        return Err(local.explain(error.clone()).await.into());
    }

    let verdicts = |results: Results| Vec::from_iter(results.into_iter().map(Verdict::from));
    Ok(encode(&Vec::from_iter(results.into_iter().map(verdicts))))
}

async fn propose(local: &LocalReplica, parcel: Parcel) -> Results {
    if !parcel.lineage.matches(&local.lineage()) {
        let problem = Problem::unavailable(&"the group has been recovered: try again");
        return smallvec![Err(problem.into()); parcel.payloads.len()];
    }

    let within = parcel.within.min(Retry::TIMEOUT_MAX);
    local.propose(parcel.payloads.into(), within).await
}
