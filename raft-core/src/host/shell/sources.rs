//! Waits for all sources of the event loop's input at once (the transport, the workers, the callers
//! and the timer), and takes a bounded batch from each, so that none starves the others. One
//! iteration of the event loop is called a *turn*.

use std::future::poll_fn;
use std::task::{Poll, Waker};

use tokio::sync::mpsc;

use super::timer::Timer;
use super::wake_flag::WakeFlag;
use crate::host::work::Report;
use crate::message::Body;
use crate::replica::clock::Clock;
use crate::replica::requests::call_batch::BatchReceiver;
use crate::replica::requests::request::{ReplicaKey, Request};
use crate::time::Timestamp;
use crate::transport::{Inbound, InboxReceiver};

/// Everything that can wake the event loop. `Call` is a call on the handle of a host.
pub(super) struct Sources<Call> {
    inbox: InboxReceiver,
    reports: mpsc::UnboundedReceiver<Report>,
    pub(super) requests: mpsc::UnboundedReceiver<(ReplicaKey, Request)>,
    /// Requests that callers have collected into batches (`replica/requests/call_batch.rs`).
    pub(super) gathered: BatchReceiver,
    /// `None` for a lone node, and once all `Host` handles are dropped.
    calls: Option<mpsc::UnboundedReceiver<Call>>,
    timer: Timer,
    flags: Flags,
    pub(super) batch: Batch<Call>,
}

/// A flag for each source, raised when that source wakes the task. Most turns have input from only
/// one source, so the others need not be polled.
struct Flags {
    control: WakeFlag,
    reports: WakeFlag,
    bulk: WakeFlag,
    requests: WakeFlag,
    gathered: WakeFlag,
    calls: WakeFlag,
    timer: WakeFlag,
}

/// The input of one turn.
pub(super) struct Batch<Call> {
    /// Input from the transport's lane for small, urgent messages, such as heartbeats and votes.
    pub(super) control: Vec<Inbound>,
    /// The results of the workers' jobs.
    pub(super) reports: Vec<Report>,
    /// Input from the transport's lane for log entries.
    pub(super) bulk: Vec<Inbound>,
    pub(super) requests: Vec<(ReplicaKey, Request)>,
    pub(super) calls: Vec<Call>,
    /// Whether every handle was dropped, so that the host must shut down.
    pub(super) deserted: bool,
}

/// The number of messages that one turn takes from a lane before it looks at the others again.
const MESSAGES_A_TURN: usize = 256;
/// The number of requests that one turn takes. Larger batches are cheaper for each request.
const REQUESTS_A_TURN: usize = 4_096;
/// The number of reports that one turn takes. One group commit of the log produces a report for
/// each group.
const REPORTS_A_TURN: usize = 1_024;

impl<Call> Sources<Call> {
    pub(super) fn new(
        inbox: InboxReceiver,
        reports: mpsc::UnboundedReceiver<Report>,
        requests: mpsc::UnboundedReceiver<(ReplicaKey, Request)>,
        gathered: BatchReceiver,
        calls: Option<mpsc::UnboundedReceiver<Call>>,
        timer: Timer,
    ) -> Self {
        Self {
            inbox,
            reports,
            requests,
            gathered,
            calls,
            timer,
            flags: Flags::new(Waker::noop()),
            batch: Batch::default(),
        }
    }

    /// Makes [`Self::wait`] return at `due` or earlier. `now` is the time of the last turn.
    pub(super) fn wake_at(&mut self, clock: &Clock, now: Timestamp, due: Option<Timestamp>) {
        if self.timer.arm(clock, now, due) {
            self.flags.timer.raise();
        }
    }

