//! TCP connections with TLS.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft_core::Identity;
use raft_core::id::{GroupId, NodeId};
use raft_core::wire::{Lane, OutBuffer, Refusal, RefusalReason};
use raft_transport_stream::tls::{ALPN, Credentials, explain};
use raft_transport_stream::{
    AuthFailure, CredentialExpiry, Established, IncomingStream, Pending, Streams, Tasks,
    TransportStats,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::plain::PlainStreams;
use crate::secure_stream::SecureStream;

/// Dials and listens like [`PlainStreams`], with TLS on top.
#[derive(Debug)]
pub(crate) struct SecureStreams {
    tcp: PlainStreams,
    credentials: Arc<Credentials>,
    group: OnceLock<GroupId>,
}

/// The first byte of a TLS record that begins a handshake.
const HANDSHAKE: u8 = 22;
/// The time that a refused dialer gets to read the reason.
const LINGER: Duration = Duration::from_millis(500);

impl SecureStreams {
    pub(crate) fn new(tcp: PlainStreams, credentials: Arc<Credentials>) -> Self {
        Self {
            tcp,
            credentials,
            group: OnceLock::new(),
        }
    }

    async fn connect(&self, peer: NodeId, address: &str) -> io::Result<Established> {
        let renewals = self.credentials.renewals();
        let client = Arc::clone(&self.credentials.current().client);
        let name = self.credentials.server_name(peer)?;
        let tcp = self.tcp.connect(address).await?;
        let stream = TlsConnector::from(client).connect(name, tcp).await;
        established(&self.credentials, stream.map_err(explain)?.into(), renewals)
    }
}

impl Streams for SecureStreams {
    fn start(&self, local: Identity, tasks: &Tasks) -> io::Result<()> {
        self.credentials.begin(local, tasks)?;
        // Ignored, because `start` is called only once.
        let _ = self.group.set(local.group);
        self.tcp.start(local, tasks)
    }

    fn dial<'a>(&'a self, peer: NodeId, address: &'a str, _: Lane) -> Pending<'a, Established> {
        Box::pin(self.connect(peer, address))
    }

    fn accept(&self) -> Pending<'_, IncomingStream> {
        Box::pin(async {
            let (stream, from) = self.tcp.incoming().await?;
            let credentials = Arc::clone(&self.credentials);
            let group = self.group.get().copied().unwrap_or_default();
            let options = self.tcp.options();
            Ok(IncomingStream {
                from: from.to_string(),
                address: Some(from.ip()),
                established: Box::pin(async move {
                    options.apply(&stream)?;
                    answer(stream, credentials, group).await
                }),
            })
        })
    }

    fn stop(&self) {
        self.tcp.stop();
    }

    fn count(&self, stats: &mut TransportStats) {
        self.credentials.count(stats);
    }

    fn local_address(&self) -> String {
        self.tcp.local_address()
    }

    fn advertised(&self, local: Option<SocketAddr>) -> String {
        self.tcp.advertised(local)
    }
}

/// The listener's side of a handshake.
async fn answer(
    mut stream: TcpStream,
    credentials: Arc<Credentials>,
    group: GroupId,
) -> io::Result<Established> {
    let mut first = [0];
    let begins_handshake = stream.peek(&mut first).await? == 0 || first == [HANDSHAKE];
    if !begins_handshake {
        say_that_tls_is_spoken(&mut stream, group).await;
        return Err(AuthFailure::NotSecured.of_ours("the peer did not start a TLS handshake"));
    }
    let renewals = credentials.renewals();
    let server = Arc::clone(&credentials.current().server);
    match TlsAcceptor::from(server)
        .accept(stream)
        .into_fallible()
        .await
    {
        Ok(stream) => established(&credentials, stream.into(), renewals),
        Err((error, mut stream)) => {
            // An alert was sent. Closing with unread bytes in the receive buffer would discard it.
            linger(&mut stream).await;
            Err(explain(error))
        }
    }
}

/// Tells a dialer without TLS, in plain text, that TLS is required.
async fn say_that_tls_is_spoken(stream: &mut TcpStream, group: GroupId) {
    let text = "this node speaks TLS, the caller speaks plain text";
    let mut out = OutBuffer::new();
    out.put_refusal(group, &Refusal::new(RefusalReason::WrongMagic, text));
    // The dialer is refused in any case.
    if stream.write_all_buf(&mut out).await.is_ok() {
        linger(stream).await;
    }
}

/// Closes this half of the stream, and reads until the other end closes its own, but only for a moment.
async fn linger(stream: &mut TcpStream) {
    let closing = async {
        stream.shutdown().await?;
        let mut unread = [0; 1 << 10];
        while stream.read(&mut unread).await? > 0 {}
        Ok::<(), io::Error>(())
    };
    // The connection is over in any case.
    let _ = timeout(LINGER, closing).await;
}

/// A stream after its handshake, with what the other end has proved in it.
fn established(
    credentials: &Credentials,
    stream: TlsStream<TcpStream>,
    renewals: CredentialExpiry,
) -> io::Result<Established> {
    let (tcp, session) = stream.get_ref();
    // A dialer that offers no protocol at all passes the handshake.
    if session.alpn_protocol() != Some(ALPN) {
        return Err(AuthFailure::NoCommonProtocol
            .of_ours("the peer does not offer the ALPN protocol raft/1"));
    }
    let proof = credentials.proof(session.peer_certificates());
    let renewals = renewals.until_expiry_of(session.peer_certificates());
    Ok(Established {
        local: tcp.local_addr().ok(),
        stream: Box::new(SecureStream(stream)),
        proof,
        renewals,
    })
}
