//! One end of a transport, driven by a test.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_core::Identity;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{
    ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use raft_core::membership::Peer;
use raft_core::memory::MemoryStores;
use raft_core::message::{Body, Message, Round};
use raft_core::store::SnapshotStore;
use raft_core::time::ClusterTime;
use raft_core::transport::{
    HostIdentity, Inbound, Inbox, InboxReceiver, OutboundSnapshot, Transport,
};
use raft_core::units::HumanDuration;
use raft_core::wire::RefusalReason;
use raft_transport_stream::AuthFailure;
use tokio::sync::mpsc;

use super::kind::{self, Carrier, TransportConfig, TransportStats};

/// Long enough for a busy machine. Only a failing test waits for it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Lets a connection attempt outlast a stall of the machine. Otherwise the stall would drop the
/// messages that wait for it.
pub(crate) fn unhurried(mut config: TransportConfig) -> TransportConfig {
    config.connect_timeout = HumanDuration(TIMEOUT / 2);
    config.handshake_timeout = HumanDuration(TIMEOUT / 2);
    config
}

/// A transport without a node: the test holds the other end of its inbox.
pub(crate) struct End {
    pub(crate) id: u64,
    pub(crate) transport: Carrier,
    pub(crate) inbox: Inbox,
    pub(crate) receiver: InboxReceiver,
    pub(crate) snapshots: Arc<dyn SnapshotStore>,
}

/// The settings in which an [`End`] differs from the usual.
pub(crate) struct Setup {
    pub(crate) config: TransportConfig,
    pub(crate) cluster: &'static str,
    pub(crate) group: u64,
    pub(crate) epoch: u64,
    pub(crate) listen: String,
    pub(crate) inbox_bytes_max: u32,
    pub(crate) snapshots: Arc<dyn SnapshotStore>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            config: unhurried(TransportConfig::default()),
            cluster: "test",
            group: 0,
            epoch: 0,
            listen: "127.0.0.1:0".into(),
            inbox_bytes_max: 64 << 20,
            snapshots: MemoryStores::new().open().snapshots,
        }
    }
}

impl Setup {
    /// The usual settings, with a change.
    pub(crate) fn with(change: impl FnOnce(&mut Self)) -> Self {
        let mut setup = Self::default();
        change(&mut setup);
        setup
    }
}

impl End {
    pub(crate) fn start(id: u64) -> Self {
        Self::start_as(id, Setup::default())
    }

    pub(crate) fn start_with(id: u64, change: impl FnOnce(&mut TransportConfig)) -> Self {
        Self::start_as(id, Setup::with(|it| change(&mut it.config)))
    }

    pub(crate) fn start_at(id: u64, listen: &str) -> Self {
        Self::start_as(id, Setup::with(|it| it.listen = listen.into()))
    }

    /// Starts node 2 with this snapshot store.
    pub(crate) fn receiving_into(snapshots: Arc<dyn SnapshotStore>) -> Self {
        Self::start_as(2, Setup::with(|it| it.snapshots = snapshots))
    }

    pub(crate) fn start_as(id: u64, setup: Setup) -> Self {
        Self::over(id, setup, kind::bind)
    }

    /// Starts the transport that `bind` returns.
    pub(crate) fn over(
        id: u64,
        setup: Setup,
        bind: impl FnOnce(&str, TransportConfig, Identity) -> io::Result<Carrier>,
    ) -> Self {
        let local = Identity {
            epoch: RecoveryEpoch::new(setup.epoch),
            ..identity(id, setup.cluster, setup.group)
        };
        let transport = bind(&setup.listen, setup.config, local).unwrap();
        let (inbox, receiver) = Inbox::new(setup.inbox_bytes_max, Arc::clone(&setup.snapshots));
        transport.start(local, inbox.clone()).unwrap();
        Self {
            id,
            transport,
            inbox,
            receiver,
            snapshots: setup.snapshots,
        }
    }

    /// Starts a host with replicas of these groups. They share one snapshot store.
    pub(crate) fn host(id: u64, groups: &[u64], change: impl FnOnce(&mut TransportConfig)) -> Self {
        let (setup, local) = (
            Setup::with(|it| change(&mut it.config)),
            identity(id, "test", 0),
        );
        let transport = kind::bind(&setup.listen, setup.config, local).unwrap();
        let (inbox, receiver) = Inbox::for_host(setup.inbox_bytes_max);
        let host = HostIdentity::new(local.cluster, local.node);
        transport.start_host(host, inbox.clone()).unwrap();
        for group in groups {
            inbox.add_group(
                identity(id, "test", *group),
                1,
                Arc::clone(&setup.snapshots),
            );
        }
        Self {
            id,
            transport,
            inbox,
            receiver,
            snapshots: setup.snapshots,
        }
    }

    /// Stops the transport, and waits for its last task.
    pub(crate) async fn stop(&self) {
        self.transport.stop();
        self.transport.ended().await;
    }

    pub(crate) fn peer(&self) -> Peer {
        self.peer_at(self.transport.listen_address())
    }

    /// This node, as a node knows it that has this address for it.
    pub(crate) fn peer_at(&self, address: impl Display) -> Peer {
        Peer {
            id: NodeId::new(self.id),
            address: address.to_string(),
        }
    }

