//! The Raft transport on the port of an HTTP server.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::extract::Request;
use axum::response::Response;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::erased::boxed;

/// The route of a server on which other nodes call the transport. No limit or middleware applies to it, and it outlasts the
/// server's stop, because the node still has to transfer its leadership then.
#[derive(Clone, Default)]
pub struct PeerRoute(Arc<Mutex<Option<Mount>>>);

/// Keeps a transport on its route. When this is dropped, a server that has stopped closes its port.
#[derive(Debug)]
pub struct Mounted(PeerRoute);

/// The means by which the transport vouches for the caller of one call.
#[derive(Debug, Default)]
pub struct PeerProof(pub(super) watch::Sender<usize>);

/// Counts among the calls of peers on its connection.
struct ProvenCall(watch::Sender<usize>);

pub(super) type Answer = Arc<dyn Fn(Request, PeerProof) -> Response + Send + Sync>;

struct Mount {
    path: &'static str,
    answer: Answer,
    stopped_servers: JoinSet<()>,
    closing: CancellationToken,
}

impl PeerRoute {
    /// Gives the calls of `path` to `answer`.
    pub fn mount(
        &self,
        path: &'static str,
        answer: impl Fn(Request, PeerProof) -> Response + Send + Sync + 'static,
    ) -> Mounted {
        *self.lock() = Some(Mount {
            path,
            answer: Arc::new(answer),
            stopped_servers: JoinSet::new(),
            closing: CancellationToken::new(),
        });
        Mounted(self.clone())
    }

    /// The transport, if one is mounted at this path.
    pub fn at(&self, path: &str) -> Option<Answer> {
        let mount = self.lock();
        let mount = mount.as_ref().filter(|mount| mount.path == path)?;
        Some(Arc::clone(&mount.answer))
    }

    pub(super) fn is_mounted(&self) -> bool {
        self.lock().is_some()
    }

    /// Runs the rest of a server, which must end soon after its token is cancelled.
    pub(super) fn keep_serving<F>(&self, server: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(mount) = self.lock().as_mut() {
            mount
                .stopped_servers
                .spawn(boxed(server(mount.closing.clone())));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Mount>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for PeerRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerRoute").finish_non_exhaustive()
    }
}

impl Mounted {
    /// As dropping it, but waits until the last frames are sent, and the port can be bound again.
    pub async fn close(self) {
        let mount = self.0.lock().take();
        if let Some(mut mount) = mount {
            mount.closing.cancel();
            while mount.stopped_servers.join_next().await.is_some() {}
        }
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        self.0.lock().take();
    }
}

impl PeerProof {
    /// Takes the connection out of `connections_max`, and keeps it open until the result is dropped.
    pub fn confirm(self) -> impl Send + 'static {
        self.0.send_modify(|calls| *calls += 1);
        ProvenCall(self.0)
    }
}

impl Drop for ProvenCall {
    fn drop(&mut self) {
        self.0.send_modify(|calls| *calls -= 1);
    }
}
