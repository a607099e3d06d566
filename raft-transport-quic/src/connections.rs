//! The outgoing connections. All lanes to a peer are streams of one connection, which is dialed on
//! first use and closes with its last stream.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quinn::{ClientConfig, Connection, Endpoint};
use raft_core::id::NodeId;
use raft_core::wire::Lane;
use raft_transport_stream::dns::Resolver;
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{CredentialExpiry, Established, hedged};
use rustls::pki_types::CertificateDer;

use crate::endpoint::Settings;
use crate::errors::explain;
use crate::stream::{Lease, QuicStream};

/// The outgoing connections, by peer and address.
#[derive(Debug)]
pub(crate) struct Connections {
    settings: Settings,
    credentials: Arc<Credentials>,
    slots: Mutex<BTreeMap<(NodeId, String), ConnectionSlot>>,
}

/// The connection to a peer at one address. Locked while it is dialed, so that all lanes share it.
type ConnectionSlot = Arc<tokio::sync::Mutex<Weak<Lease>>>;

impl Connections {
    pub(crate) fn new(settings: Settings, credentials: Arc<Credentials>) -> Self {
        Self {
            settings,
            credentials,
            slots: Mutex::default(),
        }
    }

    /// Opens a stream to `peer`, over the existing connection or a new one.
    pub(crate) async fn open(
        &self,
        endpoint: &Endpoint,
        (peer, address): (NodeId, &str),
        lane: Lane,
    ) -> io::Result<Established> {
        let lease = self.lease(endpoint, peer, address).await?;
        let opened = lease.connection.open_bi().await;
        let (send, recv) = opened.map_err(|error| explain(&error))?;
        // Fails only for a closed stream, and this one is new.
        let _ = send.set_priority(priority(lane));
        let stream = QuicStream::new(send, recv, Some(Arc::clone(&lease)));
        let renewals = lease.renewals.clone();
        let connection = &lease.connection;
        let mut established = established((connection, stream), &self.credentials, renewals);
        established.local = source(connection.remote_address()).ok();
        Ok(established)
    }

    async fn lease(
        &self,
        endpoint: &Endpoint,
        peer: NodeId,
        address: &str,
    ) -> io::Result<Arc<Lease>> {
        let slot = self.slot(peer, address);
        let mut slot = slot.lock().await;
        if let Some(lease) = slot.upgrade().filter(|lease| lease.serves()) {
            return Ok(lease);
        }
        let lease = Arc::new(self.dial(endpoint, peer, address).await?);
        *slot = Arc::downgrade(&lease);
        Ok(lease)
    }

    fn slot(&self, peer: NodeId, address: &str) -> ConnectionSlot {
        let mut slots = self.slots.lock();
        if let Some(known) = slots.get(&(peer, address.to_owned())) {
            return Arc::clone(known);
        }
        // Old addresses are removed with their connections.
        slots.retain(|_, slot| {
            Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|l| l.strong_count() > 0)
        });
        let new = ConnectionSlot::default();
        slots.insert((peer, address.to_owned()), Arc::clone(&new));
        new
    }

    /// Makes new streams to `peer` use a new connection. Open streams keep theirs.
    pub(crate) fn abandon(&self, peer: NodeId) {
        for (_, slot) in self.slots.lock().iter().filter(|((id, _), _)| *id == peer) {
            // If the lock is taken, the connection is being dialed and so is new already.
            if let Ok(mut lease) = slot.try_lock() {
                *lease = Weak::new();
            }
        }
    }

    async fn dial(&self, endpoint: &Endpoint, peer: NodeId, address: &str) -> io::Result<Lease> {
        let renewals = self.credentials.renewals();
        let client = self.settings.client(&self.credentials.current())?;
        let name = self.credentials.server_name(peer)?;
        let connected = connect(endpoint, &client, address, &name.to_str()).await;
        let connection = connected.map_err(|error| self.credentials.in_terms_of_secret(error))?;
        Ok(Lease {
            renewals: renewals.until_expiry_of(presented(&connection).as_deref()),
            connection,
        })
    }
}

