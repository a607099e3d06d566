//! What this node remembers about each peer between connections.
//!
//! All lanes to a peer share one [`Contact`]. It holds the addresses to try, wakes a lane from its
//! backoff when the peer dials in, marks stale connections, and keeps an outage from being logged
//! repeatedly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Peer;
use raft_core::wire::FrameKind;
use tokio::sync::watch;
use tokio::time::Instant;

/// One [`Contact`] for each peer that was dialed, or has dialed. Bounded.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    peers: Mutex<BTreeMap<Caller, Arc<Contact>>>,
}

/// A peer. For a host, each lone node is a peer of its own, and is told apart by its group.
pub(crate) type Caller = (NodeId, Option<GroupId>);

/// The state that all lanes to one peer share.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    known: watch::Sender<Known>,
    /// The problems that were logged since the peer was last reached.
    told: Mutex<BTreeSet<String>>,
    heard: Mutex<Heard>,
    /// Locked while a new address of the peer is checked.
    pub(crate) dispute: tokio::sync::Mutex<Option<Dispute>>,
}

/// A member that has answered while a different process claimed its identity.
#[derive(Debug)]
pub(crate) struct Dispute {
    /// The address at which the member has answered.
    pub(crate) address: String,
    /// The last time that it did.
    pub(crate) answered: Instant,
    /// The last time that the node was told.
    pub(crate) reported: Instant,
}

/// The last frames on the control lane from a peer to this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Heard {
    /// The arrival of the last message, if there was one.
    pub(crate) message: Option<Instant>,
    /// The arrival of the last ping, if there was one.
    pub(crate) ping: Option<Instant>,
}

#[derive(Clone, Debug, Default)]
struct Known {
    /// The address in the peer's last hello. Empty if there was none.
    address: String,
    /// Whether that address is from the peer's settings, and was accepted under the current
    /// `recorded` one.
    is_accepted: bool,
    /// The peer's address in the membership. Empty if it is not a member.
    recorded: String,
    /// The peer's address in this node's configuration. Empty if that has none.
    configured: String,
    /// The number of times that the peer has dialed this node.
    calls: u64,
    /// Connections to the peer that are older than this are no longer answered, although a newer
    /// one is.
    stale_before: Option<Instant>,
}

/// More than any group has members.
const CALLERS_MAX: usize = 1_024;
/// The largest number of problems that are logged during one outage.
const TOLD_MAX: usize = 4;

impl Contacts {
    /// The contact with a peer that this node dials.
    pub(crate) fn of(&self, peer: NodeId) -> Arc<Contact> {
        Arc::clone(self.lock().entry((peer, None)).or_default())
    }

    /// Records the addresses in the membership.
    pub(crate) fn set_members(&self, members: &[Peer]) {
        let members: BTreeMap<NodeId, &str> = members
            .iter()
            .map(|peer| (peer.id, peer.address.as_str()))
            .collect();
        let mut peers = self.lock();
        for id in members.keys() {
            peers.entry((*id, None)).or_default();
        }
        for ((id, _), contact) in peers.iter() {
            let address = members.get(id).copied().unwrap_or_default();
            contact.set_recorded(address);
        }
    }

    /// Records the addresses in this node's configuration.
    pub(crate) fn set_fallbacks(&self, configured: &[Peer]) {
        for peer in configured {
            let known = &self.of(peer.id).known;
            known.send_modify(|known| known.configured.clone_from(&peer.address));
        }
    }

    /// Records a peer's hello, with its address. `is_stated` tells whether that is from the peer's
    /// settings.
    pub(crate) fn called(&self, caller: Caller, address: &str, is_stated: bool) {
        if let (node, Some(_)) = caller {
            // The lanes of a host wait for any call under the node's id.
            self.called((node, None), "", false);
        }
        let contact = {
            let mut peers = self.lock();
            if peers.len() >= CALLERS_MAX && !peers.contains_key(&caller) {
                return;
            }
            let of_node = peers.get(&(caller.0, None));
            let recorded = of_node.map(|contact| contact.known.borrow().recorded.clone());
            let contact = peers.entry(caller).or_insert_with(|| {
                let contact = Contact::default();
                let recorded = recorded.unwrap_or_default();
                contact.known.send_modify(|known| known.recorded = recorded);
                Arc::new(contact)
            });
            Arc::clone(contact)
        };
        contact.known.send_modify(|known| {
            known.calls += 1;
            if !address.is_empty() {
                address.clone_into(&mut known.address);
                known.is_accepted = is_stated;
            }
        });
    }

    /// The contact with `caller`, or else the one with its node, if there is one already.
    pub(crate) fn find(&self, caller: Caller) -> Option<Arc<Contact>> {
        let peers = self.lock();
        let found = peers.get(&caller).or_else(|| peers.get(&(caller.0, None)));
        found.map(Arc::clone)
    }

    /// The contact that knows where the replica of `group` at `peer` is: that of a host, or else of
    /// a lone node.
    pub(crate) fn locating(&self, peer: NodeId, group: Option<GroupId>) -> Arc<Contact> {
        let of_node = self.of(peer);
        if group.is_none() || !of_node.known.borrow().address.is_empty() {
            return of_node;
        }
        self.find((peer, group)).unwrap_or(of_node)
    }

    /// The address that `peer` has stated, or else its configured one, if any.
    pub(crate) fn address(&self, peer: NodeId) -> Option<String> {
        self.find((peer, None))?.other_than("")
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Caller, Arc<Contact>>> {
        self.peers.lock()
    }
}

impl Contact {
    /// Records the peer's address in the membership, which is empty if it is not a member.
    pub(crate) fn set_recorded(&self, address: &str) {
        self.known.send_if_modified(|known| {
            let is_new = known.recorded != address;
            if is_new {
                known.is_accepted = false;
                address.clone_into(&mut known.recorded);
            }
            is_new
        });
    }

