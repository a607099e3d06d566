//! A stand-in for a Raft node in the transport tests: a started transport and its inbox.
//!
//! A transport may lose messages, so [`Outbox::deliver`] resends one until it arrives. It must
//! never invent, alter or misdirect one, so a [`Ledger`] records everything that was sent, and
//! every arrival is checked against it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use raft_core::Identity;
use raft_core::id::{LogId, LogIndex, NodeId, Term};
use raft_core::membership::Peer;
use raft_core::message::{Body, Message};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::SnapshotStore;
use raft_core::transport::{Inbound, Inbox, InboxReceiver, Transport};
use tokio::time::timeout;

use super::backend::Endpoint;
use super::make;
use super::receiving::ReceivedSnapshots;
use super::sending::Source;

/// The settings of a node that is to be started.
pub(super) struct Setup {
    pub(super) local: Identity,
    pub(super) listen: Option<String>,
    pub(super) inbox_bytes_max: u32,
    pub(super) snapshot_store: ReceivedSnapshots,
}

/// A started transport, with the inbox and the snapshot store that it delivers to.
pub(super) struct TestNode {
    pub(super) outbox: Outbox,
    pub(super) snapshot_store: ReceivedSnapshots,
    inbox_bytes_max: u32,
    inbox: Inbox,
    receiver: InboxReceiver,
    /// Notices that arrived while the test waited for another one.
    notices: VecDeque<Inbound>,
}

/// The sending half of a [`TestNode`]. It can be cloned, and used while the node is borrowed to
/// receive.
#[derive(Clone)]
pub(super) struct Outbox {
    pub(super) local: Identity,
    pub(super) endpoint: Endpoint,
    ledger: Ledger,
    time_limit: TimeLimit,
}

/// All messages that were sent in a test. Each has a unique number in its term field, by which an
/// arriving message is matched with the one that was sent.
#[derive(Clone, Default)]
pub(super) struct Ledger(Arc<Mutex<LedgerState>>);

#[derive(Default)]
struct LedgerState {
    last: u64,
    sent: BTreeMap<Term, SentMessage>,
    /// The newest message that has arrived, by sender, receiver, and lane (`true` for heartbeats).
    newest: BTreeMap<(NodeId, NodeId, bool), Term>,
}

struct SentMessage {
    from: Identity,
    meant_for: NodeId,
    message: Message,
    arrived: u64,
    /// Whether a later message of the same lane arrived before this one.
    was_overtaken: bool,
}

/// The first pause before a message is sent again.
const AGAIN: Duration = Duration::from_millis(5);
const AGAIN_MAX: Duration = Duration::from_secs(2);
/// The additional pause for each MiB of a message.
const PASSING: Duration = Duration::from_millis(50);
/// The longest pause before a new message is sent in place of one that may be lost.
const NEW_MAX: Duration = Duration::from_millis(50);

impl Setup {
    /// The default settings for this node ID.
    pub(super) fn of(node: u64) -> Self {
        let (snapshot_store, _) = ReceivedSnapshots::keeping(u64::MAX);
        Self {
            local: make::identity(node),
            listen: None,
            inbox_bytes_max: 64 << 20,
            snapshot_store,
        }
    }

    /// The settings that an earlier node was started with, but with a new address.
    pub(super) fn as_before(node: &TestNode) -> Self {
        Self {
            local: node.outbox.local,
            listen: None,
            inbox_bytes_max: node.inbox_bytes_max,
            snapshot_store: node.snapshot_store.clone(),
        }
    }

    /// Changes the identity.
    pub(super) fn named(mut self, change: impl FnOnce(&mut Identity)) -> Self {
        change(&mut self.local);
        self
    }

    /// Gives the inbox room for this many bytes of entries.
    pub(super) fn with_inbox(mut self, bytes_max: u32) -> Self {
        self.inbox_bytes_max = bytes_max;
        self
    }

