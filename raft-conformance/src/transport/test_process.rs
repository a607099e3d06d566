//! A stand-in for a host, or for a lone node that talks to one, in the host transport tests: a
//! started transport and its inbox. It is the counterpart of `TestNode`, for messages that carry a
//! group and a recovery epoch.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::Identity;
use raft_core::id::{GroupId, NodeId, Term};
use raft_core::membership::Peer;
use raft_core::message::{Body, Message};
use raft_core::transport::{Envelope, HostIdentity, Inbound, Inbox, InboxReceiver};
use tokio::time::timeout;

use super::backend::Endpoint;
use super::make;
use super::receiving::ReceivedSnapshots;
use super::running::TestNetwork;
use super::sending::{Source, TestSnapshot};
use super::test_node::TimeLimit;

/// A started host or lone node.
pub(super) struct TestProcess {
    pub(super) outbox: ProcessOutbox,
    inbox: Inbox,
    receiver: InboxReceiver,
    /// Whether the lane for entries is read.
    pub(super) takes_entries: bool,
    /// Everything that has arrived.
    pub(super) seen: Vec<Inbound>,
    time_limit: TimeLimit,
}

/// The sending half of a [`TestProcess`].
#[derive(Clone)]
pub(super) struct ProcessOutbox {
    /// The node's identity. For a host, that of its replica in the default group, which it need not
    /// run.
    pub(super) local: Identity,
    is_host: bool,
    endpoint: Endpoint,
}

/// One group's inbox and snapshot store in a [`TestProcess`].
pub(super) struct Replica {
    pub(super) identity: Identity,
    pub(super) snapshot_store: ReceivedSnapshots,
    inbox: Inbox,
}

pub(super) const INBOX_BYTES: u32 = 4 << 20;
/// The first and the longest pause before something that may be lost is sent again.
const AGAIN: Duration = Duration::from_millis(5);
const AGAIN_MAX: Duration = Duration::from_secs(1);

impl TestNetwork<'_> {
    /// Starts a host of the usual cluster, without groups.
    pub(super) fn host(&mut self, node: u64) -> TestProcess {
        self.host_at(make::identity(node), None)
    }

    pub(super) fn host_at(&mut self, local: Identity, listen: Option<&str>) -> TestProcess {
        let host = self.process(local, true, listen, Inbox::for_host(INBOX_BYTES));
        let (identity, inbox) = (
            HostIdentity::new(local.cluster, local.node),
            host.inbox.clone(),
        );
        let started = host.outbox.endpoint.transport().start_host(identity, inbox);
        started.expect("a transport that starts for a host");
        host
    }

    /// Starts a lone node of the usual group.
    pub(super) fn lone(&mut self, node: u64, listen: Option<&str>) -> (TestProcess, Replica) {
        self.lone_as(make::identity(node), listen)
    }

    pub(super) fn lone_as(
        &mut self,
        identity: Identity,
        listen: Option<&str>,
    ) -> (TestProcess, Replica) {
        let (snapshot_store, _) = ReceivedSnapshots::keeping(u64::MAX);
        let inbox = Inbox::new(INBOX_BYTES, Arc::new(snapshot_store.clone()));
        let lone = self.process(identity, false, listen, inbox);
        let inbox = lone.inbox.clone();
        let started = lone
            .outbox
            .endpoint
            .transport()
            .start(identity, inbox.clone());
        started.expect("a transport that starts");
        (
            lone,
            Replica {
                identity,
                snapshot_store,
                inbox,
            },
        )
    }

    fn process(
        &mut self,
        local: Identity,
        is_host: bool,
        listen: Option<&str>,
        (inbox, receiver): (Inbox, InboxReceiver),
    ) -> TestProcess {
        let endpoint = self.backend.open(local, listen);
        TestProcess {
            outbox: ProcessOutbox {
                local,
                is_host,
                endpoint,
            },
            inbox,
            receiver,
            takes_entries: true,
            seen: Vec::new(),
            time_limit: self.time_limit(),
        }
    }
}

impl TestProcess {
    pub(super) fn peer(&self) -> Peer {
        Peer {
            id: self.outbox.local.node,
            address: self.outbox.endpoint.address(),
        }
    }

    /// Starts a replica in a host.
    pub(super) fn add(&self, identity: Identity) -> Replica {
        let (snapshot_store, _) = ReceivedSnapshots::keeping(u64::MAX);
        let inbox = self
            .inbox
            .add_group(identity, 1, Arc::new(snapshot_store.clone()));
        Replica {
            identity,
            snapshot_store,
            inbox,
        }
    }

    /// Stops the transport, and waits for its last task if the backend supports this.
    pub(super) async fn stop(&self) {
        self.outbox.endpoint.transport().stop();
        if let Some(ended) = self.outbox.endpoint.end() {
            self.time_limit
                .wait(ended, "the last task ends after a stop")
                .await;
        }
    }

    /// Calls `send` repeatedly, until something arrives for which `is_it` is true.
    pub(super) async fn expect(
        &mut self,
        what: &str,
        send: impl Fn(),
        mut is_it: impl FnMut(&Inbound) -> bool,
    ) {
        let time_limit = self.time_limit;
        let arrives = async {
            let mut pause = AGAIN;
            loop {
                send();
                if timeout(pause, self.seek(&mut is_it)).await.is_ok() {
                    return;
                }
                pause = (pause * 2).min(AGAIN_MAX);
            }
        };
        time_limit.wait(arrives, what).await;
    }

