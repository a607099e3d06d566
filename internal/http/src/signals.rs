//! The signals by which people and service managers stop a program.

use std::io;

/// Waits for SIGINT (Ctrl-C) or SIGTERM. From this call on, these signals do not kill the process,
/// so that a node can transfer its leadership and shut down gracefully. Call it within a Tokio
/// runtime.
///
/// On Windows, it waits for Ctrl-C or Ctrl-Break.
///
/// # Errors
/// If the signal handlers cannot be installed.
pub fn stop_signal() -> io::Result<impl Future<Output = ()> + Send> {
    #[cfg(unix)]
    let (mut interrupt, mut terminate) = {
        use tokio::signal::unix::{SignalKind, signal};
        (
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )
    };
    #[cfg(windows)]
    let (mut interrupt, mut terminate) = {
        use tokio::signal::windows::{ctrl_break, ctrl_c};
        (ctrl_c()?, ctrl_break()?)
    };
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
