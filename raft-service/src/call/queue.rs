//! The write queue of one group, and the only loop that retries commands.
//!
//! Each task with calls in flight has a [lane](super::lane), which keeps them in order. The first call creates the lane
//! and its loop. The loop makes [attempts](super::attempt) until the lane is empty, and then removes it.

use std::collections::BTreeMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::GroupId;
use raft_core::internal::calls::{Exchange, Origin, Window};
use raft_core::sessions::{SessionError, SessionId};
use raft_http::Retry;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::attempt::{Attempt, QueueAccess};
use super::error::CallError;
use super::lane::{Lane, NextStep, Pace, replace_by_fallbacks};
use super::local::Facts;
use super::pending::{Answer, PendingCall};
use super::remote::Outbox;
use super::response::{CallFuture, Driver, Timer};
use super::route::{Call, Route};
use super::session::{OpeningDuty, SharedSession};

/// The largest number of lanes that are kept only because a command of theirs may still reach the log.
const PARKED_MAX: usize = 4_096;
/// After a task has had several calls in flight, this many new lanes yield once before their first attempt, so that
/// further calls can join the batch. Programs that make single calls do not pay for that.
const GATHERINGS: u16 = 256;
/// The time for which the queue of an idle group is kept. Its session is of no use afterwards.
const IDLE_MAX: Duration = Duration::from_secs(300);

/// The queues of all groups that a service's handles have used recently.
#[derive(Default)]
pub(crate) struct Queues(Mutex<RecentQueues>);

#[derive(Default)]
struct RecentQueues {
    by_group: BTreeMap<GroupId, (Arc<Queue>, Instant)>,
    /// Idle queues are dropped when the map reaches this size.
    sweep_at: usize,
}

/// The lanes of one group, and what they share.
#[derive(Default)]
pub(crate) struct Queue {
    lanes: Mutex<Lanes>,
    session: SharedSession,
    outbox: OnceLock<Arc<Outbox>>,
    /// Counts the parked lanes: each holds a clone.
    parked: OnceLock<Arc<()>>,
}

#[derive(Default)]
struct Lanes {
    /// The lane of each task. The driver is there until a second call joins and has it watched.
    #[expect(clippy::disallowed_types, reason = "it is never iterated")]
    by_task: std::collections::HashMap<Task, (Lane, Option<Arc<Driver>>)>,
    /// The number of new lanes since a task has had several calls.
    single_calls: u16,
}

/// The key of a lane. It includes the runtime, because a thread may block on several runtimes, of which only one runs.
type Task = (Origin, runtime::Id);

/// The retry loop of one lane. If the runtime shuts down first, dropping this removes the lane, which answers its
/// callers.
struct LaneLoop {
    queue: Arc<Queue>,
    /// `None` for a caller without a runtime, whose lane no other call can join, and when the lane is removed.
    task: Option<Task>,
}

impl Queues {
    pub(crate) fn submit(&self, group: GroupId, call: Call) -> CallFuture {
        let now = call.began;
        let mut recent = self.0.lock();
        if recent.by_group.len() >= recent.sweep_at {
            recent.by_group.retain(|_, (queue, used_at)| {
                Arc::strong_count(queue) > 1 || now < *used_at + IDLE_MAX
            });
            recent.sweep_at = 2 * recent.by_group.len() + 16;
        }

        let new = || (Arc::default(), now);
        let (queue, used_at) = recent.by_group.entry(group).or_insert_with(new);
        *used_at = now;
        let queue = Arc::clone(queue);
        drop(recent);
        queue.submit(call)
    }

    /// Drops all queues, and with them their sessions, because the next service may have a different log.
    pub(crate) fn clear(&self) {
        let former = std::mem::take(&mut *self.0.lock());
        drop(former);
    }
}

impl Queue {
    /// Puts a call behind the earlier ones of the current task.
    pub(crate) fn submit(self: Arc<Self>, call: Call) -> CallFuture {
        let (pending, answer) = PendingCall::new(call);
        self.enter(pending, answer)
    }

