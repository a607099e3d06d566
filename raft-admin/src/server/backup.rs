//! Snapshots and backups. A backup is one line of JSON, and after it the bytes that the state machine wrote.
//! The line has the fields of [`BackupMeta`] and the version `format`. A line without it has format 1.

use std::io::{self, BufRead as _, BufReader, Read};

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::IntoResponse;
use futures_util::TryStreamExt as _;
use raft_core::node::{BackupMeta, Node, ReadMode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::problem::Problem;
use super::stream;

/// The first line of a backup.
#[derive(Serialize)]
struct Description<'a> {
    format: u64,
    #[serde(flatten)]
    meta: &'a BackupMeta,
}

/// The only field that every format has.
#[derive(Deserialize)]
struct Versioned {
    format: Option<Value>,
}

const FORMAT: u64 = 1;

pub(super) async fn snapshot(State(node): State<Node>) -> Result<Json<Value>, Problem> {
    let meta = node.snapshot().await?;
    Ok(Json(
        json!({ "last": meta.id().index.get(), "bytes": meta.size }),
    ))
}

/// Sends the state with every write that was answered before the request.
pub(super) async fn backup(State(node): State<Node>) -> Result<impl IntoResponse, Problem> {
    node.read_barrier(ReadMode::Linearizable).await?;
    let (meta, data) = node.backup().await?;
    let described = serde_json::to_vec(&Description {
        format: FORMAT,
        meta: &meta,
    });
    let mut first = described
        .map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "refused", &error))?;
    first.push(b'\n');
    // So the client can tell how much is missing.
    let length = first.len() as u64 + meta.snapshot.size;
    let (parts, body) = mpsc::channel(PARTS_AHEAD);
    // Ends after the last part, or when the client has gone.
    tokio::task::spawn_blocking(move || send_parts(first, data, &parts));
    let headers = [
        (
            CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        ),
        (CONTENT_LENGTH, length.into()),
    ];
    Ok((headers, Body::from_stream(stream::of(body))))
}

fn send_parts(first: Vec<u8>, mut data: impl Read, parts: &mpsc::Sender<io::Result<Bytes>>) {
    let mut part = Ok(Bytes::from(first));
    loop {
        let is_last = part.is_err();
        if parts.blocking_send(part).is_err() || is_last {
            return;
        }
        let mut buffer = Vec::with_capacity(PART_BYTES);
        let read = data
            .by_ref()
            .take(PART_BYTES as u64)
            .read_to_end(&mut buffer);
        part = match read {
            Ok(0) => return,
            Ok(_) => Ok(Bytes::from(buffer)),
            Err(error) => Err(error),
        };
    }
}

pub(super) async fn restore(State(node): State<Node>, body: Body) -> Result<Json<Value>, Problem> {
    let parts = body.into_data_stream().map_err(io::Error::other);
    let data = BufReader::new(SyncIoBridge::new(StreamReader::new(parts)));
    let read = tokio::task::spawn_blocking(move || read_meta(data)).await;
    let read = read.map_err(io::Error::other).flatten();
    let (meta, data) = read.map_err(|error| {
        let text = match error.kind() {
            io::ErrorKind::Unsupported => error.to_string(),
            _ => format!("the body is no backup: {error}"),
        };
        Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
    })?;
    let restored = node.restore(meta, data).await?;
    Ok(Json(
        json!({ "index": restored.id.index.get(), "term": restored.id.term.get() }),
    ))
}

fn read_meta<R: Read>(mut data: BufReader<R>) -> io::Result<(BackupMeta, BufReader<R>)> {
    let mut line = Vec::new();
    data.by_ref()
        .take(META_BYTES_MAX)
        .read_until(b'\n', &mut line)?;
    let Versioned { format } = serde_json::from_slice(&line)?;
    if let Some(found) = format.filter(|found| *found != FORMAT) {
        let text = format!(
            "the backup has format {found}, this build reads {FORMAT}: restore it with the build that \
             wrote it, or a later one; the group is unchanged"
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }
    Ok((serde_json::from_slice(&line)?, data))
}

const PART_BYTES: usize = 256 << 10;
const PARTS_AHEAD: usize = 4;
/// Far more than the description of any group needs.
const META_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_format_is_named_before_its_fields_are_judged() {
        let later = BufReader::new(&b"{\"format\":2,\"snapshot\":7}\ndata"[..]);
        let error = read_meta(later).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        assert!(error.to_string().contains("format 2, this build reads 1"));
    }
}
