//! Lets the Raft transport share the port of an HTTP server.
//!
//! Raft must keep working when clients fill the server, and while it stops. So the transport has a
//! route of its own, and a connection on which a peer has authenticated is exempt from the limits.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use raft_base::erased::boxed;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The route of a server on which other nodes call the transport. No limit or middleware applies to
/// it, and its calls outlast the server's stop, because the node still runs then.
#[derive(Clone, Default)]
pub struct PeerRoute {
    mount: Arc<Mutex<Option<Mount>>>,
    /// It stays set while the node restarts.
    was_mounted: Arc<AtomicBool>,
}

/// Keeps a transport on its route. When this is dropped, a server that has stopped closes the
/// connections of the peers.
#[derive(Debug)]
pub struct Mounted(PeerRoute);

/// Lets the transport report that the caller of one call has authenticated as a peer.
#[derive(Debug, Default)]
pub struct PeerProof(pub(crate) watch::Sender<usize>);

/// Counts among the calls of peers on its connection.
struct ProvenCall(watch::Sender<usize>);

pub(crate) type Answer = Arc<dyn Fn(Request, PeerProof) -> Response + Send + Sync>;

struct Mount {
    path: &'static str,
    answer: Answer,
    before_close: Option<BoxFuture<'static, ()>>,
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
        self.was_mounted.store(true, Ordering::Relaxed);
        *self.lock() = Some(Mount {
            path,
            answer: Arc::new(answer),
            before_close: None,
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

    /// Keeps a stopping server's port open until `work` has ended, because no peer can connect
    /// afterwards. Does nothing unless a transport is mounted.
    pub fn before_close(&self, work: BoxFuture<'static, ()>) {
        if let Some(mount) = self.lock().as_mut() {
            mount.before_close = Some(work);
        }
    }

    pub(crate) async fn prepare_close(&self) {
        let work = self
            .lock()
            .as_mut()
            .and_then(|mount| mount.before_close.take());
        if let Some(work) = work {
            work.await;
        }
    }

    /// Whether a transport shares the port.
    pub(crate) fn is_used(&self) -> bool {
        self.was_mounted.load(Ordering::Relaxed)
    }

    /// Runs the rest of a server, which must end soon after its token is cancelled.
    pub(crate) fn keep_serving<F>(&self, server: impl FnOnce(CancellationToken) -> F)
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
        self.mount.lock()
    }
}

impl fmt::Debug for PeerRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerRoute").finish_non_exhaustive()
    }
}

impl Mounted {
    /// As dropping it, but waits until the last frames are sent.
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
    /// Takes the connection out of `connections_max`, and keeps it open until the result is
    /// dropped.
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
