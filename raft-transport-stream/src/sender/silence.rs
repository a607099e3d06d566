//! Detects a dead connection quickly, and replaces it.
//!
//! After a network failure, TCP retransmits with exponential backoff, so a connection can stay
//! stuck long after the network is back. A new connection does not wait for that. So the sender
//! pings while it has messages to send, and dials again if no answer comes.

use std::pin::Pin;
use std::time::Duration;

use raft_core::id::GroupId;
use tokio::time::{Instant, sleep_until};

use crate::connection::{Connection, LinkError};
use crate::context::contacts::Contact;

/// Decides when to ping, and dials a replacement if a ping is not answered.
///
/// The old connection may be answered first, for instance because the other end was only busy. Then
/// the new one is abandoned before it has sent anything, and nothing is lost.
///
/// Two nodes that receive each other's messages do not ping, so an idle group sends little but
/// heartbeats. If one direction fails, its receiver hears nothing and begins to ping. Those pings
/// make the sender ping, too.
pub(crate) struct Silence<'a> {
    contact: &'a Contact,
    within: Duration,
    /// The time of the oldest unanswered ping.
    asked: Option<Instant>,
    /// Whether something was written since the last ping.
    is_due: bool,
    /// No ping is sent before this time, because the other end has just answered one.
    next: Instant,
    successor: Option<Dial<'a>>,
}

/// A connection that is being made.
pub(crate) type Dial<'a> =
    Pin<Box<dyn Future<Output = Result<Connection<'a>, LinkError>> + Send + 'a>>;

/// A new, working connection, and the time since which the old one has been silent.
pub(crate) type Successor<'a> = (Connection<'a>, Instant);

impl<'a> Silence<'a> {
    /// For a connection that was just made. It counts as silent if there is no answer for longer
    /// than `within`.
    pub(crate) fn new(contact: &'a Contact, within: Duration) -> Self {
        Self {
            contact,
            within,
            asked: None,
            is_due: false,
            next: Instant::now(),
            successor: None,
        }
    }

    /// Called before a write. Adds a ping if one is due.
    pub(crate) fn ask(&mut self, link: &mut Connection<'_>, group: GroupId) {
        if self.asks_now() {
            link.out.put_ping(group);
        }
    }

    /// Records a write, and decides whether a ping goes with it.
    fn asks_now(&mut self) -> bool {
        let now = Instant::now();
        let asks = self.asked.is_none() && now >= self.next_ping();
        if asks {
            self.asked = Some(now);
            self.next = now + self.within / 2;
        }
        self.is_due = !asks;
        asks
    }

    /// The earliest time for the next ping.
    fn next_ping(&self) -> Instant {
        let heard = *self.contact.heard();
        // An earlier ping may be the peer's reaction to ours. Reacting to that would never end.
        let peer_asks = heard.ping >= Some(self.next);
        match heard.message {
            Some(message) if !peer_asks => self.next.max(message + self.within / 2),
            Some(_) | None => self.next,
        }
    }

    /// Ends the silence, because the other end has answered.
    pub(crate) fn is_broken(&mut self) {
        self.asked = None;
        self.successor = None;
    }

    /// Whether the other end has been silent for too long, so that further messages would probably
    /// be lost.
    pub(crate) fn lasts(&self) -> bool {
        self.successor.is_some()
    }

    /// Waits until the silence requires something. Returns the connection that replaces this one,
    /// or `None` if a ping is due. The future may be dropped while it waits, and the function
    /// called again.
    pub(crate) async fn step(
        &mut self,
        dial: impl FnOnce() -> Dial<'a>,
    ) -> Result<Option<Successor<'a>>, LinkError> {
        let Some(asked) = self.asked else {
            if !self.is_due {
                return std::future::pending().await;
            }
            // A ping that goes with the next message, such as a heartbeat, costs no write of its
            // own.
            sleep_until(self.next_ping() + self.within / 2).await;
            return Ok(None);
        };
        sleep_until(asked + self.within).await;
        self.successor.get_or_insert_with(dial);
        self.succeeded().await.map(Some)
    }

    /// Waits for the new connection that is being made. The future may be dropped while it waits,
    /// and the function called again.
    pub(crate) async fn succeeded(&mut self) -> Result<Successor<'a>, LinkError> {
        let (Some(asked), Some(successor)) = (self.asked, &mut self.successor) else {
            return std::future::pending().await;
        };
        let dialed = successor.await;
        self.successor = None;
        match dialed {
            Ok(successor) => Ok((successor, asked)),
            Err(error) => Err(LinkError::Silent(error.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::wire::FrameKind;
    use tokio::time::advance;

    use super::*;

    const WITHIN: Duration = Duration::from_millis(500);

    /// Two nodes write to each other every 100 ms. `arrives` says whether the frames of a node
    /// arrive in a turn. Returns the turns in which each node has asked.
    async fn questions(arrives: impl Fn(usize, u32) -> bool) -> [Vec<u32>; 2] {
        let contacts = [Contact::default(), Contact::default()];
        let mut nodes = contacts
            .each_ref()
            .map(|contact| Silence::new(contact, WITHIN));
        let mut asked = [Vec::new(), Vec::new()];
        for turn in 0..20 {
            for (node, silence) in nodes.iter_mut().enumerate() {
                let asks = silence.asks_now();
                asked[node].extend(asks.then_some(turn));
                if arrives(node, turn) {
                    let mut heard = contacts[1 - node].heard();
                    heard.note(FrameKind::Message);
                    if asks {
                        heard.note(FrameKind::Ping);
                        silence.is_broken();
                    }
                }
            }
            advance(Duration::from_millis(100)).await;
        }
        asked
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_that_hear_each_other_stop_asking() {
        assert_eq!(questions(|_, _| true).await, [[0], [0]]);
    }

    #[tokio::test(start_paused = true)]
    async fn both_nodes_ask_when_the_network_fails() {
        assert_eq!(questions(|_, turn| turn < 10).await, [[0, 12], [0, 12]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_not_heard_asks_although_it_hears_its_peer() {
        let [unheard, _] = questions(|node, turn| node == 1 || turn < 10).await;
        assert_eq!(unheard, [0, 13]);
    }
}
