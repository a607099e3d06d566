//! One QUIC stream as a byte stream, and the lease by which streams keep their connection open.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use quinn::{Connection, ReadError, RecvStream, SendStream, WriteError};
use raft_transport_stream::CredentialExpiry;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::close_frame;
use crate::errors::{GIVEN_UP, UNUSED, explain};

/// Both directions of a stream. If it is dropped before it was shut down, the stream is reset, and
/// no more of its data is sent.
#[derive(Debug)]
pub(crate) struct QuicStream {
    send: SendStream,
    recv: RecvStream,
    is_shut_down: bool,
    /// Keeps the outgoing connection open. Dropped last.
    _lease: Option<Arc<Lease>>,
}

/// An outgoing connection. Its streams hold it, and it closes with the last of them.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) connection: Connection,
    pub(crate) renewals: CredentialExpiry,
}

impl QuicStream {
    pub(crate) fn new(send: SendStream, recv: RecvStream, lease: Option<Arc<Lease>>) -> Self {
        Self {
            send,
            recv,
            is_shut_down: false,
            _lease: lease,
        }
    }
}

impl AsyncRead for QuicStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.recv
            .poll_read_buf(cx, into)
            .map_err(|error| match error {
                ReadError::ConnectionLost(error) => explain(&error),
                other => other.into(),
            })
    }
}

impl AsyncWrite for QuicStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.send).poll_write(cx, bytes);
        written.map_err(|error| match error {
            WriteError::ConnectionLost(error) => explain(&error),
            other => other.into(),
        })
    }

    /// Accepted data is sent without a flush.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_shut_down = true;
        Poll::Ready(self.send.finish().map_err(io::Error::from))
    }
}

impl Drop for QuicStream {
    fn drop(&mut self) {
        if !self.is_shut_down {
            // Fails only for a stream that has ended already.
            let _ = self.send.reset(GIVEN_UP);
        }
        let _ = self.recv.stop(GIVEN_UP);
    }
}

impl Lease {
    /// Whether the connection accepts new streams.
    pub(crate) fn serves(&self) -> bool {
        self.connection.close_reason().is_none() && !self.renewals.is_old()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        close_frame::close(&self.connection, UNUSED);
    }
}
