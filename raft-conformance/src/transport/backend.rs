//! The interface between the transport suite and the transport under test: how to create one, and
//! which faults its network can simulate.

use std::fmt;
use std::future::Future;
use std::io::Write;
use std::pin::Pin;
use std::process::{ExitCode, Termination};
use std::sync::Arc;
use std::time::Duration;

use raft_core::Identity;
use raft_core::id::NodeId;
use raft_core::transport::Transport;

/// A kind of transport to test. Each property uses one backend for all its nodes.
pub trait TransportBackend {
    /// Creates a transport for the node `local`, without starting it. It is called on the suite's runtime,
    /// and may be called again for the same node when that restarts.
    ///
    /// If `listen` is given, the transport listens at this address. An earlier transport [was reached
    /// at](Endpoint::address) it and has stopped. Without it, the transport listens at any address that no
    /// other node has had. A transport that finds nodes by their ids can ignore it.
    fn open(&mut self, local: Identity, listen: Option<&str>) -> Endpoint;

    /// How long a property waits for an expected event before it fails. The default of a minute is enough
    /// for loaded machines.
    #[doc(alias = "timeout")]
    fn patience(&self) -> Duration {
        Duration::from_secs(60)
    }

    /// The size of the largest snapshot, in bytes. Its content is generated when it is read and discarded
    /// when it is written, so it needs time but no memory. The default is 1 GiB.
    fn snapshot_bytes(&self) -> u64 {
        1 << 30
    }

    /// The most bytes that may be on their way to a peer that accepts no entries. This includes every queue
    /// and buffer from the sender's `send` to the receiver's inbox. The default is 64 MiB.
    fn held_bytes_max(&self) -> usize {
        64 << 20
    }

    /// How often a connection is broken and restored in the test for leaks. The default is 2,000.
    fn reconnects(&self) -> usize {
        2_000
    }

    /// Cuts the link between two nodes in both directions until it is healed, and ends their connections.
    /// Other links are unaffected. Returns `None`, the default, if the network cannot be cut.
    #[doc(alias = "partition")]
    fn cut(&mut self, one: NodeId, other: NodeId) -> Option<Heal> {
        let _ = (one, other);
        None
    }

    /// Makes the whole network as unreliable as its kind can be, until it is healed. It loses, repeats,
    /// delays, reorders and corrupts data, or breaks connections in the middle of a message. The choices are
    /// random, starting from `seed`. Some data must arrive intact, so that a node that keeps trying is
    /// heard. Returns `None`, the default, if the network cannot be disturbed.
    fn disturb(&mut self, seed: u64) -> Option<Heal> {
        let _ = seed;
        None
    }

    /// The order and repetition that the transport guarantees beyond the contract. The default is
    /// [`Delivery::AnyHow`].
    fn delivery(&self) -> Delivery {
        Delivery::AnyHow
    }

    /// Whether the transport implements [`Transport::set_fallback_addresses`], as one on `Streams` does. The default is no.
    fn dials_fallback_addresses(&self) -> bool {
        false
    }

    /// Whether the transport implements [`Transport::set_snapshot_rate`], as one on `Streams` does. The default is no.
    fn limits_snapshot_rate(&self) -> bool {
        false
    }

    /// Whether the transport implements [`Transport::start_host`]. If not, the properties of hosts are skipped. It is
    /// called on the suite's runtime. The default is yes.
    fn serves_hosts(&mut self) -> bool {
        true
    }

    /// Whether the backend supports everything that the properties may use. If so, a
    /// [skipped](Verdict::Skipped) property fails, unless it does not apply to this kind of transport. The default is no.
    fn lacks_nothing(&self) -> bool {
        false
    }
}

/// Restores a network that was cut or disturbed.
pub type Heal = Box<dyn FnOnce() + Send>;

/// A transport's guarantees about repeated and reordered messages. The contract requires none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Delivery {
    /// A message may arrive twice, and after one that was sent later.
    AnyHow,
    /// A message arrives at most once. The messages of one lane to one incarnation of a node arrive in the
    /// order in which they were sent, though some may be missing.
    OnceInOrder,
}

/// One node's transport, with optional hooks that let the suite test more than the [`Transport`]
/// trait shows.
#[derive(Clone)]
pub struct Endpoint {
    transport: Arc<dyn Transport>,
    address: Option<String>,
    dropped: Option<Arc<dyn Fn() -> u64 + Send + Sync>>,
    ended: Option<Arc<dyn Fn() -> Ended + Send + Sync>>,
}

type Ended = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Endpoint {
    /// A transport that others reach at its [`Transport::local_address`].
    pub fn new(transport: Arc<dyn Transport>) -> Self {
        Self {
            transport,
            address: None,
            dropped: None,
            ended: None,
        }
    }

    /// Sets the address at which others reach the transport.
    #[must_use]
    pub fn reached_at(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Sets a function that returns the number of dropped messages since the start. These are messages that
    /// were passed to `send` and will never reach an inbox, as far as the sender can know. Messages that
    /// were lost with a broken connection may be left out.
    #[must_use]
    pub fn dropped(mut self, count: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        self.dropped = Some(Arc::new(count));
        self
    }

    /// Sets a function that waits until the transport has stopped and its last task has ended.
    #[must_use]
    pub fn ended<F>(mut self, wait: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.ended = Some(Arc::new(move || Box::pin(wait())));
        self
    }

    /// The address at which others reach the transport, in the form used in a membership.
    pub fn address(&self) -> String {
        let local = || self.transport.local_address().unwrap_or_default();
        self.address.clone().unwrap_or_else(local)
    }

    pub(crate) fn transport(&self) -> &Arc<dyn Transport> {
        &self.transport
    }

    pub(super) fn drop_count(&self) -> Option<u64> {
        self.dropped.as_ref().map(|count| count())
    }

    pub(crate) fn end(&self) -> Option<Ended> {
        self.ended.as_ref().map(|wait| wait())
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("address", &self.address())
            .finish_non_exhaustive()
    }
}

/// The result of a property that did not fail. A test may return it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// The backend has the property.
    Held,
    /// The property was not tested, because the backend does not support what is named here.
    Skipped(&'static str),
}

impl Termination for Verdict {
    fn report(self) -> ExitCode {
        if let Self::Skipped(want) = self {
            let test = std::thread::current();
            let name = test.name().unwrap_or("a property");
            // The test passes anyway, so this is printed even if the harness keeps the output of tests
            // back. If there is no standard error, nobody sees it.
            let _ = writeln!(std::io::stderr(), "{name}: skipped, there is no {want}");
        }
        ExitCode::SUCCESS
    }
}
