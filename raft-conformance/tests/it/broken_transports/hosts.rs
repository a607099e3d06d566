//! Each property of a transport for hosts fails on a network in memory that breaks it.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft_conformance::transport::{Endpoint, TransportBackend, hosts};
use raft_core::Identity;
use raft_core::id::{ClusterId, RecoveryEpoch};
use raft_core::membership::Peer;
use raft_core::memory::{Network, NetworkTransport};
use raft_core::message::Message;
use raft_core::transport::{Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport};

use super::{Property, all_at_once};
use crate::quiet::quietly;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    ForgetsTheEpoch,
    HasASmallQueue,
    LosesLargeHostMessages,
    HoldsHostMessagesBehindEntries,
    TellsTheHostOfSnapshots,
    AlwaysTellsSuccess,
    NeverTellsUnreachable,
    IgnoresTheCluster,
    SendsOnlyForTheFirstGroup,
    HidesLoneNodes,
    /// The network in memory does that, but this transport claims an address for each group.
    FindsNodesByIdAlone,
}

macro_rules! rows {
    ($($fault:ident => $property:ident: $says:literal,)*) => {
        &[$((Fault::$fault, stringify!($property), hosts::$property, $says),)*]
    };
}

const ROWS: &[(Fault, &str, Property, &str)] = rows! {
    ForgetsTheEpoch => messages_of_any_group_and_epoch_arrive: "in epoch 0 arrives",
    HasASmallQueue => a_burst_of_small_messages_arrives_whole: "the whole burst",
    LosesLargeHostMessages => each_host_message_arrives: "1048576 bytes",
    HoldsHostMessagesBehindEntries =>
        host_messages_pass_a_receiver_that_takes_no_entries: "a host message of",
    TellsTheHostOfSnapshots => each_snapshot_reaches_its_own_group: "each replica is told",
    AlwaysTellsSuccess => a_snapshot_without_a_matching_replica_fails: "was accepted",
    NeverTellsUnreachable => a_host_that_restarts_is_reported_and_reached_again: "unreachable",
    IgnoresTheCluster => a_host_of_a_different_cluster_is_not_heard: "a foreign host",
    SendsOnlyForTheFirstGroup => a_host_and_a_lone_node_serve_one_group: "arrives at node 2",
    ForgetsTheEpoch => a_lone_node_hears_only_its_group_and_epoch: "a different group or epoch",
    HidesLoneNodes => a_host_message_finds_a_lone_node: "told of the lone node",
    FindsNodesByIdAlone => lone_nodes_of_one_id_are_reached_at_their_addresses: "both lone nodes",
};

struct Backend {
    network: Network,
    fault: Fault,
    is_paused: bool,
}

impl Backend {
    fn new(fault: Fault) -> Self {
        Self {
            network: Network::new(),
            fault,
            is_paused: false,
        }
    }
}

impl TransportBackend for Backend {
    fn open(&mut self, local: Identity, _listen: Option<&str>) -> Endpoint {
        // The property's time limit then expires only when nothing more can happen, however slow the machine is.
        if !std::mem::replace(&mut self.is_paused, true) {
            tokio::time::pause();
        }
        Endpoint::new(Arc::new(Faulty {
            inner: self.network.transport(local.node),
            fault: self.fault,
            inbox: OnceLock::new(),
            first_group: OnceLock::new(),
            messages: AtomicUsize::new(0),
        }))
        .reached_at(format!("node {} of group {}", local.node, local.group))
    }

    fn patience(&self) -> Duration {
        Duration::from_millis(200)
    }
}

struct Faulty {
    inner: NetworkTransport,
    fault: Fault,
    inbox: OnceLock<Inbox>,
    first_group: OnceLock<u64>,
    messages: AtomicUsize,
}

impl Transport for Faulty {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.inner.start(local, inbox)
    }

    fn start_host(&self, mut local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        if self.fault == Fault::IgnoresTheCluster {
            local.cluster = ClusterId::from_name("any");
        }
        self.inbox.get_or_init(|| inbox.clone());
        self.inner.start_host(local, inbox)
    }

    fn send_envelope(&self, to: &Peer, mut envelope: Envelope) {
        let is_message = matches!(envelope, Envelope::Message { .. });
        let messages = self
            .messages
            .fetch_add(is_message.into(), Ordering::Relaxed);

        match (self.fault, &mut envelope) {
            (Fault::ForgetsTheEpoch, Envelope::Message { epoch, .. }) => {
                *epoch = RecoveryEpoch::new(2);
            }
            (Fault::HasASmallQueue, Envelope::Message { message, .. })
                if message.group.get() % 5_000 >= 4_096 =>
            {
                return;
            }
            (Fault::LosesLargeHostMessages, Envelope::Host(data)) if data.len() > 65_536 => return,
            (Fault::HoldsHostMessagesBehindEntries, Envelope::Host(_)) if messages > 5 => return,
            (Fault::HidesLoneNodes, Envelope::Host(_)) => return,
            (Fault::TellsTheHostOfSnapshots, Envelope::Snapshot { inbox, .. }) => {
                *inbox = self.inbox.get().unwrap().clone();
            }
            (
                Fault::AlwaysTellsSuccess,
                Envelope::Snapshot {
                    inbox, snapshot, ..
                },
            ) => {
                let (inbox, to, term, last) =
                    (inbox.clone(), to.id, snapshot.term, snapshot.meta.id());
                tokio::spawn(async move { inbox.snapshot_sent(to, term, last, Ok(())).await });
                return;
            }
            (Fault::SendsOnlyForTheFirstGroup, Envelope::Message { message, .. })
                if *self.first_group.get_or_init(|| message.group.get()) != message.group.get() =>
            {
                return;
            }
            _ => {}
        }

        self.inner.send_envelope(to, envelope);
    }

    fn send(&self, to: &Peer, message: Message) {
        self.inner.send(to, message);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.inner.send_snapshot(to, snapshot);
    }

    fn stop(&self) {
        if self.fault != Fault::NeverTellsUnreachable {
            self.inner.stop();
        }
    }
}

#[test]
fn a_property_of_hosts_fails_on_what_breaks_it() {
    let checks = ROWS.iter().map(|(fault, name, property, says)| {
        move || match quietly(|| property(&mut Backend::new(*fault))) {
            Err(panicked) if panicked.contains(says) => None,
            outcome => Some(format!("`{name}` says of {fault:?}: {outcome:?}")),
        }
    });
    let wrong = all_at_once(checks.collect());
    assert!(wrong.is_empty(), "{wrong:#?}");
}