    /// Sets the snapshot store.
    pub(super) fn with_snapshot_store(mut self, snapshot_store: ReceivedSnapshots) -> Self {
        self.snapshot_store = snapshot_store;
        self
    }
}

impl TestNode {
    pub(super) fn start(
        setup: Setup,
        endpoint: Endpoint,
        ledger: Ledger,
        time_limit: TimeLimit,
    ) -> Self {
        let snapshots: Arc<dyn SnapshotStore> = Arc::new(setup.snapshot_store.clone());
        let (inbox, receiver) = Inbox::new(setup.inbox_bytes_max, snapshots);
        let started = endpoint.transport().start(setup.local, inbox.clone());
        started.expect("a transport that starts");
        Self {
            outbox: Outbox {
                local: setup.local,
                endpoint,
                ledger,
                time_limit,
            },
            snapshot_store: setup.snapshot_store,
            inbox_bytes_max: setup.inbox_bytes_max,
            inbox,
            receiver,
            notices: VecDeque::new(),
        }
    }

    /// The node as a member, as the others know it.
    pub(super) fn peer(&self) -> Peer {
        Peer {
            id: self.outbox.local.node,
            address: self.address(),
        }
    }

    pub(super) fn transport(&self) -> &dyn Transport {
        self.outbox.endpoint.transport().as_ref()
    }

    pub(super) fn address(&self) -> String {
        self.outbox.endpoint.address()
    }

    /// Stops the transport, and waits for its last task if the backend supports this.
    pub(super) async fn stop(&self) {
        self.outbox.stop().await;
    }

    /// Stops the transport without waiting.
    pub(super) fn begin_to_stop(&self) {
        self.outbox.endpoint.transport().stop();
    }

    /// Tells the inbox the node's term and commit index.
    pub(super) fn is_at(&self, term: Term, committed: u64) {
        self.inbox
            .set_term_and_commit(term, LogIndex::new(committed));
    }

    /// Waits until `message` arrives, and checks everything else that arrives on its lane.
    pub(super) async fn hear(&mut self, message: &Message) {
        let is_it = |arrived: &Message| arrived.term == message.term;
        self.hear_on(message.body.is_control(), is_it).await;
    }

    /// Waits for a message of this lane for which `is_it` is true, and checks everything else that arrives.
    async fn hear_on(&mut self, is_control: bool, is_it: impl Fn(&Message) -> bool) {
        loop {
            let lane = if is_control {
                &mut self.receiver.control
            } else {
                &mut self.receiver.bulk
            };
            let next = lane.recv().await.expect("the property holds the inbox");
            if self.take(next).is_some_and(|arrived| is_it(&arrived)) {
                return;
            }
        }
    }

    /// Checks and returns a message, or keeps a notice.
    fn take(&mut self, next: Inbound) -> Option<Message> {
        let Inbound::Message(arrived, _) = next else {
            self.notices.push_back(next);
            return None;
        };
        self.outbox.ledger.check(&arrived, &self.outbox.local);
        Some(arrived)
    }

    /// Waits for the next notice for which `pick` returns a value.
    async fn notice<T>(&mut self, what: &str, pick: impl Fn(&Inbound) -> Option<T>) -> T {
        self.outbox.time_limit.wait(self.seek(pick), what).await
    }

    /// Like `notice`, without a time limit. Messages are checked and skipped, and other notices are
    /// kept. It is cancel safe.
    async fn seek<T>(&mut self, pick: impl Fn(&Inbound) -> Option<T>) -> T {
        let mut told = self.notices.iter().enumerate();
        let found = told.find_map(|(at, notice)| Some((at, pick(notice)?)));
        if let Some((at, picked)) = found {
            self.notices.remove(at);
            return picked;
        }
        loop {
            let next = self.receiver.control.recv().await;
            let next = next.expect("the property holds the inbox");
            if let Some(picked) = pick(&next) {
                return picked;
            }
            self.take(next);
        }
    }

