//! Answers the callers of proposals and reads, with few wake-ups.
//!
//! Waking a task on a different single-threaded runtime costs a system call, and one iteration of
//! the event loop, a *turn*, may answer a thousand callers. So the answers for each such runtime
//! travel together: they wake one task there, which wakes the callers cheaply. A multi-threaded
//! runtime batches its wake-ups itself.

use std::cell::RefCell;
use std::fmt;

use parking_lot::RwLock;
use tokio::runtime::{self, Handle, RuntimeFlavor};
use tokio::sync::{mpsc, oneshot};

use super::waiting_line::Origin;
use crate::replica::api::results::{ProposeResult, ReadResult};

/// Answers one caller. Does nothing if the caller has gone.
#[derive(Debug)]
pub struct ReplySender<T> {
    caller: oneshot::Sender<T>,
    route: Route,
    origin: Origin,
}

/// Where a task gets its answers. Finding that takes a lock, so the commands of a batch share it.
#[derive(Clone, Copy)]
pub(crate) struct ReturnAddress {
    route: Route,
    origin: Origin,
}

/// The way in which an answer reaches its caller.
#[derive(Clone, Copy, Debug)]
enum Route {
    /// The caller shares the runtime of the event loop, and is woken directly.
    SameRuntime,
    /// The caller runs elsewhere, and is woken directly.
    Direct,
    /// The caller is woken by a task of its own runtime.
    Queued(runtime::Id),
}

/// The channel to the task that wakes the callers on one runtime.
type ReplyQueue = mpsc::UnboundedSender<Vec<Answer>>;

/// The answers of a turn.
#[derive(Default)]
struct Answers {
    /// The answers that wait for the end of the turn, for each runtime.
    queued: Vec<(runtime::Id, Vec<Answer>)>,
    /// The number of all answers to callers that do not share the runtime of the event loop.
    elsewhere: usize,
}

thread_local! {
    /// The answers of the current turn. `None` unless an event loop is running a turn on this
    /// thread. Each answer costs only a push, because no other thread uses this.
    static TURN: RefCell<Option<Answers>> = const { RefCell::new(None) };
}

/// An answer on its way. It arrives when this value is dropped, so the end of a runtime loses none.
#[derive(Debug)]
pub enum Answer {
    /// The outcome of a proposal.
    Proposal(Delivery<ProposeResult>),
    /// The outcome of a read.
    Read(Delivery<ReadResult>),
}

/// A caller, and the answer to it. `None` only while it is dropped.
#[derive(Debug)]
pub struct Delivery<T>(Option<(oneshot::Sender<T>, T)>);

impl<T> ReplySender<T> {
    /// Whether the caller has gone.
    pub fn is_closed(&self) -> bool {
        self.caller.is_closed()
    }

    pub(crate) fn origin(&self) -> Origin {
        self.origin
    }
}

impl<T> ReplySender<T>
where
    Answer: From<Delivery<T>>,
{
    /// Sends the answer, at the end of the turn if there is one.
    pub fn send(self, answer: T) {
        let answer = Delivery(Some((self.caller, answer))).into();
        let now = TURN.with_borrow_mut(|turn| match turn {
            Some(answers) => answers.add(self.route, answer),
            None => Some(answer),
        });
        drop(now);
    }
}

impl ReturnAddress {
    pub(crate) fn channel<T>(self) -> (ReplySender<T>, oneshot::Receiver<T>) {
        let (caller, answer) = oneshot::channel();
        let reply = ReplySender {
            caller,
            route: self.route,
            origin: self.origin,
        };
        (reply, answer)
    }
}

impl Answers {
    /// Counts an answer. Keeps it until the end of the turn, or returns it if the caller is woken directly.
    fn add(&mut self, route: Route, answer: Answer) -> Option<Answer> {
        self.elsewhere += usize::from(!matches!(route, Route::SameRuntime));
        let Route::Queued(runtime) = route else {
            return Some(answer);
        };
        match self.queued.iter_mut().find(|(other, _)| *other == runtime) {
            Some((_, answers)) => answers.push(answer),
            None => self.queued.push((runtime, vec![answer])),
        }
        None
    }
}

/// Wakes the caller directly.
impl<T> From<oneshot::Sender<T>> for ReplySender<T> {
    fn from(caller: oneshot::Sender<T>) -> Self {
        Self {
            caller,
            route: Route::Direct,
            origin: Origin::Unordered,
        }
    }
}