    /// Takes the input of all sources. Unless the next turn `is_due`, waits until there is some.
    pub(super) async fn wait(&mut self, is_due: bool) {
        poll_fn(|context| {
            if !self.flags.control.will_wake(context.waker()) {
                self.flags = Flags::new(context.waker());
            }
            match self.take() || is_due {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
    }

    /// Returns whether any source was ready.
    fn take(&mut self) -> bool {
        let (flags, inbox, batch) = (&self.flags, &mut self.inbox, &mut self.batch);
        let control = (flags.control).poll(|context| {
            (inbox.control).poll_recv_many(context, &mut batch.control, MESSAGES_A_TURN)
        });
        let reports = (flags.reports).poll(|context| {
            (self.reports).poll_recv_many(context, &mut batch.reports, REPORTS_A_TURN)
        });
        let bulk = (flags.bulk)
            .poll(|context| (inbox.bulk).poll_recv_many(context, &mut batch.bulk, MESSAGES_A_TURN));

        let requests = flags.requests.poll(|context| match batch.deserted {
            true => Poll::Pending,
            false => (self.requests).poll_recv_many(context, &mut batch.requests, REQUESTS_A_TURN),
        });
        batch.deserted |= requests == Some(0);

        let gathered = flags
            .gathered
            .poll(|context| self.gathered.poll_due(context));

        let calls = flags.calls.poll(|context| match &mut self.calls {
            Some(calls) => calls.poll_recv_many(context, &mut batch.calls, MESSAGES_A_TURN),
            None => Poll::Pending,
        });
        self.calls.take_if(|_| calls == Some(0));

        let has_fired = flags
            .timer
            .poll(|context| self.timer.poll(context))
            .is_some();
        has_fired
            || gathered.is_some()
            || control
                .or(reports)
                .or(bulk)
                .or(requests)
                .or(calls)
                .is_some()
    }

    /// Adds the batched requests in `gathered` to the input of the turn that begins `now`, if they
    /// are due.
    pub(super) fn take_gathered(&mut self, now: Timestamp) {
        self.gathered
            .take(now, REQUESTS_A_TURN, &mut self.batch.requests);
    }

    /// The number of waiting requests, for deciding when to stop spinning. `usize::MAX` if a batch
    /// in `gathered` is due, because no further request will join that batch.
    pub(super) fn requests_waiting(&self) -> usize {
        match self.gathered.is_due() {
            true => usize::MAX,
            false => self.requests.len(),
        }
    }

    /// Whether the next call of [`Self::wait`] would return at once.
    pub(super) fn have_more(&self) -> bool {
        !self.inbox.control.is_empty()
            || !self.reports.is_empty()
            || !self.inbox.bulk.is_empty()
            || !self.requests.is_empty()
            || self.gathered.is_due()
            || self.calls.as_ref().is_some_and(|calls| !calls.is_empty())
    }
}

impl Flags {
    fn new(task: &Waker) -> Self {
        Self {
            control: WakeFlag::new(task),
            reports: WakeFlag::new(task),
            bulk: WakeFlag::new(task),
            requests: WakeFlag::new(task),
            gathered: WakeFlag::new(task),
            calls: WakeFlag::new(task),
            timer: WakeFlag::new(task),
        }
    }
}

impl<Call> Batch<Call> {
    /// Whether this input has a client's read, or a message that may confirm one.
    pub(super) fn has_reads(&self) -> bool {
        let may_confirm = |inbound: &Inbound| match inbound {
            Inbound::Message(message, _) | Inbound::Envelope { message, .. } => matches!(
                message.body,
                Body::Heartbeat { .. } | Body::ReadIndex { .. }
            ),
            _ => false,
        };
        let is_read = |(_, request): &(_, Request)| matches!(request, Request::Read(..));

        self.control.iter().any(may_confirm) || self.requests.iter().any(is_read)
    }
}

impl<Call> Default for Batch<Call> {
    fn default() -> Self {
        Self {
            control: Vec::new(),
            reports: Vec::new(),
            bulk: Vec::new(),
            requests: Vec::new(),
            calls: Vec::new(),
            deserted: false,
        }
    }
}
