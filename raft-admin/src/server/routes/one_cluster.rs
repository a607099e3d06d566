//! Middleware that rejects backups and changes during a split brain, when the nodes that answer
//! belong to different clusters.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use crate::api::Problem;
use crate::health::two_clusters;
use crate::server::replica::ReplicaApi;
use crate::server::survey::{recent_survey, survey};

/// Checks only lone nodes. A host caches no survey, so a frozen peer would delay the request for
/// each of its groups.
pub(super) async fn require(api: ReplicaApi, request: Request, next: Next) -> Response {
    // A cached survey spares most requests that delay. Reject only after a fresh one, because the
    // operator may just have stopped the other cluster.
    if api.lone().is_some()
        && two_clusters(&recent_survey(&api).await.nodes).is_some()
        && let Some(trouble) = two_clusters(&survey(&api).await.nodes)
    {
        let text = format!("nothing was done: {trouble}");
        return Problem::new(StatusCode::CONFLICT, "refused", &text).into_response();
    }

    next.run(request).await
}
