//! The outgoing lanes of a host. One node ID may have several addresses, because the lone nodes of
//! different groups listen separately. So lanes are kept by node and address, created on first use,
//! and removed when idle.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::tasks::keep_running;
use raft_core::membership::Peer;
use raft_core::wire::Lane;

use crate::context::Context;
use crate::sender::Sender;
use crate::sender::queue::{Found, Queue};

/// The queues of a host. Each has a task, and both end when they are no longer used. Clones share
/// the queues.
#[derive(Clone, Default)]
pub(crate) struct Routes(Arc<Mutex<Queues>>);

/// Lone nodes of one id listen at one address for each group.
type Queues = BTreeMap<(NodeId, Lane), BTreeMap<String, Arc<Queue>>>;

/// The factors by which a host's queues exceed `queue_messages_max` and `queue_max`. They hold a
/// message for each of 100,000 groups, and the entries that a host keeps in flight to one peer by
/// default.
const MESSAGES_FACTOR: usize = 64;
const BYTES_FACTOR: usize = 4;

impl Routes {
    /// Calls `put` with the queue for `to` and its address. `None` if no address is known. `group`
    /// is that of the message.
    pub(crate) fn with_queue<T>(
        &self,
        context: &Arc<Context>,
        (to, group): (&Peer, Option<GroupId>),
        lane: Lane,
        put: impl FnOnce(&Queue, &str) -> T,
    ) -> Option<T> {
        let mut queues = self.0.lock();
        let of_peer = queues.entry((to.id, lane)).or_default();
        let contact = (to.address.is_empty()).then(|| context.contacts.locating(to.id, group));

        let mut put = Some(put);
        let mut put_at = |address: &str| {
            let (address, queue) = route(of_peer, address)?;
            put.take().map(|put| put(queue, address))
        };
        let done = match &contact {
            Some(contact) => contact.with_address(&mut put_at).flatten(),
            None => put_at(&to.address),
        };
        if done.is_some() {
            return done;
        }

        let address = contact.map_or_else(
            || Some(to.address.clone()),
            |contact| contact.other_than(""),
        );
        let Some(address) = address else {
            queues.retain(|_, of_peer| !of_peer.is_empty());
            return None;
        };

        let open = || self.open(context, (to.id, &address), lane);
        let queue = of_peer.entry(address.clone()).or_insert_with(open);
        put.map(|put| put(queue, &address))
    }

    fn open(
        &self,
        context: &Arc<Context>,
        (peer, address): (NodeId, &str),
        lane: Lane,
    ) -> Arc<Queue> {
        let config = &context.config;
        let messages_max = config.queue_messages_max.saturating_mul(MESSAGES_FACTOR);
        let bytes_max = config.queue_max.in_memory().saturating_mul(BYTES_FACTOR);
        let queue = Arc::new(Queue::new(address, messages_max, bytes_max));
        let sender = Sender::new(Arc::clone(context), peer, lane, Arc::clone(&queue));

        let routes = self.clone();
        let address = address.to_owned();
        let send = move || {
            routes
                .clone()
                .serve(sender.clone(), (peer, lane), address.clone())
        };
        context.tasks.spawn(keep_running("sender", send, drop));
        queue
    }

    /// Runs the sender of a queue until the queue is closed.
    async fn serve(self, mut sender: Sender, key: (NodeId, Lane), address: String) {
        loop {
            sender.run_while_used().await;
            if self.close(key, &address) {
                return;
            }
        }
    }

    /// Removes a queue, unless a message has just arrived. Returns whether it did.
    fn close(&self, key: (NodeId, Lane), address: &str) -> bool {
        let mut queues = self.0.lock();
        let of_peer = queues.entry(key).or_default();
        if of_peer.get(address).is_some_and(|queue| !queue.is_idle()) {
            return false;
        }
        of_peer.remove(address);
        if of_peer.is_empty() {
            queues.remove(&key);
        }
        true
    }
}

/// The queue for an address. All addresses that lead to a host share one, because a host keeps only
/// the newest connection of each peer and lane, so two would displace each other.
fn route<'a>(
    of_peer: &'a BTreeMap<String, Arc<Queue>>,
    address: &str,
) -> Option<(&'a String, &'a Arc<Queue>)> {
    let own = of_peer.get_key_value(address)?;
    let leads_to_host = |(_, queue): &(&String, &Arc<Queue>)| queue.found() == Found::Host;
    match of_peer.len() > 1 && leads_to_host(&own) {
        true => of_peer.iter().find(leads_to_host).or(Some(own)),
        false => Some(own),
    }
}
