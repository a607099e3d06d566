//! Connects to a peer at any of its known addresses, and despite lost packets.

use std::io;

use raft_core::id::NodeId;
use raft_core::wire::{Hello, Lane};
use tokio::time::{sleep, timeout};

use crate::connection::handshake;
use crate::connection::{Connection, LinkError};
use crate::context::Context;
use crate::context::contacts::Contact;
use crate::streams::Established;
use crate::streams::retry::HEDGE_AFTER;

/// A stream, and the address at which it was made.
type Reached = (Established, String);

impl Context {
    /// Connects to `peer` and completes the handshake. The outcome is counted and logged.
    ///
    /// The peer is dialed at `address`, which comes from the membership. If that fails, it is dialed at the
    /// address in its last hello, or else at its configured one, because it may have moved after this node
    /// last received a membership. The handshake proves that it is the right node at either address.
    pub(crate) async fn dial(
        &self,
        (peer, address): (NodeId, &str),
        lane: Lane,
    ) -> Result<Connection<'_>, LinkError> {
        let contact = self.contacts.of(peer);
        let (established, at) = self.reach((peer, address), &contact, lane).await?;
        let answer = self.introduce(peer, established, lane).await;
        let other = match at == address {
            true => contact.other_than(address),
            false => Some(address.to_owned()),
        };
        match (answer, other) {
            // Another node, or another program, may now use the peer's former address.
            (Err(error), Some(other)) if error.is_of_other_node() => {
                let dialed = self.streams.dial(peer, &other, lane);
                match timeout(self.config.connect_timeout.0, dialed).await {
                    Ok(Ok(established)) => self.introduce(peer, established, lane).await,
                    // The first error tells more than the failure of the second attempt.
                    Ok(Err(_)) | Err(_) => Err(error),
                }
            }
            (answer, _) => answer,
        }
    }

    async fn reach(
        &self,
        to: (NodeId, &str),
        contact: &Contact,
        lane: Lane,
    ) -> Result<Reached, LinkError> {
        let reached = self.reach_anywhere(to, contact, lane);
        match timeout(self.config.connect_timeout.0, reached).await {
            Ok(reached) => Ok(reached.inspect_err(|error| self.counters.auth_failure(error))?),
            Err(_) => Err(LinkError::TimedOut("the connection attempt")),
        }
    }

    /// Dials the address in the membership. As soon as that fails or hangs, also dials the peer's other
    /// address. The first stream counts.
    async fn reach_anywhere(
        &self,
        (peer, address): (NodeId, &str),
        contact: &Contact,
        lane: Lane,
    ) -> io::Result<Reached> {
        let at_address = self.streams.dial(peer, address, lane);
        tokio::pin!(at_address);
        let elsewhere = async {
            sleep(HEDGE_AFTER).await;
            contact.moved_from(address).await
        };
        let (other, failed) = tokio::select! {
            biased;
            dialed = &mut at_address => match (dialed, contact.other_than(address)) {
                (Ok(established), _) => return Ok((established, address.to_owned())),
                (Err(error), Some(other)) => (other, Some(error)),
                (Err(error), None) => return Err(error),
            },
            other = elsewhere => (other, None),
        };
        let at_other = self.streams.dial(peer, &other, lane);
        if let Some(error) = failed {
            let established = at_other.await.map_err(|_| error)?;
            return Ok((established, other));
        }
        tokio::pin!(at_other);
        tokio::select! {
            biased;
            dialed = &mut at_address => match dialed {
                Ok(established) => Ok((established, address.to_owned())),
                Err(error) => {
                    let established = at_other.await.map_err(|_| error)?;
                    Ok((established, other.clone()))
                }
            },
            dialed = &mut at_other => match dialed {
                Ok(established) => Ok((established, other.clone())),
                Err(_) => Ok((at_address.await?, address.to_owned())),
            },
        }
    }

    /// Introduces this node, and checks that the other end is `peer`.
    async fn introduce(
        &self,
        peer: NodeId,
        established: Established,
        lane: Lane,
    ) -> Result<Connection<'_>, LinkError> {
        let hello = Hello::new(self.local, peer, lane);
        let hello = match self.config.stated_address() {
            Some(address) => hello.stated_at(address),
            None => hello.reached_at(&self.streams.advertised(established.local)),
        };
        let mut link = Connection::new(self, established);
        // A running node answers within the time that connecting may take.
        let (connect, shake) = (self.config.connect_timeout, self.config.handshake_timeout);
        match handshake::dial(&mut link, &hello, connect.0.min(shake.0)).await {
            Ok(()) => {
                self.counters.dialed.add(1);
                tracing::debug!(node = %self.local.node, %peer, ?lane, "connected");
                Ok(link)
            }
            Err(error) => {
                link.conclude(&error).await;
                Err(error)
            }
        }
    }
}