    fn enter(
        self: Arc<Self>,
        pending: PendingCall,
        answer: oneshot::Receiver<Answer>,
    ) -> CallFuture {
        let (runtime, origin) = (Handle::try_current().ok(), Origin::current());
        let task = runtime.as_ref().map(|runtime| (origin, runtime.id()));

        let mut lanes = self.lanes.lock();
        let gathers = lanes.single_calls < GATHERINGS && task.is_some();
        let new_lane = match task.map(|task| (task, lanes.by_task.entry(task))) {
            Some((task, Entry::Occupied(mut known))) => {
                let (deadline, (lane, driver)) = (pending.call.deadline(), known.get_mut());
                let (serial, driver) = (lane.join(pending), driver.take());
                lanes.single_calls = 0;
                drop(lanes);

                if let Some(driver) = driver {
                    driver.watch();
                }
                let expire = move || {
                    if let Some((lane, _)) = self.lanes.lock().by_task.get_mut(&task) {
                        lane.expire(serial);
                    }
                };
                let timer = Timer {
                    deadline: Box::pin(sleep_until(deadline)),
                    expire: Box::new(expire),
                };
                return CallFuture::new(answer, None, Some(timer));
            }
            Some((_, Entry::Vacant(new_lane))) => Some(new_lane),
            None => None,
        };

        let driver = Arc::new(Driver::new(&pending.call, runtime, origin));
        if let Some(new_lane) = new_lane {
            new_lane.insert((Lane::default(), Some(Arc::clone(&driver))));
        }
        lanes.single_calls = lanes.single_calls.saturating_add(1);
        drop(lanes);

        let first = (pending.call.began, pending.call.deadline());
        let work = LaneLoop { queue: self, task }.run(vec![pending], first, gathers);
        driver.set(Box::pin(work));
        CallFuture::new(answer, Some(driver), None)
    }
}

impl QueueAccess for Queue {
    fn session(&self) -> &SharedSession {
        &self.session
    }

    fn outbox(&self) -> &Arc<Outbox> {
        self.outbox.get_or_init(Arc::default)
    }

    fn open_session(
        self: &Arc<Self>,
        opener: OpeningDuty,
        caller: &PendingCall,
        route: &Route,
        facts: &Facts,
    ) {
        let (queue, finder) = (Arc::clone(self), Arc::clone(&caller.call.finder));
        let (limits, lineage) = (route.session_limits(), facts.lineage);
        let open = async move {
            let exchange = Exchange::open(limits).map_err(SessionError::from)?;
            let (mut pending, answer) =
                PendingCall::new(Call::new(finder, Bytes::new(), Retry::TIMEOUT));
            (pending.exchange, pending.is_opening) = (Some(exchange), true);

            let opened = Arc::clone(&queue).enter(pending, answer).await;
            let session = SessionId::new(opened.map_err(|failed| failed.error)?.id.index);
            queue
                .session
                .set(Window::new(session, limits.window_max), lineage);
            Ok::<(), CallError>(())
        };

        if let Some(runtime) = caller
            .call
            .finder
            .runtime()
            .or_else(|| Handle::try_current().ok())
        {
            runtime.spawn(async move { opener.send_replace(open.await.err()) });
        }
    }
}

