//! Dials a peer and completes the handshake.
//!
//! The address in the membership may be out of date, because a peer can move while this node is
//! away. So if that address fails or hangs, the peer's other known address is tried too.

use std::io;

use raft_core::Identity;
use raft_core::id::{GroupId, NodeId};
use raft_core::wire::{Hello, Lane, RefusalReason};
use tokio::time::{sleep, timeout};

use crate::connection::handshake;
use crate::connection::{Connection, LinkError};
use crate::context::Context;
use crate::context::contacts::Contact;
use crate::streams::Established;
use crate::streams::retry::HEDGE_AFTER;

/// A stream, and the address at which it was made.
type Reached = (Established, String);

/// On whose behalf a connection is dialed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    /// The identity in the hello.
    pub(crate) local: Identity,
    /// For a host: the group whose lone node is wanted. If that node has announced an address, it
    /// may be dialed there.
    pub(crate) seeks: Option<GroupId>,
}

impl Context {
    /// The hello with which this node or host dials, without an address.
    pub(crate) fn hello(&self, local: Identity, to: NodeId, lane: Lane) -> Hello {
        match self.is_host {
            true => Hello::of_host(local, to, lane),
            false => Hello::new(local, to, lane),
        }
    }

    /// Connects to `peer` and completes the handshake. The outcome is counted and logged.
    ///
    /// The peer is dialed at `address`, which comes from the membership. If that fails, it is
    /// dialed at the address in its last hello, or else at its configured one, because it may have
    /// moved after this node last received a membership. The handshake proves that it is the right
    /// node at either address.
    pub(crate) async fn dial(
        &self,
        Origin { local, seeks }: Origin,
        (peer, address): (NodeId, &str),
        lane: Lane,
    ) -> Result<Connection<'_>, LinkError> {
        let contact = self.contacts.locating(peer, seeks);
        let (established, at) = self.reach((peer, address), &contact, lane).await?;
        let hello = self.hello(local, peer, lane);
        let answer = self
            .introduce(hello.clone(), established, at != address)
            .await;

        let other = match at == address {
            true => contact.other_than(address),
            false => Some(address.to_owned()),
        };
        match (answer, other) {
            // Another node, or another program, may now use the peer's former address.
            (Err(error), Some(other)) if error.is_of_other_node() => {
                let dialed = self.streams.dial(peer, &other, lane);
                match timeout(self.config.connect_timeout.0, dialed).await {
                    Ok(Ok(established)) => {
                        self.introduce(hello, established, other != address).await
                    }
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

    /// Dials the address in the membership. As soon as that fails or hangs, also dials the peer's
    /// other address. The first stream counts.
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

    /// Introduces this node, and checks that the other end is the expected one.
    async fn introduce(
        &self,
        hello: Hello,
        established: Established,
        is_detour: bool,
    ) -> Result<Connection<'_>, LinkError> {
        let (peer, lane) = (hello.to, hello.lane);
        let hello = match self.config.stated_address() {
            Some(address) => hello.stated_at(address),
            None => hello.reached_at(&self.streams.advertised(established.local)),
        };
        let mut link = Connection::new(self, established);
        link.is_detour = is_detour;

        // A running node answers within the time that connecting may take.
        let (connect, shake) = (self.config.connect_timeout, self.config.handshake_timeout);
        match handshake::dial(&mut link, &hello, connect.0.min(shake.0)).await {
            Ok(()) => {
                self.counters.dialed.add(1);
                tracing::debug!(node = %self.local.node, %peer, ?lane, "connected");
                Ok(link)
            }
            // Report a plain refusal. The group found at a fallback address says nothing about the
            // address that was asked for.
            Err(error @ LinkError::OtherGroup(_)) if is_detour => Err(LinkError::refused(
                RefusalReason::WrongGroup,
                &error.to_string(),
            )),
            Err(error) => {
                link.conclude(&error).await;
                Err(error)
            }
        }
    }
}
