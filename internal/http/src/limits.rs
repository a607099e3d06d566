//! The limits of an HTTP server.

use raft_core::units::{ByteSize, HumanDuration};
use serde::{Deserialize, Serialize};

/// The limits of an [`HttpServer`](super::HttpServer), as a section of any configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HttpLimits {
    /// The maximum number of open connections. Default 1000. For each further client, the
    /// connection that has been idle for longest is closed. If none is idle, the client waits in a
    /// reserve of 32 further connections, and gets status 503 if that overflows. Health probes,
    /// other nodes and requests below `/raft` are served within the reserve.
    ///
    /// Each concurrent request of an HTTP/2 connection beyond its first counts as a connection.
    pub connections_max: usize,
    /// The memory that all request bodies and [buffered responses](super::Buffers) share, such as
    /// the events of a watch. Default 128 MiB. A request that needs more gets status 429. The first
    /// 64 KiB of each request are not counted.
    pub buffer_bytes_max: ByteSize,
    /// The timeout of the TLS handshake. Default 10 s.
    pub handshake_timeout: HumanDuration,
    /// The time after which an idle connection is closed. The headers of the next request must be
    /// complete by then. It is also the longest pause within a request body. Default 60 s.
    pub idle_timeout: HumanDuration,
    /// The time after which a connection is closed if its client does not read the response.
    /// Default 30 s. On Linux, a longer time also keeps the connection of a machine that has
    /// vanished for that long.
    pub unread_timeout: HumanDuration,
    /// The time that requests have to finish when the server stops. Default 5 s.
    pub stop_timeout: HumanDuration,
}

impl Default for HttpLimits {
    fn default() -> Self {
        let seconds = |seconds: u64| HumanDuration::from_millis(seconds * 1000);
        Self {
            connections_max: 1000,
            buffer_bytes_max: ByteSize(128 << 20),
            handshake_timeout: seconds(10),
            idle_timeout: seconds(60),
            unread_timeout: seconds(30),
            stop_timeout: seconds(5),
        }
    }
}
