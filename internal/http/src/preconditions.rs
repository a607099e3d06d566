//! Conditional requests (RFC 9110 §13) for resources that have no `ETag`.

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use raft_base::Problem;

/// Evaluates `If-Match` and `If-None-Match` for routes whose resources always exist and have no
/// `ETag`. No tag matches such a resource, and `*` does. Without this, a request with a false
/// condition would be carried out.
///
/// # Panics
/// If `routes` has no route.
pub fn without_entity_tags<S: Clone + Send + Sync + 'static>(routes: Router<S>) -> Router<S> {
    routes.route_layer(from_fn(evaluate))
}

async fn evaluate(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let values = |name| headers.get_all(name).iter();
    let is_other_version = values(IF_MATCH).any(|tags| tags != "*");
    let must_be_absent = values(IF_NONE_MATCH).any(|tags| tags == "*");
    let text = match (is_other_version, must_be_absent) {
        (false, false) => return next.run(request).await,
        (false, true) if request.method().is_safe() => {
            return StatusCode::NOT_MODIFIED.into_response();
        }
        (false, true) => "nothing was changed: If-None-Match: * is about this URL, which exists",
        (true, _) => "nothing was changed: If-Match is about this URL, which has no ETag",
    };
    let text = format!("{text}. Omit the header, and put any conditions into the request body");
    Problem::new(StatusCode::PRECONDITION_FAILED, "condition_failed", &text).into_response()
}
