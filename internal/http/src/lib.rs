//! The HTTP port of a service: a server with TLS, limits and access control, and the client that
//! nodes use to reach each other.
//!
//! | step of a request | module |
//! |---|---|
//! | the connection is accepted, and gets TLS | `server`, `socket`, `trusted` |
//! | it gets a slot, or is rejected | `capacity`, `caller`, `activity`, `overload`, `unhandled` |
//! | the request is read | `http1`, `http2` and `grpc` |
//! | its body and its stream are bounded | `body`, `buffers`, `streams` |
//! | its permission is checked | [`access`], `local` |
//!
//! `client` and `connector` are the other end, for nodes and `raftctl`.
//!
//! Users name these items through `raft_admin::http`, `raft_admin::server` and
//! `raft_admin::signals`. Only the crates of this workspace, in the same version, may depend on
//! this crate.

pub mod access;
mod activity;
mod body;
mod buffers;
mod caller;
mod capacity;
mod client;
mod connector;
#[cfg(feature = "http2")]
#[doc(hidden)]
pub mod grpc;
mod http1;
#[cfg(feature = "http2")]
mod http2;
mod limits;
mod local;
mod operate_probe;
mod overload;
mod peers;
mod port_runtime;
mod preconditions;
mod retry;
mod server;
mod server_state;
pub mod signals;
mod socket;
mod streams;
mod trusted;
mod unhandled;
#[doc(hidden)]
pub mod watchdog;

pub use buffers::Buffers;
pub use client::{HttpClient, RequestError};
pub use limits::HttpLimits;
pub use local::AsLocalOperator;
#[doc(hidden)]
pub use peers::{Mounted, PeerProof, PeerRoute};
pub use preconditions::without_entity_tags;
pub use raft_transport_stream::tls::{ClientCertificate, Credentials, TlsConfig, TlsError};
pub use retry::Retry;
pub use server::HttpServer;
pub use server_state::OpenConnections;
pub use streams::{OpenStream, Streams, TooManyStreams};

/// The items that only `raft-admin` uses.
#[doc(hidden)]
pub mod internal {
    pub use crate::caller::HOPS;
    pub use crate::client::{ConnectTo, Proxied};
    pub use crate::connector::host_and_port;
    pub use crate::local::{KnownLocalOperator, LocalToken, TokenOffer};
    pub use crate::operate_probe::{Probed, is_from_older_node};
    pub use crate::server_state::ServerAddress;
    pub use crate::streams::StreamCounts;
    pub use crate::unhandled::UNHANDLED;
    pub use crate::watchdog;
}
