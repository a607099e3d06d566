//! Keeps the recent events of a node or a host, for `raftctl events` and the web UI, and streams
//! new ones as lines of JSON.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use parking_lot::Mutex;
use raft_core::host::Host;
use raft_core::id::NodeId;
use raft_core::node::{EventStream, Node, NodeEvent};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::event_texts::{News, STOPPED, describe_host_event, describe_node_event};
use crate::api::{EventReport, now};
use crate::erased::{boxed, keep_running};
use crate::health::TASK_PANICKED;
use crate::http::OpenStream;

/// The recent events of a node or a host, in a bounded buffer.
#[derive(Debug, Default)]
pub(super) struct RecentEvents {
    events: Mutex<VecDeque<StoredEvent>>,
    /// The number of events that were ever added.
    added: watch::Sender<usize>,
}

#[derive(Debug)]
struct StoredEvent {
    /// The number of events that were added before this one.
    number: usize,
    /// Unlike the time in the report, this is monotonic.
    at: Instant,
    report: EventReport,
}

impl RecentEvents {
    /// Collects the events of `node` until it stops or nobody needs them any more. `group` is `None` for a lone node.
    pub(super) fn of(node: &Node, group: Option<u64>) -> Arc<Self> {
        let mut lost = LostPeers::default();
        let tell = move |event: &NodeEvent| {
            let (kind, text) =
                (!lost.is_repeated(event)).then(|| describe_node_event(event, group))?;
            Some(News::from(text).into_event(kind))
        };
        Self::collect(node.id(), node.events(), tell)
    }

    /// As [`RecentEvents::of`], for the events of a host that need attention.
    pub(super) fn of_host(host: &Host) -> Arc<Self> {
        Self::collect(host.id(), host.events(), describe_host_event)
    }

    /// Spawns the task that collects `events`. It takes the stream and no node handle, because a
    /// handle would keep the node running.
    fn collect<E: Clone + Send + 'static>(
        id: NodeId,
        events: EventStream<E>,
        tell: impl FnMut(&E) -> Option<EventReport> + Send + 'static,
    ) -> Arc<Self> {
        let recent = Arc::new(Self::default());
        let keeper = Arc::downgrade(&recent);
        let mut added = recent.added.subscribe();

        // Share the stream with any restart after a panic, because opening a new one would need a
        // handle.
        let source = Arc::new(tokio::sync::Mutex::new((events, tell)));
        let start = move || {
            let source = Arc::clone(&source);
            let keeper = keeper.clone();
            async move {
                let (events, tell) = &mut *source.lock().await;
                while let Some(event) = events.next().await {
                    if let (Some(report), Some(recent)) = (tell(&event), keeper.upgrade()) {
                        recent.keep(id.get(), report);
                    }
                }
            }
        };

        tokio::spawn(boxed(async move {
            let collects = keep_running("events", start, drop);
            // An idle group has no further event that could end the task.
            let is_dropped = async { while added.changed().await.is_ok() {} };
            tokio::select! {
                () = collects => {}
                () = is_dropped => {}
            }
        }));
        recent
    }

    /// All kept events, oldest first.
    pub(super) fn all(&self) -> Vec<EventReport> {
        self.after(0).0
    }

    /// The text of the latest panic of a background task, unless that was long ago.
    pub(super) fn task_panic(&self) -> Option<String> {
        let events = self.events.lock();
        let last = events.iter().rfind(|it| it.report.kind == TASK_PANICKED)?;
        (last.at.elapsed() < PANIC_COUNTS_FOR).then(|| last.report.text.clone())
    }

    /// Adds an event that happens now.
    pub(super) fn add(&self, node: u64, kind: &str, text: String) {
        self.add_news(node, kind, text.into());
    }

    /// As [`Self::add`], for an event that may be about a group.
    pub(super) fn add_news(&self, node: u64, kind: &str, news: News) {
        self.keep(node, news.into_event(kind));
    }

    fn keep(&self, node: u64, report: EventReport) {
        let mut events = self.events.lock();
        if events.len() == RECENT_EVENTS {
            make_room(&mut events);
        }

        let number = *self.added.borrow();
        events.push_back(StoredEvent {
            number,
            at: Instant::now(),
            report: EventReport {
                at: now(),
                node,
                ..report
            },
        });
        self.added.send_modify(|added| *added += 1);
    }

    /// The events from now on, as lines of JSON.
    pub(super) fn follow(
        self: &Arc<Self>,
        stream: OpenStream,
    ) -> mpsc::Receiver<io::Result<Bytes>> {
        let (lines, body) = mpsc::channel(1);
        let recent = Arc::clone(self);

        // Ends with the node or the server, or when the client has gone.
        tokio::spawn(boxed(async move {
            let mut added = recent.added.subscribe();
            let mut seen = *added.borrow_and_update();
            let told = async {
                while added.changed().await.is_ok() {
                    let (new, all) = recent.after(seen);
                    seen = all;
                    // The node's stop is its last event.
                    let is_last = new.last().is_some_and(|it| it.kind == STOPPED);
                    let new: Vec<u8> = new.iter().flat_map(json_line).collect();
                    if lines.send(Ok(new.into())).await.is_err() || is_last {
                        return;
                    }
                }
            };

            tokio::select! {
                () = told => {}
                () = lines.closed() => {}
                () = stream.server_stops() => {}
            }
        }));

        body
    }

    /// The kept events after the first `seen` ones, and the number of events ever added.
    fn after(&self, seen: usize) -> (Vec<EventReport>, usize) {
        let events = self.events.lock();
        let added = *self.added.borrow();
        let new = events.iter().filter(|it| it.number >= seen);
        (new.map(|it| it.report.clone()).collect(), added)
    }
}