impl LaneLoop {
    /// Makes attempts until the lane is empty. `calls` has the first call, and `first` is its start time and deadline.
    /// If the loop `gathers`, calls that the task begins in the same poll share the first attempt.
    async fn run(mut self, mut calls: Vec<PendingCall>, first: (Instant, Instant), gathers: bool) {
        let mut pace = Pace::FIRST;
        let (mut own, mut proven) = (Lane::default(), 0);
        let mut next = Some(first);
        if gathers {
            poll_again().await;
            self.with_lane(&mut own, |lane| {
                if !lane.is_empty() {
                    lane.put_back(&mut calls);
                    next = None;
                }
            });
        }

        loop {
            let (now, deadline) = match next.take() {
                Some(first) => first,
                None => match Box::pin(self.next_attempt(&mut own, &mut calls, &pace)).await {
                    Some(next) => next,
                    None => return,
                },
            };
            let attempt = Attempt {
                queue: &self.queue,
                calls: &mut calls,
                now,
                deadline,
                proven: &mut proven,
            };
            let effect = attempt.make().await;

            let pause = pace.after(&effect, &mut calls);
            if calls.iter().any(PendingCall::needs_fallback) {
                Box::pin(replace_by_fallbacks(&mut calls)).await;
            }

            // Remove an empty lane before answering, so that the task's next calls form one batch again.
            let has_ended = self.end_unless(&mut own, |lane| {
                lane.put_back(&mut calls);
                !lane.is_empty()
            });
            for mut pending in calls.drain(..) {
                pending.answer();
            }
            if has_ended {
                return;
            }

            let is_awaited = |lane: &mut Lane| lane.begins_with_failure();
            if let Some(pause) = pause.filter(|_| self.with_lane(&mut own, is_awaited)) {
                Box::pin(sleep(pause)).await;
            }
        }
    }

    /// Fills `calls`, and returns the current time and their deadline. `None` if the lane has ended.
    async fn next_attempt(
        &mut self,
        own: &mut Lane,
        calls: &mut Vec<PendingCall>,
        pace: &Pace,
    ) -> Option<(Instant, Instant)> {
        loop {
            let (now, mut turn) = (Instant::now(), NextStep::End);
            let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
            let parked = Arc::clone(self.queue.parked.get_or_init(Arc::default));
            self.end_unless(own, |lane| {
                turn = match lane.take(calls, pace.commands_max, now) {
                    NextStep::Park(_) if Arc::strong_count(&parked) > PARKED_MAX => NextStep::End,
                    turn => turn,
                };
                lane.parked = matches!(turn, NextStep::Park(_)).then_some(waker);
                !matches!(turn, NextStep::End)
            });

            match turn {
                NextStep::Attempt(deadline) => return Some((now, deadline)),
                NextStep::End => return None,
                NextStep::Park(until) => drop(timeout_at(until, next_poll()).await),
            }
        }
    }

    fn with_lane<T>(&self, own: &mut Lane, change: impl FnOnce(&mut Lane) -> T) -> T {
        let mut lanes = self.queue.lanes.lock();
        let shared = self.task.and_then(|task| lanes.by_task.get_mut(&task));
        change(shared.map_or(own, |(lane, _)| lane))
    }

    /// Removes the lane unless `goes_on` returns true, and returns whether it did. Both happen under one lock, so no
    /// call can join a lane that is ending.
    fn end_unless(&mut self, own: &mut Lane, goes_on: impl FnOnce(&mut Lane) -> bool) -> bool {
        let mut lanes = self.queue.lanes.lock();
        let Some(Entry::Occupied(mut shared)) = self.task.map(|task| lanes.by_task.entry(task))
        else {
            return !goes_on(own);
        };
        if goes_on(&mut shared.get_mut().0) {
            return false;
        }

        shared.remove();
        self.task = None;
        true
    }
}

impl Drop for LaneLoop {
    fn drop(&mut self) {
        if let Some(task) = self.task {
            let lane = self.queue.lanes.lock().by_task.remove(&task);
            drop(lane);
        }
    }
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").finish_non_exhaustive()
    }
}

/// Lets the task finish its current poll.
async fn poll_again() {
    poll_fn(|context| {
        context.waker().wake_by_ref();
        Poll::Ready(())
    })
    .await;
    next_poll().await;
}

/// Ends when it is polled for the second time.
fn next_poll() -> impl Future<Output = ()> {
    let mut is_first = true;
    poll_fn(move |_| match std::mem::take(&mut is_first) {
        true => Poll::Pending,
        false => Poll::Ready(()),
    })
}
