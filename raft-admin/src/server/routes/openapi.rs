//! The OpenAPI document of the admin API.

use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;

/// The OpenAPI 3.1 document of the admin API, as JSON. Its paths are relative to the place where the API is mounted.
pub const OPENAPI: &str = include_str!("openapi.json");

pub(super) async fn document() -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], OPENAPI)
}
