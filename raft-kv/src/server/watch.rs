//! Sends the changes of keys while they are made.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::stream::{BoxStream, unfold};
use futures_util::{Stream, StreamExt as _};
use parking_lot::Mutex;
use raft_admin::http::{Buffers, OpenStream, Retry, Streams};
use raft_admin::server::Problem;
use raft_core::node::ReadMode;
use raft_service::Replica;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::api::{Made, MadeChange, WatchLine};
use crate::kv::{Change, Command, HistoryGone, PART_BYTES, SharedState};

/// One client that watches.
pub(super) struct Watcher {
    state: SharedState,
    news: watch::Receiver<u64>,
    stream: OpenStream,
    shared: Arc<SharedLines>,
    buffers: Buffers,
    /// The entry through which the client has all changes.
    after: u64,
    prefix: String,
}

/// The lines of large commands that are being sent, by entry and prefix. All watchers share one copy.
#[derive(Default)]
pub(super) struct SharedLines(Mutex<BTreeMap<(u64, String), Weak<Bytes>>>);

struct SharedLine(Arc<Bytes>);

/// The entries that the node has applied each time a leader confirms it, or the reason why none does.
type Confirmations = BoxStream<'static, Result<u64, Problem>>;

/// The interval of progress lines.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// A progress line also follows this many commands for other keys, or this many bytes of them. Both are a small part
/// of the history, so that the client can continue at a different node however busy the cluster is.
const SKIPPED_COMMANDS_MAX: usize = 1000;
const SKIPPED_BYTES_MAX: usize = 1 << 20;

impl Watcher {
    /// A watcher of the changes after an entry, of the keys with a prefix.
    pub(super) fn new(
        state: &SharedState,
        (after, prefix): (u64, String),
        streams: &Streams,
        (shared, buffers): (Arc<SharedLines>, Buffers),
    ) -> Result<Self, Problem> {
        state.changes_after(after).map_err(gone)?;
        let stream = streams.begin();
        Ok(Self {
            stream: stream.map_err(|error| Problem::unavailable(&error))?,
            news: state.news(),
            state: state.clone(),
            shared,
            buffers,
            after,
            prefix,
        })
    }

    /// Sends lines for as long as a leader confirms that this node is up to date. A leader soon stops confirming a
    /// removed node.
    pub(super) fn respond(self, replica: &Replica) -> Response {
        // The stream outlives the handler, and keeps the wait that its client prefers.
        let replica = replica.with_timeout(Retry::within(replica.timeout()).left());
        let confirmations = unfold(replica, async |replica| {
            sleep(PROGRESS_EVERY).await;
            // All watchers share one round of messages.
            let lag = PROGRESS_EVERY;
            let confirmed = replica.read_point(ReadMode::Bounded { lag }).await;
            let confirmed = confirmed.map(|point| point.index.get());
            Some((confirmed.map_err(Problem::from), replica))
        });
        let lines = self.lines(confirmations.boxed()).map(Ok::<_, Infallible>);
        let headers = [(CONTENT_TYPE, "application/x-ndjson")];
        (headers, Body::from_stream(lines)).into_response()
    }

    /// All lines. The last one says why the watch ends.
    fn lines(self, confirmations: Confirmations) -> impl Stream<Item = Bytes> {
        unfold(Some((self, confirmations)), async |open| {
            let (mut watcher, mut confirmations) = open?;
            Some(match watcher.next(&mut confirmations).await {
                Ok(lines) => (lines, Some((watcher, confirmations))),
                Err(problem) => (watcher.progress(Some(problem)), None),
            })
        })
    }

    async fn next(&mut self, confirmations: &mut Confirmations) -> Result<Bytes, Problem> {
        let (mut confirmed, mut skipped, mut skipped_bytes) = (None, 0, 0);
        loop {
            self.news.mark_unchanged();
            let commands = self.state.changes_after(self.after).map_err(gone)?;
            if let Some((last, _)) = commands.last() {
                let lines = self.render(&commands)?;
                self.after = *last;
                if !lines.is_empty() {
                    return Ok(lines);
                }
                skipped += commands.len();
                skipped_bytes += commands.iter().map(|(_, it)| it.len()).sum::<usize>();
                if skipped >= SKIPPED_COMMANDS_MAX || skipped_bytes >= SKIPPED_BYTES_MAX {
                    return Ok(self.progress(None));
                }
                continue;
            }

            // The history was read after the confirmation, so it had every change through that entry.
            if let Some(applied) = confirmed {
                self.after = self.after.max(applied);
                return Ok(self.progress(None));
            }

            tokio::select! {
                biased;
                () = self.stream.server_stops() => return Err(stopped()),
                Some(applied) = confirmations.next() => confirmed = Some(applied?),
                changed = self.news.changed() => changed.map_err(|_| stopped())?,
            }
        }
    }

    /// A line without changes.
    fn progress(&self, error: Option<Problem>) -> Bytes {
        let (index, changes) = (self.after, Vec::new());
        let (made, mut line) = (Made { index, changes }, Vec::new());
        write_line(&mut line, &WatchLine { made, error });
        line.into()
    }

