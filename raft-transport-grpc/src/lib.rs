//! A [`Transport`](raft_core::transport::Transport) on gRPC, for nodes and hosts. It can share the
//! port of your tonic or axum server: create a [`GrpcTransport`], and add its [`RaftService`] to
//! that server.
//!
//! ```no_run
//! use raft_transport_grpc::{GrpcTransport, RaftService, TlsConfig, TransportConfig};
//!
//! let raft = RaftService::new();
//! let tls = TlsConfig::new("node-1.pem", "node-1.key", "authorities.pem");
//! let transport = GrpcTransport::mounted(&raft, "0.0.0.0:50051", TransportConfig::default(), tls)?;
//!
//! // Give `transport` to the node, and `raft` to tonic:
//! let server = tonic::transport::Server::builder().add_service(raft.clone());
//! // or to axum, with its feature `http2`:
//! let routes: axum::Router = axum::Router::new().route_service(RaftService::PATH, raft);
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! A member's address is then the `host:port` of its server, or of the proxy in front of it.
//! [`GrpcTransport::bind`] listens on a port of its own instead.
//!
//! **Identity.** The mutual TLS of [`raft_transport_stream::tls`] runs inside each call, with the
//! same certificates, rotation and revocation. So a proxy, or a client of the port, can neither
//! read nor forge Raft's messages.
//!
//! **TLS of the port.** The server or proxy may have TLS 1.3 of its own, which needs no setting
//! here. A dialer tries plain HTTP/2, then TLS, then TLS with the node's certificate, and remembers
//! what has worked. It does not verify the port's certificate, because the peer proves its identity
//! inside the call.
//!
//! **Your server.** Exempt [`RaftService::PATH`] from authentication, and from limits on a body's
//! size and duration. A timeout for the response's headers does no harm. Turn on `TCP_NODELAY`,
//! which tonic does by default and `axum::serve` does not. At most
//! [`inbound_connections_max`](TransportConfig::inbound_connections_max) calls may be
//! unauthenticated, each for [`handshake_timeout`](TransportConfig::handshake_timeout), and a
//! further one ends the oldest. Callers are not counted by their IP address, which may be a
//! proxy's. Limiting the connections is your server's job.
//!
//! **Load.** A mounted transport is only as prompt as your server, and late heartbeats cause
//! elections. They wait behind busy handlers on the server's runtime. Behind a proxy that puts all
//! calls on one connection, such as Traefik or Caddy, they also wait behind uploads that fill its
//! flow-control window. If those uploads wait for Raft, that is a deadlock. [`GrpcTransport::bind`]
//! has neither risk. To stay on one port, move long computations to `spawn_blocking`, and make the
//! server's window for a connection larger than that for a stream times its limit of concurrent
//! streams.
//!
//! **Stopping.** Shut the node down first, for example at the end of the server's shutdown signal.
//! It needs the port to transfer its leadership, and its calls end with it. If the server stops
//! first, peers that are connected directly end their calls within a few seconds. A proxy does not
//! pass that request on.
//!
//! **Calls.** Each lane to each peer is one streaming call on a connection of its own, so a full
//! lane does not block the others. Its messages are plain bytes. A call that is cut is made again
//! at once, and causes no election: Raft repeats what was lost, and a snapshot resumes.

mod call;
mod dial;
mod serve;
mod streams;
mod transport;

pub use call::CallBody;
pub use raft_transport_stream::tls::{NamePattern, TlsConfig, TlsError};
pub use raft_transport_stream::{AuthFailure, TransportConfig, TransportStats};
pub use serve::RaftService;
pub use transport::GrpcTransport;
