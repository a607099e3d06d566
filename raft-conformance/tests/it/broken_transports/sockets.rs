//! Each property of addresses and connections fails on a transport over TCP that breaks it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raft_conformance::transport::{self, Endpoint, TransportBackend, Verdict};
use raft_core::Identity;
use raft_core::address::AddressForm;
use raft_core::id::NodeId;
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::transport::{AddressProbe, Inbox, OutboundSnapshot, Transport};
use raft_core::units::HumanDuration;
use raft_core::wire::Lane;
use raft_transport_stream::{
    CredentialExpiry, Established, IncomingStream, PeerIdentity, Pending, StreamTransport, Streams,
    Tasks, TransportConfig,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};

use super::broken::TIMEOUT_MAX;
use super::{Property, all_at_once, until_conclusive};
use crate::quiet::quietly;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    WaitsForBytesInAccept,
    AdvertisesNoAddress,
    DoesNotConnect,
    IgnoresTheMembers,
    ConfirmsEveryProbe,
    IgnoresFallbacks,
    HasASchemeInItsAddress,
    CountsClosedConnections,
    StopsAtASecondStart,
    NeverLiftsTheRate,
    DialsTakeTurns,
    HasNoTimeouts,
}

macro_rules! rows {
    ($($fault:ident => $suite:ident::$property:ident: $says:literal,)*) => {
        &[$((Fault::$fault, transport::$suite::$property, $says),)*]
    };
}

const ROWS: &[(Fault, Property, &str)] = rows! {
    WaitsForBytesInAccept => connections::a_silent_or_foreign_client_holds_up_no_node: "at node 2",
    CountsClosedConnections => connections::connections_are_counted_and_closed: "is closed",
    StopsAtASecondStart => connections::a_failed_second_start_leaves_the_first_running: "at node 2",
    AdvertisesNoAddress => addresses::a_node_without_addresses_answers_its_caller: "at node 1",
    DoesNotConnect => addresses::connecting_announces_the_node: "address is reported",
    IgnoresTheMembers => addresses::a_copy_of_a_member_is_not_taken_for_a_move: "copy is reported",
    ConfirmsEveryProbe => addresses::a_probe_confirms_no_different_process: "was confirmed",
    IgnoresFallbacks => addresses::a_fallback_address_is_dialed: "at node 2",
    HasASchemeInItsAddress => addresses::the_own_address_has_the_declared_form: "not of the form",
    NeverLiftsTheRate => snapshots::the_snapshot_rate_is_shared_and_can_be_lifted: "to node 2 is told",
    DialsTakeTurns =>
        reconnecting::an_absent_peer_holds_up_no_other_and_is_reached_when_it_comes: "at node 3",
    HasNoTimeouts => snapshots::a_snapshot_to_an_absent_node_is_told_as_not_sent: "to node 100 is told",
};

#[test]
fn a_property_of_sockets_fails_on_what_breaks_it_and_holds_otherwise() {
    let checks = ROWS.iter().map(|&(fault, property, says)| {
        move || {
            let run = |active, timeout| {
                let states_address = fault != Fault::AdvertisesNoAddress;
                quietly(|| {
                    property(&mut Backend {
                        fault: active,
                        states_address,
                        timeout,
                    })
                })
            };
            let healthy = run(None, TIMEOUT_MAX);
            let broken = until_conclusive(says, |timeout| run(Some(fault), timeout));

            let is_found = broken.as_ref().is_err_and(|message| message.contains(says));
            let is_right = is_found && healthy == Ok(Verdict::Held);
            (!is_right).then(|| format!("with {fault:?}: {broken:?}; without: {healthy:?}"))
        }
    });

    let wrong = all_at_once(checks.collect());
    assert!(wrong.is_empty(), "{wrong:#?}");
}

struct Backend {
    fault: Option<Fault>,
    states_address: bool,
    timeout: Duration,
}

impl TransportBackend for Backend {
    fn open(&mut self, _: Identity, listen: Option<&str>) -> Endpoint {
        let fault = self.fault;
        let bound = std::net::TcpListener::bind(listen.unwrap_or("127.0.0.1:0")).unwrap();
        bound.set_nonblocking(true).unwrap();
        let address = bound.local_addr().unwrap().to_string();
        let listener = watch::Sender::new(Some(Arc::new(TcpListener::from_std(bound).unwrap())));

        let mut config = TransportConfig::default();
        if self.states_address {
            config.advertise.clone_from(&address);
        }
        if matches!(fault, Some(Fault::DialsTakeTurns | Fault::HasNoTimeouts)) {
            config.connect_timeout = HumanDuration::from_millis(600_000);
            config.handshake_timeout = config.connect_timeout;
        }
        let inner = StreamTransport::new(
            Arc::new(Sockets {
                fault,
                address,
                listener,
                turn: Mutex::default(),
            }),
            config,
        )
        .unwrap();
        Endpoint::new(Arc::new(Faulty { fault, inner }))
    }

