//! The sources of input that can wake the event loop.

use tokio::sync::mpsc;

use super::timer::Timer;
use crate::node::requests::request::Request;
use crate::node::workers::completion::Completion;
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
        timer: Timer,
    ) -> Self {
        Self {
            own_inbox,
            inbox,
            completions,
            requests,
            timer,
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
