//! The sources of input that can wake the event loop.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Poll, ready};

use tokio::sync::mpsc;

use super::timer::Timer;
use crate::host::work::Report;
use crate::node::requests::request::{ReplicaKey, Request};
use crate::transport::{Inbound, InboxReceiver};

/// Everything that can wake the event loop. `Call` is a call on the handle of a host.
pub(super) struct Sources<Call> {
    inbox: InboxReceiver,
    reports: mpsc::UnboundedReceiver<Report>,
    pub(super) requests: mpsc::UnboundedReceiver<(ReplicaKey, Request)>,
    /// `None` if there is no handle of a host.
    calls: Option<mpsc::UnboundedReceiver<Call>>,
    pub(super) timer: Timer,
    pub(super) batch: Batch<Call>,
}

/// The input of one turn.
pub(super) struct Batch<Call> {
    pub(super) control: Vec<Inbound>,
    pub(super) reports: Vec<Report>,
    pub(super) bulk: Vec<Inbound>,
    pub(super) requests: Vec<(ReplicaKey, Request)>,
    pub(super) calls: Vec<Call>,
    /// Whether every handle was dropped.
    pub(super) deserted: bool,
}

/// The number of messages that one turn takes from a lane before it looks at the others again.
const MESSAGES_A_TURN: usize = 256;
/// The number of requests that one turn takes. Larger batches are cheaper for each request.
const REQUESTS_A_TURN: usize = 4_096;
/// The number of reports that one turn takes. One commit has a report for each group.
const REPORTS_A_TURN: usize = 1_024;

impl<Call> Sources<Call> {
    pub(super) fn new(
        inbox: InboxReceiver,
        reports: mpsc::UnboundedReceiver<Report>,
        requests: mpsc::UnboundedReceiver<(ReplicaKey, Request)>,
        calls: Option<mpsc::UnboundedReceiver<Call>>,
        timer: Timer,
    ) -> Self {
        Self {
            inbox,
            reports,
            requests,
            calls,
            timer,
            batch: Batch::default(),
        }
    }

    /// Waits for input, and takes that of all sources.
    pub(super) async fn wait(&mut self) {
        let mut was_woken = false;
        poll_fn(|context| {
            // To look costs less than to wait again for each source that is empty.
            if std::mem::replace(&mut was_woken, true) {
                self.take();
                if !self.batch.is_empty() {
                    return Poll::Ready(());
                }
            }
            ready!(pin!(self.first_input()).poll(context));
            self.take();
            Poll::Ready(())
        })
        .await;
    }

    /// Waits for the first source that has input. The sources wake the task also after this future is dropped.
    async fn first_input(&mut self) {
        let Self {
            inbox,
            reports,
            requests,
            calls,
            timer,
            batch,
        } = self;
        let has_calls = calls.is_some();
        let call = async { calls.as_mut()?.recv().await };
        tokio::select! {
            biased;
            _ = inbox.control.recv_many(&mut batch.control, MESSAGES_A_TURN) => {}
            _ = reports.recv_many(&mut batch.reports, REPORTS_A_TURN) => {}
            _ = inbox.bulk.recv_many(&mut batch.bulk, MESSAGES_A_TURN) => {}
            taken = requests.recv_many(&mut batch.requests, REQUESTS_A_TURN), if !batch.deserted => {
                batch.deserted = taken == 0;
            }
            call = call, if has_calls => match call {
                Some(call) => batch.calls.push(call),
                None => *calls = None,
            },
            () = timer.fire() => {}
        }
    }

    /// Takes the input of all sources.
    pub(super) fn take(&mut self) {
        let (inbox, batch) = (&mut self.inbox, &mut self.batch);
        take_more(&mut batch.control, MESSAGES_A_TURN, || {
            inbox.control.try_recv().ok()
        });
        take_more(&mut batch.reports, REPORTS_A_TURN, || {
            self.reports.try_recv().ok()
        });
        take_more(&mut batch.bulk, MESSAGES_A_TURN, || {
            inbox.bulk.try_recv().ok()
        });
        take_more(&mut batch.requests, REQUESTS_A_TURN, || {
            self.requests.try_recv().ok()
        });
        take_more(&mut batch.calls, MESSAGES_A_TURN, || {
            self.calls.as_mut()?.try_recv().ok()
        });
    }

    /// Whether the next call of [`Self::wait`] would return at once.
    pub(super) fn have_more(&self) -> bool {
        !self.inbox.control.is_empty()
            || !self.reports.is_empty()
            || !self.inbox.bulk.is_empty()
            || !self.requests.is_empty()
            || self.calls.as_ref().is_some_and(|calls| !calls.is_empty())
    }
}

impl<Call> Batch<Call> {
    fn is_empty(&self) -> bool {
        self.control.is_empty()
            && self.reports.is_empty()
            && self.bulk.is_empty()
            && self.requests.is_empty()
            && self.calls.is_empty()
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

fn take_more<T>(into: &mut Vec<T>, max: usize, mut next: impl FnMut() -> Option<T>) {
    while into.len() < max
        && let Some(one) = next()
    {
        into.push(one);
    }
}
