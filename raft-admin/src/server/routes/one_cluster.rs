//! Rejects backups and changes while the nodes that answer are of different clusters (rule 412).

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use crate::api::Problem;
use crate::health::two_clusters;
use crate::server::replica::Api;
use crate::server::survey::{recent_survey, survey};

/// Checks only lone nodes. A host remembers no survey, so a frozen peer would delay the request for each of its groups.
pub(super) async fn require(api: Api, request: Request, next: Next) -> Response {
    // A recent survey spares most requests that delay. Only a new one rejects, because the operator may just have stopped the
    // other cluster.
    if api.lone().is_some()
        && two_clusters(&recent_survey(&api).await.nodes).is_some()
        && let Some(trouble) = two_clusters(&survey(&api).await.nodes)
    {
        let text = format!("nothing was done: {trouble}");
        return Problem::new(StatusCode::CONFLICT, "refused", &text).into_response();
    }

    next.run(request).await
}
