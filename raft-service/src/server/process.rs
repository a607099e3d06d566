//! The server as a process: its service manager, SIGHUP, and its limit of open files.

use std::ffi::OsStr;
use std::io;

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
    let socket = std::os::unix::net::UnixDatagram::unbound()?;
    #[cfg(target_os = "linux")]
    if let Some(name) = manager.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        let address = std::os::unix::net::SocketAddr::from_abstract_name(name)?;
        return socket.send_to_addr(state.as_bytes(), &address);
    }
    socket.send_to(state.as_bytes(), manager)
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
/// most `wanted`, so that the store and the other nodes always have enough files left. The state machines need `of_states` more.
pub(super) fn connections_max(wanted: usize, of_states: usize, per_client: usize) -> usize {
    let limit = raise_limit().and_then(|files| usize::try_from(files).ok());
    let Some(files) = limit.filter(|files| for_clients(*files, of_states, per_client) < wanted)
    else {
        return wanted.max(1);
    };
    let connections = for_clients(files, of_states, per_client);
    tracing::warn!(
        "the limit of {files} open files leaves room for {connections} clients, and limits.connections_max is \
         {wanted}: raise the limit (`ulimit -n`, or LimitNOFILE)"
    );
    connections
}

fn for_clients(files: usize, of_states: usize, per_client: usize) -> usize {
    let files = files.saturating_sub(of_states);
    let free = files - KEPT_BACK.min(files / 2);
    (free / per_client).max(1)
}

/// Raises the limit of open files. Returns the limit that holds afterwards, or `None` if there is no limit.
#[cfg(unix)]
pub(super) fn raise_limit() -> Option<u64> {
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
pub(super) fn raise_limit() -> Option<u64> {
    None
}

const KEPT_BACK: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_at_least_half_of_a_low_limit_of_open_files() {
        assert_eq!(
            [0, 256, 512, 1024].map(|files| for_clients(files, 0, 1)),
            [1, 128, 256, 768]
        );
    }

    #[test]
    fn clients_leave_the_files_of_the_state_machines() {
        assert_eq!(for_clients(1024, 256, 1), 512);
    }

    #[test]
    fn clients_leave_the_files_of_their_forwarded_requests() {
        assert_eq!(for_clients(1024, 256, 2), 256);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_service_manager_is_reached_by_path_or_by_abstract_name() {
        use std::os::linux::net::SocketAddrExt as _;
        use std::os::unix::net::{SocketAddr, UnixDatagram};

        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("notify").display().to_string();
        for (variable, address) in [
            (path.clone(), SocketAddr::from_pathname(&path)),
            (format!("@{path}"), SocketAddr::from_abstract_name(&path)),
        ] {
            let manager = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
            send(READY, variable.as_ref()).unwrap();
            let mut got = [0; 7];
            manager.recv(&mut got).unwrap();
            assert_eq!(&got, b"READY=1");
        }
    }
}