    fn patience(&self) -> Duration {
        self.timeout
    }

    fn dials_fallback_addresses(&self) -> bool {
        true
    }

    fn limits_snapshot_rate(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct Sockets {
    fault: Option<Fault>,
    address: String,
    listener: watch::Sender<Option<Arc<TcpListener>>>,
    turn: Mutex<()>,
}

impl Streams for Sockets {
    fn start(&self, _: Identity, _: &Tasks) -> io::Result<()> {
        Ok(())
    }

    fn dial<'a>(&'a self, _: NodeId, address: &'a str, _: Lane) -> Pending<'a, Established> {
        Box::pin(async move {
            if self.fault != Some(Fault::DialsTakeTurns) {
                return established(TcpStream::connect(address).await?);
            }

            let _turn = self.turn.lock().await;
            let mut stream = TcpStream::connect(address).await?;
            let _greeting = stream.read_u8().await?;
            established(stream)
        })
    }

    fn accept(&self) -> Pending<'_, IncomingStream> {
        let listener = self.listener.borrow().clone();
        Box::pin(async move {
            let (mut stream, from) = listener
                .ok_or(io::ErrorKind::NotConnected)?
                .accept()
                .await?;
            if self.fault == Some(Fault::WaitsForBytesInAccept) {
                stream.peek(&mut [0]).await?;
            }
            if self.fault == Some(Fault::DialsTakeTurns) {
                stream.write_u8(0).await?;
            }
            Ok(IncomingStream {
                from: from.to_string(),
                address: Some(from.ip()),
                established: Box::pin(async { established(stream) }),
            })
        })
    }

    fn stop(&self) {
        // This fault stops while a peer still dials, so its port must not pass to a different test.
        if self.fault != Some(Fault::StopsAtASecondStart) {
            self.listener.send_replace(None);
        }
    }

    fn local_address(&self) -> String {
        if self.fault == Some(Fault::HasASchemeInItsAddress) {
            return format!("tcp://{}/", self.address);
        }
        self.address.clone()
    }

    fn advertised(&self, _: Option<SocketAddr>) -> String {
        if self.fault == Some(Fault::AdvertisesNoAddress) {
            return String::new();
        }
        self.address.clone()
    }
}

fn established(stream: TcpStream) -> io::Result<Established> {
    stream.set_nodelay(true)?;
    Ok(Established {
        stream: Box::new(stream),
        local: None,
        proof: PeerIdentity::None,
        renewals: CredentialExpiry::never(),
    })
}

struct Faulty {
    fault: Option<Fault>,
    inner: StreamTransport,
}

impl Transport for Faulty {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        let started = self.inner.start(local, inbox);
        if started.is_err() && self.fault == Some(Fault::StopsAtASecondStart) {
            self.inner.stop();
        }
        started
    }

    fn send(&self, to: &Peer, message: Message) {
        self.inner.send(to, message);
    }

    fn connect(&self, to: &Peer) {
        if self.fault != Some(Fault::DoesNotConnect) {
            self.inner.connect(to);
        }
    }

    fn set_members(&self, members: &[Peer]) {
        if self.fault != Some(Fault::IgnoresTheMembers) {
            self.inner.set_members(members);
        }
    }

    fn probe_address(&self, probe: AddressProbe) {
        match self.fault {
            Some(Fault::ConfirmsEveryProbe) => probe.confirm(),
            _ => self.inner.probe_address(probe),
        }
    }

    fn set_fallback_addresses(&self, configured: &[Peer]) {
        if self.fault != Some(Fault::IgnoresFallbacks) {
            self.inner.set_fallback_addresses(configured);
        }
    }

    fn address_form(&self) -> AddressForm {
        AddressForm::HostPort
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.inner.send_snapshot(to, snapshot);
    }

    fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        if bytes_per_second.is_some() || self.fault != Some(Fault::NeverLiftsTheRate) {
            self.inner.set_snapshot_rate(bytes_per_second);
        }
    }

    fn stop(&self) {
        self.inner.stop();
    }

    fn local_address(&self) -> Option<String> {
        self.inner.local_address()
    }

    fn stated_address(&self) -> Option<String> {
        self.inner.stated_address()
    }

    fn connections(&self) -> Option<u64> {
        let closed = u64::from(self.fault == Some(Fault::CountsClosedConnections));
        Some(self.inner.connections()? + closed)
    }
}
