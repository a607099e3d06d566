//! A wrapper of the memory transport that adds one of the bugs in `fault.rs`, which the transport
//! suite must find.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::future::{Future, pending};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use raft_conformance::transport::{Delivery, Endpoint, Heal, TransportBackend};
use raft_core::Identity;
use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, NodeId, Term};
use raft_core::membership::Peer;
use raft_core::memory::{MemoryStores, Network, NetworkTransport};
use raft_core::message::{Body, Message};
use raft_core::transport::{Inbound, Inbox, OutboundSnapshot, Transport};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg32;
use tokio::runtime::Handle;
use tokio::sync::{Mutex as Turn, mpsc};

use super::copying::{copy, first_bytes};
use super::fault::Fault;
use super::world::{Started, World};

/// A backend whose transports have the fault, if there is one.
pub(crate) struct Broken {
    fault: Option<Fault>,
    timeout: Duration,
    network: Network,
    world: Arc<World>,
}

struct BrokenTransport {
    fault: Option<Fault>,
    inner: Arc<NetworkTransport>,
    world: Arc<World>,
    address: String,
    /// The number of this transport among all, and among those of its node.
    number: usize,
    start: usize,
    started: OnceLock<(Started, Handle)>,
    memory: Mutex<Memory>,
    dropped: AtomicU64,
    turn: Arc<Turn<()>>,
}

/// The memory of a transport, which most faults need.
#[derive(Default)]
struct Memory {
    queues: BTreeMap<Option<NodeId>, mpsc::UnboundedSender<Item>>,
    addresses: BTreeMap<NodeId, String>,
    starts: BTreeMap<NodeId, usize>,
    /// On each lane, a message that the next one will overtake.
    held: BTreeMap<(NodeId, bool), Message>,
    given_up: BTreeSet<NodeId>,
    readers: Vec<OutboundSnapshot>,
    files: Vec<File>,
    snapshots: usize,
}

/// A job that is done after the one before it.
type Item = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The largest message that the transport claims to carry.
const LIMIT: usize = 1 << 20;
const NOWHERE: &str = "memory:nowhere";
/// Enough for any step of a property, even on a loaded machine.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(120);

impl Broken {
    pub(crate) fn healthy() -> Self {
        Self::new(None, TIMEOUT_MAX)
    }

    /// A property gives up on the transport after `timeout`.
    pub(crate) fn new(fault: Option<Fault>, timeout: Duration) -> Self {
        Self {
            fault,
            timeout,
            network: Network::new(),
            world: Arc::default(),
        }
    }
}

impl TransportBackend for Broken {
    fn open(&mut self, local: Identity, listen: Option<&str>) -> Endpoint {
        let (number, start) = self.world.open(local.node);
        let anywhere = || format!("memory:{}#{number}", local.node);
        let address = listen.map_or_else(anywhere, str::to_owned);
        let transport = Arc::new(BrokenTransport {
            fault: self.fault,
            inner: Arc::new(self.network.transport(local.node)),
            world: Arc::clone(&self.world),
            address: address.clone(),
            number,
            start,
            started: OnceLock::new(),
            memory: Mutex::default(),
            dropped: AtomicU64::new(0),
            turn: Arc::default(),
        });
        let (network, counted) = (self.network.clone(), Arc::clone(&transport));
        let counts = self.fault != Some(Fault::CountsNothing);
        Endpoint::new(transport)
            .reached_at(address)
            .dropped(move || {
                let dropped = network.counts().dropped + counted.dropped.load(Ordering::Relaxed);
                if counts { dropped } else { 0 }
            })
    }

    fn patience(&self) -> Duration {
        self.timeout
    }

    fn snapshot_bytes(&self) -> u64 {
        32 << 20
    }

    /// The number that the quick tests of TCP and QUIC use. It is so small that a deliberate leak stays within the tolerance
    /// of the other tests in this process.
    fn reconnects(&self) -> usize {
        256
    }

    fn cut(&mut self, one: NodeId, other: NodeId) -> Option<Heal> {
        let network = self.network.clone();
        if self.fault != Some(Fault::CutsNothing) {
            network.cut(one, other);
        }
        let heals = self.fault != Some(Fault::NeverHeals);
        Some(Box::new(move || {
            if heals {
                network.heal();
            }
        }))
    }

