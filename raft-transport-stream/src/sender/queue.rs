//! The queue of messages for one peer on one lane. The node must never wait for the network, so the
//! queue is bounded in messages and bytes, and drops what does not fit.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::{GroupId, RecoveryEpoch};
use raft_core::message::Message;
use tokio::sync::Notify;

/// Passes messages from the node to the task that writes them.
#[derive(Debug)]
pub(crate) struct Queue {
    state: Mutex<QueueState>,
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

/// The messages for one write.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) of_host: Vec<Bytes>,
    pub(crate) of_groups: Vec<(RecoveryEpoch, Message)>,
}

/// What a host has found at the other end in its last handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    Host,
    LoneNode(GroupId),
}

/// The largest number of host messages that wait for one peer.
const HOST_MESSAGES_MAX: usize = 64;
/// The number of messages for which an empty queue keeps its memory.
const KEPT_MESSAGES: usize = 4_096;

#[derive(Debug)]
struct QueueState {
    /// Each with the recovery epoch of its sender.
    messages: VecDeque<(RecoveryEpoch, Message)>,
    host_messages: VecDeque<Bytes>,
    found: Found,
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
            state: Mutex::new(QueueState {
                messages: VecDeque::new(),
                host_messages: VecDeque::new(),
                found: Found::Nothing,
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
    pub(crate) fn push(&self, address: &str, epoch: RecoveryEpoch, message: Message) -> bool {
        let bytes = message.bytes();
        let mut state = self.state.lock();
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
        state.messages.push_back((epoch, message));
        drop(state);
        if was_empty {
            self.changed.notify_one();
        }
        true
    }

    /// Appends a host message, which is taken before the messages of groups. Returns whether there
    /// was room.
    pub(crate) fn push_host_message(&self, data: Bytes) -> bool {
        let mut state = self.state.lock();
        if state.host_messages.len() >= HOST_MESSAGES_MAX {
            return false;
        }
        state.host_messages.push_back(data);
        drop(state);
        self.changed.notify_one();
        true
    }

    /// The group and the epoch of the first waiting message.
    pub(crate) fn first(&self) -> Option<(GroupId, RecoveryEpoch)> {
        let state = self.state.lock();
        state
            .messages
            .front()
            .map(|(epoch, message)| (message.group, *epoch))
    }

    pub(crate) fn found(&self) -> Found {
        self.state.lock().found
    }

    pub(crate) fn set_found(&self, found: Found) {
        self.state.lock().found = found;
    }

    /// Frees the memory that a burst of messages has taken.
    pub(crate) fn shrink(&self) {
        self.state.lock().messages.shrink_to(KEPT_MESSAGES);
    }

    /// Whether no message waits, and no connection is wanted.
    pub(crate) fn is_idle(&self) -> bool {
        self.state.lock().is_idle()
    }

    /// Asks for a connection to the peer at `address`, even if no message waits.
    pub(crate) fn connect(&self, address: &str) {
        let mut state = self.state.lock();
        state.readdress(address);
        state.is_connection_wanted = true;
        drop(state);
        self.changed.notify_one();
    }

    /// Moves messages of about `bytes_max` bytes into `batch`, at least one if any waits. If the
    /// address has changed since `version`, takes none and returns false.
    pub(crate) fn take(&self, version: u64, batch: &mut Batch, bytes_max: usize) -> bool {
        let mut state = self.state.lock();
        if state.address.version != version {
            return false;
        }
        state.is_connection_wanted = false;
        batch.of_host.extend(state.host_messages.drain(..));
        let mut taken = 0;
        while taken < bytes_max
            && let Some((epoch, message)) = state.messages.pop_front()
        {
            taken += message.bytes();
            batch.of_groups.push((epoch, message));
        }
        state.bytes -= taken;
        true
    }

    /// Drops all waiting messages, and returns their number.
    pub(crate) fn clear(&self) -> usize {
        let mut state = self.state.lock();
        let dropped = state.messages.len() + state.host_messages.len();
        state.host_messages.clear();
        state.is_connection_wanted = false;
        state.messages.clear();
        state.bytes = 0;
        dropped
    }

    /// Waits until there is a message, or a connection is wanted.
    pub(crate) async fn ready(&self) {
        while self.is_idle() {
            self.changed.notified().await;
        }
    }

    /// Waits until there is a message, a connection is wanted, or the address has changed since
    /// `version`.
    pub(crate) async fn changed(&self, version: u64) {
        let unchanged = || {
            let state = self.state.lock();
            state.is_idle() && state.address.version == version
        };
        while unchanged() {
            self.changed.notified().await;
        }
    }

    /// Waits until the address has changed since `version`.
    pub(crate) async fn readdressed(&self, version: u64) {
        while self.state.lock().address.version == version {
            self.changed.notified().await;
        }
    }

    /// The address to connect to.
    pub(crate) fn address(&self) -> Address {
        self.state.lock().address.clone()
    }
}

impl QueueState {
    fn is_idle(&self) -> bool {
        self.messages.is_empty() && self.host_messages.is_empty() && !self.is_connection_wanted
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
    use raft_core::id::{Incarnation, NodeId, Term};
    use raft_core::message::Body;

    use super::*;

    const EPOCH: RecoveryEpoch = RecoveryEpoch::new(0);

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
    fn a_full_queue_rejects_and_keeps_what_it_has() {
        let queue = Queue::new("a", 2, usize::MAX);
        assert!(queue.push("a", EPOCH, message(1)) && queue.push("a", EPOCH, message(2)));
        assert!(!queue.push("a", EPOCH, message(3)));
        let mut batch = Batch::default();
        assert!(queue.take(0, &mut batch, usize::MAX));
        assert_eq!(batch.of_groups, [(EPOCH, message(1)), (EPOCH, message(2))]);
        assert!(queue.push("a", EPOCH, message(3)));
    }

    #[test]
    fn a_message_over_the_bound_passes_alone() {
        let queue = Queue::new("a", 10, 1);
        assert!(queue.push("a", EPOCH, message(1)));
        assert!(!queue.push("a", EPOCH, message(2)));
        assert_eq!(queue.clear(), 1);
        assert!(queue.push("a", EPOCH, message(3)));
    }

    #[test]
    fn a_batch_ends_at_its_bound_and_has_at_least_one() {
        let queue = Queue::new("a", 10, usize::MAX);
        for term in 1..=3 {
            assert!(queue.push("a", EPOCH, message(term)));
        }
        let mut batch = Batch::default();
        assert!(queue.take(0, &mut batch, 1));
        assert_eq!(batch.of_groups, [(EPOCH, message(1))]);
    }

    #[test]
    fn host_messages_have_room_of_their_own_and_leave_with_the_next_batch() {
        let queue = Queue::new("a", 2, usize::MAX);
        assert!(queue.push("a", EPOCH, message(1)) && queue.push("a", EPOCH, message(2)));
        let data = |number: usize| Bytes::from(number.to_string());
        let taken = (0..100).filter(|number| queue.push_host_message(data(*number)));
        let taken: Vec<Bytes> = taken.map(data).collect();
        assert_eq!(taken.len(), HOST_MESSAGES_MAX);
        let mut batch = Batch::default();
        assert!(queue.take(0, &mut batch, 1));
        assert_eq!((batch.of_host, batch.of_groups.len()), (taken, 1));
    }

    #[test]
    fn a_changed_address_has_another_version() {
        let queue = Queue::new("a", 10, usize::MAX);
        let before = queue.address();
        assert!(queue.push("b", EPOCH, message(1)));
        let after = queue.address();
        assert_eq!(
            (after.text.as_str(), after.version),
            ("b", before.version + 1)
        );
        let mut batch = Batch::default();
        assert!(!queue.take(before.version, &mut batch, 1) && batch.of_groups.is_empty());
    }
}
