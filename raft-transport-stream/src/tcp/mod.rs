//! The sockets and the TLS handshake that the TCP and gRPC transports share. They may change in any
//! release.

#[cfg(feature = "tls")]
mod handshake;
mod plain;
#[cfg(feature = "tls")]
mod secure_stream;
mod socket;

#[cfg(feature = "tls")]
pub use handshake::{accept_tls, connect_tls, linger};
pub use plain::{PlainStreams, advertised};
pub use socket::SocketOptions;
