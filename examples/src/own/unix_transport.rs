//! A transport over Unix sockets, for nodes on one machine. A new kind of network needs only one trait.
//!
//! Addresses are paths. [`raft_transport_stream`] has the lanes, the queues, the handshake and the
//! snapshots; this module only makes streams. There is no authentication: every process that may
//! open the socket's file is trusted. So only the user of the nodes should have access to its directory.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixListener as BoundListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::id::NodeId;
use raft_core::wire::Lane;
use raft_core::{Identity, Transport};
use raft_service::backends::{BindOptions, TransportProvider};
use raft_transport_stream::{
    CredentialExpiry, Established, IncomingStream, PeerIdentity, Pending, StreamTransport, Streams,
    Tasks, TransportConfig,
};
use serde::Deserialize;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

/// The longest path of a socket that both Linux and macOS accept.
const PATH_BYTES_MAX: usize = 103;

/// The transport `unix`. It has no settings besides those of `[raft.network]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnixTransport {}

impl TransportProvider for UnixTransport {
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        Ok(Box::new(bind(options.listen, options.network.clone())?))
    }

    /// The nodes tell each other their addresses, so a path must not depend on the working directory.
    fn check_address(&self, address: &str) -> Result<(), String> {
        if Path::new(address).is_absolute() && address.len() <= PATH_BYTES_MAX {
            return Ok(());
        }
        Err(format!(
            "write the absolute path of a socket, of at most {PATH_BYTES_MAX} bytes, for example \"/run/orders/1.sock\""
        ))
    }

    /// No message leaves the machine, and the permissions of the socket decide who may connect.
    fn is_secure(&self) -> bool {
        true
    }
}

/// A transport that listens at the socket `path`, which it creates. It replaces a socket that a killed
/// process has left there, but not one that another process listens at.
///
/// # Errors
/// `AddrInUse` if another process listens there, `InvalidInput` for settings that contradict each other,
/// and those of the system.
pub fn bind(path: impl AsRef<Path>, config: TransportConfig) -> io::Result<StreamTransport> {
    StreamTransport::new(Arc::new(UnixStreams::bind(path.as_ref())?), config)
}

/// Dials and listens.
#[derive(Debug)]
struct UnixStreams {
    path: PathBuf,
    /// Bound at once, so that errors show early.
    bound: Mutex<Option<BoundListener>>,
    /// `Some` from the start to the stop.
    listener: watch::Sender<Option<Arc<UnixListener>>>,
}

impl UnixStreams {
    fn bind(path: &Path) -> io::Result<Self> {
        let named = |error: io::Error| {
            let text = format!("cannot listen at {}: {error}", path.display());
            io::Error::new(error.kind(), text)
        };
        let listener = match BoundListener::bind(path) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                if !is_left_behind(path) {
                    return Err(named(error));
                }
                fs::remove_file(path).map_err(named)?;
                BoundListener::bind(path)
            }
            bound => bound,
        };
        let listener = listener.map_err(named)?;
        listener.set_nonblocking(true).map_err(named)?;
        Ok(Self {
            path: path.to_path_buf(),
            bound: Mutex::new(Some(listener)),
            listener: watch::Sender::new(None),
        })
    }

    fn take_bound(&self) -> Option<BoundListener> {
        let mut bound = self.bound.lock();
        bound.take()
    }
}

impl Streams for UnixStreams {
    fn start(&self, _: Identity, _: &Tasks) -> io::Result<()> {
        let bound = self.take_bound();
        let bound = bound.ok_or_else(|| io::Error::other("the transport was stopped"))?;
        let listener = UnixListener::from_std(bound)?;
        self.listener.send_replace(Some(Arc::new(listener)));
        Ok(())
    }

    fn dial<'a>(&'a self, _: NodeId, address: &'a str, _: Lane) -> Pending<'a, Established> {
        Box::pin(async move { Ok(established(UnixStream::connect(address).await?)) })
    }

    fn accept(&self) -> Pending<'_, IncomingStream> {
        let mut changes = self.listener.subscribe();
        Box::pin(async move {
            let Some(listener) = changes.borrow_and_update().clone() else {
                return Err(io::Error::other("the transport is not listening"));
            };
            tokio::select! {
                called = listener.accept() => {
                    let (stream, _) = called?;
                    Ok(IncomingStream {
                        from: "a process on this machine".to_owned(),
                        address: None,
                        established: Box::pin(async { Ok(established(stream)) }),
                    })
                }
                _ = changes.changed() => Err(io::Error::other("the transport was stopped")),
            }
        })
    }

    fn stop(&self) {
        drop(self.take_bound());
        self.listener.send_replace(None);
        // Otherwise the file would stay, and look like a node that does not answer.
        if is_socket(&self.path)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::debug!(path = %self.path.display(), %error, "cannot remove the socket file");
        }
    }

    fn local_address(&self) -> String {
        self.path.display().to_string()
    }

    fn advertised(&self, _: Option<SocketAddr>) -> String {
        self.local_address()
    }
}

fn is_socket(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket())
}

/// Whether there is a socket that no process listens at any more. Any other file at that path belongs to
/// someone else.
fn is_left_behind(path: &Path) -> bool {
    let called = std::os::unix::net::UnixStream::connect(path);
    let refused = called.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
    refused && is_socket(path)
}

fn established(stream: UnixStream) -> Established {
    Established {
        stream: Box::new(stream),
        local: None,
        proof: PeerIdentity::None,
        renewals: CredentialExpiry::never(),
    }
}
