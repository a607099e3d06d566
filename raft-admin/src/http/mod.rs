//! An HTTP server and a client for services on [`raft_core`]: HTTP/1.1, with or without TLS. With the feature `http2`, the
//! server also takes HTTP/2 and gRPC on the same port.
//!
//! [`HttpServer`] serves any axum [`Router`] and keeps its resources within [`HttpLimits`], whatever the clients
//! do. With TLS it uses the same files as the nodes' transport, and reads them again when they change. A client
//! may authenticate with a certificate of the same CA (mTLS). Its connection, with any request or stream on it, ends
//! when that certificate expires or is revoked.
//!
//! Handlers find these extensions in each request:
//! - [`ConnectInfo<SocketAddr>`](axum::extract::ConnectInfo), the client's address;
//! - [`ClientCertificate`], if the client has presented a certificate.
//!
//! A handler that streams an endless response takes [`Streams`] as an argument.
//!
//! ```no_run
//! # async fn serve(node: raft_core::node::Node) -> Result<(), Box<dyn std::error::Error>> {
//! use raft_admin::http::{Credentials, HttpServer, TlsConfig};
//! use raft_admin::server::{Access, router};
//! use tokio::net::TcpListener;
//!
//! let api = axum::Router::new().nest("/raft", router(node, Access::Loopback));
//! let files = TlsConfig::new("node-1.pem", "node-1.key", "authority.pem");
//! let stop = async {
//!     // Without signals, the server runs until it is dropped.
//!     let _ = tokio::signal::ctrl_c().await;
//! };
//! HttpServer::new(TcpListener::bind("0.0.0.0:9001").await?)
//!     .tls(Credentials::load(files)?)
//!     .serve(api, stop)
//!     .await;
//! # Ok(())
//! # }
//! ```

mod body;
mod buffers;
mod capacity;
mod client;
mod connector;
#[cfg(feature = "http2")]
#[doc(hidden)]
pub mod grpc;
#[cfg(feature = "http2")]
mod http2;
mod limits;
mod overload;
mod peers;
mod port_runtime;
mod preconditions;
mod retry;
mod runtime_lag;
mod server;
mod shared;
mod socket;
mod streams;
mod trusted;
pub(crate) mod watchdog;

pub use buffers::Buffers;
pub(crate) use capacity::{HOPS, UNHANDLED};
pub(crate) use client::{ConnectTo, Proxied};
pub use client::{HttpClient, RequestError};
pub(crate) use connector::host_and_port;
pub use limits::HttpLimits;
#[doc(hidden)]
pub use peers::{Mounted, PeerProof, PeerRoute};
pub use preconditions::without_entity_tags;
pub use raft_transport_stream::tls::{ClientCertificate, Credentials, TlsConfig, TlsError};
pub use retry::Retry;
pub use server::HttpServer;
pub use shared::OpenConnections;
pub(crate) use shared::{ServerAddress, TakesSecret};
pub(crate) use streams::StreamCounts;
pub use streams::{OpenStream, Streams, TooManyStreams};

#[cfg(doc)]
use axum::Router;