    /// Waits without a time limit until something arrives for which `is_it` is true.
    pub(super) async fn seek(&mut self, mut is_it: impl FnMut(&Inbound) -> bool) {
        loop {
            let next = tokio::select! {
                biased;
                next = self.receiver.control.recv() => next,
                next = self.receiver.bulk.recv(), if self.takes_entries => next,
            };
            let mut next = next.expect("the property holds the inbox");
            if let Inbound::Message(_, share) | Inbound::Envelope { share, .. } = &mut next {
                *share = None;
            }
            let is_found = is_it(&next);
            self.seen.push(next);
            if is_found {
                return;
            }
        }
    }

    /// Waits until a message of the replica `from` has arrived unchanged: in an envelope between hosts, otherwise without.
    pub(super) async fn hear(&mut self, (outbox, from): (&ProcessOutbox, Identity), body: Body) {
        let (peer, joins_hosts) = (self.peer(), outbox.is_host && self.outbox.is_host);
        let sent = message(from, peer.id, body);
        let (kind, group, to) = (sent.body.name(), from.group, peer.id);
        let what = format!(
            "{kind} of group {group} in epoch {} arrives at node {to}",
            from.epoch
        );
        let is_it = |next: &Inbound| match next {
            Inbound::Envelope { epoch, message, .. } => {
                joins_hosts && *epoch == from.epoch && *message == sent
            }
            Inbound::Message(message, _) => !joins_hosts && *message == sent,
            _ => false,
        };
        self.expect(
            &what,
            || outbox.send_new(from, &peer, sent.body.clone()),
            is_it,
        )
        .await;
    }

    /// Waits until a host message from `outbox` has arrived unchanged.
    pub(super) async fn hear_host(&mut self, outbox: &ProcessOutbox, sent: &Bytes) {
        let (peer, sender) = (self.peer(), outbox.local.node);
        let what = format!("a host message of {} bytes arrives", sent.len());
        let is_it = |next: &Inbound| matches!(next, Inbound::HostMessage { from, data } if *from == sender && data == sent);
        self.expect(
            &what,
            || outbox.send_host_message(&peer, sent.clone()),
            is_it,
        )
        .await;
    }

    /// Sends a snapshot of each replica at the same time, and waits for their outcomes.
    pub(super) async fn transfer(
        &mut self,
        to: &Peer,
        snapshots: &[(&Replica, TestSnapshot)],
    ) -> Vec<Result<(), String>> {
        let transport = self.outbox.endpoint.transport();
        for (replica, state) in snapshots {
            let snapshot = Source::from(*state).outbound();
            if self.outbox.is_host {
                let (identity, inbox) = (replica.identity, replica.inbox.clone());
                let snapshot = Box::new(snapshot);
                transport.send_envelope(
                    to,
                    Envelope::Snapshot {
                        identity,
                        inbox,
                        snapshot,
                    },
                );
            } else {
                transport.send_snapshot(to, snapshot);
            }
        }

        let (mut outcomes, is_host) = (Vec::new(), self.outbox.is_host);
        let is_last = |next: &Inbound| {
            for (replica, _) in snapshots {
                let notice = match is_host {
                    true => of_group(next, replica.identity.group),
                    false => Some(next),
                };
                if let Some(Inbound::SnapshotSent { outcome, .. }) = notice {
                    outcomes.push(outcome.clone());
                }
            }
            outcomes.len() == snapshots.len()
        };

        self.expect(
            "each replica is told the outcome of its snapshot",
            || {},
            is_last,
        )
        .await;
        outcomes
    }

    /// The messages of groups that have arrived.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Message> {
        self.seen.iter().filter_map(|seen| match seen {
            Inbound::Message(message, _) | Inbound::Envelope { message, .. } => Some(message),
            _ => None,
        })
    }
}

impl ProcessOutbox {
    /// Sends a message of the replica `from`.
    pub(super) fn send_new(&self, from: Identity, to: &Peer, body: Body) {
        let (transport, epoch) = (self.endpoint.transport(), from.epoch);
        let message = message(from, to.id, body);
        match self.is_host {
            true => transport.send_envelope(to, Envelope::Message { epoch, message }),
            false => transport.send(to, message),
        }
    }

    pub(super) fn send_host_message(&self, to: &Peer, data: Bytes) {
        self.endpoint
            .transport()
            .send_envelope(to, Envelope::Host(data));
    }

    /// The identity of a host's replica in a different group.
    pub(super) fn in_group(&self, group: u64) -> Identity {
        let group = GroupId::new(group);
        Identity {
            group,
            ..self.local
        }
    }
}

/// The notice in `inbound`, if it was given to the inbox of `group`.
pub(super) fn of_group(inbound: &Inbound, group: GroupId) -> Option<&Inbound> {
    match inbound {
        Inbound::OfGroup {
            group: own, notice, ..
        } if *own == group => Some(notice),
        _ => None,
    }
}

/// Builds a message with the sender's recovery epoch in its term field, so that a receiver can
/// check the epoch even without an envelope.
fn message(from: Identity, to: NodeId, body: Body) -> Message {
    Message {
        group: from.group,
        from: from.node,
        incarnation: from.incarnation,
        founding: None,
        to,
        term: Term::new(from.epoch.get()),
        body,
    }
}