    fn disturb(&mut self, seed: u64) -> Option<Heal> {
        let (network, world) = (self.network.clone(), Arc::clone(&self.world));
        let chance = Mutex::new(Pcg32::seed_from_u64(seed));
        network.lose_when(move |_| {
            let mut chance = chance.lock();
            chance.next_u32() % 4 == 0
        });
        world.disturb(true);
        Some(Box::new(move || {
            world.disturb(false);
            network.heal();
        }))
    }

    fn delivery(&self) -> Delivery {
        Delivery::OnceInOrder
    }

    fn lacks_nothing(&self) -> bool {
        true
    }
}

impl Drop for Broken {
    fn drop(&mut self) {
        self.world.end();
    }
}

impl Transport for BrokenTransport {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        let runtime = Handle::current();
        let started = Started {
            number: self.number,
            address: self.address.clone(),
            local,
            inbox: inbox.clone(),
            inner: Arc::clone(&self.inner),
        };
        self.world.start(started.clone());

        let keeps = self.fault == Some(Fault::KeepsTheInbox);
        let mut inner_inbox = inbox.clone();
        if keeps {
            runtime.spawn(async move {
                pending::<()>().await;
                drop(inbox);
            });
        } else if self.fault == Some(Fault::NeverTellsUnreachable) {
            let (messages_only, mut receiver) =
                Inbox::new(1 << 20, MemoryStores::new().open().snapshots);
            inner_inbox = messages_only;
            runtime.spawn(async move {
                loop {
                    let next = tokio::select! {
                        next = receiver.control.recv() => next,
                        next = receiver.bulk.recv() => next,
                    };
                    match next {
                        Some(Inbound::Message(message, _)) => drop(inbox.deliver(message).await),
                        Some(_) => {}
                        None => return,
                    }
                }
            });
        }

        // No test starts a transport twice.
        let _ = self.started.set((started, runtime));
        self.inner.start(local, inner_inbox)
    }

    fn send(&self, to: &Peer, message: Message) {
        let Some((me, runtime)) = self.started.get() else {
            return;
        };
        if self.is_lost(to, &message) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }

        let deliver_to = |receivers: Vec<Started>| {
            for receiver in receivers {
                receiver.inbox.try_deliver(message.clone());
            }
        };
        match self.fault {
            Some(Fault::AltersPayloads) => return self.inner.send(to, altered(message)),
            Some(Fault::TellsEverybody) => {
                let mut others = self.world.all();
                others.retain(|other| other.local.node != me.local.node);
                return deliver_to(others);
            }
            Some(Fault::HearsStrangers) => deliver_to(self.strangers(me, to)),
            Some(Fault::LooksAtAddressesOnly) => {
                let mut there = self.world.all();
                there.retain(|other| other.address == to.address);
                return deliver_to(there);
            }
            Some(Fault::SendsToBothAddresses) => {
                let mut former = self.world.all_of(to.id);
                former.pop();
                deliver_to(former);
            }
            Some(Fault::WaitsInSend) => {
                let receiver = self.world.find(to.id);
                let arrives = || {
                    let inbox = receiver.as_ref().map(|receiver| &receiver.inbox);
                    inbox.is_none_or(|inbox| inbox.try_deliver(message.clone()))
                };
                return self.world.wait_until(arrives);
            }
            Some(Fault::OneLane | Fault::OneQueue | Fault::HoldsWithoutBound)
                if self.fault != Some(Fault::HoldsWithoutBound) || !message.body.is_control() =>
            {
                let receiver = self.world.find(to.id);
                return self.queue(runtime, to.id, async move {
                    if let Some(receiver) = receiver {
                        // A node that has stopped accepts nothing.
                        let _ = receiver.inbox.deliver(message).await;
                    }
                });
            }
            Some(Fault::LeaksTasks | Fault::LeaksFiles) => self.leak(runtime, to.id),
            Some(_) | None => {}
        }

        for message in self.instead_of(to.id, message) {
            self.inner.send(to, message);
        }
    }

    fn send_snapshot(&self, to: &Peer, mut snapshot: OutboundSnapshot) {
        let Some((me, runtime)) = self.started.get() else {
            return;
        };
        let fault = self.fault;
        let is_second = {
            let mut memory = self.memory.lock();
            memory.snapshots += 1;
            memory.snapshots > 1
        };

        match fault {
            Some(Fault::KeepsReaders) => {
                if is_second || self.world.all_of(me.local.node).is_empty() {
                    return self.memory.lock().readers.push(snapshot);
                }
            }
            Some(Fault::StartsOver) => snapshot.data = first_bytes(snapshot.data, u64::MAX),
            Some(Fault::TruncatesSnapshots) => {
                let ends_at = snapshot.meta.size.saturating_sub(1);
                snapshot.data = first_bytes(snapshot.data, ends_at);
            }
            Some(Fault::LosesEmptySnapshots) if snapshot.meta.size == 0 => return,
            Some(Fault::SendsOneSnapshotOnly) if is_second => {
                let (inbox, to) = (me.inbox.clone(), to.id);
                let (term, last) = (snapshot.term, snapshot.meta.id());
                runtime.spawn(async move {
                    let outcome = Err("one was sent already".to_owned());
                    inbox.snapshot_sent(to, term, last, outcome).await
                });
                return;
            }
            Some(_) | None => {}
        }

        let Some(fault) = fault.filter(|fault| self.copies_by_hand(*fault, me, to)) else {
            return self.inner.send_snapshot(to, snapshot);
        };
        let copied = copy(fault, Arc::clone(&self.world), me.clone(), to.id, snapshot);
        match fault {
            Fault::OneLane | Fault::OneQueue => self.queue(runtime, to.id, copied),
            Fault::SnapshotsTakeTurns => {
                let turn = Arc::clone(&self.turn);
                runtime.spawn(async move {
                    let _turn = turn.lock().await;
                    copied.await;
                });
            }
            _ => drop(runtime.spawn(copied)),
        }
    }

    fn connect(&self, _: &Peer) {
        if self.fault == Some(Fault::WaitsInConnect) {
            self.world.wait_until(|| self.world.all().is_empty());
        }
    }

    fn stop(&self) {
        match self.fault {
            Some(Fault::StopDoesNothing) => return,
            Some(Fault::StopWaits) => self.world.wait_until(|| false),
            Some(Fault::StopsItsSuccessor) => {
                if let Some((me, _)) = self.started.get()
                    && let Some(newest) = self.world.find(me.local.node)
                {
                    newest.inner.stop();
                }
            }
            Some(_) | None => {}
        }
        self.world.stop(self.number);
        self.inner.stop();
    }

    fn message_bytes_max(&self) -> Option<usize> {
        Some(LIMIT)
    }

    fn local_address(&self) -> Option<String> {
        let is_wrong = self.fault == Some(Fault::GivesAWrongAddress);
        Some(if is_wrong {
            NOWHERE.to_owned()
        } else {
            self.address.clone()
        })
    }
}

