//! Authenticates incoming calls with the mTLS handshake inside them. Only the calls of peers count
//! against the transport's limit of streams, so that other clients of the port cannot use it up.

use std::future::ready;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use http_body_util::combinators::UnsyncBoxBody;
use raft_core::Identity;
use raft_core::id::NodeId;
use raft_transport_stream::tcp::accept_tls;
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{
    AuthFailure, ByteStream, Established, IncomingStream, Tasks, TransportConfig,
};
use tokio::sync::{mpsc, oneshot};

use super::waiting_room::WaitingRoom;
use crate::call::{BoxError, CallBody, Reader, pipe};

/// The listening side of a running transport.
#[derive(Debug)]
pub(crate) struct Acceptor {
    pub(super) instance: HeaderValue,
    local: Identity,
    credentials: Arc<Credentials>,
    tasks: Tasks,
    unproven: WaitingRoom,
    listener: mpsc::Sender<IncomingStream>,
}

/// A call whose headers have arrived.
pub(super) struct Caller {
    pub(super) claims: NodeId,
    pub(super) address: Option<SocketAddr>,
    pub(super) body: UnsyncBoxBody<Bytes, BoxError>,
    pub(super) on_peer: OnPeer,
}

pub(super) type OnPeer = Box<dyn FnOnce() -> Box<dyn Send> + Send>;

impl Acceptor {
    pub(crate) fn new(
        local: Identity,
        credentials: Arc<Credentials>,
        config: &TransportConfig,
        tasks: Tasks,
        listener: mpsc::Sender<IncomingStream>,
    ) -> Self {
        Self {
            instance: RandomState::new().hash_one(local.node).into(),
            local,
            credentials,
            tasks,
            unproven: WaitingRoom::new(config),
            listener,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.listener.is_closed()
    }

    /// Begins the handshake inside a call, and returns the body of its response.
    pub(super) fn accept(self: &Arc<Self>, caller: Caller) -> CallBody {
        // The result of `on_peer` stays in this channel for as long as the stream exists.
        let (keep, kept) = oneshot::channel();
        let (writer, response) = pipe(kept);
        let abort = writer.aborter();
        // The status tells the dialer that the transport has not chosen this end.
        let reader = Reader::new(caller.body, |_| abort());
        let stream = tokio::io::join(reader, writer);

        let from = match caller.address {
            Some(address) => address.to_string(),
            None => format!("a call in the name of node {}", caller.claims),
        };
        let evicted = self.unproven.enter();
        let this = Arc::clone(self);

        self.tasks.spawn(async move {
            let outcome = tokio::select! {
                biased;
                () = evicted => Err(io::Error::new(io::ErrorKind::TimedOut, "the handshake took too long")),
                outcome = this.authenticate(stream, caller.claims) => outcome,
            };
            let is_peer = outcome.is_ok();
            let incoming = IncomingStream { from, address: None, established: Box::pin(ready(outcome)) };

            if !is_peer {
                // The listener only counts and logs a failure, so a flood of them is not worth a
                // queue.
                let _ = this.listener.try_send(incoming);
                return;
            }

let _ = keep.send((caller.on_peer)());
// This fails only if the transport has stopped.
let _ = this.listener.send(incoming).await;
        });
        response
    }

    async fn authenticate(
        &self,
        stream: impl ByteStream + 'static,
        node: NodeId,
    ) -> io::Result<Established> {
        let established = accept_tls(stream, None, &self.credentials).await?;

        // Clients and other clusters may have certificates from the same CA.
        let claimed = Identity { node, ..self.local };
        established
            .proof
            .admits(claimed)
            .map_err(|text| AuthFailure::Misnamed.of_ours(&text))?;
        Ok(established)
    }
}
