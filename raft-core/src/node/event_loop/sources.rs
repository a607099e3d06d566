//! The sources of input that can wake the event loop.

use std::pin::Pin;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep};

use crate::node::clock::Clock;
use crate::node::completion::Completion;
use crate::node::request::Request;
use crate::time::Timestamp;
use crate::transport::{Inbound, Inbox, InboxReceiver};

/// Everything that can wake the event loop.
pub(in crate::node) struct Sources {
    /// Keeps the lanes open after the transport has dropped its own handle.
    pub(super) own_inbox: Inbox,
    inbox: InboxReceiver,
    completions: mpsc::UnboundedReceiver<Completion>,
    pub(super) requests: mpsc::UnboundedReceiver<Request>,
    pub(super) timer: Timer,
    pub(super) batch: Batch,
}

/// The input of one turn.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) control: Vec<Inbound>,
    pub(super) completions: Vec<Completion>,
    pub(super) bulk: Vec<Inbound>,
    pub(super) requests: Vec<Request>,
    /// Whether every handle was dropped.
    pub(super) deserted: bool,
}

/// The only timer. A follower's deadline moves away with every message. The timer follows it only in steps: to
/// move it each time would slow a busy node, and to leave it would wake an idle node for nothing.
pub(super) struct Timer {
    sleep: Pin<Box<Sleep>>,
    armed: Option<Timestamp>,
}

/// The timer is moved to a later time if the deadline is this far after it.
const TIMER_STEP: Duration = Duration::from_millis(50);
/// The number of messages that one turn takes from a lane before it looks at the others again.
const MESSAGES_A_TURN: usize = 256;
/// The number of requests that one turn takes. Larger batches are cheaper for each request.
const REQUESTS_A_TURN: usize = 4_096;

impl Sources {
    /// `own_inbox` is the end that the transport was given, and `inbox` is the receiving end.
    pub(in crate::node) fn new(
        own_inbox: Inbox,
        inbox: InboxReceiver,
        completions: mpsc::UnboundedReceiver<Completion>,
        requests: mpsc::UnboundedReceiver<Request>,
    ) -> Self {
        Self {
            own_inbox,
            inbox,
            completions,
            requests,
            timer: Timer::new(),
            batch: Batch::default(),
        }
    }

    /// Waits for the first source that has input, then takes the input of all. Control messages come first,
    /// so that heartbeats are not delayed (rule 7).
    pub(super) async fn wait(&mut self) {
        let Self {
            inbox,
            completions,
            requests,
            timer,
            batch,
            ..
        } = self;
        tokio::select! {
            biased;
            _ = inbox.control.recv_many(&mut batch.control, MESSAGES_A_TURN) => {}
            _ = completions.recv_many(&mut batch.completions, MESSAGES_A_TURN) => {}
            _ = inbox.bulk.recv_many(&mut batch.bulk, MESSAGES_A_TURN) => {}
            taken = requests.recv_many(&mut batch.requests, REQUESTS_A_TURN), if !batch.deserted => {
                batch.deserted = taken == 0;
            }
            () = timer.fire() => {}
        }
        take_more(&mut batch.control, MESSAGES_A_TURN, || {
            inbox.control.try_recv().ok()
        });
        take_more(&mut batch.completions, MESSAGES_A_TURN, || {
            completions.try_recv().ok()
        });
        take_more(&mut batch.bulk, MESSAGES_A_TURN, || {
            inbox.bulk.try_recv().ok()
        });
        take_more(&mut batch.requests, REQUESTS_A_TURN, || {
            requests.try_recv().ok()
        });
    }

    /// Whether the next call of [`Self::wait`] would return at once.
    pub(super) fn have_more(&self) -> bool {
        !self.inbox.control.is_empty()
            || !self.completions.is_empty()
            || !self.inbox.bulk.is_empty()
            || !self.requests.is_empty()
    }
}

fn take_more<T>(into: &mut Vec<T>, max: usize, mut next: impl FnMut() -> Option<T>) {
    while into.len() < max
        && let Some(one) = next()
    {
        into.push(one);
    }
}

impl Timer {
    fn new() -> Self {
        Self {
            sleep: Box::pin(tokio::time::sleep_until(Instant::now())),
            armed: None,
        }
    }

    /// Makes the timer fire at `due` or earlier.
    pub(super) fn arm(&mut self, clock: &Clock, due: Option<Timestamp>) {
        if let Some(due) = due
            && self
                .armed
                .is_none_or(|armed| due < armed || due > armed + TIMER_STEP)
        {
            // After a `reset` to a later time, the runtime would still wake at the earlier one.
            self.sleep.set(tokio::time::sleep_until(clock.instant(due)));
            self.armed = Some(due);
        }
    }

    async fn fire(&mut self) {
        match self.armed {
            Some(_) => self.sleep.as_mut().await,
            None => std::future::pending().await,
        }
        self.armed = None;
    }
}