impl<T> Drop for Delivery<T> {
    fn drop(&mut self) {
        if let Some((caller, answer)) = self.0.take() {
            // Fails if the caller has gone.
            let _ = caller.send(answer);
        }
    }
}

impl From<Delivery<ProposeResult>> for Answer {
    fn from(delivery: Delivery<ProposeResult>) -> Self {
        Self::Proposal(delivery)
    }
}

impl From<Delivery<ReadResult>> for Answer {
    fn from(delivery: Delivery<ReadResult>) -> Self {
        Self::Read(delivery)
    }
}

/// The queues to the runtimes on which callers wait.
pub(crate) struct ReplyQueues {
    /// The runtime of the event loop, whose callers are woken directly. `None` in the simulator.
    own: Option<runtime::Id>,
    others: RwLock<Vec<(runtime::Id, ReplyQueue)>>,
}

impl ReplyQueues {
    /// No queues yet. Called on the runtime of the event loop.
    pub(crate) fn new() -> Self {
        Self {
            own: Some(Handle::current().id()),
            others: RwLock::default(),
        }
    }

    /// Wakes every caller directly.
    pub(crate) fn without_runtime() -> Self {
        Self {
            own: None,
            others: RwLock::default(),
        }
    }

    /// The return address of the task that calls this.
    pub(crate) fn return_address(&self) -> ReturnAddress {
        let origin = Origin::current();
        ReturnAddress {
            route: self.route_to_caller(origin),
            origin,
        }
    }

    /// A channel for the answer to the task that calls this.
    pub(crate) fn channel<T>(&self) -> (ReplySender<T>, oneshot::Receiver<T>) {
        self.return_address().channel()
    }

    /// Does the work of a turn, and then sends its answers, also if the work panics. Returns the number of answers to
    /// callers that do not share the runtime of the event loop.
    pub(crate) fn in_turn(&self, work: impl FnOnce()) -> usize {
        TURN.set(Some(Answers::default()));
        let _turn = Turn(self);
        work();
        TURN.with_borrow(|turn| turn.as_ref().map_or(0, |answers| answers.elsewhere))
    }

    /// The route to the code that calls this.
    fn route_to_caller(&self, origin: Origin) -> Route {
        let Ok(runtime) = Handle::try_current() else {
            return Route::Direct;
        };
        let id = runtime.id();
        if self.own.is_none_or(|own| own == id) {
            return Route::SameRuntime;
        }
        // Outside of a task, the runtime may not be running.
        if !matches!(origin, Origin::Task(_))
            || runtime.runtime_flavor() != RuntimeFlavor::CurrentThread
        {
            return Route::Direct;
        }
        let others = self.others.read();
        let is_known = others.iter().any(|(other, _)| *other == id);
        drop(others);
        if !is_known {
            self.begin(&runtime);
        }
        Route::Queued(id)
    }

    /// Begins a queue to `runtime`, unless another thread has just done so.
    fn begin(&self, runtime: &Handle) {
        let mut others = self.others.write();
        // Drop the queues to runtimes that have ended.
        others.retain(|(_, queue)| !queue.is_closed());
        if others.iter().all(|(other, _)| *other != runtime.id()) {
            let (queue, answers) = mpsc::unbounded_channel();
            runtime.spawn(deliver(answers));
            others.push((runtime.id(), queue));
        }
    }
}

/// Delivers answers until the node and its handles are gone.
async fn deliver(mut queue: mpsc::UnboundedReceiver<Vec<Answer>>) {
    while let Some(answers) = queue.recv().await {
        drop(answers);
        // Let the woken callers run. If the queue is empty they run anyway, and yielding would cost
        // a system call.
        if !queue.is_empty() {
            tokio::task::yield_now().await;
        }
    }
}

/// Sends the answers of a turn when it is dropped.
struct Turn<'a>(&'a ReplyQueues);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let answers = TURN.take().unwrap_or_default().queued;
        if answers.is_empty() {
            return;
        }
        let others = self.0.others.read();
        for (runtime, answers) in answers {
            // If the runtime has ended, the answers are dropped, which delivers them.
            if let Some((_, queue)) = others.iter().find(|(other, _)| *other == runtime) {
                let _ = queue.send(answers);
            }
        }
    }
}

