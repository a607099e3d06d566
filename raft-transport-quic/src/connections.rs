//! The outgoing connections: one to each peer, for as long as a stream needs it.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use quinn::{Connection, Endpoint};
use raft_core::id::NodeId;
use raft_core::wire::Lane;
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{CredentialExpiry, Established, hedged};
use rustls::pki_types::CertificateDer;
use tokio::net::lookup_host;

use crate::endpoint::Settings;
use crate::errors::explain;
use crate::stream::{Lease, QuicStream};

/// Dials.
#[derive(Debug)]
pub(crate) struct Connections {
    settings: Settings,
    credentials: Arc<Credentials>,
    places: Mutex<BTreeMap<(NodeId, String), Place>>,
}

/// The connection to a peer at one address. Locked while it is dialed, so that all lanes share it.
type Place = Arc<tokio::sync::Mutex<Weak<Lease>>>;

impl Connections {
    pub(crate) fn new(settings: Settings, credentials: Arc<Credentials>) -> Self {
        Self {
            settings,
            credentials,
            places: Mutex::default(),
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
        let place = self.place(peer, address);
        let mut place = place.lock().await;
        if let Some(lease) = place.upgrade().filter(|lease| lease.serves()) {
            return Ok(lease);
        }
        let lease = Arc::new(self.dial(endpoint, peer, address).await?);
        *place = Arc::downgrade(&lease);
        Ok(lease)
    }

    fn place(&self, peer: NodeId, address: &str) -> Place {
        let mut places = self.places();
        if let Some(known) = places.get(&(peer, address.to_owned())) {
            return Arc::clone(known);
        }
        // Old addresses are removed with their connections.
        places.retain(|_, place| {
            Arc::strong_count(place) > 1 || place.try_lock().is_ok_and(|l| l.strong_count() > 0)
        });
        let new = Place::default();
        places.insert((peer, address.to_owned()), Arc::clone(&new));
        new
    }

    /// Makes new streams to `peer` use a new connection. Open streams keep theirs.
    pub(crate) fn abandon(&self, peer: NodeId) {
        for (_, place) in self.places().iter().filter(|((id, _), _)| *id == peer) {
            // If the lock is taken, the connection is being dialed and so is new already.
            if let Ok(mut lease) = place.try_lock() {
                *lease = Weak::new();
            }
        }
    }

    fn places(&self) -> MutexGuard<'_, BTreeMap<(NodeId, String), Place>> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn dial(&self, endpoint: &Endpoint, peer: NodeId, address: &str) -> io::Result<Lease> {
        let renewals = self.credentials.renewals();
        let client = self.settings.client(&self.credentials.current())?;
        let name = self.credentials.server_name(peer)?;
        let mut failure = io::Error::other("the host name resolves to no address");
        for remote in lookup_host(address).await? {
            let connected = hedged(|| async {
                let connecting = endpoint.connect_with(client.clone(), remote, &name.to_str());
                let connecting = connecting.map_err(io::Error::other)?;
                connecting.await.map_err(|error| explain(&error))
            });
            match connected.await {
                Ok(connection) => {
                    return Ok(Lease {
                        connection,
                        renewals,
                    });
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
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
    let certificates = connection.peer_identity();
    let certificates =
        certificates.and_then(|any| any.downcast::<Vec<CertificateDer<'static>>>().ok());
    let proof = credentials.proof(certificates.as_deref().map(Vec::as_slice));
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

    #[test]
    fn the_address_that_packets_leave_from_is_found_without_sending_any() {
        let found = source("127.0.0.1:9".parse().unwrap()).unwrap();
        assert_eq!(found.ip(), IpAddr::from(Ipv4Addr::LOCALHOST));
    }
}
