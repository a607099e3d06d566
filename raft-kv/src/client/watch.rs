//! The client side of a watch. It reads the stream of changes from one server, and after a failure
//! resumes at the next server from the last entry that it has received.

use std::sync::Arc;
use std::time::Duration;

use axum::body::BodyDataStream;
use axum::http::StatusCode;
use bytes::BytesMut;
use futures_util::StreamExt as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_admin::failure::Failure;
use raft_admin::server::Problem;
use tokio::time::{Instant, sleep, timeout};

use super::error::{CallError, ClientError};
use super::server::Server;
use super::servers::Servers;
use crate::api::{Made, WatchLine};

/// Yields each change once and in order, also if servers fail.
pub(crate) struct Watch {
    servers: Arc<Servers>,
    /// The prefix of the watched keys, percent-encoded.
    prefix: String,
    /// The entry through which all changes were received.
    after: u64,
    /// The recovery epoch of the first server. After a recovery, the same index may name a
    /// different entry.
    epoch: Option<u64>,
    /// How often the watch has switched servers. Modulo their number, it selects the current one.
    failures: usize,
    open: Option<Lines>,
}

/// Splits a streaming response into lines.
struct Lines {
    parts: BodyDataStream,
    buffer: BytesMut,
    /// The number of bytes at the start of `buffer` that are known to have no line feed.
    searched: usize,
}

/// After this long without data, the watch moves to the next server. It is much longer than the
/// interval of a server's progress lines, which serve as keepalives.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Watch {
    pub(super) fn new(servers: Arc<Servers>, prefix: &str, after: u64) -> Self {
        Self {
            servers,
            prefix: utf8_percent_encode(prefix, NON_ALPHANUMERIC).to_string(),
            after,
            epoch: None,
            failures: 0,
            open: None,
        }
    }

    /// Waits for the next changes. Fails if all servers reject the watch, or fail for `within`.
    pub(crate) async fn next(&mut self, within: Duration) -> Result<Made, ClientError> {
        let servers = Arc::clone(&self.servers);
        let servers = servers.all();
        // The failures since the last line was received: the time of the first, their number, and
        // the reasons of the servers that rejected the watch.
        let (mut since, mut failed, mut rejected) = (None, 0, Vec::new());
        loop {
            let server = servers.get(self.failures % servers.len().max(1));
            let server = server.ok_or(ClientError::Rejected("no server was given".into()))?;
            let error = match self.line(server).await {
                Ok(Some(made)) if !made.changes.is_empty() => return Ok(made),
                Ok(_) => {
                    (since, failed, rejected) = (None, 0, Vec::new());
                    continue;
                }
                Err(error) => error,
            };
            (self.open, self.failures, failed) = (None, self.failures + 1, failed + 1);
            let last = error.to_string();
            // One rejection is not final, because a different server may still have the requested
            // changes.
            rejected.extend(error.is_rejected().then(|| last.clone()));
            let is_late = since.get_or_insert_with(Instant::now).elapsed() >= within;
            if rejected.len() == servers.len() || is_late && failed >= servers.len() {
                let not_done = ClientError::NotDone { within, last };
                return Err(rejected.pop().map_or(not_done, ClientError::Rejected));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The next line from this server. `None` after `SILENCE_MAX` without data, which is normal for
    /// a server that sends no progress lines.
    async fn line(&mut self, server: &Server) -> Result<Option<Made>, CallError> {
        let lines = match &mut self.open {
            Some(lines) => lines,
            None => {
                let lines = self.connect(server).await?;
                self.open.insert(lines)
            }
        };
        let Some(line) = lines.next(server).await? else {
            (self.open, self.failures) = (None, self.failures + 1);
            return Ok(None);
        };
        let line = serde_json::from_slice(&line).map_err(|error| server.no_answer(&error));
        let WatchLine { made, error } = line?;
        self.after = made.index;
        error.map_or(Ok(Some(made)), |problem| Err(problem.into()))
    }

    async fn connect(&mut self, server: &Server) -> Result<Lines, CallError> {
        let path = format!("/kv?watch={}&prefix={}", self.after, self.prefix);
        let (body, epoch) = server.stream(&path).await?;
        if *self.epoch.get_or_insert(epoch) != epoch {
            let text = "the cluster was recovered, and may have lost changes: list the keys again";
            return Err(Problem::new(StatusCode::GONE, "refused", &text).into());
        }
        Ok(Lines {
            parts: body.into_data_stream(),
            buffer: BytesMut::new(),
            searched: 0,
        })
    }
}

impl Lines {
    async fn next(&mut self, server: &Server) -> Result<Option<BytesMut>, CallError> {
        loop {
            let mut new = self.buffer.iter().skip(self.searched);
            if let Some(at) = new.position(|byte| *byte == b'\n') {
                let length = std::mem::take(&mut self.searched) + at + 1;
                return Ok(Some(self.buffer.split_to(length)));
            }
            self.searched = self.buffer.len();
            match timeout(SILENCE_MAX, self.parts.next()).await {
                Ok(Some(Ok(part))) => self.buffer.extend_from_slice(&part),
                Ok(Some(Err(error))) => return Err(server.no_answer(&error)),
                Ok(None) => return Err(server.no_answer(&Failure::new("the watch has ended"))),
                Err(_) => return Ok(None),
            }
        }
    }
}
