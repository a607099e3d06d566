//! Derives quinn's settings from the transport's, and binds the UDP socket.

use std::io;
use std::net::UdpSocket;
use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{ClientConfig, IdleTimeout, MtuDiscoveryConfig, ServerConfig, VarInt};
use raft_transport_stream::TransportConfig;
use raft_transport_stream::tls::Material;
use socket2::SockRef;

use crate::close_frame::UntilClosedFactory;

/// Room for packets that arrive while the program is busy. Without it, a busy receiver loses
/// packets.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The largest packet that the discovery of a path's MTU tries. Most of the CPU time is spent per
/// packet, and data centres often have jumbo frames. The stack sends ten packets in one system
/// call, which takes less than 64 KiB.
pub(crate) const PACKET_BYTES_MAX: u16 = 6_500;
/// The amount of data on one stream that the receiver may not have read yet, and so the most that a
/// round trip moves. Twice the largest send buffer of TCP on Linux by default. More would risk the
/// connection at a burst of losses: the stack closes it if a stream has more than 1,024 gaps.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The number of streams for messages from one dialer. Twice the number of lanes, because the old
/// streams end while the new ones begin.
const MESSAGE_STREAMS: usize = 4;

/// The settings of all connections.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    dialed: Arc<quinn::TransportConfig>,
    accepted: Arc<quinn::TransportConfig>,
    inbound_connections_max: usize,
}

impl Settings {
    pub(crate) fn new(config: &TransportConfig) -> Self {
        let accepted = transport(config);
        // It is enough if one end keeps a connection alive.
        let mut dialed = transport(config);
        dialed.keep_alive_interval(Some(config.keepalive.0));
        Self {
            dialed: Arc::new(dialed),
            accepted: Arc::new(accepted),
            inbound_connections_max: config.inbound_connections_max,
        }
    }

    /// The settings for the next outgoing connection.
    pub(crate) fn client(&self, material: &Material) -> io::Result<ClientConfig> {
        let crypto = QuicClientConfig::try_from(Arc::clone(&material.client));
        let mut client = ClientConfig::new(Arc::new(crypto.map_err(io::Error::other)?));
        client.transport_config(Arc::clone(&self.dialed));
        Ok(client)
    }

    /// The settings for the next incoming connection.
    pub(crate) fn server(&self, material: &Material) -> io::Result<ServerConfig> {
        let crypto = QuicServerConfig::try_from(Arc::clone(&material.server));
        let crypto = crypto.map_err(io::Error::other)?;
        let mut server = ServerConfig::with_crypto(Arc::new(crypto));
        server
            .transport_config(Arc::clone(&self.accepted))
            .migration(true)
            .max_incoming(self.inbound_connections_max)
            // The limit for data that arrive before the handshake is processed.
            .incoming_buffer_size(64 << 10)
            .incoming_buffer_size_total(4 << 20);
        Ok(server)
    }
}

fn transport(config: &TransportConfig) -> quinn::TransportConfig {
    let streams = config
        .snapshot_streams_max
        .saturating_add(1)
        .saturating_mul(2);
    let streams = u32::try_from(streams.saturating_add(MESSAGE_STREAMS)).unwrap_or(u32::MAX);
    let idle = IdleTimeout::try_from(config.idle_timeout.0);

    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(PACKET_BYTES_MAX);

    let mut transport = quinn::TransportConfig::default();
    transport
        .mtu_discovery_config(Some(discovery))
        .max_concurrent_bidi_streams(VarInt::from_u32(streams))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        // If the timeout is too long for the protocol, there is none.
        .max_idle_timeout(idle.ok())
        .congestion_controller_factory(Arc::new(UntilClosedFactory))
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
        // An unread stream must not block the others.
        .send_window(u64::from(streams) * u64::from(STREAM_WINDOW_BYTES));
    transport
}

/// Binds the address to listen at.
pub(crate) fn bind(listen: &str) -> io::Result<UdpSocket> {
    let cannot = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot listen at {listen}: {error}"))
    };
    let socket = UdpSocket::bind(listen).map_err(cannot)?;
    socket.set_nonblocking(true).map_err(cannot)?;
    let options = SockRef::from(&socket);
    let sized = options
        .set_recv_buffer_size(SOCKET_BUFFER_BYTES)
        .and_then(|()| options.set_send_buffer_size(SOCKET_BUFFER_BYTES));
    if let Err(error) = sized {
        tracing::warn!(listen, %error, "small socket buffers: a busy node will lose packets");
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use quinn::Endpoint;

    use super::*;

    #[tokio::test]
    async fn each_stream_takes_eight_mebibytes_before_an_answer_and_no_more() {
        let settings = Settings::new(&TransportConfig::default());
        let own = rcgen::generate_simple_self_signed(["node.test".to_owned()]).unwrap();
        let certificate = own.cert.der().clone();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(certificate.clone()).unwrap();

        let mut client = ClientConfig::with_root_certificates(Arc::new(roots)).unwrap();
        client.transport_config(settings.dialed);
        let mut server =
            ServerConfig::with_single_cert(vec![certificate], own.signing_key.into()).unwrap();
        server.transport_config(settings.accepted);

        let local = "127.0.0.1:0".parse().unwrap();
        let endpoint = Endpoint::server(server, local).unwrap();
        let dialed = endpoint.connect_with(client, endpoint.local_addr().unwrap(), "node.test");
        let accepted = async { endpoint.accept().await.unwrap().await };
        let (dialed, _reads_nothing) = tokio::try_join!(dialed.unwrap(), accepted).unwrap();

        let snapshot = vec![0; 9 << 20];
        let mut streams = Vec::new();
        for _ in 0..2 {
            let (mut send, receive) = dialed.open_bi().await.unwrap();
            assert_eq!(send.write(&snapshot).await.unwrap(), 8 << 20);
            streams.push((send, receive));
        }
    }
}