    /// Waits until the transport reports `peer` as unreachable. Keeps sending meanwhile, because a
    /// transport may only notice a broken connection when it sends.
    pub(super) async fn told_unreachable(&mut self, peer: &Peer) {
        let what = format!("the node is told that node {} is unreachable", peer.id);
        let outbox = self.outbox.clone();
        let is_it = |notice: &Inbound| matches!(notice, Inbound::Unreachable(id) if *id == peer.id);
        let send = || {
            outbox.send_new(peer, make::heartbeat());
        };
        self.told(&what, send, is_it).await;
    }

    /// Calls `provoke` repeatedly, until a notice arrives for which `is_it` is true.
    pub(super) async fn told(
        &mut self,
        what: &str,
        provoke: impl Fn(),
        is_it: impl Fn(&Inbound) -> bool,
    ) {
        let time_limit = self.outbox.time_limit;
        let pick = |notice: &Inbound| is_it(notice).then_some(());
        let told = async {
            while timeout(AGAIN, self.seek(pick)).await.is_err() {
                provoke();
            }
        };
        time_limit.wait(told, what).await;
    }

    /// Whether the notices that have arrived include a stated address.
    pub(super) fn was_told_an_address(&self) -> bool {
        self.notices
            .iter()
            .any(|notice| matches!(notice, Inbound::AddressStated { .. }))
    }

    /// Whether the notices that have arrived include a lost connection.
    pub(super) fn was_told_unreachable(&self) -> bool {
        let is_it = |notice: &Inbound| matches!(notice, Inbound::Unreachable(_));
        self.notices.iter().any(is_it)
    }

    /// Sends a snapshot to `peer`, and waits for the result.
    pub(super) async fn transfer(
        &mut self,
        peer: &Peer,
        source: impl Into<Source>,
    ) -> Result<(), String> {
        let id = self.outbox.send_snapshot(peer, source);
        self.outcome(peer, id).await
    }

    /// Waits for the result of sending the snapshot to `peer`.
    pub(super) async fn outcome(&mut self, peer: &Peer, of: LogId) -> Result<(), String> {
        let node = peer.id;
        let what = format!("the outcome of snapshot {of} to node {node} is told");
        let told = self.notice(&what, |notice| match notice {
            Inbound::SnapshotSent {
                to, last, outcome, ..
            } if (*to, *last) == (node, of) => Some(outcome.clone()),
            _ => None,
        });
        told.await
    }

    /// Waits until a snapshot has arrived. Returns its sender, the term in which it was sent, and its
    /// description.
    pub(super) async fn received(&mut self) -> (NodeId, Term, SnapshotMeta) {
        let what = "a snapshot arrives and the node is told";
        let told = self.notice(what, |notice| match notice {
            Inbound::SnapshotReceived { from, term, meta } => Some((*from, *term, meta.clone())),
            _ => None,
        });
        told.await
    }

    /// Counts the notices of progress of a snapshot to `peer` that have arrived.
    pub(super) fn times_progressed(&self, peer: &Peer, in_term: Term) -> usize {
        let is_it = |notice: &&Inbound| {
            matches!(notice, Inbound::SnapshotProgressed { to, term, .. }
                if (*to, *term) == (peer.id, in_term))
        };
        self.notices.iter().filter(is_it).count()
    }

    /// Takes and checks everything that has arrived. Returns the messages.
    pub(super) fn drain(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        while let Ok(next) = self.receiver.control.try_recv() {
            messages.extend(self.take(next));
        }
        while let Ok(next) = self.receiver.bulk.try_recv() {
            messages.extend(self.take(next));
        }
        messages
    }

    /// Waits for the next message of the lane for entries.
    pub(super) async fn next_entries(&mut self) -> Message {
        loop {
            let next = self.receiver.bulk.recv().await;
            if let Inbound::Message(arrived, _) = next.expect("the property holds the inbox") {
                self.outbox.ledger.check(&arrived, &self.outbox.local);
                return arrived;
            }
        }
    }

