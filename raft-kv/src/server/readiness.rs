//! Tells the service manager how the server is. This is systemd's protocol for units with `Type=notify`.

use std::ffi::OsStr;
use std::io;

/// The server can be reached.
pub(super) const READY: &str = "READY=1";
/// The server stops in order.
pub(super) const STOPPING: &str = "STOPPING=1";

/// Does nothing if no service manager has started this process.
pub(super) fn notify(state: &str) {
    let Some(manager) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    if let Err(error) = send(state, &manager) {
        tracing::warn!(%error, "cannot send {state} to the service manager");
    }
}

#[cfg(unix)]
fn send(state: &str, manager: &OsStr) -> io::Result<usize> {
    std::os::unix::net::UnixDatagram::unbound()?.send_to(state.as_bytes(), manager)
}

#[cfg(not(unix))]
fn send(_: &str, _: &OsStr) -> io::Result<usize> {
    Err(io::Error::other(
        "NOTIFY_SOCKET is set, but this system has no Unix datagram sockets",
    ))
}
