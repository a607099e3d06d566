//! Accepts incoming QUIC connections within the limits, and hands their streams to the common
//! transport. During a flood of handshakes it first validates each dialer's address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quinn::{Connection, Endpoint, Incoming};
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{
    ConnectionLimit, ConnectionPermit, CredentialExpiry, Established, IncomingStream, Tasks,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::close_frame;
use crate::connections::{established, presented};
use crate::endpoint::Settings;
use crate::errors::{RENEWED, STOPPED, explain};
use crate::stream::QuicStream;

/// Accepts a bounded number of connections, and hands out their streams.
#[derive(Debug)]
pub(crate) struct Accepting {
    pub(crate) settings: Settings,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) handshake_timeout: Duration,
    /// The limit for connections. The streams are counted when they are accepted.
    pub(crate) permits: Arc<ConnectionLimit>,
    pub(crate) calling: mpsc::Sender<IncomingStream>,
    pub(crate) tasks: Tasks,
    /// The number of handshakes in progress.
    pub(crate) half_open: Arc<AtomicUsize>,
}

/// If more handshakes are in progress, a dialer must first validate its address with a Retry
/// packet. So a flood with forged addresses gets no further, and an honest dialer loses one round
/// trip.
const HALF_OPEN_UNPROVEN_MAX: usize = 16;

/// An incoming connection. If this node ends it, the other end is told the reason.
#[derive(Debug)]
struct Accepted(Connection);

/// Counts a handshake as long as it exists.
#[derive(Debug)]
struct HalfOpen(Arc<AtomicUsize>);

impl Accepting {
    /// Accepts until the endpoint is closed.
    pub(crate) async fn run(self: Arc<Self>, endpoint: Endpoint) {
        while let Some(incoming) = endpoint.accept().await {
            self.admit(incoming);
        }
    }

    fn admit(self: &Arc<Self>, incoming: Incoming) {
        let crowded = self.half_open.load(Ordering::Relaxed) >= HALF_OPEN_UNPROVEN_MAX;
        if crowded && !incoming.remote_address_validated() && incoming.may_retry() {
            if let Err(error) = incoming.retry() {
                tracing::debug!(%error, "failed to send a Retry packet");
            }
            return;
        }
        let from = incoming.remote_address();
        match self.permits.take(Some(from.ip())) {
            Ok(permit) => {
                let half_open = HalfOpen::new(&self.half_open);
                let this = Arc::clone(self);
                let served = async move { this.serve(incoming, half_open, permit).await };
                self.tasks.spawn(served);
            }
            Err(full) => {
                tracing::warn!(%from, setting = full.0, "refused an incoming connection: the connection limit is reached");
                incoming.refuse();
            }
        }
    }

    async fn serve(&self, incoming: Incoming, half_open: HalfOpen, _permit: ConnectionPermit) {
        let from = incoming.remote_address();
        let renewals = self.credentials.renewals();
        let connection = match self.shake_hands(incoming).await {
            Ok(connection) => Accepted(connection),
            // Reported as an incoming connection whose stream could not be made, so that it is
            // counted and logged.
            Err(error) => {
                let error = self.credentials.in_terms_of_secret(error);
                return self.hand_out(from, Err(error)).await;
            }
        };
        drop(half_open);
        let renewals = renewals.until_expiry_of(presented(&connection.0).as_deref());
        let over = renewals.clone().over();
        tokio::select! {
            () = self.hand_out_streams(&connection.0, &renewals) => {}
            () = over => close_frame::close(&connection.0, RENEWED),
        }
    }

    async fn shake_hands(&self, incoming: Incoming) -> io::Result<Connection> {
        let server = self.settings.server(&self.credentials.current())?;
        let connecting = incoming.accept_with(Arc::new(server));
        let connecting = connecting.map_err(|error| explain(&error))?;
        match timeout(self.handshake_timeout, connecting).await {
            Ok(connected) => connected.map_err(|error| explain(&error)),
            Err(late) => Err(late.into()),
        }
    }

    /// Runs until the connection ends.
    async fn hand_out_streams(&self, connection: &Connection, renewals: &CredentialExpiry) {
        loop {
            let (send, recv) = match connection.accept_bi().await {
                Ok(stream) => stream,
                Err(error) => {
                    let from = connection.remote_address();
                    tracing::debug!(%from, "an incoming connection closed: {}", explain(&error));
                    return;
                }
            };
            let stream = QuicStream::new(send, recv, None);
            let renewals = renewals.clone();
            let established = established((connection, stream), &self.credentials, renewals);
            let from = connection.remote_address();
            self.hand_out(from, Ok(established)).await;
        }
    }

    async fn hand_out(&self, from: SocketAddr, established: io::Result<Established>) {
        let caller = IncomingStream {
            from: from.to_string(),
            address: Some(from.ip()),
            established: Box::pin(std::future::ready(established)),
        };
        // Fails only if the transport has stopped.
        let _ = self.calling.send(caller).await;
    }
}

impl Drop for Accepted {
    fn drop(&mut self) {
        // Has no effect on a connection that is closed already.
        close_frame::close(&self.0, STOPPED);
    }
}

impl HalfOpen {
    fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(count))
    }
}

impl Drop for HalfOpen {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