    /// The address to try if `address` fails, if there is one.
    pub(crate) fn other_than(&self, address: &str) -> Option<String> {
        self.known.borrow().other_than(address).map(str::to_owned)
    }

    /// Calls `with` with the address to try if none is given, and does not copy it. `with` must not
    /// change the contact.
    pub(crate) fn with_address<T>(&self, with: impl FnOnce(&str) -> T) -> Option<T> {
        self.known.borrow().other_than("").map(with)
    }

    /// Waits until there is an address to try if `address` fails.
    pub(crate) async fn moved_from(&self, address: &str) -> String {
        let known = self.when(|known| known.other_than(address).is_some()).await;
        known.other_than(address).unwrap_or_default().to_owned()
    }

    /// The peer's known addresses, which must be silent before a process that announces `claimed`
    /// is accepted. Empty if `claimed` is one of them.
    pub(crate) fn rivals_of(&self, claimed: &str) -> Vec<String> {
        let known = self.known.borrow();
        let accepted = known.is_accepted.then_some(&known.address);
        let addresses = [&known.recorded].into_iter().chain(accepted);
        let mut rivals: Vec<String> = addresses.filter(|at| !at.is_empty()).cloned().collect();
        rivals.dedup();
        if rivals.iter().any(|address| address == claimed) {
            rivals.clear();
        }
        rivals
    }

    /// The number of times that the peer has dialed so far.
    pub(crate) fn calls(&self) -> u64 {
        self.known.borrow().calls
    }

    /// Waits until the peer has dialed more than `calls` times.
    pub(crate) async fn called_since(&self, calls: u64) {
        self.when(|known| known.calls > calls).await;
    }

    /// Records that a new connection is answered, and that an older one has not been since
    /// `moment`.
    pub(crate) fn was_silent_since(&self, moment: Instant) {
        let stale = Some(moment);
        self.known
            .send_modify(|known| known.stale_before = known.stale_before.max(stale));
    }

    /// Waits until a connection made at `made` is known to be unanswered.
    pub(crate) async fn is_stale(&self, made: Instant) {
        self.when(|known| known.stale_before > Some(made)).await;
    }

    async fn when(&self, wanted: impl Fn(&Known) -> bool) -> Known {
        let mut known = self.known.subscribe();
        let found = known.wait_for(|known| wanted(known)).await;
        let found = found.map(|known| known.clone());
        match found {
            Ok(known) => known,
            // Never happens, because `self` holds the sender.
            Err(_) => std::future::pending().await,
        }
    }

    /// Whether this problem is to be logged. Each is logged once, until the peer is reached again.
    pub(crate) fn is_news(&self, trouble: &str) -> bool {
        let mut told = self.told.lock();
        told.len() < TOLD_MAX && told.insert(trouble.to_owned())
    }

    /// Records that the peer is reached. Returns whether problems with it were logged.
    pub(crate) fn is_reached(&self) -> bool {
        !std::mem::take(&mut *self.told.lock()).is_empty()
    }

    /// The last frames from the peer, to read or to update.
    pub(crate) fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock()
    }
}

impl Known {
    /// The fallback address, unless it equals `address`: the one in the peer's last hello, or
    /// before any hello the one in the configuration.
    fn other_than(&self, address: &str) -> Option<&str> {
        let mut known = [&self.address, &self.configured].into_iter();
        let newest = known.find(|other| !other.is_empty())?;
        (newest != address).then_some(newest.as_str())
    }
}

impl Heard {
    /// A frame of this kind has arrived now.
    pub(crate) fn note(&mut self, kind: FrameKind) {
        if matches!(
            kind,
            FrameKind::Message | FrameKind::Envelope | FrameKind::HostMessage
        ) {
            self.message = Some(Instant::now());
        } else if kind == FrameKind::Ping {
            self.ping = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_address_counts_and_silence_changes_nothing() {
        let contacts = Contacts::default();
        let caller = NodeId::new(1);
        assert_eq!(contacts.address(caller), None);
        for said in ["a:1", "b:1", ""] {
            contacts.called((caller, None), said, true);
        }
        assert_eq!(contacts.address(caller).as_deref(), Some("b:1"));
        let contact = contacts.of(caller);
        assert_eq!((contact.calls(), contact.other_than("b:1")), (3, None));
    }

    #[test]
    fn callers_without_end_take_no_memory_without_end() {
        let contacts = Contacts::default();
        for caller in 0..2_000 {
            contacts.called((NodeId::new(caller), None), "a:1", true);
        }
        assert_eq!(contacts.lock().len(), CALLERS_MAX);
    }

    #[test]
    fn people_are_told_once_until_the_peer_is_reached() {
        let contact = Contact::default();
        assert!(!contact.is_reached());
        assert!(contact.is_news("refused") && !contact.is_news("refused"));
        assert!(contact.is_reached() && contact.is_news("refused"));
    }

    #[tokio::test(start_paused = true)]
    async fn only_connections_from_before_the_silence_are_stale() {
        let contact = Contact::default();
        let old = Instant::now();
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        contact.was_silent_since(Instant::now());
        contact.is_stale(old).await;
        let new = contact.is_stale(Instant::now());
        let soon = std::time::Duration::from_secs(60);
        assert!(tokio::time::timeout(soon, new).await.is_err());
    }
}
