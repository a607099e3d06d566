//! A delay between the members, as between zones.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::{self, Builder};
use std::time::Duration;

use raft_core::Identity;
use raft_core::address::AddressForm;
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::transport::{Inbox, OutboundSnapshot, Transport};
use tokio::time::Instant;

/// Holds each message of a lone node back before its transport gets it. Snapshots are not delayed.
struct Delayed {
    transport: Arc<dyn Transport>,
    delay: Duration,
    /// The messages of the last `delay`, each with the time at which it is due.
    queue: mpsc::Sender<(Instant, Peer, Message)>,
}

/// Adds half of `round_trip` to each message of `transport`.
pub(super) fn delayed(
    transport: Box<dyn Transport>,
    round_trip: Duration,
) -> io::Result<Box<dyn Transport>> {
    if round_trip.is_zero() {
        return Ok(transport);
    }

    let transport: Arc<dyn Transport> = transport.into();
    let (queue, messages) = mpsc::channel();
    let sender = Arc::clone(&transport);
    // The thread ends when the queue is dropped.
    Builder::new()
        .name("delay".to_owned())
        .spawn(move || send_when_due(&messages, sender.as_ref()))?;
    Ok(Box::new(Delayed {
        transport,
        delay: round_trip / 2,
        queue,
    }))
}

#[expect(
    clippy::disallowed_methods,
    reason = "tokio's timer would add up to a millisecond to each message"
)]
fn send_when_due(messages: &mpsc::Receiver<(Instant, Peer, Message)>, transport: &dyn Transport) {
    for (due, to, message) in messages {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        transport.send(&to, message);
    }
}

impl Transport for Delayed {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.transport.start(local, inbox)
    }

    fn send(&self, to: &Peer, message: Message) {
        let due = Instant::now() + self.delay;
        // Fails if the thread has panicked, which was reported already.
        let _ = self.queue.send((due, to.clone(), message));
    }

    fn connect(&self, to: &Peer) {
        self.transport.connect(to);
    }

    fn set_members(&self, members: &[Peer]) {
        self.transport.set_members(members);
    }

    fn address_form(&self) -> AddressForm {
        self.transport.address_form()
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.transport.send_snapshot(to, snapshot);
    }

    fn stop(&self) {
        self.transport.stop();
    }

    fn message_bytes_max(&self) -> Option<usize> {
        self.transport.message_bytes_max()
    }

    fn local_address(&self) -> Option<String> {
        self.transport.local_address()
    }
}
