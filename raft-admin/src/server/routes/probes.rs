//! Reports to load balancers and orchestrators whether a node runs, and whether it is ready.

use std::time::Duration;

use axum::http::StatusCode;
use raft_core::node::ReadMode;
use tokio::time::timeout;

use crate::api::NodeReport;
use crate::health::{has_vote, readiness};
use crate::server::state::{Api, Shared};

type Answer = (StatusCode, String);

pub(super) async fn is_running(api: Api) -> Answer {
    let node = &api.node;
    match node.status().await {
        Ok(_) => (StatusCode::OK, "ok".into()),
        Err(reason) => unavailable(format!("the node has stopped: {reason}")),
    }
}

/// A node is ready if it serves a linearizable read now, and its vote counts if it is a voter.
pub(super) async fn is_ready(api: Api) -> Answer {
    let checked = async {
        check(&api).await?;
        let read = timeout(READ_WITHIN, api.node.read_barrier(ReadMode::Linearizable)).await;
        read.map_err(|_| format!("a linearizable read takes more than {READ_WITHIN:?}"))?
            .map_err(|error| format!("a linearizable read fails: {error}"))?;
        // The read has brought the membership up to date.
        check(&api).await
    };
    match checked.await {
        Ok(()) => (StatusCode::OK, "ready".into()),
        Err(reason) => unavailable(reason),
    }
}

async fn check(api: &Shared) -> Result<(), String> {
    let status = api.node.status().await;
    let status = status.map_err(|reason| format!("the node has stopped: {reason}"))?;
    let report = NodeReport::of(&status);
    let epoch = api.epochs.newest(&report);
    readiness(&report, has_vote(&status.raft), epoch)
}

fn unavailable(why: String) -> Answer {
    (StatusCode::SERVICE_UNAVAILABLE, why)
}

const READ_WITHIN: Duration = Duration::from_secs(3);