    /// Drops the node's own handles to its inbox. The returned receiver closes once the transport
    /// has dropped its handles too.
    pub(super) fn into_receiver(self) -> InboxReceiver {
        self.receiver
    }
}

impl Outbox {
    /// A new message for `to`.
    pub(super) fn message(&self, to: &Peer, body: Body) -> Message {
        Message {
            group: self.local.group,
            from: self.local.node,
            incarnation: self.local.incarnation,
            founding: None,
            to: to.id,
            term: self.ledger.number(),
            body,
        }
    }

    /// Sends `message`. From now on it may arrive.
    pub(super) fn send(&self, to: &Peer, message: Message) {
        self.ledger.note(self.local, to, &message);
        self.endpoint.transport().send(to, message);
    }

    /// Sends a new message once, and returns its number.
    pub(super) fn send_new(&self, to: &Peer, body: Body) -> Term {
        let message = self.message(to, body);
        let number = message.term;
        self.send(to, message);
        number
    }

    /// Sends a snapshot.
    pub(super) fn send_snapshot(&self, to: &Peer, source: impl Into<Source>) -> LogId {
        let snapshot = source.into().outbound();
        let id = snapshot.meta.id();
        self.endpoint.transport().send_snapshot(to, snapshot);
        id
    }

    /// Sends a new message to `to` repeatedly, until it has arrived.
    pub(super) async fn deliver(&self, to: &mut TestNode, body: Body) {
        let peer = to.peer();
        self.deliver_at(&peer, to, body).await;
    }

    /// Sends a new message to the node at `peer` repeatedly, until it has arrived at `to`.
    pub(super) async fn deliver_at(&self, peer: &Peer, to: &mut TestNode, body: Body) {
        self.repeat(peer, to, self.message(peer, body)).await;
    }

    /// Sends `message` to the node at `peer` repeatedly, until it has arrived at `to`.
    pub(super) async fn repeat(&self, peer: &Peer, to: &mut TestNode, message: Message) {
        let (from, kind, bytes) = (self.local.node, message.body.name(), message.bytes());
        let what = format!(
            "{kind} of node {from} ({bytes} bytes) arrives at node {}",
            peer.id
        );
        let arrives = async {
            let mut pause = AGAIN + PASSING * u32::try_from(bytes >> 20).unwrap_or(u32::MAX);
            loop {
                self.send(peer, message.clone());
                // The message may be lost. Then it is sent again.
                if timeout(pause, to.hear(&message)).await.is_ok() {
                    return;
                }
                pause = (pause * 2).min(AGAIN_MAX);
            }
        };
        self.time_limit.wait(arrives, &what).await;
    }

    /// Sends new messages to `to`, each of them once, until one has arrived.
    pub(super) async fn deliver_any(&self, to: &mut TestNode, body: &Body) {
        let (peer, before) = (to.peer(), self.newest());
        let (from, kind) = (self.local.node, body.name());
        let what = format!(
            "one {kind} of many of node {from} arrives at node {}",
            peer.id
        );
        let is_new = |arrived: &Message| arrived.from == from && arrived.term > before;
        let arrives = async {
            let mut pause = AGAIN;
            loop {
                self.send_new(&peer, body.clone());
                let heard = to.hear_on(body.is_control(), is_new);
                if timeout(pause, heard).await.is_ok() {
                    return;
                }
                pause = (pause * 2).min(NEW_MAX);
            }
        };
        self.time_limit.wait(arrives, &what).await;
    }

    /// Panics if a message that was sent after `number` has arrived twice.
    pub(super) fn assert_once_since(&self, number: Term) {
        let lines = self.ledger.lock();
        for (_, line) in lines.since(number) {
            let (arrived, message) = (line.arrived, brief(&line.message));
            assert!(arrived <= 1, "it arrived {arrived} times: {message}");
        }
    }

