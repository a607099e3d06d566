//! The route `POST /raft/commands`, at which hosts without a replica submit their commands to this host's.
//!
//! It checks that the local replica can serve, and then passes the request to `remote`, or to `previous_release` if a
//! host of 0.1.8 has sent it.

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use raft_admin::server::Problem;
use raft_http::Retry;
use serde::de::DeserializeOwned;

use super::previous_release::{ENVELOPE, Envelope, rejection};
use super::remote::wire::{ADDRESS, Address, PATH, Rejection};
use super::remote::{SHARED_BYTES_MAX, serve};
use super::replicas::Replicas;

/// The route, without a check of the permission. The caller adds that.
pub(crate) fn routes(replicas: Replicas) -> Router {
    let answer = async |State(replicas): State<Replicas>, request: Request| {
        let preferred = Retry::preferred_by(request.headers());
        Retry::scope(preferred, Box::pin(receive(&replicas, request))).await
    };
    Router::new().route(PATH, post(answer)).with_state(replicas)
}

async fn receive(replicas: &Replicas, request: Request) -> Result<Response, Rejection> {
    let is_single = request.headers().contains_key(ENVELOPE);
    let envelope: Option<Envelope> = is_single.then(|| header(&request, &ENVELOPE)).transpose()?;
    let Address { cluster, group } = match &envelope {
        Some(envelope) => envelope.address(),
        None => header(&request, &ADDRESS)?,
    };

    let is_own = cluster == replicas.host().identity().cluster.to_string();
    let replica = replicas
        .running(group)
        .filter(|replica| is_own && replica.node().is_fit_to_serve())
        .ok_or_else(|| Rejection::cannot_serve(group))?;
    replicas.admin().fence(group).check()?;
    replicas.directory().restores().check(group)?;

    let bytes_max = replica.node().config().entry_bytes_max;
    let body = to_bytes(request.into_body(), bytes_max + 2 * SHARED_BYTES_MAX).await;
    let body = body.map_err(|error| {
        let text =
            format!("cannot read the commands, of which each may have {bytes_max} bytes: {error}");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &text)
    })?;

    let local = replica.local();
    let answer = match envelope {
        None => serve(local, &body).await?,
        Some(envelope) => match replica
            .submit(envelope.into_call(local.clone(), body))
            .await
        {
            Ok(applied) => applied.response,
            Err(failed) => {
                let needs_fallback = failed.place.is_some();
                return Ok(rejection(local.explain(failed.error).await, needs_fallback));
            }
        },
    };

    let mut response = answer.into_response();
    replicas.admin().name_leader(group, &mut response);
    Ok(response)
}

fn header<T: DeserializeOwned>(request: &Request, name: &HeaderName) -> Result<T, Problem> {
    let value = request.headers().get(name).map(HeaderValue::as_bytes);
    serde_json::from_slice(value.unwrap_or_default()).map_err(|error| {
        let text = format!("only hosts use this route, and the header {name} is invalid: {error}");
        Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
    })
}
