//! The network in memory: which messages arrive and which are lost, also after a restart.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use raft_core::Identity;
use raft_core::id::{ChainLink, ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Peer;
use raft_core::memory::{MemoryStores, Network, NetworkTransport};
use raft_core::message::{Body, Message, Round};
use raft_core::store::SnapshotStore;
use raft_core::transport::{Inbound, Inbox, InboxReceiver, OutboundSnapshot, Transport};
use raft_test_support::assert_matches;

use crate::fixtures::{identity, link, meta_of};

struct End {
    transport: NetworkTransport,
    receiver: InboxReceiver,
    snapshots: Arc<dyn SnapshotStore>,
}

impl End {
    fn start(network: &Network, node: u64) -> Self {
        Self::start_as(network, identity(node))
    }

    fn start_as(network: &Network, local: Identity) -> Self {
        let snapshots = MemoryStores::new().open().snapshots;
        let (inbox, receiver) = Inbox::new(1 << 20, Arc::clone(&snapshots));
        let transport = network.transport(local.node);
        transport.start(local, inbox).unwrap();
        Self {
            transport,
            receiver,
            snapshots,
        }
    }

    fn send(&self, from: u64, to: u64, round: u64) {
        self.transport.send(&peer(to), heartbeat(from, to, round));
    }

    async fn next(&mut self) -> Inbound {
        loop {
            let wait = tokio::time::timeout(Duration::from_secs(20), self.receiver.control.recv());
            let next = wait.await.expect("nothing arrived").expect("inbox closed");
            if !matches!(next, Inbound::SnapshotProgressed { .. }) {
                return next;
            }
        }
    }

    async fn next_message(&mut self) -> Message {
        match self.next().await {
            Inbound::Message(message, _) => message,
            other => panic!("not a message: {other:?}"),
        }
    }
}

/// A network with the nodes 1 and 2.
fn pair() -> (Network, End, End) {
    let network = Network::new();
    let [one, two] = [1, 2].map(|node| End::start(&network, node));
    (network, one, two)
}

fn peer(id: u64) -> Peer {
    Peer {
        id: NodeId::new(id),
        address: String::new(),
    }
}

fn heartbeat(from: u64, to: u64, round: u64) -> Message {
    Message {
        group: GroupId::new(0),
        from: NodeId::new(from),
        incarnation: Incarnation::new(1),
        founding: None,
        to: NodeId::new(to),
        term: Term::new(1),
        body: Body::Heartbeat {
            round: Round(round),
            commit: ChainLink::ORIGIN,
            acknowledged: None,
        },
    }
}

fn outbound(bytes: &[u8]) -> OutboundSnapshot {
    OutboundSnapshot {
        term: Term::new(1),
        meta: meta_of(link(1, 5, 7), bytes),
        data: Box::new(std::io::Cursor::new(bytes::Bytes::copy_from_slice(bytes))),
    }
}

#[tokio::test]
async fn a_message_arrives_as_it_was_sent() {
    let (network, one, mut two) = pair();
    one.send(1, 2, 7);
    assert_eq!(two.next_message().await, heartbeat(1, 2, 7));
    assert_eq!(network.counts().delivered, 1);
}

#[tokio::test]
async fn a_cut_link_loses_one_direction_until_it_is_healed() {
    let (network, mut one, mut two) = pair();
    network.cut_one_way(1, 2);
    one.send(1, 2, 1);
    two.send(2, 1, 2);
    assert_eq!(one.next_message().await, heartbeat(2, 1, 2));
    assert_eq!(network.counts().dropped, 1);
    network.heal();
    one.send(1, 2, 3);
    assert_eq!(two.next_message().await, heartbeat(1, 2, 3));
}

#[tokio::test]
async fn an_isolated_node_neither_sends_nor_receives() {
    let network = Network::new();
    let ends = [1, 2, 3].map(|node| End::start(&network, node));
    network.isolate(2);
    ends[0].send(1, 2, 1);
    ends[1].send(2, 3, 1);
    ends[0].send(1, 3, 1);
    let counts = network.counts();
    assert_eq!((counts.delivered, counts.dropped), (1, 2));
}

#[tokio::test]
async fn chosen_messages_are_lost() {
    let (network, one, mut two) = pair();
    network.lose_when(
        |message| matches!(message.body, Body::Heartbeat { round, .. } if round.0 % 2 == 1),
    );
    for round in 1..=4 {
        one.send(1, 2, round);
    }
    assert_eq!(two.next_message().await, heartbeat(1, 2, 2));
    assert_eq!(two.next_message().await, heartbeat(1, 2, 4));
}

#[tokio::test]
async fn a_restarted_node_receives_in_its_new_inbox_and_its_old_transport_is_dead() {
    let network = Network::new();
    let mut one = End::start(&network, 1);
    let old = End::start(&network, 2);
    let mut new = End::start(&network, 2);
    assert_matches!(one.next().await, Inbound::Unreachable(id) if id == NodeId::new(2));
    old.transport.stop();
    old.send(2, 1, 1);
    assert!(network.is_attached(2));
    new.send(2, 1, 2);
    assert_eq!(one.next_message().await, heartbeat(2, 1, 2));
    one.send(1, 2, 3);
    assert_eq!(new.next_message().await, heartbeat(1, 2, 3));
}

#[tokio::test]
async fn another_cluster_on_the_same_switch_hears_nothing() {
    let network = Network::new();
    let one = End::start(&network, 1);
    let mut stranger = identity(2);
    stranger.cluster = ClusterId::from_name("other");
    let _two = End::start_as(&network, stranger);
    one.send(1, 2, 1);
    assert_eq!(network.counts().dropped, 1);
}

#[tokio::test]
async fn a_node_of_the_time_before_a_recovery_hears_nothing_and_is_not_heard() {
    let network = Network::new();
    let one = End::start(&network, 1);
    let mut recovered = identity(2);
    recovered.epoch = RecoveryEpoch::new(1);
    let two = End::start_as(&network, recovered);
    one.send(1, 2, 1);
    two.send(2, 1, 1);
    assert_eq!(network.counts().dropped, 2);
    assert_eq!(network.counts().delivered, 0);
}

#[tokio::test]
async fn a_snapshot_arrives_identical_and_both_ends_are_told() {
    let (_, mut one, mut two) = pair();
    let bytes: Vec<u8> = (0..700_000_u32).map(|i| i.to_le_bytes()[0]).collect();
    one.transport.send_snapshot(&peer(2), outbound(&bytes));
    let Inbound::SnapshotReceived { from, meta, .. } = two.next().await else {
        panic!("no snapshot arrived");
    };
    assert_eq!((from, meta.size), (NodeId::new(1), 700_000));
    let (_, mut stored) = two.snapshots.open(meta.id()).unwrap();
    let mut arrived = Vec::new();
    stored.read_to_end(&mut arrived).unwrap();
    assert!(arrived == bytes, "the snapshot changed on its way");
    let sent = one.next().await;
    assert_matches!(
        sent,
        Inbound::SnapshotSent {
            outcome: Ok(()),
            ..
        }
    );
}

#[tokio::test]
async fn a_snapshot_to_an_absent_node_fails_by_name() {
    let network = Network::new();
    let mut one = End::start(&network, 1);
    one.transport.send_snapshot(&peer(2), outbound(b"abc"));
    match one.next().await {
        Inbound::SnapshotSent { outcome, .. } => {
            assert_eq!(outcome, Err("node 2 is not attached".into()));
        }
        other => panic!("not an outcome: {other:?}"),
    }
}