    /// The lines for these commands, within the server's memory budget.
    fn render(&self, commands: &[(u64, Bytes)]) -> Result<Bytes, Problem> {
        let render = || {
            let mut lines = Vec::new();
            for (index, command) in commands {
                let (index, changes) = (*index, self.chosen(command));
                if !changes.is_empty() {
                    let (made, error) = (Made { index, changes }, None);
                    write_line(&mut lines, &WatchLine { made, error });
                }
            }
            match lines.is_empty() {
                true => Ok(Bytes::new()),
                false => self.buffers.hold(lines),
            }
        };
        match commands {
            [(index, large)] if large.len() > PART_BYTES => {
                self.shared.line((*index, self.prefix.clone()), render)
            }
            _ => render(),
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

impl SharedLines {
    /// The line with this name, which is rendered unless a different watcher still holds it.
    fn line(
        &self,
        name: (u64, String),
        render: impl FnOnce() -> Result<Bytes, Problem>,
    ) -> Result<Bytes, Problem> {
        let mut lines = self.0.lock();
        let line = match lines.get(&name).and_then(Weak::upgrade) {
            Some(line) => line,
            None => {
                let line = Arc::new(render()?);
                lines.retain(|_, line| line.strong_count() > 0);
                lines.insert(name, Arc::downgrade(&line));
                line
            }
        };
        Ok(Bytes::from_owner(SharedLine(line)))
    }
}

impl AsRef<[u8]> for SharedLine {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn write_line(out: &mut Vec<u8>, line: &WatchLine) {
    serde_json::to_writer(&mut *out, line).expect("numbers and strings can be written to memory");
    out.push(b'\n');
}

fn gone(gone: HistoryGone) -> Problem {
    Problem::new(StatusCode::GONE, "refused", &gone)
}

fn stopped() -> Problem {
    let text = "the node is stopping: continue at a different node";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", &text)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::stream::{iter, pending};
    use raft_core::id::{LogId, LogIndex, Term};
    use raft_core::state_machine::{Committed, StateMachine as _};
    use raft_core::time::ClusterTime;
    use serde_json::{Value, json};

    use super::*;
    use crate::kv::KvMachine;

    fn put(machine: &mut KvMachine, index: u64, key: &str, bytes: usize) {
        let command = Command(vec![Change::put(key, vec![b'v'; bytes])]);
        let committed = Committed {
            id: LogId::new(Term::new(1), LogIndex::new(index)),
            time: ClusterTime::ZERO,
            command: command.encode().unwrap(),
        };
        machine.apply(&[committed]).unwrap();
    }

    /// Watches the prefix "a". The function returns the lines that are ready.
    fn watch(
        state: &SharedState,
        shared: &Arc<SharedLines>,
        confirmations: Vec<Result<u64, Problem>>,
    ) -> impl FnMut() -> Option<Bytes> + use<> {
        let output = (Arc::clone(shared), Buffers::default());
        let watcher = Watcher::new(state, (0, "a".into()), &Streams::default(), output).unwrap();
        let mut lines = watcher
            .lines(iter(confirmations).chain(pending()).boxed())
            .boxed();
        move || lines.next().now_or_never().flatten()
    }

    fn parsed(line: Option<Bytes>) -> Value {
        serde_json::from_slice(&line.unwrap()).unwrap()
    }

    #[test]
    fn progress_follows_the_changes_and_the_last_line_says_why_it_is_the_last() {
        let (mut machine, state) = KvMachine::new();
        put(&mut machine, 2, "a", 1);
        put(&mut machine, 3, "b", 1);
        let confirmations = vec![Ok(5), Err(Problem::unavailable(&"no leader"))];
        let mut next = watch(&state, &Arc::default(), confirmations);
        assert_eq!(parsed(next())["index"], 2);
        assert_eq!(parsed(next()), json!({"index": 5, "changes": []}));
        let error = json!({"code": "unavailable", "message": "no leader", "leader": null});
        let last = json!({"index": 5, "changes": [], "error": error});
        assert_eq!(parsed(next()), last);
        put(&mut machine, 6, "a", 1);
        assert_eq!(next(), None);
    }

    #[test]
    fn a_quiet_prefix_reports_progress_long_before_the_history_is_gone() {
        for (count, bytes) in [(SKIPPED_COMMANDS_MAX as u64, 1), (1, SKIPPED_BYTES_MAX)] {
            let (mut machine, state) = KvMachine::new();
            let mut next = watch(&state, &Arc::default(), Vec::new());
            for index in 1..=count {
                assert_eq!(next(), None);
                put(&mut machine, index, "busy", bytes);
            }
            assert_eq!(parsed(next()), json!({"index": count, "changes": []}));
        }
    }

    #[test]
    fn a_watcher_that_falls_behind_the_history_is_told_to_list_again() {
        let (mut machine, state) = KvMachine::new();
        let mut next = watch(&state, &Arc::default(), Vec::new());
        put(&mut machine, 1, "a", 16 << 20);
        let last = parsed(next());
        assert_eq!(last["index"], 0);
        assert!(last["error"].to_string().contains("list the keys again"));
    }

    #[test]
    fn watchers_share_the_line_of_a_large_value() {
        let (mut machine, state) = KvMachine::new();
        put(&mut machine, 1, "a", PART_BYTES);
        let shared = Arc::default();
        let lines = [(); 2].map(|()| watch(&state, &shared, Vec::new())().unwrap());
        assert_eq!(lines[0].as_ptr(), lines[1].as_ptr());
        drop(lines);
        let kept = shared.0.lock();
        assert!(kept.values().all(|line| line.strong_count() == 0));
    }
}
