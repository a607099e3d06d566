//! Ends connections whose client has vanished or stopped reading, which would otherwise hold their
//! slots. TCP keepalives detect the first case, and [`WriteLimit`] the second.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::server::TlsStream;

use crate::trusted::WhileTrusted;

/// The interval and the number of TCP keepalive probes.
const PROBE_EVERY: Duration = Duration::from_secs(10);
const PROBES: u32 = 3;
/// The silence after which a machine counts as gone.
pub(crate) const GONE_AFTER: Duration = PROBE_EVERY.saturating_mul(PROBES);

/// A connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// The server's end of a connection.
pub(crate) trait Socket: Stream {
    #[cfg_attr(
        not(feature = "http2"),
        expect(dead_code, reason = "only HTTP/2 closes in stages")
    )]
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Socket for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Socket for WhileTrusted<TlsStream<TcpStream>> {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().get_ref().0)
    }
}

#[cfg(test)]
impl Socket for tokio::io::DuplexStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

/// Sets `TCP_NODELAY`, and timeouts that soon end the connection to a vanished machine. By default
/// the kernel waits for a quarter of an hour.
///
/// Linux has one timeout for a machine that is gone and for one that does not read, so a longer
/// `unread_timeout` holds for both.
#[cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "only Linux has TCP_USER_TIMEOUT")
)]
pub(crate) fn prepare(stream: &TcpStream, unread_timeout: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let probes = TcpKeepalive::new().with_time(PROBE_EVERY);
    let probes = probes.with_interval(PROBE_EVERY).with_retries(PROBES);
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&probes)?;
    #[cfg(target_os = "linux")]
    {
        // The system rejects a longer time.
        let longest = Duration::from_millis(i32::MAX.unsigned_abs().into());
        socket.set_tcp_user_timeout(Some(unread_timeout.clamp(GONE_AFTER, longest)))?;
    }
    Ok(())
}

/// A stream whose writes fail if the other end has taken nothing for a time.
pub(crate) struct WriteLimit {
    pub(crate) stream: Box<dyn Socket>,
    within: Duration,
    /// Set while a write waits.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl WriteLimit {
    pub(crate) fn new(stream: Box<dyn Socket>, within: Duration) -> Self {
        Self {
            stream,
            within,
            deadline: None,
        }
    }

    fn write<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut Box<dyn Socket>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let written = write(Pin::new(&mut self.stream), context);
        if written.is_ready() {
            self.deadline = None;
            return written;
        }
        let within = self.within;
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(within)));
        let is_over = deadline.as_mut().poll(context);
        is_over.map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for WriteLimit {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for WriteLimit {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| {
            stream.poll_write_vectored(context, parts)
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, AsyncWrite::poll_shutdown)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_system_waits_for_a_reader_as_long_as_the_server_does() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stream = TcpStream::connect(address).await.unwrap();
        let system_timeout = |unread_timeout| {
            prepare(&stream, unread_timeout).unwrap();
            SockRef::from(&stream).tcp_user_timeout().unwrap().unwrap()
        };

        assert_eq!(system_timeout(10 * GONE_AFTER), 10 * GONE_AFTER);
        assert_eq!(system_timeout(GONE_AFTER / 10), GONE_AFTER);
        assert!(system_timeout(Duration::MAX) > 1000 * GONE_AFTER);
    }
}
