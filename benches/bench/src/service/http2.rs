//! A light client of HTTP/2 without TLS, for gRPC calls and plain requests.

use std::net::SocketAddr;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use hyper::{HeaderMap, Request, StatusCode};
use raft_admin::failure::{Failure, OrFail};
use tokio::task::AbortHandle;

use super::http::connect;

/// A connection, which carries many requests at once. Dropping this value closes it, also if the server reads nothing.
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    task: AbortHandle,
}

/// A response without its body.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    /// The trailers, or without any the headers. A gRPC call has its status there.
    pub(crate) last_headers: HeaderMap,
    pub(crate) body_bytes: usize,
}

/// Large enough that flow control never holds a response back.
const WINDOW_BYTES: u32 = 64 << 20;

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self, Failure> {
        let mut builder = Builder::new();
        builder.initial_window_size(WINDOW_BYTES);
        builder.initial_connection_window_size(WINDOW_BYTES);
        // A late response to a request that was given up counts as such an error, and must not end the other requests.
        builder.max_local_error_reset_streams(None);

        let opened = builder.handshake(connect(address).await?).await;
        let (sender, connection) =
            opened.or_fail(|| format!("cannot speak HTTP/2 with {address}"))?;
        Ok(Self {
            sender,
            task: tokio::spawn(connection).abort_handle(),
        })
    }

    /// Sends a request, and reads the whole response. Dropping the future resets the stream.
    pub(crate) async fn send(&self, request: Request<()>, body: Bytes) -> Result<Reply, h2::Error> {
        let mut sender = self.sender.clone().ready().await?;
        let (response, mut stream) = sender.send_request(request, body.is_empty())?;
        if !body.is_empty() {
            // Fails if the server has rejected the request already, which the response shows.
            let _ = stream.send_data(body, true);
        }

        let (head, mut body) = response.await?.into_parts();
        let mut body_bytes = 0;
        while let Some(part) = body.data().await {
            let length = part?.len();
            body.flow_control().release_capacity(length)?;
            body_bytes += length;
        }

        Ok(Reply {
            status: head.status,
            last_headers: body.trailers().await?.unwrap_or(head.headers),
            body_bytes,
        })
    }

    /// The number of concurrent requests that the server permits. Further ones wait in the client.
    pub(crate) fn streams_max(&self) -> usize {
        self.sender.current_max_send_streams()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}
