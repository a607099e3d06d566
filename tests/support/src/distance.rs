//! A network on which every message takes the same time, so that a paused clock counts round trips.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_core::Identity;
use raft_core::membership::Peer;
use raft_core::memory::NetworkTransport;
use raft_core::message::Message;
use raft_core::transport::{
    AddressProbe, Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

const ONE_WAY: Duration = Duration::from_millis(10);

/// Delays the messages of a node or a host, and keeps their order unless it has [detours](Self::with_detours).
pub struct DistantTransport {
    transport: Arc<NetworkTransport>,
    detour: Box<Detour>,
    queue: mpsc::UnboundedSender<(Instant, Sending)>,
}

type Detour = dyn Fn(&Message) -> Option<Duration> + Send + Sync;
type Sending = Box<dyn FnOnce(&NetworkTransport) + Send>;

/// The result of `request`, and the round trips between [`DistantTransport`]s that it took, rounded up.
pub async fn round_trips<T>(request: impl Future<Output = T>) -> (T, u128) {
    let began = Instant::now();
    let result = request.await;
    let messages_in_turn = began.elapsed().as_micros() / ONE_WAY.as_micros();
    (result, messages_in_turn.div_ceil(2))
}

impl DistantTransport {
    pub fn new(transport: NetworkTransport) -> Self {
        let transport = Arc::new(transport);
        let (queue, mut waiting) = mpsc::unbounded_channel::<(Instant, Sending)>();
        let sender = Arc::clone(&transport);
        tokio::spawn(async move {
            while let Some((due, send)) = waiting.recv().await {
                sleep_until(due).await;
                send(&sender);
            }
        });
        Self {
            transport,
            detour: Box::new(|_| None),
            queue,
        }
    }

    /// A message for which `detour` returns a time takes that long, so that later ones overtake it.
    #[must_use]
    pub fn with_detours(
        mut self,
        detour: impl Fn(&Message) -> Option<Duration> + Send + Sync + 'static,
    ) -> Self {
        self.detour = Box::new(detour);
        self
    }

    fn later(
        &self,
        detour: Option<Duration>,
        send: impl FnOnce(&NetworkTransport) + Send + 'static,
    ) {
        let Some(detour) = detour else {
            // Fails if the test has ended.
            let _ = self.queue.send((Instant::now() + ONE_WAY, Box::new(send)));
            return;
        };

        let (transport, due) = (Arc::clone(&self.transport), Instant::now() + detour);
        tokio::spawn(async move {
            sleep_until(due).await;
            send(&transport);
        });
    }
}

impl Transport for DistantTransport {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.transport.start(local, inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        self.transport.start_host(local, inbox)
    }

    fn send(&self, to: &Peer, message: Message) {
        let (to, detour) = (to.clone(), (self.detour)(&message));
        self.later(detour, move |transport| transport.send(&to, message));
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        let detour = match &envelope {
            Envelope::Message { message, .. } => (self.detour)(message),
            _ => None,
        };
        let to = to.clone();
        self.later(detour, move |transport| {
            transport.send_envelope(&to, envelope);
        });
    }

    fn probe_address(&self, probe: AddressProbe) {
        self.transport.probe_address(probe);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.transport.send_snapshot(to, snapshot);
    }

    fn stop(&self) {
        self.transport.stop();
    }
}
