//! Keeps a node that has lost its disk from bootstrapping from a backup again. If a node with empty
//! stores is given a backup as its initial state, it first listens for a leader of its group, and
//! stores the backup only if there is none.
//!
//! Once stored, the initial state counts as committed at the backup's index, and no store can take
//! that back. But a running group's log may have begun at index 1, and then has a different entry
//! at that index, or none yet.
//!
//! Only a leader counts. A surviving member of a group that has lost its quorum must not block the
//! bootstrap of the group that replaces it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::Instrument;

use super::executor::Executor;
use super::start::Reception;
use crate::config::Config;
use crate::hard_state::Identity;
use crate::id::{LogIndex, NodeId, Term};
use crate::membership::Peer;
use crate::message::{Body, Message, ReadId};
use crate::node::StartError;
use crate::store::SnapshotStore;
use crate::store::rng::entropy;
use crate::transport::{Inbound, Inbox, InboxReceiver, Transport};

/// How long to wait for a message from any member of an existing group. It covers several of a
/// leader's attempts to reconnect.
const MEMBER_WAIT: Duration = Duration::from_secs(2);
/// The additional wait for a leader once a member was heard, in election timeouts. This node may
/// have been the leader, so the others may need an election first.
const ELECTION_WAIT: u32 = 10;
/// The pause before the members are probed again, because a probe may be lost.
const ASK_EVERY: Duration = Duration::from_millis(250);

pub(in crate::host) struct LeaderSearch {
    pub(in crate::host) transport: Arc<dyn Transport>,
    pub(in crate::host) config: Config,
    /// The initial members.
    pub(in crate::host) members: Vec<Peer>,
}

/// The outcome of a search. The transport keeps running, because it can be started only once.
pub(in crate::host) struct Searched {
    pub(in crate::host) leader: Option<NodeId>,
    pub(in crate::host) reception: Reception,
}

impl LeaderSearch {
    /// Starts the transport, and listens for a leader. Blocks.
    pub(in crate::host) fn run(
        self,
        executor: &Executor,
        identity: Identity,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Result<Searched, StartError> {
        let mut reception = Reception::lone(&self.config, snapshots);
        let inbox = reception.inbox.clone();
        // Rejects every snapshot until the event loop publishes the real term, because the stores
        // are still being prepared.
        inbox.set_term_and_commit(Term::new(u64::MAX), LogIndex::ZERO);
        let search = async move {
            let started = self.transport.start(identity, inbox.clone());
            started.map_err(|source| StartError::Transport {
                address: self.transport.local_address(),
                source,
            })?;
            let leader = self.listen(identity, &inbox, &mut reception.inbound).await;
            Ok(Searched { leader, reception })
        };
        let span = tracing::info_span!("raft", node = %identity.node, group = %identity.group);
        executor.complete(search.instrument(span))?
    }

    async fn listen(
        &self,
        identity: Identity,
        inbox: &Inbox,
        inbound: &mut InboxReceiver,
    ) -> Option<NodeId> {
        let began = Instant::now();
        let mut wait = MEMBER_WAIT;
        let mut ask_at = began;
        let mut addresses = BTreeMap::new();
        let mut leader = None;

        while leader.is_none() && began.elapsed() < wait {
            if ask_at <= Instant::now() {
                self.ask_members(identity);
                ask_at = Instant::now() + ASK_EVERY;
            }

            match timeout_at(ask_at, inbound.control.recv()).await {
                Ok(Some(Inbound::Message(message, _))) if message.founding.is_some() => {
                    wait = MEMBER_WAIT + ELECTION_WAIT * self.config.election_timeout;
                    leader = matches!(message.body, Body::Heartbeat { .. }).then_some(message.from);
                }
                Ok(Some(Inbound::AddressStated { node, address })) => {
                    addresses.insert(node, address);
                }
                // Dropping other input is safe: Raft tolerates lost messages, and the transport
                // repeats its other notifications.
                Ok(_) | Err(_) => {}
            }
        }

        // Put the advertised addresses back into the inbox for the event loop, because a peer
        // advertises its address only once per connection.
        for (node, address) in addresses {
            inbox.address_stated(node, address);
        }
        leader
    }

    /// Probes the other members with a `ReadIndex` of term zero. Every node rejects that request,
    /// and the bootstrap ID in its answer shows whether it has data of a group.
    fn ask_members(&self, identity: Identity) {
        for member in self
            .members
            .iter()
            .filter(|member| member.id != identity.node)
        {
            let question = Message {
                group: identity.group,
                from: identity.node,
                incarnation: identity.incarnation,
                founding: None,
                to: member.id,
                term: Term::ZERO,
                body: Body::ReadIndex {
                    read: ReadId(entropy()),
                    lease: false,
                    time_within: None,
                },
            };
            self.transport.send(member, question);
        }
    }
}
