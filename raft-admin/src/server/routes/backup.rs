//! The routes that take a snapshot, download a backup, and upload one for a restore.

use std::io::{self, BufReader};
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::response::IntoResponse;
use futures_util::stream::poll_fn;
use futures_util::{StreamExt as _, TryStreamExt as _};
use raft_core::id::NodeId;
use raft_core::node::{
    BackupDescription, BackupRejection, ReadError, ReadMode, RestoreError, SnapshotError,
};
use raft_core::units::ByteSize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::parameters::{RESTORE, value};
use crate::actions::{WithMessage, results};
use crate::api::{Changed, NodeReport, Problem, SettingsReport, SnapshotTaken};
use crate::backup::archive::StateToSave;
use crate::backup::download::content_disposition;
use crate::backup::file::Header;
use crate::backup::stream::BackupStream;
use crate::erased::{boxed, join_all, spawn_blocking};
use crate::server::kept_states;
use crate::server::replica::ReplicaApi;
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;

pub(super) async fn snapshot(api: ReplicaApi) -> Result<Json<WithMessage<SnapshotTaken>>, Problem> {
    let node = &api.node;
    let meta = node.snapshot().await?;
    let result = SnapshotTaken {
        last: meta.id().index.get(),
        bytes: meta.size,
    };
    let message = results::snapshot_taken(result.last);
    Ok(Json(WithMessage { result, message }))
}

/// Sends a backup that has every write acknowledged before the request.
pub(super) async fn backup(api: ReplicaApi) -> Result<impl IntoResponse, Problem> {
    if let Some(directory) = &api.directory {
        directory.restores().check(api.node.identity().group)?;
    }

    match api.node.read_barrier(ReadMode::Linearizable).await {
        // Report this as a snapshot error, because a client would retry after a read error.
        Err(ReadError::Diverged) => return Err(SnapshotError::Diverged.into()),
        barrier => barrier?,
    };

    let source = StateToSave::of(&api.node, api.replicas.host(), api.cluster_name.clone()).await?;
    let file = BackupStream::new(&source.header, source.hosted.as_ref(), source.state)
        .map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "refused", &error))?;
    let headers = [
        (
            CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        ),
        (
            CONTENT_DISPOSITION,
            content_disposition(&source.header, source.hosted.as_ref()),
        ),
        // So the client can tell how much is missing.
        (CONTENT_LENGTH, file.length.into()),
    ];
    Ok((headers, Body::from_stream(file.pieces)))
}

pub(super) async fn restore(
    api: ReplicaApi,
    uri: Uri,
    body: Body,
) -> Result<Json<WithMessage<Changed>>, Problem> {
    let restore = value(&uri, RESTORE, "the number of a restore")?;
    let (sender, mut parts) = mpsc::channel(PARTS_AHEAD);
    tokio::spawn(boxed(receive_parts(body, sender)));
    let parts = poll_fn(move |context| parts.poll_recv(context));
    let mut data = BufReader::new(SyncIoBridge::new(StreamReader::new(parts)));
    let read = spawn_blocking(move || Ok((Header::read(&mut data)?.backup, data))).await;
    let read = read.map_err(io::Error::other).flatten();
    let (backup, data) = read.map_err(|error| {
        let text = format!("{error}; the group is unchanged");
        Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
    })?;
    check_space_of_peers(&api, &backup).await?;

    let load = Box::pin(async {
        let restored = api.node.restore_backup(backup.clone(), data).await;
        restored
            .map(|it| it.id)
            .map_err(|error| for_operator(&api, error, &backup))
    });
    let entry = match &api.directory {
        Some(directory) => directory.restores().load(restore, &api.node, load).await?,
        None => load.await?,
    };
    if let Some(admin) = api.lone() {
        let index = entry.index.get();
        admin.backups.send_modify(|meter| meter.restored_at = index);
    }

    let result = Changed {
        index: entry.index.get(),
        term: entry.term.get(),
    };
    let message = results::restored(&result);
    Ok(Json(WithMessage { result, message }))
}

