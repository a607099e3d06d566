//! A [`Transport`](raft_core::transport::Transport) on TCP, with mutual TLS. Start with
//! [`TcpTransport`].
//!
//! ```no_run
//! use raft_transport_tcp::{TcpTransport, TlsConfig, TransportConfig};
//!
//! let tls = TlsConfig::new("node-1.pem", "node-1.key", "authorities.pem");
//! let transport = TcpTransport::bind("0.0.0.0:7000", TransportConfig::default(), tls)?;
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! [`raft_transport_stream`] describes the data on the connections, and what happens when they
//! break. [`raft_transport_stream::tls`] describes certificates: the names of nodes in them, how to
//! issue them, and how to replace them while nodes run.
//!
//! **TLS.** [`TcpTransport::bind`] uses TLS 1.3, and both ends prove their identity with a
//! certificate. This is the feature `tls`, on by default.
//!
//! **Plain text.** [`TcpTransport::bind_plaintext`] encrypts nothing, and peers do not prove their
//! identity. Use it only if the network itself is trusted. Connections between a node with TLS and
//! one with plain text are refused, and both nodes log the reason.
//!
//! **Sockets.** Each lane to each peer has a connection of its own, so a full one does not block
//! the others. The loss of a machine is noticed after
//! [`write_timeout`](TransportConfig::write_timeout) if data was sent (`TCP_USER_TIMEOUT`, on
//! Linux), and on an idle connection by missing keepalives.

#[cfg(feature = "tls")]
mod secure;
mod transport;

#[cfg(feature = "tls")]
pub use raft_transport_stream::tls::{NamePattern, TlsConfig, TlsError};
pub use raft_transport_stream::{AuthFailure, TransportConfig, TransportStats};
pub use transport::TcpTransport;