/// Connects to the first IP address behind `address` that answers as `name`. UDP gives no error for
/// an address where nobody listens.
async fn connect(
    endpoint: &Endpoint,
    client: &ClientConfig,
    address: &str,
    name: &str,
) -> io::Result<Connection> {
    let attempt = |remote| async move {
        let connecting = endpoint.connect_with(client.clone(), remote, name);
        let connecting = connecting.map_err(io::Error::other)?;
        connecting.await.map_err(|error| explain(&error))
    };

    let reached = Resolver::shared().connect(address, |remote| hedged(move || attempt(remote)));
    Ok(reached.await?.connection)
}

/// The certificates that the other end has presented.
pub(crate) fn presented(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    Some(*connection.peer_identity()?.downcast().ok()?)
}

/// The priority of a lane's stream. Urgent data is sent first.
fn priority(lane: Lane) -> i32 {
    match lane {
        Lane::Control => 1,
        Lane::Snapshot => -1,
        _ => 0,
    }
}

/// The local address from which the system would send packets to `remote`. Nothing is sent.
fn source(remote: SocketAddr) -> io::Result<SocketAddr> {
    let any: IpAddr = match remote {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(remote)?;
    socket.local_addr()
}

/// A stream of a connection, with what the other end has proved in the connection's handshake.
pub(crate) fn established(
    (connection, stream): (&Connection, QuicStream),
    credentials: &Credentials,
    renewals: CredentialExpiry,
) -> Established {
    let proof = credentials.proof(presented(connection).as_deref());
    Established {
        stream: Box::new(stream),
        local: None,
        proof,
        renewals,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_go_before_entries_and_entries_before_snapshots() {
        let lanes = [Lane::Snapshot, Lane::Bulk, Lane::Control];
        assert!(lanes.map(priority).is_sorted_by(|a, b| a < b));
    }

    #[tokio::test]
    async fn a_node_is_reached_at_the_second_address_of_its_host() {
        let own = rcgen::generate_simple_self_signed(["node.test".to_owned()]).unwrap();
        let (certificate, local) = (own.cert.der().clone(), "127.0.0.1:0".parse().unwrap());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(certificate.clone()).unwrap();
        let mut client = ClientConfig::with_root_certificates(Arc::new(roots)).unwrap();
        let server =
            quinn::ServerConfig::with_single_cert(vec![certificate], own.signing_key.into());
        let listener = Endpoint::server(server.unwrap(), local).unwrap();
        let listening = listener.local_addr().unwrap();
        let remotes = [
            SocketAddr::from(([127, 0, 0, 2], listening.port())),
            listening,
        ];
        // Some systems lack this address, and then it is silent too.
        let _silent = UdpSocket::bind(remotes[0]);
        Resolver::shared().set_source("two.test", move |lookup| lookup.finish(Ok(remotes.into())));
        let address = format!("two.test:{}", listening.port());
        tokio::spawn(async move {
            let mut open = Vec::new();
            while let Some(incoming) = listener.accept().await {
                open.push(incoming.accept());
            }
        });
        let mut patient = quinn::TransportConfig::default();
        // So that the attempt at the first address never ends.
        patient.max_idle_timeout(None);
        client.transport_config(Arc::new(patient));
        let endpoint = Endpoint::client(local).unwrap();
        let connected = connect(&endpoint, &client, &address, "node.test");
        let connected = tokio::time::timeout(std::time::Duration::from_secs(60), connected);
        let connection = connected.await.unwrap().unwrap();
        assert_eq!(connection.remote_address(), remotes[1]);
    }

    #[test]
    fn the_address_that_packets_leave_from_is_found_without_sending_any() {
        let found = source("127.0.0.1:9".parse().unwrap()).unwrap();
        assert_eq!(found.ip(), IpAddr::from(Ipv4Addr::LOCALHOST));
    }
}
