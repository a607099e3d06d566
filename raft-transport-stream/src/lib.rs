//! The common part of every [`Transport`](raft_core::transport::Transport) over byte streams. TCP,
//! QUIC and gRPC differ only in how they make a stream; everything above that is here.
//!
//! To use one of those, you need only the settings in [`TransportConfig`], the metrics in
//! [`TransportStats`], and the module `tls`. To add a kind of network, implement [`Streams`], and
//! pass it to [`StreamTransport::new`].
//!
//! **Streams.** A node dials its peers when it has something to send, and writes messages only to
//! streams that it has dialed. Each peer gets one stream for control messages (heartbeats, votes,
//! replies), one for entries, and one for each snapshot, so that large messages do not delay urgent
//! ones. These three kinds of traffic are called lanes. [`raft_core::wire`] encodes the messages.
//!
//! **Handshake.** Each end sends a hello with its identity. A connection is refused if the other
//! end belongs to a different cluster or group, is not the expected node, is not named by its
//! certificate ([`PeerIdentity`]), or speaks a different protocol. The other end is told the
//! reason, and both ends log it through `tracing` and count it ([`TransportStats`]).
//!
//! **Hosts.** Two [hosts](raft_core::host::Host) use the same two streams for all their groups.
//! Host messages are written before the waiting control messages. A stream between a host and a
//! lone node belongs to that node's group, and so does the stream of a snapshot. A host keeps its
//! streams by node and address, and forgets those that it no longer uses. Between hosts, a snapshot
//! of up to 64 KiB reuses the stream of the previous one.
//!
//! **Authentication.** TCP, QUIC and gRPC use mutual TLS (mTLS) in the same way: see `tls` (the
//! feature of that name). Certificates can be replaced while a node runs. Streams that were made
//! with the old ones are then [replaced](CredentialExpiry), without losing messages.
//!
//! **Addresses.** A peer is dialed at its address in the membership. A node that belongs to no
//! group yet knows no addresses, and one that was away may know old ones. So if the membership's
//! address is missing or does not work, the peer is dialed at the address in its own last hello, or
//! before any hello at its address in this node's configuration. If a node's
//! [settings](TransportConfig::advertise) state its address, the leader records it in the
//! membership. If a host name has several IP addresses, the first to answer is used. While DNS is
//! slow or down, the name's last known addresses are used.
//!
//! **Duplicates.** Before a peer that announces a new address is accepted, its known address is
//! probed, for up to [`connect_timeout`](TransportConfig::connect_timeout). If a different process
//! answers there as the same node, the new one is a duplicate. It is rejected until that process
//! has been silent for [`idle_timeout`](TransportConfig::idle_timeout), and the node is told both
//! addresses.
//!
//! **Dead connections.** A connection that is not answered although there are messages to send is
//! replaced by a new one ([`TransportConfig::answer_timeout`]). So after a failure of the network
//! nothing waits for the kernel to retransmit. If the old connection is answered before the new one
//! is ready, it stays. The stream for control messages notices this for all lanes: once it is
//! connected again, the others replace their older streams.
//!
//! **Backpressure and loss.** Queues are bounded, in messages and bytes. Messages that do not fit
//! are dropped and counted. When a stream breaks, the node is told, and the next message dials
//! again, with exponential backoff and jitter.
//!
//! **Order.** A message arrives at most once, and the messages of a lane arrive in the order in
//! which they were sent: nothing is sent twice, and the receiver closes the old stream of a lane
//! before it reads from a new one.
//!
//! **Snapshots.** Each snapshot has a stream of its own, and is sent in chunks with offset and
//! checksum. If the receiver has a part of it already, from a broken stream or from before a
//! restart, only the rest is sent. The [rate](TransportConfig::snapshot_rate) and the
//! [number](TransportConfig::snapshot_streams_max) of concurrent snapshots can be limited. Between
//! hosts, a snapshot up to 64 KiB is one frame, and its stream then takes the next such snapshot.
//!
//! **Tasks.** Everything runs as tasks on the runtime on which the node started the transport; only
//! the bytes of snapshots are read and written on threads that may block.

mod auth_failure;
mod auth_warnings;
mod config;
mod connection;
mod context;
mod delegate;
#[doc(hidden)]
pub mod dns;
mod listener;
mod sender;
mod snapshot;
mod stats;
mod streams;
#[cfg(feature = "tcp")]
#[doc(hidden)]
pub mod tcp;
#[cfg(feature = "tls")]
pub mod tls;
mod transport;

pub use auth_failure::AuthFailure;
#[doc(hidden)]
pub use auth_failure::PeerStopped;
pub use config::TransportConfig;
#[doc(hidden)]
pub use connection::CallCut;
pub use stats::TransportStats;
#[doc(hidden)]
pub use streams::connection_limit::{ConnectionLimit, ConnectionPermit, LimitReached};
pub use streams::renewal::CredentialExpiry;
#[doc(hidden)]
pub use streams::retry::{connect_to_any, hedged};
pub use streams::tasks::Tasks;
pub use streams::{ByteStream, Established, IncomingStream, PeerIdentity, Pending, Streams};
pub use transport::StreamTransport;
