//! [`Streams`] on plain TCP. The TLS and gRPC transports use it for their listening socket too.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::id::NodeId;
use raft_core::wire::Lane;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};

use super::socket::SocketOptions;
use crate::config::TransportConfig;
use crate::streams::renewal::CredentialExpiry;
use crate::streams::tasks::Tasks;
use crate::streams::{Established, IncomingStream, PeerIdentity, Pending, Streams};

/// Dials and listens.
#[derive(Debug)]
pub struct PlainStreams {
    local_address: SocketAddr,
    options: SocketOptions,
    /// Bound at once, so that no other program gets the address and errors show early.
    bound: Mutex<Option<std::net::TcpListener>>,
    listener: OnceLock<Arc<TcpListener>>,
}

/// After a restart, all hosts of a large cluster connect at once, each with several lanes.
const BACKLOG: i32 = 1_024;

impl PlainStreams {
    /// Binds the address to listen at.
    ///
    /// # Errors
    /// Those of the system.
    pub fn bind(listen: &str, config: &TransportConfig) -> io::Result<Self> {
        let cannot = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot listen at {listen}: {error}"))
        };
        let listener = std::net::TcpListener::bind(listen).map_err(cannot)?;
        listener.set_nonblocking(true).map_err(cannot)?;
        // If this fails, the listener keeps its backlog.
        let _ = SockRef::from(&listener).listen(BACKLOG);

        Ok(Self {
            local_address: listener.local_addr().map_err(cannot)?,
            options: SocketOptions::new(config),
            bound: Mutex::new(Some(listener)),
            listener: OnceLock::new(),
        })
    }

    /// The address that was bound.
    pub fn listen_address(&self) -> SocketAddr {
        self.local_address
    }

    fn take_bound(&self) -> Option<std::net::TcpListener> {
        let mut bound = self.bound.lock();
        bound.take()
    }

    /// The options of its connections.
    pub fn options(&self) -> SocketOptions {
        self.options
    }

    /// Waits for the next connection.
    ///
    /// # Errors
    /// Those of the system.
    pub async fn incoming(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let Some(listener) = self.listener.get() else {
            return Err(io::Error::other("the transport was not started"));
        };
        listener.accept().await
    }
}

impl Streams for PlainStreams {
    fn start(&self, _: Identity, _: &Tasks) -> io::Result<()> {
        let bound = self.take_bound();
        let listener = bound.ok_or_else(|| io::Error::other("the transport was stopped"))?;
        let listener = Arc::new(TcpListener::from_std(listener)?);
        // Ignored, because `start` is called only once.
        let _ = self.listener.set(listener);
        Ok(())
    }

    fn dial<'a>(&'a self, _: NodeId, address: &'a str, _: Lane) -> Pending<'a, Established> {
        Box::pin(async move { Ok(plain(self.options.connect(address).await?)) })
    }

    fn accept(&self) -> Pending<'_, IncomingStream> {
        Box::pin(async {
            let (stream, from) = self.incoming().await?;
            let options = self.options;
            Ok(IncomingStream {
                from: from.to_string(),
                address: Some(from.ip()),
                established: Box::pin(async move {
                    options.apply(&stream)?;
                    Ok(plain(stream))
                }),
            })
        })
    }

    fn stop(&self) {
        drop(self.take_bound());
        let Some(listener) = self.listener.get() else {
            return;
        };
        // The accepting task ends at its next wake-up; the port is free from now on.
        if let Err(error) = SockRef::from(&**listener).shutdown(std::net::Shutdown::Both) {
            tracing::debug!(%error, "the listener closes with its task");
        }
    }

    fn local_address(&self) -> String {
        self.local_address.to_string()
    }

    fn advertised(&self, local: Option<SocketAddr>) -> String {
        advertised(self.local_address, local)
    }
}

/// The address at which a listener is reached by a peer on a connection with this `local` end.
pub fn advertised(mut listen: SocketAddr, local: Option<SocketAddr>) -> String {
    if listen.ip().is_unspecified()
        && let Some(seen) = local
    {
        listen.set_ip(seen.ip());
    }
    listen.to_string()
}

fn plain(stream: TcpStream) -> Established {
    Established {
        local: stream.local_addr().ok(),
        stream: Box::new(stream),
        proof: PeerIdentity::None,
        renewals: CredentialExpiry::never(),
    }
}
