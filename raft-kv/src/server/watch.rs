//! Sends the changes of keys while they are made.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::stream::unfold;
use raft_admin::http::{OpenStream, Streams};
use raft_admin::server::Problem;
use tokio::sync::watch;

use crate::api::{Made, MadeChange};
use crate::kv::{Change, Command, SharedState};

/// One client that watches.
struct Watcher {
    state: SharedState,
    news: watch::Receiver<u64>,
    stream: OpenStream,
    /// The last entry that the client has.
    after: u64,
    prefix: String,
}

/// The changes after an entry, without an end.
pub(super) fn watch(
    state: &SharedState,
    after: u64,
    prefix: String,
    streams: &Streams,
) -> Result<Response, Problem> {
    let gone = |gone| Problem::new(StatusCode::GONE, "refused", &gone);
    state.changes_after(after).map_err(gone)?;
    let stream = streams.begin();
    let stream = stream.map_err(|error| Problem::unavailable(&error))?;
    let watcher = Watcher {
        news: state.news(),
        stream,
        state: state.clone(),
        after,
        prefix,
    };
    let lines = unfold(watcher, async |mut watcher| {
        let lines = watcher.next().await?;
        Some((Ok::<_, Infallible>(Bytes::from(lines)), watcher))
    });
    let headers = [(CONTENT_TYPE, "application/x-ndjson")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

impl Watcher {
    /// The next lines. `None` if the client is too slow, or the server stops. The client then asks again, and
    /// learns which.
    async fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            self.news.mark_unchanged();
            let commands = self.state.changes_after(self.after).ok()?;
            let mut lines = Vec::new();
            for (index, command) in &commands {
                let changes = self.chosen(command);
                if !changes.is_empty() {
                    let index = *index;
                    serde_json::to_writer(&mut lines, &Made { index, changes }).ok()?;
                    lines.push(b'\n');
                }
            }
            if let Some((last, _)) = commands.last() {
                self.after = *last;
            }
            if !lines.is_empty() {
                return Some(lines);
            }
            if commands.is_empty() {
                tokio::select! {
                    changed = self.news.changed() => changed.ok()?,
                    () = self.stream.server_stops() => return None,
                }
            }
        }
    }

    /// The changes that the client has asked for.
    fn chosen(&self, command: &[u8]) -> Vec<MadeChange> {
        let changes = Command::decode(command).map_or_else(|_| Vec::new(), |Command(all)| all);
        let chosen = changes
            .into_iter()
            .filter(|one| one.key.starts_with(&self.prefix));
        let made = chosen.map(|Change { key, value, .. }| MadeChange {
            key,
            exists: value.is_some(),
            value: value.and_then(|value| String::from_utf8(value.into()).ok()),
        });
        made.collect()
    }
}
