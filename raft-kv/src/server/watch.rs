//! The server side of a watch: streams the changes of keys as lines of JSON.
//!
//! A node that is cut off from the leader would leave its client waiting without any sign. So the
//! stream has a progress line whenever a leader confirms that the node is up to date, and ends with
//! an error when none does.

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
use tokio::time::sleep;

use crate::api::{Made, MadeChange, WatchLine};
use crate::kv::{Change, Command, HistoryGone, News, PART_BYTES, Passed, SharedState, Watch};

/// One client that watches.
pub(super) struct Watcher {
    watch: Watch,
    stream: OpenStream,
    shared: Arc<SharedLines>,
    buffers: Buffers,
    /// The index of the log entry through which the client has all changes.
    after: u64,
    prefix: String,
}

/// The rendered lines of large commands that are being sent, by log index and prefix, so that the
/// watchers of one prefix share one copy.
#[derive(Default)]
pub(super) struct SharedLines(Mutex<BTreeMap<(u64, String), Weak<Bytes>>>);

struct SharedLine(Arc<Bytes>);

/// Yields the node's applied index each time a leader confirms that the node is up to date, or the
/// reason why no leader does.
type Confirmations = BoxStream<'static, Result<u64, Problem>>;

/// The interval of progress lines.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

impl Watcher {
    /// A watcher of the changes after an entry, of the keys with a prefix.
    pub(super) fn new(
        state: &SharedState,
        (after, prefix): (u64, String),
        streams: &Streams,
        (shared, buffers): (Arc<SharedLines>, Buffers),
    ) -> Result<Self, Problem> {
        let watch = state.watch(after, &prefix).map_err(gone)?;
        let stream = streams.begin();
        Ok(Self {
            stream: stream.map_err(|error| Problem::unavailable(&error))?,
            watch,
            shared,
            buffers,
            after,
            prefix,
        })
    }

    /// Sends lines for as long as a leader confirms that this node is up to date. A leader soon
    /// stops confirming a removed node.
    pub(super) fn respond(self, replica: &Replica) -> Response {
        // The stream outlives the handler, so store the timeout that the client has asked for in
        // the replica's handle.
        let replica = replica.with_timeout(Retry::within(replica.timeout()).left());
        let confirmations = unfold(replica, async |replica| {
            sleep(PROGRESS_EVERY).await;
            // A bounded-staleness read lets all watchers share one round of messages to the leader.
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

    /// Waits for the next lines to send: changes, or a progress line.
    async fn next(&mut self, confirmations: &mut Confirmations) -> Result<Bytes, Problem> {
        let (mut confirmed, mut passed) = (None, Passed::default());
        loop {
            let News {
                commands,
                mut is_progress_due,
            } = self.watch.look(&mut self.after).map_err(gone)?;

            if let Some((last, _)) = commands.last() {
                let lines = self.render(&commands)?;
                self.after = *last;
                if !lines.is_empty() {
                    return Ok(lines);
                }
                for (_, command) in &commands {
                    is_progress_due |= passed.makes_progress_due(command);
                }
            }
            if is_progress_due {
                return Ok(self.progress(None));
            }
            if !commands.is_empty() {
                continue;
            }

            // The history was read after the leader's confirmation, so the client has every change
            // through the confirmed index.
            if let Some(applied) = confirmed {
                self.after = self.after.max(applied);
                return Ok(self.progress(None));
            }

            tokio::select! {
                biased;
                () = self.stream.server_stops() => return Err(stopped()),
                Some(applied) = confirmations.next() => confirmed = Some(applied?),
                () = self.watch.woken() => {}
            }
        }
    }

    /// A progress line: the client's position, without changes. With `error`, it is the last line.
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
    /// The line for this log index and prefix. Calls `render` unless a different watcher still
    /// holds that line.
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
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake, Waker};

    use futures_util::FutureExt as _;
    use futures_util::stream::{iter, pending};
    use raft_core::id::{LogId, LogIndex, Term};
    use raft_core::state_machine::{Committed, StateMachine as _};
    use raft_core::time::ClusterTime;
    use serde_json::{Value, json};

    use super::*;
    use crate::kv::{KvMachine, KvState, PASSED_BYTES_MAX, PASSED_COMMANDS_MAX};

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
        for (count, bytes) in [(PASSED_COMMANDS_MAX as u64, 1), (1, PASSED_BYTES_MAX)] {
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

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_write_wakes_only_the_watchers_of_its_key() {
        let (mut machine, state) = KvMachine::new();
        let wakes = Arc::new(WakeCount::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let streams = Streams::default();
        let begin = |number| {
            let (asked, output) = ((0, format!("idle/{number}/")), Default::default());
            let watcher = Watcher::new(&state, asked, &streams, output).unwrap();
            let mut lines = watcher.lines(pending().boxed()).boxed();
            let polled = lines.poll_next_unpin(&mut Context::from_waker(&waker));
            assert!(polled.is_pending());
            lines
        };
        let mut all: Vec<_> = (0..60).map(begin).collect();

        for index in 1..=200 {
            put(&mut machine, index, "idle/busy", 256);
        }
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);

        put(&mut machine, 201, "idle/7/key", 1);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        let line = all[7].next().now_or_never().flatten();
        assert_eq!(parsed(line)["index"], 201);
    }

    #[test]
    fn a_watcher_gets_only_the_commands_from_its_first_unread_change_to_its_last() {
        let (mut machine, state) = KvMachine::new();
        let (watch, mut place) = (state.watch(0, "a").unwrap(), 0);
        for (index, key) in (1..).zip(["b", "b", "a", "a", "b"]) {
            put(&mut machine, index, key, 1);
        }

        let commands = watch.look(&mut place).unwrap().commands;
        let indexes = Vec::from_iter(commands.iter().map(|(index, _)| *index));
        assert_eq!((place, indexes), (2, vec![3, 4]));
        assert!(watch.look(&mut place).unwrap().commands.is_empty());
        assert_eq!(place, 5);
    }

    #[test]
    fn a_quiet_prefix_keeps_its_place_when_other_keys_fill_the_history() {
        let (mut machine, state) = KvMachine::new();
        let mut next = watch(&state, &Arc::default(), Vec::new());
        put(&mut machine, 1, "b", 16 << 20);
        put(&mut machine, 2, "a", 1);
        assert_eq!(parsed(next())["changes"][0]["key"], "a");
    }

    #[test]
    fn a_snapshot_ends_the_watchers_that_it_overtakes() {
        let (mut machine, state) = KvMachine::new();
        let mut next = watch(&state, &Arc::default(), Vec::new());
        put(&mut machine, 1, "b", 1);
        assert_eq!(next(), None);

        let mut empty = Vec::new();
        KvState::default().write(&mut empty).unwrap();
        let at = LogId::new(Term::new(1), LogIndex::new(5));
        state.restore(KvState::read(at, &mut empty.as_slice()).unwrap());

        let last = parsed(next());
        assert_eq!(last["index"], 1);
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