    /// Panics if a message that was sent after `number` has arrived after a later one of its lane.
    pub(super) fn assert_in_order_since(&self, number: Term) {
        let lines = self.ledger.lock();
        let overtaken = lines.since(number).find(|(_, line)| line.was_overtaken);
        let overtaken = overtaken.map(|(_, line)| brief(&line.message));
        assert_eq!(overtaken, None, "a later message of its lane arrived first");
    }

    /// Stops the transport, and waits for its last task if the backend supports this.
    pub(super) async fn stop(&self) {
        self.endpoint.transport().stop();
        if let Some(ended) = self.endpoint.end() {
            self.time_limit
                .wait(ended, "the last task ends after a stop")
                .await;
        }
    }

    /// The number of the newest message in the property.
    pub(super) fn newest(&self) -> Term {
        Term::new(self.ledger.lock().last)
    }

    /// How many of the messages with these numbers have arrived.
    pub(super) fn arrived(&self, numbers: &[Term]) -> usize {
        let lines = self.ledger.lock();
        let sent = numbers.iter().filter_map(|number| lines.sent.get(number));
        sent.filter(|line| line.arrived > 0).count()
    }
}

impl Ledger {
    fn number(&self) -> Term {
        let mut lines = self.lock();
        lines.last += 1;
        Term::new(lines.last)
    }

    fn note(&self, from: Identity, to: &Peer, message: &Message) {
        self.lock()
            .sent
            .entry(message.term)
            .or_insert_with(|| SentMessage {
                from,
                meant_for: to.id,
                message: message.clone(),
                arrived: 0,
                was_overtaken: false,
            });
    }

    /// Panics unless the message was sent to this node by a node of its group, and is unchanged.
    fn check(&self, arrived: &Message, at: &Identity) {
        let family = |of: &Identity| (of.cluster, of.group, of.epoch);
        let mut lines = self.lock();
        let LedgerState { sent, newest, .. } = &mut *lines;
        let line = sent.get_mut(&arrived.term);
        let node = at.node;
        let found = line.is_some();
        assert!(
            found,
            "node {node} received a message that was never sent: {}",
            brief(arrived)
        );
        let line = line.expect("it was found");

        let (meant, from) = (line.meant_for, line.from);
        assert_eq!(
            meant, node,
            "node {node} received a message for node {meant}"
        );
        assert!(
            family(&from) == family(at),
            "{at} received a message from a foreign node, {from}, epoch {}",
            from.epoch
        );
        assert!(
            line.message == *arrived,
            "a message was altered on its way: sent {}, arrived {}",
            brief(&line.message),
            brief(arrived)
        );

        line.arrived += 1;
        let lane = (arrived.from, node, arrived.body.is_control());
        let newest = newest.entry(lane).or_insert(arrived.term);
        line.was_overtaken |= *newest > arrived.term;
        *newest = arrived.term.max(*newest);
    }

    fn lock(&self) -> MutexGuard<'_, LedgerState> {
        self.0.lock()
    }
}

impl LedgerState {
    fn since(&self, number: Term) -> impl Iterator<Item = (&Term, &SentMessage)> {
        self.sent.range((Bound::Excluded(number), Bound::Unbounded))
    }
}

/// Describes a message without its payload.
fn brief(message: &Message) -> String {
    let (kind, bytes) = (message.body.name(), message.bytes());
    let (from, to, term) = (message.from, message.to, message.term);
    format!("{kind} of {bytes} bytes from node {from} to node {to} in term {term}")
}

/// The time limit for each expected event.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeLimit(pub(super) Duration);

impl TimeLimit {
    /// Waits for `event`. Panics if it takes too long.
    #[expect(clippy::panic, reason = "a property that fails panics")]
    pub(super) async fn wait<T>(self, event: impl Future<Output = T>, what: &str) -> T {
        match timeout(self.0, event).await {
            Ok(value) => value,
            Err(_) => panic!("timed out after {:?} waiting until: {what}", self.0),
        }
    }
}
