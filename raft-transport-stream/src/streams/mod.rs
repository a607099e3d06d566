//! [`Streams`], the trait that one kind of network implements, and the helpers that implementations
//! share.

pub(crate) mod connection_limit;
pub(crate) mod renewal;
pub(crate) mod retry;
pub(crate) mod tasks;

use std::fmt;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;

use raft_core::Identity;
use raft_core::id::NodeId;
use raft_core::wire::Lane;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::stats::TransportStats;
use crate::streams::renewal::CredentialExpiry;
use crate::streams::tasks::Tasks;

/// A source of byte streams to and from peers. To add a kind of network, implement this, and pass
/// it to [`StreamTransport::new`](crate::StreamTransport::new).
///
/// **Contract.** A stream delivers bytes in order and unaltered, or fails. Streams must not block
/// each other, or a large transfer would delay heartbeats.
///
/// **Thread.** `start` is called once, on the node's runtime. The futures may be dropped at any
/// time.
pub trait Streams: fmt::Debug + Send + Sync + 'static {
    /// Begins to listen, as the node `local`. Tasks that are spawned in `tasks` end with the
    /// transport. For a host, only the cluster and the node of `local` have a meaning.
    ///
    /// # Errors
    /// An I/O error, or an error if the streams cannot belong to this node, for instance because
    /// its certificate names a different one.
    fn start(&self, local: Identity, tasks: &Tasks) -> io::Result<()>;

    /// Opens a stream for one lane to `peer`, which is reached at `address`.
    fn dial<'a>(&'a self, peer: NodeId, address: &'a str, lane: Lane) -> Pending<'a, Established>;

    /// Called when the open streams to `peer` have gone silent. Streams that are dialed afterwards
    /// must not share a connection with them. The default does nothing.
    fn abandon(&self, _peer: NodeId) {}

    /// Waits for the next incoming stream. After an error this is called again, a moment later.
    fn accept(&self) -> Pending<'_, IncomingStream>;

    /// Stops listening. Open streams are closed by their holders.
    fn stop(&self);

    /// Waits until the listener has stopped and all resources of the system are released. Called
    /// after its streams are dropped.
    fn ended(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(std::future::ready(()))
    }

    /// Adds the metrics that only this kind of network has.
    fn count(&self, _stats: &mut TransportStats) {}

    /// The address at which it listens, in the form that other nodes dial.
    fn local_address(&self) -> String;

    /// The address to announce to a peer, on a stream whose local end is `local`.
    fn advertised(&self, local: Option<SocketAddr>) -> String;
}

/// A boxed future of an I/O result.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A bidirectional byte stream.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// An incoming stream.
pub struct IncomingStream {
    /// The remote address, for log messages.
    pub from: String,
    /// The remote IP address, for the limit of connections per address.
    pub address: Option<IpAddr>,
    /// Completes the network's own handshake, such as that of TLS, before bytes can pass. A
    /// separate task polls it, and drops it if the handshake takes too long.
    pub established: Pending<'static, Established>,
}

/// A stream whose network handshake is complete.
pub struct Established {
    /// The stream.
    pub stream: Box<dyn ByteStream>,
    /// The address of the local end, if the network has one.
    pub local: Option<SocketAddr>,
    /// The authenticated identity of the other end.
    pub proof: PeerIdentity,
    /// Signals when the stream must be replaced, so that the other end authenticates again.
    pub renewals: CredentialExpiry,
}

/// What the network's handshake has proved about the other end of a stream. The identity in its
/// hello is checked against this.
#[derive(Clone)]
pub enum PeerIdentity {
    /// No authentication: every peer is taken for the node that it claims to be.
    None,
    /// Returns an error if the other end may not be this node, for instance because its certificate
    /// does not name it.
    Checked(Arc<dyn Fn(Identity) -> Result<(), String> + Send + Sync>),
}

impl PeerIdentity {
    /// Checks whether the other end may be the node that it claims to be.
    ///
    /// # Errors
    /// The reason why not, in one sentence.
    pub fn admits(&self, claimed: Identity) -> Result<(), String> {
        match self {
            Self::None => Ok(()),
            Self::Checked(check) => check(claimed),
        }
    }
}

impl fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "PeerIdentity::None",
            Self::Checked(_) => "PeerIdentity::Checked",
        })
    }
}

impl fmt::Debug for IncomingStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingStream")
            .field("from", &self.from)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Established {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Established")
            .field("local", &self.local)
            .field("proof", &self.proof)
            .finish_non_exhaustive()
    }
}
