//! Implements [`Streams`] with mutual TLS on TCP. A peer that dials in plain text is told that TLS
//! is required, so that both nodes can log the reason.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use raft_core::Identity;
use raft_core::id::{GroupId, NodeId};
use raft_core::wire::{Lane, OutBuffer, Refusal, RefusalReason};
use raft_transport_stream::tcp::{PlainStreams, accept_tls, connect_tls, linger};
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{
    AuthFailure, Established, IncomingStream, Pending, Streams, Tasks, TransportStats,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// Dials and listens like [`PlainStreams`], with TLS on top.
#[derive(Debug)]
pub(crate) struct SecureStreams {
    tcp: PlainStreams,
    credentials: Arc<Credentials>,
    group: OnceLock<GroupId>,
}

/// The first byte of a TLS record that begins a handshake.
const HANDSHAKE: u8 = 22;

impl SecureStreams {
    pub(crate) fn new(tcp: PlainStreams, credentials: Arc<Credentials>) -> Self {
        Self {
            tcp,
            credentials,
            group: OnceLock::new(),
        }
    }

    async fn connect(&self, peer: NodeId, address: &str) -> io::Result<Established> {
        let tcp = self.tcp.options().connect(address).await?;
        let local = tcp.local_addr().ok();
        connect_tls(tcp, local, &self.credentials, peer).await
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

    let local = stream.local_addr().ok();
    accept_tls(stream, local, &credentials).await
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