/// Drops the oldest event of the most frequent kind, so that routine events do not push an outage out.
fn make_room(events: &mut VecDeque<StoredEvent>) {
    let mut counts = BTreeMap::<&str, usize>::new();
    for event in &*events {
        *counts.entry(&event.report.kind).or_default() += 1;
    }

    let most = counts.values().max();
    let oldest = events
        .iter()
        .position(|event| counts.get(event.report.kind.as_str()) == most);
    events.remove(oldest.unwrap_or_default());
}

/// Suppresses repeated events about an unreachable peer. A node reports every failed attempt, and
/// one event for each outage is enough.
#[derive(Debug, Default)]
struct LostPeers(BTreeMap<NodeId, Instant>);

impl LostPeers {
    fn is_repeated(&mut self, event: &NodeEvent) -> bool {
        let NodeEvent::PeerUnreachable(peer) = event else {
            return false;
        };
        let now = Instant::now();
        let last = self.0.insert(*peer, now);
        last.is_some_and(|last| now - last < SAME_OUTAGE)
    }
}

fn json_line(event: &EventReport) -> Vec<u8> {
    // Numbers and strings can always be encoded.
    let mut line = serde_json::to_vec(event).unwrap_or_default();
    line.push(b'\n');
    line
}

const RECENT_EVENTS: usize = 200;
/// How long a panic is reported. It is much longer than the pause before a task's restart, so that
/// the status is steady while the task keeps panicking.
const PANIC_COUNTS_FOR: Duration = Duration::from_secs(60);
/// Failures to reach a peer within this time belong to one outage. The retries come much faster.
const SAME_OUTAGE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use raft_core::host::HostEvent;
    use raft_core::id::GroupId;

    use super::*;

    #[test]
    fn routine_events_push_out_only_each_other() {
        let recent = RecentEvents::default();
        recent.add(1, "link_changed", "down".into());
        for number in 1..=2 * RECENT_EVENTS {
            recent.add(1, "backup_written", number.to_string());
        }

        let all = recent.all();
        assert_eq!(all.len(), RECENT_EVENTS);
        assert_eq!((&*all[0].text, &*all[1].text), ("down", "202"));

        let (unseen, _) = recent.after(2);
        assert_eq!(unseen, all[1..]);
    }

    #[test]
    fn the_events_of_a_host_have_their_group_or_their_link_as_fields() {
        let group = GroupId::new(7);
        let error = raft_core::host::GroupError::Unknown(group);
        let failed = describe_host_event(&HostEvent::Failed { group, error }).unwrap();
        assert_eq!((failed.groups, failed.link), (vec![7], None));

        let peer = NodeId::new(2);
        let link = raft_core::host::LinkState::Down;
        let changed = describe_host_event(&HostEvent::LinkChanged { peer, link }).unwrap();
        assert_eq!(
            (changed.groups, changed.link),
            (vec![], Some("down".into()))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_is_a_problem_only_while_it_is_recent() {
        let recent = RecentEvents::default();
        recent.add(1, TASK_PANICKED, "oops".into());
        recent.add(1, "link_changed", "down".into());
        assert_eq!(recent.task_panic().as_deref(), Some("oops"));

        tokio::time::advance(PANIC_COUNTS_FOR).await;
        assert_eq!(recent.task_panic(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_stays_away_is_one_event() {
        let away = |peer: u64| NodeEvent::PeerUnreachable(peer.into());
        let mut lost = LostPeers::default();
        assert!(!lost.is_repeated(&away(2)));
        for _ in 0..100 {
            tokio::time::advance(SAME_OUTAGE / 2).await;
            assert!(lost.is_repeated(&away(2)));
        }
        assert!(!lost.is_repeated(&away(3)));
        tokio::time::advance(SAME_OUTAGE).await;
        assert!(!lost.is_repeated(&away(2)), "it was back meanwhile");
        assert!(!lost.is_repeated(&NodeEvent::Rebuilt));
    }
}
