//! The server as a process: its parent, its service manager, SIGHUP, and its limit of open files.

use std::ffi::OsStr;
use std::io;

use tokio::io::{AsyncBufReadExt, BufReader, stdin};

/// The line by which a parent lets its child continue alone.
pub const GO_ON: &str = "go on alone";

/// Waits until the standard input ends. This happens when the parent process has ended in any way. After
/// the line [`GO_ON`] it never returns.
pub(super) async fn parent_gone() {
    let mut lines = BufReader::new(stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == GO_ON {
            std::future::pending::<()>().await;
        }
    }
}

/// The server can be reached.
pub(super) const READY: &str = "READY=1";
/// The server stops in order.
pub(super) const STOPPING: &str = "STOPPING=1";

/// Reports a state by systemd's protocol for units with `Type=notify`. Does nothing if no service manager has
/// started this process.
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

/// The SIGHUP signals of this process. Windows has none, so a server there reads its file only when it starts.
pub(super) struct Hangups {
    #[cfg(unix)]
    signal: tokio::signal::unix::Signal,
}

impl Hangups {
    /// From this call on, the signal no longer ends the process.
    pub(super) fn take() -> io::Result<Self> {
        Ok(Self {
            #[cfg(unix)]
            signal: tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal. `None` if no more can come.
    pub(super) async fn next(&mut self) -> Option<()> {
        #[cfg(unix)]
        return self.signal.recv().await;
        #[cfg(not(unix))]
        None
    }
}

/// Raises the limit of this process as far as the system permits. Returns how many clients may be connected, at
/// most `wanted`, so that the store and the other nodes always have enough files left.
pub(super) fn connections_max(wanted: usize) -> usize {
    let limit = raise_limit().and_then(|files| usize::try_from(files).ok());
    let free = limit.map_or(wanted, |files| files.saturating_sub(KEPT_BACK));
    wanted.min(free).max(1)
}

/// Returns the limit that holds afterwards, or `None` if there is no limit.
#[cfg(unix)]
fn raise_limit() -> Option<u64> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => maximum,
        Err(_) => current,
    }
}

/// Windows does not limit the open files of a process.
#[cfg(not(unix))]
fn raise_limit() -> Option<u64> {
    None
}

const KEPT_BACK: usize = 256;