impl BrokenTransport {
    /// Whether the message is dropped. This is correct only if it is too large.
    fn is_lost(&self, to: &Peer, message: &Message) -> bool {
        let bytes = message.bytes();
        let mut memory = self.memory.lock();
        let is_known = memory.addresses.contains_key(&to.id);
        let first_address = memory
            .addresses
            .entry(to.id)
            .or_insert_with(|| to.address.clone());
        let has_moved = *first_address != to.address;
        let peers = memory.addresses.len();

        match self.fault {
            Some(Fault::DeliversOverTheLimit) => false,
            Some(Fault::BreaksOverTheLimit) if bytes > LIMIT => {
                if let Some((me, _)) = self.started.get() {
                    me.inbox.unreachable(to.id);
                }
                true
            }
            Some(Fault::RejectsAtTheLimit) => bytes >= LIMIT,
            Some(Fault::RejectsWhatIsLarge) => bytes > LIMIT / 3,
            Some(Fault::LosesEmptyAppends) => {
                matches!(&message.body, Body::Append { entries, .. } if entries.is_empty())
            }
            Some(Fault::GoesOneWay) => message.from > message.to,
            Some(Fault::GivesAWrongAddress) => to.address == NOWHERE,
            Some(Fault::HasTenPeers) => {
                let is_lost = !is_known && peers > 10;
                if is_lost {
                    memory.addresses.remove(&to.id);
                }
                is_lost
            }
            Some(Fault::StaysAtTheFirstAddress) => has_moved,
            Some(Fault::LosesAfterARestart) => self.world.starts(to.id) > 1,
            Some(Fault::IsDeafToASuccessor) => self.start > 1,
            Some(Fault::GivesUpOnAbsentPeers) => {
                if self.world.find(to.id).is_none() {
                    memory.given_up.insert(to.id);
                }
                memory.given_up.contains(&to.id)
            }
            Some(_) | None => bytes > LIMIT,
        }
    }

