//! A network that can be cut and disturbed. Every node is reached through a relay or a router.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_conformance::transport::{Delivery, Endpoint, Heal, TransportBackend};
use raft_core::Identity;
use raft_core::id::NodeId;
use tokio::sync::watch;

use super::backend::{Bind, config, endpoint};
use super::chance::Chance;

/// Transports over such a network. A cut affects all dialers of both nodes; the suite only looks at
/// connections to other nodes.
pub(crate) struct Rough {
    bind: Bind,
    between: Between,
    reached: Vec<Reached>,
    disturbance: Disturbance,
}

/// Starts the relay or router before a node, and returns its address.
pub(crate) type Between = fn(Weather) -> String;

type Disturbance = Arc<Mutex<Option<Chance>>>;

struct Reached {
    node: NodeId,
    address: String,
    leads_to: Arc<Mutex<String>>,
    is_open: Arc<watch::Sender<bool>>,
}

/// The present faults on the way to and from one node.
#[derive(Clone)]
pub(crate) struct Weather {
    leads_to: Arc<Mutex<String>>,
    /// False while the way is cut.
    pub(crate) open: watch::Receiver<bool>,
    disturbance: Disturbance,
}

impl Rough {
    pub(crate) fn new(bind: Bind, between: Between) -> Self {
        Self {
            bind,
            between,
            reached: Vec::new(),
            disturbance: Disturbance::default(),
        }
    }

    /// The way to a node that is about to start, at the address of an earlier one or a new one, and
    /// the address that it will lead to.
    fn way(&mut self, node: NodeId, listen: Option<&str>) -> (String, Arc<Mutex<String>>) {
        let known = self.reached.iter();
        let mut known = known.filter(|reached| listen == Some(&reached.address));
        if let Some(reached) = known.next() {
            return (reached.address.clone(), Arc::clone(&reached.leads_to));
        }
        let leads_to = Arc::<Mutex<String>>::default();
        let (is_open, open) = watch::channel(true);
        let address = (self.between)(Weather {
            leads_to: Arc::clone(&leads_to),
            open,
            disturbance: Arc::clone(&self.disturbance),
        });
        self.reached.push(Reached {
            node,
            address: address.clone(),
            leads_to: Arc::clone(&leads_to),
            is_open: Arc::new(is_open),
        });
        (address, leads_to)
    }
}

impl TransportBackend for Rough {
    fn open(&mut self, local: Identity, listen: Option<&str>) -> Endpoint {
        let (address, leads_to) = self.way(local.node, listen);
        let mut config = config();
        // Otherwise other nodes would find a way around the cut.
        config.advertise.clone_from(&address);
        let transport = (self.bind)("127.0.0.1:0", config, local).expect("a free address");
        *leads_to.lock() = transport.listen_address().to_string();
        endpoint(transport).reached_at(address)
    }

    fn cut(&mut self, one: NodeId, other: NodeId) -> Option<Heal> {
        let theirs = self.reached.iter();
        let theirs = theirs.filter(|reached| reached.node == one || reached.node == other);
        let theirs: Vec<_> = theirs.map(|reached| Arc::clone(&reached.is_open)).collect();
        let set = move |open: bool| {
            for is_open in &theirs {
                is_open.send_replace(open);
            }
        };
        set(false);
        Some(Box::new(move || set(true)))
    }

    fn disturb(&mut self, seed: u64) -> Option<Heal> {
        let disturbance = Arc::clone(&self.disturbance);
        *disturbance.lock() = Some(Chance::from_seed(seed));
        Some(Box::new(move || {
            let chance = disturbance.lock().take();
            let was_asked = chance.is_some_and(|chance| chance.was_asked());
            assert!(was_asked, "nothing has passed the disturbed network");
        }))
    }

    fn delivery(&self) -> Delivery {
        Delivery::OnceInOrder
    }

    fn lacks_nothing(&self) -> bool {
        true
    }
}

impl Weather {
    /// The present address of the node.
    pub(crate) fn destination(&self) -> String {
        self.leads_to.lock().clone()
    }

    pub(crate) fn is_cut(&self) -> bool {
        !*self.open.borrow()
    }

    /// Calls `what` for a random fault, while the network is disturbed.
    pub(crate) fn disturbed<T>(&self, what: impl FnOnce(&mut Chance) -> T) -> Option<T> {
        self.disturbance.lock().as_mut().map(what)
    }
}