impl fmt::Debug for ReplyQueues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyQueues").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Arc;
    use std::task::Poll;

    use super::*;
    use crate::id::LogIndex;
    use crate::node::ReadPoint;
    use crate::time::ClusterTime;

    fn one_thread() -> runtime::Runtime {
        runtime::Builder::new_current_thread().build().unwrap()
    }

    fn point(index: u64) -> ReadPoint {
        ReadPoint {
            index: LogIndex::new(index),
            time: ClusterTime::ZERO,
        }
    }

    /// Runs `body` as a task of `runtime`.
    fn in_task<T: Send + 'static>(
        runtime: &runtime::Runtime,
        body: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let task = runtime.spawn(async { body() });
        runtime.block_on(task).unwrap()
    }

    #[test]
    fn many_answers_to_another_runtime_need_one_task_there() {
        let (own, other) = (one_thread(), one_thread());
        let queues = Arc::new(own.block_on(async { ReplyQueues::new() }));
        let callers: Vec<_> = (0..100)
            .map(|_| {
                let queues = Arc::clone(&queues);
                in_task(&other, move || queues.channel::<ReadResult>())
            })
            .collect();
        assert_eq!(other.metrics().num_alive_tasks(), 1);

        let (replies, answers): (Vec<_>, Vec<_>) = callers.into_iter().unzip();
        queues.in_turn(|| {
            for (index, reply) in (0..).zip(replies) {
                reply.send(Ok(point(index)));
            }
        });
        other.block_on(async {
            for (index, answer) in (0..).zip(answers) {
                assert_eq!(answer.await.unwrap().unwrap(), point(index));
            }
        });

        drop(queues);
        other.block_on(poll_fn(|context| {
            context.waker().wake_by_ref();
            match other.metrics().num_alive_tasks() {
                0 => Poll::Ready(()),
                _ => Poll::Pending,
            }
        }));
    }

    #[test]
    fn a_turn_counts_the_answers_that_leave_its_runtime() {
        let (own, other) = (one_thread(), one_thread());
        let queues = Arc::new(own.block_on(async { ReplyQueues::new() }));
        let on = |runtime| {
            let queues = Arc::clone(&queues);
            in_task(runtime, move || queues.channel::<ReadResult>())
        };
        let callers = [on(&own), on(&other), queues.channel()];
        let counts = callers.map(|(reply, _)| queues.in_turn(|| reply.send(Ok(point(1)))));
        assert_eq!(counts, [0, 1, 1]);
    }

    #[test]
    fn the_end_of_a_runtime_loses_no_answer() {
        let (own, other) = (one_thread(), one_thread());
        let queues = Arc::new(own.block_on(async { ReplyQueues::new() }));
        let of_task = Arc::clone(&queues);
        let callers = in_task(&other, move || {
            [(); 2].map(|()| of_task.channel::<ReadResult>())
        });
        let [(first, mut one), (second, mut two)] = callers;
        queues.in_turn(|| first.send(Ok(point(1))));
        assert!(one.try_recv().is_err(), "it waits for the runtime");
        drop(other);
        queues.in_turn(|| second.send(Ok(point(2))));
        assert_eq!(one.try_recv().unwrap().unwrap(), point(1));
        assert_eq!(two.try_recv().unwrap().unwrap(), point(2));
    }

    #[test]
    fn callers_without_a_task_are_woken_directly() {
        let (own, other) = (one_thread(), one_thread());
        let queues = own.block_on(async { ReplyQueues::new() });
        let _entered = other.enter();
        let (reply, mut answer) = queues.channel::<ReadResult>();
        queues.in_turn(|| reply.send(Ok(point(1))));
        assert_eq!(answer.try_recv().unwrap().unwrap(), point(1));
    }

    #[test]
    fn a_panic_holds_back_no_answer() {
        let (own, other) = (one_thread(), one_thread());
        let queues = Arc::new(own.block_on(async { ReplyQueues::new() }));
        let of_task = Arc::clone(&queues);
        let (reply, answer) = in_task(&other, move || of_task.channel::<ReadResult>());
        let turn = AssertUnwindSafe(|| {
            queues.in_turn(|| {
                reply.send(Ok(point(1)));
                panic!("a store that works in place");
            });
        });
        catch_unwind(turn).unwrap_err();
        assert_eq!(other.block_on(answer).unwrap().unwrap(), point(1));
        assert!(TURN.with_borrow(Option::is_none));
    }

    #[test]
    fn an_answer_outside_of_a_turn_waits_for_none() {
        let (own, other) = (one_thread(), one_thread());
        let queues = Arc::new(own.block_on(async { ReplyQueues::new() }));
        let (reply, mut answer) = in_task(&other, move || queues.channel::<ReadResult>());
        reply.send(Ok(point(1)));
        assert_eq!(answer.try_recv().unwrap().unwrap(), point(1));
    }
}
