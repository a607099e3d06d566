//! A separate runtime for a port that Raft shares with clients, so that busy handlers cannot delay
//! heartbeats.
//!
//! Its threads accept connections, make the TLS handshakes, and read and write HTTP/2. That
//! includes every HTTP/2 connection, because any of them may be a proxy's, and carry a peer's call
//! later. Handlers still run on the application's runtime, and so do whole HTTP/1.1 connections,
//! which no peer uses.

use std::io;
use std::thread;

use socket2::{SockRef, Socket};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle, Runtime};

const THREAD_NAME: &str = "raft-port";

/// Dropping it closes its sockets.
pub(crate) struct PortRuntime {
    /// `None` only during the drop.
    runtime: Option<Runtime>,
    pub(crate) handle: Handle,
}

impl PortRuntime {
    /// Starts the threads, and gives them the listener. After an error, the listener is unchanged.
    pub(crate) fn take_over(listener: &mut TcpListener) -> io::Result<Self> {
        // They do part of the work that the application's threads would do.
        let threads = Handle::current().metrics().num_workers().div_ceil(2);
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name(THREAD_NAME)
            .enable_all()
            .build()?;
        let port = Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        };

        let socket = duplicate(&SockRef::from(&*listener))?;
        let entered = port.handle.enter();
        *listener = TcpListener::from_std(socket.into())?;
        drop(entered);

        Ok(port)
    }
}

impl Drop for PortRuntime {
    /// Waits until the port can be bound again. That is brief, because no code of the application
    /// runs on these threads.
    fn drop(&mut self) {
        // Tokio does not let a task wait for a runtime.
        thread::scope(|scope| {
            let thread = thread::Builder::new().name(THREAD_NAME.to_owned());
            let _ = thread.spawn_scoped(scope, || drop(self.runtime.take()));
        });

        // The system has no thread left.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Registers the socket with `runtime`. Otherwise the runtime that has accepted it would have to
/// wake `runtime` for each read.
pub(crate) fn move_to(runtime: &Handle, stream: &mut TcpStream) -> io::Result<()> {
    let socket = duplicate(&SockRef::from(&*stream))?;

    let _entered = runtime.enter();
    *stream = TcpStream::from_std(socket.into())?;
    Ok(())
}

/// A socket within a TLS stream can be replaced, but not taken out.
fn duplicate(socket: &Socket) -> io::Result<Socket> {
    let duplicate = socket.try_clone()?;
    duplicate.set_nonblocking(true)?;
    Ok(duplicate)
}
