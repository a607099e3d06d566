//! Closes a socket in stages (RFC 9112, section 9.6), so that a slow client gets its last
//! responses.
//!
//! The kernel may still hold megabytes for that client, and would drop them if the client sent a
//! window update to a closed socket.

use std::future::pending;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::exchange::NOTICE_WITHIN;
use crate::socket::Socket;

/// Waits until the client closes the connection or stays silent: for `unread_timeout` while output
/// is unsent, and otherwise briefly.
pub(super) async fn linger(
    socket: &mut dyn Socket,
    mut heard_at: Instant,
    unread_timeout: Duration,
) -> io::Result<()> {
    let watcher = socket.tcp().and_then(|tcp| watch_unsent(tcp).ok());
    let all_sent = async move {
        match watcher {
            Some(watcher) => watcher.writable().await,
            None => pending().await,
        }
    };
    tokio::select! {
        sent = all_sent => sent?,
        () = discard(socket, &mut heard_at, unread_timeout) => return Ok(()),
    }

    // Not earlier, because a socket always counts as writable after this.
    let _ = timeout(NOTICE_WITHIN, socket.shutdown()).await;
    discard(socket, &mut heard_at, NOTICE_WITHIN).await;
    Ok(())
}

/// Drops what the client sends, until it closes the connection or has been silent for this `time`.
async fn discard(socket: &mut dyn Socket, heard_at: &mut Instant, time: Duration) {
    let mut buffer = vec![0; 4096];
    loop {
        let rest = time.saturating_sub(heard_at.elapsed());
        let Ok(Ok(1..)) = timeout(rest, socket.read(&mut buffer)).await else {
            return;
        };
        *heard_at = Instant::now();
    }
}

/// A second handle of the socket, which is writable only when nothing is unsent. Tokio remembers
/// the first one as writable.
#[cfg(target_os = "linux")]
fn watch_unsent(tcp: &TcpStream) -> io::Result<TcpStream> {
    let socket = socket2::SockRef::from(tcp);
    socket.set_tcp_notsent_lowat(1)?;
    TcpStream::from_std(socket.try_clone()?.into())
}

#[cfg(not(target_os = "linux"))]
fn watch_unsent(_: &TcpStream) -> io::Result<TcpStream> {
    Err(io::ErrorKind::Unsupported.into())
}
