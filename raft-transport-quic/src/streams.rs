//! Implements [`Streams`] with QUIC, which is all that the common stream transport needs from a
//! network. It owns the endpoint from binding to closing.

use std::future::Future;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;
use quinn::Endpoint;
use raft_core::Identity;
use raft_core::id::NodeId;
use raft_core::internal::tasks::keep_running;
use raft_core::wire::Lane;
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{
    ConnectionLimit, Established, IncomingStream, Pending, Streams, Tasks, TransportConfig,
    TransportStats,
};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::accepting::Accepting;
use crate::closing::close;
use crate::connections::Connections;
use crate::endpoint::{self, PACKET_BYTES_MAX, Settings};
use crate::reset::endpoint_config;
use crate::runtime::ListedRuntime;

/// Dials and listens over one UDP socket.
#[derive(Debug)]
pub(crate) struct QuicStreams {
    local_address: SocketAddr,
    config: TransportConfig,
    settings: Settings,
    credentials: Arc<Credentials>,
    connections: Connections,
    state: Mutex<Lifecycle>,
    /// Passes on incoming streams from the accepting tasks.
    calling: mpsc::Sender<IncomingStream>,
    callers: tokio::sync::Mutex<mpsc::Receiver<IncomingStream>>,
}

#[derive(Debug)]
enum Lifecycle {
    /// Bound at once, so that no other program gets the address and errors show early.
    Bound(UdpSocket),
    Running(Running),
    /// The tasks that are left to wait for.
    Stopped(Option<Tasks>),
}

#[derive(Debug)]
struct Running {
    endpoint: Endpoint,
    /// The tasks of the QUIC stack.
    drivers: Tasks,
    runtime: Handle,
}

/// The largest number of incoming streams that wait to be accepted. Further ones wait in their
/// connections.
const CALLERS_AHEAD: usize = 16;

impl QuicStreams {
    /// Binds the address to listen at.
    pub(crate) fn bind(
        listen: &str,
        config: &TransportConfig,
        credentials: Arc<Credentials>,
    ) -> io::Result<Self> {
        let socket = endpoint::bind(listen)?;
        let settings = Settings::new(config);
        let (calling, callers) = mpsc::channel(CALLERS_AHEAD);
        Ok(Self {
            local_address: socket.local_addr()?,
            config: config.clone(),
            connections: Connections::new(settings.clone(), Arc::clone(&credentials)),
            settings,
            credentials,
            state: Mutex::new(Lifecycle::Bound(socket)),
            calling,
            callers: tokio::sync::Mutex::new(callers),
        })
    }

    /// The address that was bound.
    pub(crate) fn listen_address(&self) -> SocketAddr {
        self.local_address
    }

    fn run(&self, socket: UdpSocket, tasks: &Tasks) -> io::Result<Running> {
        let runtime = Handle::try_current().map_err(io::Error::other)?;
        let drivers = Tasks::new(runtime.clone());
        let server = self.settings.server(&self.credentials.current())?;

        let mut config = endpoint_config(&self.credentials);
        config
            .max_udp_payload_size(PACKET_BYTES_MAX)
            .map_err(io::Error::other)?;
        let endpoint = Endpoint::new(
            config,
            Some(server),
            socket,
            Arc::new(ListedRuntime(drivers.clone())),
        )?;

        let accepting = Arc::new(Accepting {
            settings: self.settings.clone(),
            credentials: Arc::clone(&self.credentials),
            handshake_timeout: self.config.handshake_timeout.0,
            permits: Arc::new(ConnectionLimit::new(&with_room_to_be_told(&self.config))),
            calling: self.calling.clone(),
            tasks: tasks.clone(),
            half_open: Arc::default(),
        });
        let listening = endpoint.clone();
        let accept = move || Arc::clone(&accepting).run(listening.clone());
        tasks.spawn(keep_running("QUIC listener", accept, drop));
        Ok(Running {
            endpoint,
            drivers,
            runtime,
        })
    }

    fn endpoint(&self) -> io::Result<Endpoint> {
        match &*self.state.lock() {
            Lifecycle::Running(running) => Ok(running.endpoint.clone()),
            Lifecycle::Bound(_) | Lifecycle::Stopped(_) => {
                Err(io::Error::other("the transport is not running"))
            }
        }
    }
}

/// Allows a few more connections than streams. A dialer over the limit is told the reason on a
/// stream of such a connection.
fn with_room_to_be_told(config: &TransportConfig) -> TransportConfig {
    const ROOM: usize = 16;
    let mut config = config.clone();
    for most in [
        &mut config.inbound_connections_max,
        &mut config.inbound_connections_per_address_max,
    ] {
        *most = most.saturating_add(ROOM);
    }
    config
}

impl Streams for QuicStreams {
    fn start(&self, local: Identity, tasks: &Tasks) -> io::Result<()> {
        self.credentials.begin(local, tasks)?;
        let mut state = self.state.lock();
        let Lifecycle::Bound(socket) = &*state else {
            return Err(io::Error::other("the transport was started or stopped"));
        };
        let socket = socket.try_clone()?;
        *state = Lifecycle::Running(self.run(socket, tasks)?);
        Ok(())
    }

    fn dial<'a>(&'a self, peer: NodeId, address: &'a str, lane: Lane) -> Pending<'a, Established> {
        Box::pin(async move {
            let endpoint = self.endpoint()?;
            let to = (peer, address);
            self.connections.open(&endpoint, to, lane).await
        })
    }

    fn abandon(&self, peer: NodeId) {
        self.connections.abandon(peer);
    }

    fn accept(&self) -> Pending<'_, IncomingStream> {
        Box::pin(async {
            let caller = self.callers.lock().await.recv().await;
            caller.ok_or_else(|| io::Error::other("the transport was stopped"))
        })
    }

    fn stop(&self) {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, Lifecycle::Stopped(None)) {
            Lifecycle::Bound(_) => {}
            Lifecycle::Running(running) => {
                let Running {
                    endpoint,
                    drivers,
                    runtime,
                } = running;
                *state = Lifecycle::Stopped(Some(drivers.clone()));
                drop(state);
                runtime.spawn(close(endpoint, drivers));
            }
            stopped @ Lifecycle::Stopped(_) => *state = stopped,
        }
    }

    fn ended(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            // Streams that were not accepted would keep their connections open.
            let mut callers = self.callers.lock().await;
            callers.close();
            while callers.try_recv().is_ok() {}
            let drivers = match &*self.state.lock() {
                Lifecycle::Stopped(Some(drivers)) => drivers.clone(),
                Lifecycle::Bound(_) | Lifecycle::Running(_) | Lifecycle::Stopped(None) => return,
            };
            drivers.ended().await;
        })
    }

    fn count(&self, stats: &mut TransportStats) {
        self.credentials.count(stats);
    }

    fn local_address(&self) -> String {
        self.local_address.to_string()
    }

    fn advertised(&self, local: Option<SocketAddr>) -> String {
        let mut address = self.local_address;
        if address.ip().is_unspecified()
            && let Some(seen) = local
        {
            address.set_ip(seen.ip());
        }
        address.to_string()
    }
}
