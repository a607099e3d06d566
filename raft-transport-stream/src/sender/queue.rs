//! The queue of messages for one peer on one lane.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::message::Message;
use tokio::sync::Notify;

/// Passes messages from the node, which never waits, to the task that writes them. Bounded.
#[derive(Debug)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Notify,
    messages_max: usize,
    bytes_max: usize,
}

/// The address of the peer. The version grows with each change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) text: String,
    pub(crate) version: u64,
}

#[derive(Debug)]
struct State {
    messages: VecDeque<Message>,
    bytes: usize,
    address: Address,
    /// Whether a connection is wanted even if no message waits.
    is_connection_wanted: bool,
}

impl Queue {
    pub(crate) fn new(address: &str, messages_max: usize, bytes_max: usize) -> Self {
        let address = Address {
            text: address.to_owned(),
            version: 0,
        };
        Self {
            state: Mutex::new(State {
                messages: VecDeque::new(),
                bytes: 0,
                address,
                is_connection_wanted: false,
            }),
            changed: Notify::new(),
            messages_max,
            bytes_max,
        }
    }

    /// Appends a message for the peer at `address`. Returns whether there was room.
    pub(crate) fn push(&self, address: &str, message: Message) -> bool {
        let bytes = message.bytes();
        let mut state = self.state();
        if state.readdress(address) {
            self.changed.notify_one();
        }
        let full = state.messages.len() >= self.messages_max
            || state.bytes.saturating_add(bytes) > self.bytes_max;
        // A message over the limit is accepted if no other waits.
        if full && !state.messages.is_empty() {
            return false;
        }
        let was_empty = state.messages.is_empty();
        state.bytes += bytes;
        state.messages.push_back(message);
        drop(state);
        if was_empty {
            self.changed.notify_one();
        }
        true
    }

    /// Asks for a connection to the peer at `address`, even if no message waits.
    pub(crate) fn connect(&self, address: &str) {
        let mut state = self.state();
        state.readdress(address);
        state.is_connection_wanted = true;
        drop(state);
        self.changed.notify_one();
    }

    /// Moves messages of about `bytes_max` bytes into `batch`, at least one if any waits. If the address
    /// has changed since `version`, takes none and returns false.
    pub(crate) fn take(&self, version: u64, batch: &mut Vec<Message>, bytes_max: usize) -> bool {
        let mut state = self.state();
        if state.address.version != version {
            return false;
        }
        state.is_connection_wanted = false;
        let mut taken = 0;
        while taken < bytes_max
            && let Some(message) = state.messages.pop_front()
        {
            taken += message.bytes();
            batch.push(message);
        }
        state.bytes -= taken;
        true
    }

    /// Drops all waiting messages, and returns their number.
    pub(crate) fn clear(&self) -> usize {
        let mut state = self.state();
        let dropped = state.messages.len();
        state.is_connection_wanted = false;
        state.messages.clear();
        state.bytes = 0;
        dropped
    }

    /// Waits until there is a message, or a connection is wanted.
    pub(crate) async fn ready(&self) {
        while self.state().is_at_rest() {
            self.changed.notified().await;
        }
    }

    /// Waits until there is a message, a connection is wanted, or the address has changed since `version`.
    pub(crate) async fn changed(&self, version: u64) {
        let unchanged = || {
            let state = self.state();
            state.is_at_rest() && state.address.version == version
        };
        while unchanged() {
            self.changed.notified().await;
        }
    }

    /// Waits until the address has changed since `version`.
    pub(crate) async fn readdressed(&self, version: u64) {
        while self.state().address.version == version {
            self.changed.notified().await;
        }
    }

    /// The address to connect to.
    pub(crate) fn address(&self) -> Address {
        self.state().address.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_at_rest(&self) -> bool {
        self.messages.is_empty() && !self.is_connection_wanted
    }

    /// Records the peer's address. Returns whether it has changed.
    fn readdress(&mut self, address: &str) -> bool {
        let is_news = self.address.text != address;
        if is_news {
            self.address.text = address.to_owned();
            self.address.version += 1;
        }
        is_news
    }
}

#[cfg(test)]
mod tests {
    use raft_core::id::{GroupId, Incarnation, NodeId, Term};
    use raft_core::message::Body;

    use super::*;

    fn message(term: u64) -> Message {
        Message {
            group: GroupId::new(0),
            from: NodeId::new(1),
            incarnation: Incarnation::new(1),
            founding: None,
            to: NodeId::new(2),
            term: Term::new(term),
            body: Body::TimeoutNow,
        }
    }

    #[test]
    fn a_full_queue_refuses_and_keeps_what_it_has() {
        let queue = Queue::new("a", 2, usize::MAX);
        assert!(queue.push("a", message(1)) && queue.push("a", message(2)));
        assert!(!queue.push("a", message(3)));
        let mut batch = Vec::new();
        assert!(queue.take(0, &mut batch, usize::MAX));
        assert_eq!(batch, [message(1), message(2)]);
        assert!(queue.push("a", message(3)));
    }

    #[test]
    fn a_message_over_the_bound_passes_alone() {
        let queue = Queue::new("a", 10, 1);
        assert!(queue.push("a", message(1)));
        assert!(!queue.push("a", message(2)));
        assert_eq!(queue.clear(), 1);
        assert!(queue.push("a", message(3)));
    }

    #[test]
    fn a_batch_ends_at_its_bound_and_has_at_least_one() {
        let queue = Queue::new("a", 10, usize::MAX);
        for term in 1..=3 {
            assert!(queue.push("a", message(term)));
        }
        let mut batch = Vec::new();
        assert!(queue.take(0, &mut batch, 1));
        assert_eq!(batch, [message(1)]);
    }

    #[test]
    fn a_changed_address_has_another_version() {
        let queue = Queue::new("a", 10, usize::MAX);
        let before = queue.address();
        assert!(queue.push("b", message(1)));
        let after = queue.address();
        assert_eq!(
            (after.text.as_str(), after.version),
            ("b", before.version + 1)
        );
        let mut batch = Vec::new();
        assert!(!queue.take(before.version, &mut batch, 1) && batch.is_empty());
    }
}
