//! Implements [`Streams`] with gRPC calls, which is all that the common stream transport needs from
//! a network.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::id::NodeId;
use raft_core::wire::Lane;
use raft_transport_stream::tcp::{SocketOptions, advertised};
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{
    Established, IncomingStream, Pending, Streams, Tasks, TransportConfig, TransportStats,
};
use tokio::sync::mpsc;

use crate::dial::Dialer;
use crate::serve::{Acceptor, RaftService, Server};

#[derive(Debug)]
pub(crate) struct GrpcStreams {
    address: SocketAddr,
    service: RaftService,
    /// `None` if the application serves `service`.
    server: Option<Server>,
    config: TransportConfig,
    credentials: Arc<Credentials>,
    dialer: OnceLock<Dialer>,
    /// The calls whose handshake has ended. `None` unless the transport runs.
    incoming: Mutex<Option<mpsc::Receiver<IncomingStream>>>,
}

/// The calls that wait for the listener's task.
const BACKLOG: usize = 16;

impl GrpcStreams {
    pub(crate) fn new(
        address: SocketAddr,
        service: RaftService,
        server: Option<Server>,
        config: TransportConfig,
        credentials: Arc<Credentials>,
    ) -> Self {
        Self {
            address,
            service,
            server,
            config,
            credentials,
            dialer: OnceLock::new(),
            incoming: Mutex::default(),
        }
    }

    async fn next_call(&self) -> io::Result<IncomingStream> {
        let next = poll_fn(|cx| match &mut *self.incoming.lock() {
            Some(incoming) => incoming.poll_recv(cx),
            // The transport has stopped, and this task is about to end.
            None => Poll::Pending,
        });
        next.await.ok_or_else(not_running)
    }
}

impl Streams for GrpcStreams {
    fn start(&self, local: Identity, tasks: &Tasks) -> io::Result<()> {
        self.credentials.begin(local, tasks)?;
        if let Some(server) = &self.server {
            server.tcp.start(local, tasks)?;
        }

        let options = SocketOptions::new(&self.config);
        let dialer = Dialer::new(
            local.node,
            Arc::clone(&self.credentials),
            options,
            tasks.clone(),
        );
        // Ignored, because `start` is called only once.
        let _ = self.dialer.set(dialer);

        let (listener, incoming) = mpsc::channel(BACKLOG);
        *self.incoming.lock() = Some(incoming);
        let credentials = Arc::clone(&self.credentials);
        let acceptor = Acceptor::new(local, credentials, &self.config, tasks.clone(), listener);
        self.service.attach(acceptor)
    }

    fn dial<'a>(&'a self, peer: NodeId, address: &'a str, _: Lane) -> Pending<'a, Established> {
        Box::pin(async move {
            let dialer = self.dialer.get().ok_or_else(not_running)?;
            dialer.dial(peer, address).await
        })
    }

    fn accept(&self) -> Pending<'_, IncomingStream> {
        let Some(server) = &self.server else {
            return Box::pin(self.next_call());
        };
        Box::pin(async {
            tokio::select! {
                biased;
                call = self.next_call() => call,
                error = server.run(&self.service) => Err(error),
            }
        })
    }

    fn stop(&self) {
        *self.incoming.lock() = None;
        if let Some(server) = &self.server {
            server.stop();
        }
    }

    fn ended(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            if let Some(server) = &self.server {
                server.ended().await;
            }
        })
    }

    fn count(&self, stats: &mut TransportStats) {
        self.credentials.count(stats);
    }

    fn local_address(&self) -> String {
        self.address.to_string()
    }

    fn advertised(&self, local: Option<SocketAddr>) -> String {
        advertised(self.address, local)
    }
}

fn not_running() -> io::Error {
    io::Error::other("the transport is not running")
}
