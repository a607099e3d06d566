//! The routes by which `raftctl restore` reserves groups in the cluster directory.

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::Uri;
use axum::http::request::Parts;
use axum::{Json, Router};

use super::directory::{Done, LocalDirectory, Reply};
use super::parameters::{check_query, invalid, parse, value};
use super::untyped::{get, post};
use crate::api::Problem;
use crate::cluster::{
    GroupRecord, NewRestore, PendingGroup, RestoreReport, RestoreStep, RestoreTarget,
};
use crate::server::host_state::HostApi;

/// The number of the restore in the path.
struct Number(u64);

pub(super) fn read() -> Router<HostApi> {
    Router::new()
        .route("/directory/restores", get(list))
        .route("/directory/restores/{restore}", get(pending))
}

pub(super) fn operate() -> Router<HostApi> {
    Router::new()
        .route("/directory/restores", post(begin))
        .route("/directory/restores/{restore}", post(step))
        .route("/directory/restores/{restore}/prepare", post(prepare))
}

async fn list(LocalDirectory(directory): LocalDirectory) -> Reply<Vec<RestoreReport>> {
    Ok(Json(directory.restores().list().await?))
}

async fn pending(
    LocalDirectory(directory): LocalDirectory,
    Number(restore): Number,
    uri: Uri,
) -> Reply<Vec<PendingGroup>> {
    check_query(&uri, &["skip"])?;
    let skip = value(&uri, "skip", "a number")?.unwrap_or(0);
    Ok(Json(directory.restores().pending(restore, skip).await?))
}

async fn begin(
    LocalDirectory(directory): LocalDirectory,
    uri: Uri,
    Json(new): Json<NewRestore>,
) -> Reply<RestoreReport> {
    check_query(&uri, &[])?;
    Ok(Json(directory.restores().begin(new).await?))
}

async fn step(
    LocalDirectory(directory): LocalDirectory,
    Number(restore): Number,
    uri: Uri,
    Json(step): Json<RestoreStep>,
) -> Reply<Done> {
    check_query(&uri, &[])?;
    directory.step_restore(restore, step).await?;
    Ok(Json(Done {}))
}

async fn prepare(
    LocalDirectory(directory): LocalDirectory,
    Number(restore): Number,
    uri: Uri,
    Json(target): Json<RestoreTarget>,
) -> Reply<GroupRecord> {
    check_query(&uri, &[])?;
    Ok(Json(directory.restores().prepare(restore, target).await?))
}

impl<S: Send + Sync> FromRequestParts<S> for Number {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let path = RawPathParams::from_request_parts(parts, state).await;
        let path = path.map_err(|rejection| invalid(&rejection.body_text()))?;

        // The path at which the API is mounted may have parameters too.
        let number = path.iter().last().map_or("", |(_, number)| number);
        parse("the restore", number, "a number").map(Self)
    }
}
