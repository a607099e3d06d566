//! [`RegisteredTransport`], which implements the suite's backend trait for a transport that is
//! registered with `raft-backends`.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use raft_backends::{BindOptions, TlsSection, TransportName, TransportProvider, tls_of_secret};
use raft_core::Identity;
use raft_core::transport::{HostIdentity, Inbox, Transport};
use raft_core::units::{ByteSize, HumanDuration};
use raft_transport_stream::TransportConfig;
use tokio::sync::OnceCell;
use tokio::time::interval;

use super::compiled;
use crate::store::directory;
use crate::transport::{Delivery, Endpoint, TransportBackend, identity};

/// A registered transport, for [`full_transport_conformance!`](crate::full_transport_conformance).
///
/// The suites cannot cut its network or count its dropped messages. To test those too, implement [`TransportBackend`].
#[must_use]
pub struct RegisteredTransport {
    name: TransportName,
    provider: Arc<dyn TransportProvider>,
    new_address: Box<dyn FnMut() -> String>,
    certificate: Box<dyn Fn(Identity) -> Option<TlsSection>>,
    is_on_streams: bool,
}

impl RegisteredTransport {
    /// The transport of this name, with the settings that it was registered with. Its nodes listen at paths in a temporary
    /// directory if it accepts such an address, and otherwise at `127.0.0.1:0`. If it needs certificates, the nodes derive them
    /// from a random secret.
    ///
    /// # Panics
    /// If this build lacks the transport.
    pub fn new(name: impl Into<TransportName>) -> Self {
        let name = name.into();
        let provider = compiled(name.provider());

        let sockets = directory();
        let mut count = 0;
        let mut new_path = move || {
            count += 1;
            format!("{}/{count}.sock", sockets.path().display())
        };
        let new_address: Box<dyn FnMut() -> String> = if provider.check_address(&new_path()).is_ok()
        {
            Box::new(new_path)
        } else {
            Box::new(|| "127.0.0.1:0".to_owned())
        };

        let tls = provider.needs_certificate().then(random_secret).flatten();

        Self {
            name,
            provider,
            new_address,
            certificate: Box::new(move |_| tls.clone()),
            is_on_streams: false,
        }
    }

    /// Sets the function that returns an unused address to listen at.
    pub fn addresses(mut self, new_address: impl FnMut() -> String + 'static) -> Self {
        self.new_address = Box::new(new_address);
        self
    }

    /// Sets the function that returns a node's certificate, in place of the random secret.
    pub fn certificates(mut self, certificate: impl Fn(Identity) -> TlsSection + 'static) -> Self {
        self.certificate = Box::new(move |node| Some(certificate(node)));
        self
    }

    /// Enables the tests of what a transport built on `Streams` additionally guarantees: ordered
    /// messages, fallback addresses, and a limit on the snapshot rate.
    pub fn on_streams(mut self) -> Self {
        self.is_on_streams = true;
        self
    }
}

impl TransportBackend for RegisteredTransport {
    fn open(&mut self, local: Identity, listen: Option<&str>) -> Endpoint {
        let listen = listen.map_or_else(&mut self.new_address, str::to_owned);
        let binder = Arc::new(Binder {
            provider: Arc::clone(&self.provider),
            tls: (self.certificate)(local),
            freed: OnceCell::new(),
        });
        let transport = binder
            .bind(&listen)
            .expect("the transport binds its address");
        let address = transport.local_address().unwrap_or(listen);

        Endpoint::new(transport.into())
            .reached_at(&address)
            .ended(move || Arc::clone(&binder).wait_until_free(address.clone()))
    }

    fn snapshot_bytes(&self) -> u64 {
        64 << 20
    }

    fn reconnects(&self) -> usize {
        256
    }

    fn delivery(&self) -> Delivery {
        if self.is_on_streams {
            Delivery::OnceInOrder
        } else {
            Delivery::AnyHow
        }
    }

    fn dials_fallback_addresses(&self) -> bool {
        self.is_on_streams
    }

    fn limits_snapshot_rate(&self) -> bool {
        self.is_on_streams
    }

    fn serves_hosts(&mut self) -> bool {
        let local = identity(99);
        let endpoint = self.open(local, None);
        let (inbox, _receiver) = Inbox::for_host(1 << 20);

        let started = endpoint
            .transport()
            .start_host(HostIdentity::new(local.cluster, local.node), inbox);
        endpoint.transport().stop();
        !started.is_err_and(|error| error.kind() == io::ErrorKind::Unsupported)
    }
}

impl fmt::Debug for RegisteredTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegisteredTransport")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// `None` in a build without TLS.
fn random_secret() -> Option<TlsSection> {
    let parts = (0..4).map(|part| format!("{:016x}", RandomState::new().hash_one(part)));
    tls_of_secret(&parts.collect::<String>())
}

/// Binds the transport of one node.
struct Binder {
    provider: Arc<dyn TransportProvider>,
    tls: Option<TlsSection>,
    /// Set once the address has been free. It is not checked again, because the node's next
    /// transport may have bound it since.
    freed: OnceCell<()>,
}

impl Binder {
    fn bind(&self, listen: &str) -> io::Result<Box<dyn Transport>> {
        // The suites reconnect often, and need a queue that is smaller than the largest message.
        let mut network = TransportConfig::default();
        network.backoff_min = HumanDuration::from_millis(1);
        network.backoff_max = HumanDuration::from_millis(20);
        network.frame_max = ByteSize(24 << 20);
        network.queue_max = ByteSize(16 << 20);

        let mut options = BindOptions::new(listen, &network);
        options.tls = self.tls.as_ref();
        self.provider.bind(&options)
    }

    /// A `Transport` does not tell when its tasks have ended, so this waits until its address can be bound again.
    async fn wait_until_free(self: Arc<Self>, address: String) {
        let wait = async || {
            let mut attempts = interval(Duration::from_millis(2));
            // The first tick is immediate, and the stopped tasks need a turn.
            attempts.tick().await;
            loop {
                attempts.tick().await;
                if let Ok(probe) = self.bind(&address) {
                    return probe.stop();
                }
            }
        };
        self.freed.get_or_init(wait).await;
    }
}
