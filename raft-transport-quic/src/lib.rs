//! A [`Transport`](raft_core::transport::Transport) on QUIC ([`quinn`]), always with mutual TLS
//! 1.3. Start with [`QuicTransport::bind`].
//!
//! ```no_run
//! use raft_transport_quic::{QuicTransport, TlsConfig, TransportConfig};
//!
//! let tls = TlsConfig::new("node-1.pem", "node-1.key", "authorities.pem");
//! let transport = QuicTransport::bind("0.0.0.0:7000", TransportConfig::default(), tls)?;
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! [`raft_transport_stream`] describes the data on the streams, and what happens when they break.
//! [`raft_transport_stream::tls`] describes certificates: the names of nodes in them, how to issue
//! them, and how to replace them while nodes run.
//!
//! **Connections.** A node has one UDP port. It makes one connection to each peer that it has
//! messages for. The connection has a stream for control messages, one for entries and one for each
//! snapshot, and urgent data is sent first. If a snapshot is cancelled, its stream is reset, and no
//! more of it is sent. A lost packet delays only its own stream.
//!
//! **Changes of address.** A connection survives a change of its dialer's address or port, for
//! instance after a router has lost its translation table.
//!
//! **Closing.** A node that stops, or no longer needs a connection, tells the other end at once,
//! however much data still waits: the congestion control (Cubic) does not delay this packet.
//!
//! **Restarts.** If a node was killed and started again, it answers packets of old connections with
//! a reset, and its peers dial again at once. They recognise the reset as long as the node's
//! private key is the same. The loss of a machine is noticed by silence
//! ([`idle_timeout`](TransportConfig::idle_timeout)). This takes longer than with TCP, where the
//! machine's system may still answer.
//!
//! **Floods.** While many handshakes are in progress, a dialer has to prove first that it is
//! reached at its address (Retry). The numbers of handshakes, connections and streams are limited.
//!
//! **Memory.** A stream has at most 8 MiB in flight, which each end may hold. So a round trip moves
//! at most that much of a snapshot, and the snapshots of a node take at most that times
//! [`snapshot_streams_max`](TransportConfig::snapshot_streams_max) in each direction.
//!
//! **Costs.** Without jumbo frames, QUIC takes two to three times the processor time of TLS over
//! TCP, for each byte and for each message, and a round trip on a fast network takes 50 % longer.
//! The reason is that the program makes the packets, and not the kernel or the network card. Choose
//! QUIC for networks that lose packets, or where addresses change or are translated. Within a data
//! centre TCP is faster. Large socket buffers matter: the transport asks for 4 MiB, of which Linux
//! gives what `net.core.rmem_max` and `wmem_max` allow.

mod accepting;
mod close_frame;
mod closing;
mod connections;
mod endpoint;
mod errors;
mod reset;
mod runtime;
mod stream;
mod streams;
mod transport;

pub use raft_transport_stream::tls::{NamePattern, TlsConfig, TlsError};
pub use raft_transport_stream::{AuthFailure, TransportConfig, TransportStats};
pub use transport::QuicTransport;