/// Takes the first line of a backup, and fails if its restore would be rejected. That saves the
/// upload.
pub(super) async fn check_restore(api: ReplicaApi, line: Bytes) -> Result<Json<Value>, Problem> {
    let backup = Header::read(&mut line.as_ref())
        .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, "refused", &error))?
        .backup;
    check_space_of_peers(&api, &backup).await?;

    let checked = api.node.check_restore(backup.clone()).await;
    checked.map_err(|error| for_operator(&api, error, &backup))?;
    Ok(Json(json!({})))
}

/// Forwards the parts of an upload to `parts`. After the restore has failed, it keeps discarding
/// them for a while: if the connection were closed, a client that is still sending would get a
/// broken pipe instead of the error.
async fn receive_parts(body: Body, parts: mpsc::Sender<io::Result<Bytes>>) {
    let mut body = body.into_data_stream().map_err(io::Error::other);
    loop {
        let part = tokio::select! {
            part = body.next() => part,
            () = parts.closed() => break,
        };
        let Some(part) = part else { return };
        let is_last = part.is_err();
        // Fails if the restore has ended, which the next turn notices.
        let _ = parts.send(part).await;
        if is_last {
            return;
        }
    }
    let discard = async { while let Some(Ok(_)) = body.next().await {} };
    let _ = timeout(DISCARD_WITHIN, discard).await;
}

/// Checks the disks of the leader's peers; the leader checks its own. A peer whose free space is not known
/// does not prevent a restore, which may be needed most while members are down.
async fn check_space_of_peers(api: &ReplicaApi, backup: &BackupDescription) -> Result<(), Problem> {
    let peers = api.node.status().await?.raft.peers;
    let checks = peers
        .iter()
        .map(async |peer| match disk(api, peer.id).await {
            Some((free, reserve)) => api.node.check_restore_space(backup, peer.id, free, reserve),
            None => Ok(()),
        });
    let checked: Result<(), _> = join_all(checks).await.into_iter().collect();
    Ok(checked.map_err(RestoreError::from)?)
}

/// The free space and the `disk_reserve` of a member, in bytes. `None` if it does not report them.
async fn disk(api: &ReplicaApi, member: NodeId) -> Option<(u64, u64)> {
    let node = Location::from(api.url(member.get())?);
    let get = |path| (Method::GET, path);
    let (report, settings) = tokio::join!(
        api.ask::<NodeReport>(&node, get("/status"), &(), ANSWER_WITHIN),
        api.ask::<SettingsReport>(&node, get("/settings"), &(), ANSWER_WITHIN),
    );
    let report = report.ok().filter(|report| report.id == member.get())?;
    let mut settings = settings.ok()?.settings.into_iter();
    let reserve = settings.find(|setting| setting.name == "disk_reserve")?;
    let ByteSize(reserve) = serde_json::from_value(reserve.value).ok()?;
    Some((report.disk_free?, reserve))
}

/// Rewords a restore error for an operator. The library's own text suggests its functions as
/// overrides, and an operator needs the options of `raftctl`.
fn for_operator(api: &ReplicaApi, error: RestoreError, backup: &BackupDescription) -> Problem {
    let text = match error {
        RestoreError::Foreign(foreign) => format!(
            "this is a {backup}, and the group is of a different cluster ({}): restore a backup of this \
             cluster or, to copy the state of the other one, use `raftctl restore --any-cluster`",
            foreign.here
        ),
        RestoreError::Rejected(BackupRejection::WrongKind { here, .. }) => format!(
            "this is a {backup}, and the group's state machine is of kind {here:?}: restore a backup of \
             this service or, if its state machine was only renamed, use `raftctl restore --any-kind`"
        ),
        RestoreError::Rejected(BackupRejection::NoSpace { member, .. }) if member == api.id => {
            let mut problem = Problem::from(error);
            if let Some(folder) = kept_states::folder(&api.replicas).filter(|path| path.is_dir()) {
                problem.message = format!(
                    "{problem}. That node keeps replaced and deleted states in {}, which you may move to a different disk",
                    folder.display()
                );
            }
            return problem;
        }
        other => return other.into(),
    };
    Problem::new(StatusCode::CONFLICT, "refused", &text)
}

const PARTS_AHEAD: usize = 4;
/// How long a client that is still uploading has to notice the error response.
const DISCARD_WITHIN: Duration = Duration::from_secs(30);
