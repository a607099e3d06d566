//! Serves the web UI. Its files are compiled into the program, and load nothing from elsewhere.

use axum::Router;
use axum::extract::OriginalUri;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect};

use super::untyped::get;

/// The web UI may contact only the API that serves it, and no other site can show it in a frame.
const POLICY: &str =
    "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'; form-action 'none'";

/// A page between the parts that all pages share.
macro_rules! page {
    ($file:literal) => {
        concat!(
            include_str!("start.html"),
            include_str!($file),
            include_str!("end.html")
        )
    };
}

pub(super) const OF_GROUP: &str = page!("index.html");
pub(super) const OF_HOST: &str = page!("host.html");

/// Serves the page `html`. Needs no permission, because the files tell nothing about the group.
pub(super) fn routes<S: Clone + Send + Sync + 'static>(html: &'static str) -> Router<S> {
    let file = |kind, text: &'static str| get(move || async move { answer(kind, text) });
    Router::new()
        .route("/", get(redirect))
        .route("/page", file("text/html; charset=utf-8", html))
        .route("/page.css", file("text/css", include_str!("page.css")))
        .route("/page.js", file("text/javascript", include_str!("page.js")))
        .route("/ui/{file}", get(module))
}

/// The modules that the pages import.
async fn module(uri: Uri) -> Result<impl IntoResponse, StatusCode> {
    // `Path` would also have the parameters of the path at which the API is mounted.
    let text = match uri.path().rsplit('/').next().unwrap_or_default() {
        "actions.js" => include_str!("ui/actions.js"),
        "api.js" => include_str!("ui/api.js"),
        "charts.js" => include_str!("ui/charts.js"),
        "dialog.js" => include_str!("ui/dialog.js"),
        "dom.js" => include_str!("ui/dom.js"),
        "events.js" => include_str!("ui/events.js"),
        "groups.js" => include_str!("ui/groups.js"),
        "hosts.js" => include_str!("ui/hosts.js"),
        "members.js" => include_str!("ui/members.js"),
        "message.js" => include_str!("ui/message.js"),
        "placement.js" => include_str!("ui/placement.js"),
        "result.js" => include_str!("ui/result.js"),
        "usage.js" => include_str!("ui/usage.js"),
        _ => return Err(StatusCode::NOT_FOUND),
    };
    Ok(answer("text/javascript", text))
}

/// The links of the page are relative to the place where the service has mounted the API.
async fn redirect(OriginalUri(uri): OriginalUri) -> Redirect {
    Redirect::temporary(&format!("{}/page", uri.path().trim_end_matches('/')))
}

fn answer(kind: &'static str, text: &'static str) -> impl IntoResponse {
    let headers = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CACHE_CONTROL, "no-cache"),
    ];
    (headers, text)
}
