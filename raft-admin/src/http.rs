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

#[cfg(doc)]
use axum::Router;
#[cfg(feature = "http2")]
#[doc(hidden)]
pub use raft_http::grpc;
pub(crate) use raft_http::internal::*;
pub use raft_http::{
    AsLocalOperator, Buffers, ClientCertificate, Credentials, HttpClient, HttpLimits, HttpServer,
    OpenConnections, OpenStream, RequestError, Retry, Streams, TlsConfig, TlsError, TooManyStreams,
    without_entity_tags,
};
#[doc(hidden)]
pub use raft_http::{Mounted, PeerProof, PeerRoute};
