//! Serves HTTP/2.
//!
//! It uses `h2` directly, because hyper neither reports that a client has stopped reading a stream,
//! nor lets a server reject one.
//!
//! `connection` is the main loop, on top of `wire` and `turns`. `exchange` serves one stream, with
//! `receive`, `inbox` and `send`. `backlog` and `held` handle overload.

mod backlog;
mod batching;
mod closing;
mod connection;
mod exchange;
mod held;
mod inbox;
mod receive;
mod send;
#[cfg(test)]
mod tests;
mod turns;
mod wire;

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::sleep;

pub(super) use connection::serve;

/// The beginning of HTTP/2 in plain text. No request of HTTP/1.1 has this method.
const PREFACE: &[u8] = b"PRI ";
/// The interval for polling an incomplete preface. A socket with unread bytes cannot signal that
/// more have arrived.
const PEEK_EVERY: Duration = Duration::from_millis(20);

/// Whether a client without TLS begins with HTTP/2. Consumes nothing.
pub(super) async fn has_preface(stream: &TcpStream) -> io::Result<bool> {
    let mut buffer = [0; PREFACE.len()];
    loop {
        let length = stream.peek(&mut buffer).await?;
        let (arrived, _) = buffer.split_at(length);

        if arrived == PREFACE {
            return Ok(true);
        }
        if arrived.is_empty() || !PREFACE.starts_with(arrived) {
            return Ok(false);
        }
        sleep(PEEK_EVERY).await;
    }
}
