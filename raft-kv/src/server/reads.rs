//! The handlers that read: one key, a listing, a watch, or the digest. Each first waits at a read
//! barrier for the consistency that the client has chosen.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderName, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use raft_admin::http::{Buffers, Streams};
use raft_admin::server::Problem;
use raft_core::node::ReadMode;

use super::preconditions::{Preconditions, etag};
use super::service::{Service, failed};
use super::watch::{SharedLines, Watcher};
use crate::api::{DigestReport, Page, PageEntry, ReadOptions};
use crate::kv::{Freshness, KvState};

pub(super) async fn get(
    State(service): State<Arc<Service>>,
    Path(key): Path<String>,
    Query(options): Query<ReadOptions>,
    preconditions: Preconditions,
) -> Result<Response, Problem> {
    service.barrier(options.read.mode()).await?;
    let stored = service.state.read().get(&key).cloned();
    if let Some(stored) = stored {
        let headers = ([(ETAG, etag(stored.changed_by))], REVALIDATE);
        return Ok(match preconditions.is_cached(&key, stored.changed_by)? {
            true => (StatusCode::NOT_MODIFIED, headers, ()).into_response(),
            false => (headers, value_response(stored.value)).into_response(),
        });
    }
    if options.read == Freshness::Local {
        Box::pin(service.check_complete()).await?;
    }
    let text = format!("there is no key {key:?}");
    let missing = Problem::new(StatusCode::NOT_FOUND, "no_key", &text);
    Ok((REVALIDATE, missing).into_response())
}

/// A response with this value. Its header map has room for all headers that the handler and the
/// middleware add, so that it is not reallocated.
fn value_response(value: Bytes) -> Response {
    const HEADERS: usize = 7;
    let mut response = Response::new(Body::from(value));
    let headers = response.headers_mut();
    headers.reserve(HEADERS);
    headers.insert(CONTENT_TYPE, BINARY);
    response
}

pub(super) async fn list(
    State(service): State<Arc<Service>>,
    Query(options): Query<ReadOptions>,
    Extension(shared): Extension<Arc<SharedLines>>,
    streams: Streams,
    buffers: Buffers,
) -> Result<Response, Problem> {
    if let Some(after) = options.watch {
        check_exists(&service, after).await?;
        let output = (shared, buffers);
        let watcher = Watcher::new(&service.state, (after, options.prefix), &streams, output)?;
        return Ok((REVALIDATE, watcher.respond(&service.replica)).into_response());
    }
    let applied = service.barrier(options.read.mode()).await?;
    let page = page(&service.state.read(), applied, &options);
    let json = serde_json::to_vec(&page).map_err(|error| failed(&error))?;
    let kind = [(CONTENT_TYPE, "application/json")];
    Ok((kind, REVALIDATE, buffers.hold(json)?).into_response())
}

pub(super) async fn digest(
    State(service): State<Arc<Service>>,
) -> Result<Json<DigestReport>, Problem> {
    service.barrier(ReadMode::Linearizable).await?;
    let (id, state) = (service.node().id().get(), service.state.clone());
    let digest = tokio::task::spawn_blocking(move || {
        let state = state.read();
        DigestReport {
            id,
            applied: state.applied().index.get(),
            keys: state.len() as u64,
            digest: format!("{:032x}", state.digest()),
        }
    });
    digest.await.map(Json).map_err(|error| failed(&error))
}

/// One page of a listing. `state` includes at least the entry `applied`.
fn page(state: &KvState, applied: u64, options: &ReadOptions) -> Page {
    let limit = options.limit.unwrap_or(PAGE_KEYS_MAX).min(PAGE_KEYS_MAX);
    let (mut entries, mut bytes) = (Vec::new(), 0);
    let mut listed = state.list(&options.prefix, &options.after).peekable();
    while let Some((key, stored)) = listed.next_if(|_| entries.len() < limit && bytes < PAGE_BYTES)
    {
        bytes += key.len() + stored.value.len();
        entries.push(PageEntry {
            key: key.to_owned(),
            value: str::from_utf8(&stored.value).ok().map(str::to_owned),
            changed_by: stored.changed_by,
        });
    }
    let last = entries.last().map_or(&options.after, |entry| &entry.key);
    Page {
        next: listed.peek().map(|_| last.clone()),
        entries,
        // The state knows only the index of its last command. Raft's own entries may follow it, and
        // a different node's history of changes may begin at one of those. So report the later
        // index, from which a watch can start.
        index: state.applied().index.get().max(applied),
    }
}

/// Rejects a watch from an entry that no node has. The client knows that entry from a different
/// cluster, or from before a backup was restored, and would miss changes.
async fn check_exists(service: &Service, entry: u64) -> Result<(), Problem> {
    let mut last = service.barrier(ReadMode::Local).await?;
    if entry > last {
        // This node may merely be behind, so check again with the leader.
        last = service.barrier(ReadMode::Linearizable).await?;
    }
    if entry <= last {
        return Ok(());
    }
    let text = format!("there is no entry {entry}, the last one is {last}: read the keys again");
    Err(Problem::new(StatusCode::GONE, "refused", &text))
}

impl Service {
    /// Waits until the state may be read in this mode, and returns the index of an entry that it
    /// includes.
    async fn barrier(&self, mode: ReadMode) -> Result<u64, Problem> {
        Ok(self.replica.read_point(mode).await?.index.get())
    }

    /// Rejects a local read on a node that has not heard from a leader since it started. It does
    /// not know how much of its log is committed, so a missing key may exist.
    async fn check_complete(&self) -> Result<(), Problem> {
        let raft = self.node().status().await?.raft;
        if raft.leadership.leader.is_some() || raft.applied >= raft.last.index {
            return Ok(());
        }
        let text = format!(
            "node {} has no such key in what it has applied (entries through {} of {}), and no leader says \
             whether the others are committed",
            raft.id, raft.applied, raft.last.index
        );
        Err(Problem::unavailable(&text))
    }
}

/// Makes caches revalidate each response. A cache that answered by itself would break the read's
/// consistency.
const REVALIDATE: [(HeaderName, HeaderValue); 1] =
    [(CACHE_CONTROL, HeaderValue::from_static("no-cache"))];
const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");
const PAGE_KEYS_MAX: usize = 1000;
/// A page ends after the value that exceeds this size.
const PAGE_BYTES: usize = 1 << 20;
