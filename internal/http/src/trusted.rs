//! Ends a TLS connection when the client's certificate expires, or is no longer trusted. TLS itself
//! checks it only during the handshake.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, Fuse, FusedFuture as _, FutureExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream whose reads and writes fail once a future is ready. The check is in the stream, so that
/// it also covers a connection that a handler has upgraded.
pub(crate) struct WhileTrusted<S> {
    stream: S,
    distrusted: Fuse<BoxFuture<'static, ()>>,
}

impl<S: Unpin> WhileTrusted<S> {
    pub(crate) fn new(stream: S, distrusted: impl Future<Output = ()> + Send + 'static) -> Self {
        let distrusted = distrusted.boxed().fuse();
        Self { stream, distrusted }
    }

    pub(crate) fn get_ref(&self) -> &S {
        &self.stream
    }

    fn stream(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        if self.distrusted.is_terminated() || self.distrusted.poll_unpin(context).is_ready() {
            let text = "the certificate of the other end has expired or is no longer trusted";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WhileTrusted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WhileTrusted<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
