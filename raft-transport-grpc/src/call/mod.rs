//! One gRPC call as a byte stream, at either end. This lets the common stream transport run through
//! gRPC servers and proxies.
//!
//! The request names the dialer in [`NODE`], and the response identifies the listener's current run
//! in [`INSTANCE`]. Both bodies are uncompressed gRPC messages, whose bytes together are a TLS
//! stream. Message boundaries mean nothing.

pub(crate) mod http2;
mod reader;
mod writer;

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::Code;

pub(crate) use self::reader::{BoxError, Reader};
pub use self::writer::CallBody;
pub(crate) use self::writer::{Writer, pipe};

pub(crate) const SERVICE: &str = "raft.Transport";
pub(crate) const PATH: &str = "/raft.Transport/Lane";
pub(crate) const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
pub(crate) const STATUS: HeaderName = HeaderName::from_static("grpc-status");
pub(crate) const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
/// The id of the node that the caller claims to be.
pub(crate) const NODE: HeaderName = HeaderName::from_static("raft-node");
/// A random number that changes with each start of the transport that answers.
pub(crate) const INSTANCE: HeaderName = HeaderName::from_static("raft-instance");

/// The time that a connection gets to deliver the last bytes of a call.
pub(crate) const LINGER: Duration = Duration::from_millis(500);
/// A message begins with a flag for compression, and its length in four bytes.
const PREFIX_BYTES: usize = 5;

/// The gRPC status in headers or trailers, if they have one.
pub(crate) fn status(headers: &HeaderMap) -> Option<Code> {
    Some(Code::from_bytes(headers.get(STATUS)?.as_bytes()))
}
