//! The liveness and readiness probes, for load balancers and orchestrators.
//!
//! A probe needs no credentials, so it never says why a node has stopped: a state machine's error
//! may quote a command.

use std::time::Duration;

use axum::http::StatusCode;
use raft_core::node::{ReadError, ReadMode};
use tokio::time::timeout;

use crate::api::{NodeReport, Problem};
use crate::health::{Fault, has_vote, readiness};
use crate::server::replica::{Addressed, ReplicaApi};

pub(super) type Answer = (StatusCode, String);

pub(super) async fn is_running(api: Addressed) -> Result<Answer, Problem> {
    let api = api.map_err(without_reason)?;
    Ok(match api.node.status().await {
        Ok(_) => (StatusCode::OK, "ok".into()),
        Err(_) => unavailable(HAS_STOPPED.into()),
    })
}

/// A node is ready if it serves a linearizable read now, its database is migrated, and its vote counts if it is a voter.
pub(super) async fn is_ready(api: Addressed) -> Result<Answer, Problem> {
    let api = api.map_err(without_reason)?;
    let checked = async {
        check(&api).await?;
        let read = timeout(READ_WITHIN, api.node.read_barrier(ReadMode::Linearizable)).await;
        read.map_err(|_| format!("a linearizable read takes more than {READ_WITHIN:?}"))?
            .map_err(|error| match error {
                ReadError::Stopped(_) => HAS_STOPPED.to_owned(),
                error => format!("a linearizable read fails: {error}"),
            })?;
        // The read has brought the membership up to date.
        check(&api).await
    };
    Ok(match checked.await {
        Ok(()) => (StatusCode::OK, "ready".into()),
        Err(reason) => unavailable(reason),
    })
}

fn without_reason(mut problem: Problem) -> Problem {
    if problem.code == "stopped" {
        problem.message = HAS_STOPPED.into();
    }
    problem
}

async fn check(api: &ReplicaApi) -> Result<(), String> {
    let status = api.node.status().await;
    let status = status.map_err(|_| HAS_STOPPED)?;
    if status.diverged.contains(&api.node.id()) {
        return Err(format!("this node {}", Fault::Diverged));
    }
    if status.is_healing {
        return Err("this node is being healed, because its state differs".into());
    }
    if status.unknown_entry.is_some() {
        return Err(format!("this node {}", Fault::Outdated));
    }

    let report = NodeReport::of(&status);
    let epoch = api.recoveries.newest_epoch(&report);
    readiness(&report, has_vote(&status.raft), epoch)?;

    match api.unmigrated() {
        Some(unmigrated) => Err(format!("this node {unmigrated}")),
        None => Ok(()),
    }
}

pub(super) fn unavailable(why: String) -> Answer {
    (StatusCode::SERVICE_UNAVAILABLE, why)
}

const HAS_STOPPED: &str = "the node has stopped: its status and its log have the reason";
const READ_WITHIN: Duration = Duration::from_secs(3);
