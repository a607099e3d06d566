//! The routes that compare the members' states, and that dismiss the report of healed members.

use std::time::Duration;

use axum::Json;
use axum::http::Uri;
use raft_core::node::{ProposeError, Verification};
use raft_core::units::HumanDuration;

use super::parameters::value;
use crate::api::{Dismissed, Problem};
use crate::server::replica::ReplicaApi;

/// The default time that the members have to compute their digests.
const WITHIN: Duration = Duration::from_secs(10 * 60);

pub(super) async fn verify(api: ReplicaApi, uri: Uri) -> Result<Json<Verification>, Problem> {
    let within = value(&uri, "within", "a duration, such as 30s")?;
    let within = within.map_or(WITHIN, |HumanDuration(within)| within);
    let verified = api.node.verify(within).await;
    verified.map(Json).map_err(problem)
}

pub(super) async fn dismiss_healings(api: ReplicaApi) -> Result<Json<Dismissed>, Problem> {
    let healed = api.node.status().await?.healed;
    api.node.dismiss_healings().await.map_err(problem)?;
    Ok(Json(Dismissed { healed }))
}

fn problem(error: ProposeError) -> Problem {
    match error {
        ProposeError::NotLeader { leader } => Problem::not_leader(leader, &error),
        ProposeError::Stopped { reason, .. } => reason.into(),
        // Both requests can be repeated, whatever their outcome.
        _ => Problem::unavailable(&error),
    }
}