    /// The messages that are sent instead of this one.
    fn instead_of(&self, to: NodeId, message: Message) -> Vec<Message> {
        let is_disturbed = self.world.is_disturbed();
        let repeated = |message: Message| vec![message.clone(), message];
        match self.fault {
            Some(Fault::CutsTermsTo32Bits) => {
                let term = Term::new(message.term.get() % (1 << 32));
                vec![Message { term, ..message }]
            }
            Some(Fault::Repeats) => repeated(message),
            Some(Fault::RepeatsWhenDisturbed) if is_disturbed => repeated(message),
            Some(Fault::Reorders) => self.swapped(to, message),
            Some(Fault::ReordersWhenDisturbed) if is_disturbed => self.swapped(to, message),
            Some(Fault::TearsWhenDisturbed) if is_disturbed => vec![torn(message)],
            Some(_) | None => vec![message],
        }
    }

    /// The message and the one before it on its lane, in the wrong order. Empty for the first message.
    fn swapped(&self, to: NodeId, message: Message) -> Vec<Message> {
        let lane = (to, message.body.is_control());
        let mut memory = self.memory.lock();
        if let Some(held) = memory.held.remove(&lane) {
            return vec![message, held];
        }
        memory.held.insert(lane, message);
        Vec::new()
    }

    /// Whether the fault concerns the sending of snapshots.
    fn copies_by_hand(&self, fault: Fault, me: &Started, to: &Peer) -> bool {
        match fault {
            Fault::HearsStrangers => !self.strangers(me, to).is_empty(),
            Fault::OneLane
            | Fault::OneQueue
            | Fault::GoesOnAfterItsStop
            | Fault::IgnoresTheReceiversStop
            | Fault::NeverTellsOutcomes
            | Fault::SnapshotsTakeTurns
            | Fault::AlwaysTellsSuccess
            | Fault::NeverStartsOver
            | Fault::TellsNoProgress
            | Fault::ReadsEverythingFirst
            | Fault::RepeatsParts
            | Fault::IgnoresStaleness => true,
            _ => false,
        }
    }

    /// All receivers at this address, although they belong to another group.
    fn strangers(&self, me: &Started, to: &Peer) -> Vec<Started> {
        let family = |of: &Identity| (of.cluster, of.group, of.epoch);
        let mut strangers = self.world.all_of(to.id);
        strangers.retain(|other| family(&other.local) != family(&me.local));
        strangers
    }

    /// Does the job after all others for this peer, or for all peers.
    fn queue(&self, runtime: &Handle, to: NodeId, item: impl Future<Output = ()> + Send + 'static) {
        let key = (self.fault != Some(Fault::OneQueue)).then_some(to);
        let mut memory = self.memory.lock();
        let queue = memory.queues.entry(key).or_insert_with(|| {
            let (sender, mut items) = mpsc::unbounded_channel::<Item>();
            runtime.spawn(async move {
                while let Some(item) = items.recv().await {
                    item.await;
                }
            });
            sender
        });
        // The task exists as long as the runtime.
        let _ = queue.send(Box::pin(item));
    }

    /// Leaves a resource behind for each process of the peer.
    fn leak(&self, runtime: &Handle, to: NodeId) {
        let start = self.world.starts(to);
        let mut memory = self.memory.lock();
        if memory.starts.insert(to, start) == Some(start) {
            return;
        }
        if self.fault == Some(Fault::LeaksTasks) {
            runtime.spawn(pending::<()>());
        } else {
            let file = std::env::current_exe().and_then(File::open);
            memory.files.push(file.unwrap());
        }
    }
}

/// The same message with another payload in its last entry.
fn altered(mut message: Message) -> Message {
    if let Body::Append { entries, .. } = &mut message.body
        && let Some((last, before)) = entries.split_last()
    {
        let link = ChainLink {
            id: before.last().map_or(ChainLink::ORIGIN.id, Entry::id),
            checksum: last.previous_checksum(),
        };
        let mut payload = last.payload().bytes().to_vec();
        if let Some(byte) = payload.first_mut() {
            *byte ^= 1;
        }
        let sealed = Proposal::command(payload);
        let altered = Entry::new(link, last.term(), last.time(), sealed);
        *entries = before.iter().cloned().chain([altered]).collect();
    }
    message
}

/// The same message without its last entry.
fn torn(mut message: Message) -> Message {
    if let Body::Append { entries, .. } = &mut message.body {
        entries.truncate(entries.len().saturating_sub(1));
    }
    message
}