    /// Sends a heartbeat of this round.
    pub(crate) fn beat(&self, to: &Peer, round: u64) {
        self.transport.send(to, heartbeat(self.id, to.id, round));
    }

    /// Sends a heartbeat of this round, which must be the next one that `to` receives.
    pub(crate) async fn reaches(&self, to: &mut Self, round: u64) {
        self.beat(&to.peer(), round);
        assert_eq!(to.round().await, round);
    }

    pub(crate) fn send_snapshot(&self, to: &Self, snapshot: OutboundSnapshot) {
        self.transport.send_snapshot(&to.peer(), snapshot);
    }

    pub(crate) fn append(&self, to: &Peer, payload_bytes: usize) {
        self.transport
            .send(to, append(self.id, to.id, payload_bytes));
    }

    pub(crate) async fn control(&mut self) -> Inbound {
        next(&mut self.receiver.control).await
    }

    pub(crate) async fn bulk(&mut self) -> Message {
        match next(&mut self.receiver.bulk).await {
            Inbound::Message(message, _) => message,
            other => panic!("not a message: {other:?}"),
        }
    }

    /// The round of the next heartbeat. Notices are skipped.
    pub(crate) async fn round(&mut self) -> u64 {
        loop {
            if let Inbound::Message(message, _) = self.control().await
                && let Body::Heartbeat { round, .. } = message.body
            {
                return round.0;
            }
        }
    }

    /// Waits until the node is told that `peer` cannot be reached.
    pub(crate) async fn told_unreachable(&mut self, peer: u64) {
        loop {
            if matches!(self.control().await, Inbound::Unreachable(id) if id == NodeId::new(peer)) {
                return;
            }
        }
    }

    /// Waits until this end has rejected a connection for `reason`.
    pub(crate) async fn rejects(&self, reason: RefusalReason) {
        self.counts(|stats| stats.refused.contains_key(&reason))
            .await;
    }

    /// Waits until a peer has rejected this end for `reason`.
    pub(crate) async fn is_rejected(&self, reason: RefusalReason) {
        self.counts(|stats| stats.refused_by_peers.contains_key(&reason))
            .await;
    }

    /// Waits until this end has found a peer's certificate invalid for `reason`.
    pub(crate) async fn distrusts(&self, reason: AuthFailure) -> TransportStats {
        self.counts(|stats| stats.distrusted.contains_key(&reason))
            .await
    }

    /// Waits until a peer has found this end's certificate invalid for `reason`.
    pub(crate) async fn is_distrusted(&self, reason: AuthFailure) {
        self.counts(|stats| stats.distrusted_by_peers.contains_key(&reason))
            .await;
    }

    /// Waits until the counters satisfy `wanted`.
    pub(crate) async fn counts(&self, wanted: impl Fn(&TransportStats) -> bool) -> TransportStats {
        let reached = async {
            // No event tells of a change, and some take seconds to come.
            let mut looks = tokio::time::interval(Duration::from_millis(1));
            loop {
                let stats = self.transport.stats();
                if wanted(&stats) {
                    return stats;
                }
                looks.tick().await;
            }
        };
        match tokio::time::timeout(TIMEOUT, reached).await {
            Ok(stats) => stats,
            Err(_) => panic!("never counted: {:?}", self.transport.stats()),
        }
    }
}

pub(crate) async fn next(lane: &mut mpsc::Receiver<Inbound>) -> Inbound {
    let wait = tokio::time::timeout(TIMEOUT, lane.recv());
    wait.await.expect("nothing arrived").expect("inbox closed")
}

/// Node 2 at this address.
pub(crate) fn two_at(address: impl Display) -> Peer {
    Peer {
        id: NodeId::new(2),
        address: address.to_string(),
    }
}

pub(crate) fn identity(id: u64, cluster: &str, group: u64) -> Identity {
    Identity {
        cluster: ClusterId::from_name(cluster),
        group: GroupId::new(group),
        node: NodeId::new(id),
        incarnation: Incarnation::new(id),
        epoch: RecoveryEpoch::new(0),
    }
}

pub(crate) fn heartbeat(from: u64, to: NodeId, round: u64) -> Message {
    let body = Body::Heartbeat {
        round: Round(round),
        commit: ChainLink::ORIGIN,
        acknowledged: None,
    };
    message(from, to, body)
}

pub(crate) fn append(from: u64, to: NodeId, payload_bytes: usize) -> Message {
    let mut payload = Vec::from_iter(0..=u8::MAX).repeat(payload_bytes.div_ceil(256));
    payload.truncate(payload_bytes);
    let sealed = Proposal::new(Payload::Command(payload.into()));
    let entry = Entry::new(ChainLink::ORIGIN, Term::new(1), ClusterTime::ZERO, sealed);
    let body = Body::Append {
        previous: LogId::ORIGIN,
        entries: [entry].into(),
        commit: LogIndex::ZERO,
    };
    message(from, to, body)
}

pub(crate) fn message(from: u64, to: NodeId, body: Body) -> Message {
    Message {
        group: GroupId::new(0),
        from: NodeId::new(from),
        incarnation: Incarnation::new(from),
        founding: None,
        to,
        term: Term::new(1),
        body,
    }
}
