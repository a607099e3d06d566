//! The routes of the cluster directory. Each host answers them from its own replica, without
//! forwarding.

use axum::extract::{FromRequestParts, RawPathParams, State};
use axum::http::Uri;
use axum::http::request::Parts;
use axum::{Json, Router};
use raft_core::id::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::groups::GroupInPath;
use super::parameters::{check_query, parse, value};
use super::untyped::{get, post};
use crate::api::Problem;
use crate::cluster::{
    Answer, Directory, DirectoryReport, GroupRecord, HostChanges, HostRecord, HostRemoval,
    MoveList, NewHost, NewPlacedGroup, NewPlacement, RecordList, Request, no_directory, no_group,
};
use crate::server::host_state::HostApi;

pub(super) type Reply<T> = Result<Json<T>, Problem>;

/// Extracts this host's directory. Rejects the request if the program keeps none.
pub(super) struct LocalDirectory(pub(super) Directory);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Forget {
    label: String,
}

#[derive(Serialize)]
pub(super) struct Done {}

const PAGE_DEFAULT: usize = 1_000;
const NOT_KEPT: &str = "this program keeps no directory: start it with AdminOptions::directory";

pub(super) fn read() -> Router<HostApi> {
    Router::new()
        .route("/directory", get(report))
        .route("/directory/groups", get(list))
        .route("/directory/groups/{group}", get(group))
        .route("/directory/moves", get(moves))
}

pub(super) fn operate() -> Router<HostApi> {
    Router::new()
        .route("/directory/groups", post(create))
        .route("/directory/groups/{group}/destroy", post(destroy))
        .route("/directory/groups/{group}/forget", post(forget))
        .route("/directory/placement", post(set_replicas))
        .route("/directory/hosts", post(add_host))
        .route("/directory/hosts/{host}/remove", post(remove_host))
        .route("/directory/roster", post(change_hosts))
        .route("/directory/rebuild", post(rebuild))
        .route("/directory/peer", post(answer))
}

async fn report(State(api): State<HostApi>) -> Json<DirectoryReport> {
    Json(match &api.directory {
        Some(directory) => directory.report().await,
        None => {
            let mut report = DirectoryReport::default();
            report.problem = Some(NOT_KEPT.to_owned());
            report
        }
    })
}

async fn list(LocalDirectory(directory): LocalDirectory, uri: Uri) -> Reply<RecordList> {
    check_query(&uri, &["after", "limit", "name"])?;
    let Some(name) = value::<String>(&uri, "name", "a name")? else {
        return Ok(Json(directory.groups(after(&uri)?, limit(&uri)?).await?));
    };
    let is_current = directory.refresh().await.is_ok();
    let groups = match directory.restores().group_of(&name) {
        Some(reserved) => vec![reserved],
        None => Vec::from_iter(directory.find(&name).await?),
    };

    let mut page = RecordList::default();
    page.groups = groups;
    page.is_current = is_current;
    Ok(Json(page))
}

async fn group(
    LocalDirectory(directory): LocalDirectory,
    GroupInPath(id): GroupInPath,
) -> Reply<GroupRecord> {
    directory
        .group(id)
        .await?
        .map(Json)
        .ok_or_else(|| no_group(id))
}

async fn moves(LocalDirectory(directory): LocalDirectory, uri: Uri) -> Reply<MoveList> {
    check_query(&uri, &["after", "limit"])?;
    Ok(Json(directory.moves(after(&uri)?, limit(&uri)?).await?))
}

async fn create(
    LocalDirectory(directory): LocalDirectory,
    Json(new): Json<NewPlacedGroup>,
) -> Reply<GroupRecord> {
    Ok(Json(directory.create(new).await?))
}

async fn destroy(
    LocalDirectory(directory): LocalDirectory,
    GroupInPath(id): GroupInPath,
) -> Reply<Done> {
    directory.destroy(id).await?;
    Ok(Json(Done {}))
}

async fn forget(
    LocalDirectory(directory): LocalDirectory,
    GroupInPath(id): GroupInPath,
    Json(body): Json<Option<Forget>>,
) -> Reply<Done> {
    directory
        .forget(id, &body.unwrap_or_default().label)
        .await?;
    Ok(Json(Done {}))
}

async fn set_replicas(
    LocalDirectory(directory): LocalDirectory,
    Json(new): Json<NewPlacement>,
) -> Reply<Done> {
    let groups = Vec::from_iter(new.groups.into_iter().map(GroupId::new));
    directory.set_replicas(&groups, new.replicas).await?;
    Ok(Json(Done {}))
}

async fn add_host(
    LocalDirectory(directory): LocalDirectory,
    Json(new): Json<NewHost>,
) -> Reply<HostRecord> {
    Ok(Json(directory.add_host(new).await?))
}

async fn remove_host(
    LocalDirectory(directory): LocalDirectory,
    path: RawPathParams,
    Json(removal): Json<Option<HostRemoval>>,
) -> Reply<HostRecord> {
    // The path at which the API is mounted may have parameters too.
    let id = path.iter().last().map_or("", |(_, id)| id);
    let id = NodeId::new(parse("the host", id, "a number")?);
    let removal = removal.unwrap_or_default();
    let host = match removal.is_lost {
        true => directory.remove_lost_host(id, removal.moves_pinned).await?,
        false => directory.remove_host(id, removal.moves_pinned).await?,
    };
    Ok(Json(host))
}

async fn change_hosts(
    LocalDirectory(directory): LocalDirectory,
    Json(changes): Json<HostChanges>,
) -> Reply<Vec<HostRecord>> {
    Ok(Json(directory.change_hosts(changes).await?))
}

async fn rebuild(LocalDirectory(directory): LocalDirectory) -> Reply<Done> {
    directory.rebuild().await?;
    Ok(Json(Done {}))
}

async fn answer(
    LocalDirectory(directory): LocalDirectory,
    Json(request): Json<Request>,
) -> Json<Answer> {
    Json(directory.answer(request).await)
}

fn after(uri: &Uri) -> Result<Option<GroupId>, Problem> {
    Ok(value(uri, "after", "an id")?.map(GroupId::new))
}

fn limit(uri: &Uri) -> Result<usize, Problem> {
    Ok(value(uri, "limit", "a number from 1 to 10000")?.unwrap_or(PAGE_DEFAULT))
}

impl FromRequestParts<HostApi> for LocalDirectory {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, api: &HostApi) -> Result<Self, Problem> {
        api.directory
            .clone()
            .map(Self)
            .ok_or_else(|| no_directory(&NOT_KEPT))
    }
}
