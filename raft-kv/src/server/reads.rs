//! The requests that read keys.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse, Response};
use raft_admin::http::Streams;
use raft_admin::server::Problem;
use raft_core::node::ReadMode;

use super::changes::etag;
use super::service::Service;
use super::watch::watch;
use crate::api::{Page, PageEntry, ReadOptions};
use crate::kv::Freshness;

pub(super) async fn get(
    State(service): State<Arc<Service>>,
    Path(key): Path<String>,
    Query(options): Query<ReadOptions>,
) -> Result<impl IntoResponse, Problem> {
    service.node().read_barrier(options.read.mode()).await?;
    let stored = service.state.read().get(&key).cloned();
    if let Some(stored) = stored {
        return Ok(([(ETAG, etag(stored.changed_by))], stored.value));
    }
    if options.read == Freshness::Local {
        service.check_complete().await?;
    }
    let text = format!("there is no key {key:?}");
    Err(Problem::new(StatusCode::NOT_FOUND, "no_key", &text))
}

pub(super) async fn list(
    State(service): State<Arc<Service>>,
    Query(options): Query<ReadOptions>,
    streams: Streams,
) -> Result<Response, Problem> {
    if let Some(after) = options.watch {
        service.check_exists(after).await?;
        return watch(&service.state, after, options.prefix, &streams);
    }
    service.node().read_barrier(options.read.mode()).await?;
    let limit = options.limit.unwrap_or(PAGE_KEYS_MAX).min(PAGE_KEYS_MAX);
    let (mut entries, mut bytes) = (Vec::new(), 0);
    let state = service.state.read();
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
    let last = entries.last().map(|entry| entry.key.clone());
    let next = listed.peek().and(last);
    let index = state.applied().index.get();
    let page = Page {
        entries,
        next,
        index,
    };
    Ok(Json(page).into_response())
}

impl Service {
    /// Refuses to send the changes after an entry that no node has. The client knows it from another cluster, or from
    /// before a backup was restored, and would miss changes.
    async fn check_exists(&self, entry: u64) -> Result<(), Problem> {
        let applied = || self.state.read().applied().index.get();
        if entry > applied() {
            // This node may only be late.
            self.node().read_barrier(ReadMode::Linearizable).await?;
        }
        let last = applied();
        if entry <= last {
            return Ok(());
        }
        let text =
            format!("there is no entry {entry}, the last one is {last}: read the keys again");
        Err(Problem::new(StatusCode::GONE, "refused", &text))
    }

    /// Refuses a local read on a node that has started and has heard no leader yet. It does not know how much
    /// of its log is committed, so a missing key may exist.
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

const PAGE_KEYS_MAX: usize = 1000;
/// A page ends after the value that exceeds this size.
const PAGE_BYTES: usize = 1 << 20;
