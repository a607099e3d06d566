//! Uploads a backup to a group's leader, and decides whether a failed upload may be retried.
//!
//! A restore is not idempotent: repeating one that has succeeded would erase the writes since then.

use axum::body::Body;
use axum::extract::Request;

use crate::api::Changed;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Retries, Session};
use crate::health::ClusterReport;

/// Restores the session's group, even across a change of leader. `read` is called once for each
/// attempt.
pub(super) async fn to_leader(
    session: &Session<'_>,
    mut read: impl AsyncFnMut() -> Result<Body, Failure>,
) -> Result<Changed, Failure> {
    let at_node = async |node: &str| {
        // Check first that this node reaches the leader, because the upload may be long and a pipe
        // can be read only once.
        let cluster: ClusterReport = session.get(node, "/cluster").await?;
        if cluster.leader().is_none() {
            let text = format!("{node} does not reach the leader");
            return Err(Miss::Elsewhere(Failure::new(text)));
        }

        let backup = read().await.map_err(Miss::Rejected)?;
        attempt(session, node, None, backup).await
    };

    let retries = Retries::of_long_work(session.wait_max());
    session.at_the_leader_with(retries, at_node).await
}

/// Uploads the backup once. `restore` is the number of the restore that has reserved the group.
///
/// The error is [transient](Miss::is_transient) only if a retry cannot erase later writes: either
/// this attempt has certainly changed nothing, or the reservation will reject a retry once the
/// group serves clients.
pub(super) async fn attempt(
    session: &Session<'_>,
    node: &str,
    restore: Option<u64>,
    backup: Body,
) -> Result<Changed, Miss> {
    let route = match restore {
        Some(id) => format!("/restore?restore={id}"),
        None => "/restore".to_owned(),
    };

    match session.change(node, Request::post(route), backup).await {
        Err(Miss::Unknown(failure)) if restore.is_none() => {
            Err(Miss::Rejected(Failure::new(format!(
                "{failure}. Check the group's data before you repeat the restore, which would discard any write since"
            ))))
        }
        answer => answer,
    }
}
