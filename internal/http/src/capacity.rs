//! Admission control: decides who is served when a server has reached `connections_max`.
//!
//! A full server must still answer health probes and other nodes, but only the request reveals who
//! a client is. So each connection holds a *slot*: either a regular one within `connections_max`,
//! or one in a small *reserve* beyond it. In the reserve:
//! - A health probe is served at once.
//! - A request of a different node or of an operator is served too. Otherwise two hosts whose
//!   connections are all taken by clients would wait for each other.
//! - Any other request waits for a regular slot. It is rejected if the reserve overflows, because a
//!   probe may be queued behind it. During an [overload](super::overload), it is rejected at once.
//!
//! For each connection beyond the limit, the connection that has been idle for longest is closed,
//! once it has been idle for [`IDLE_MIN`].
//!
//! A busy connection gives up its slot after a response, but only if a request is waiting or the
//! reserve is half full. Clients open spare connections during a peak, and a new connection costs
//! more than a request, so making room for each would prolong the peak.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::Request;
use tokio::sync::{Mutex, Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::caller::Caller;
use super::limits::HttpLimits;
use super::overload::Overload;

/// The time that a new client has for its first request when others wait, or when the server stops.
pub(crate) const FIRST_REQUEST_WITHIN: Duration = Duration::from_secs(1);
/// The pause after which a connection counts as idle. HTTP/1.1 cannot announce a close between two
/// requests, and a request that races with the close has an unknown outcome. A client with shorter
/// pauses soon gets a response, which can carry `Connection: close`.
pub(crate) const IDLE_MIN: Duration = Duration::from_secs(1);
/// How long a connection that was told to close is assumed to be gone. An idle HTTP/2 client takes
/// half of this, but a last response may take much longer to reach a slow client.
const LEAVES_WITHIN: Duration = Duration::from_secs(2);

/// The number of connections beyond `connections_max`.
const RESERVE: usize = 32;
/// When the reserve holds this many connections, clients are rejected without waiting: further
/// HTTP/2 streams at once, and slow handshakes when the reserve overflows.
const HALF_RESERVE: usize = RESERVE / 2;
/// The extra connections accepted when the reserve is full and does not drain. Only Raft peers are
/// served on them.
const SURPLUS: usize = 32;
/// The time for which a connection may stay in a reserve that overflows.
const GRACE: Duration = Duration::from_millis(250);
/// The longest time that a request of a different node waits. That node may hold the very
/// connection that this server's clients wait for.
const CLUSTER_WAIT_MAX: Duration = Duration::from_secs(2);
/// The interval at which a wait notices a raised limit, or the end of a grace period.
const RECHECK_EVERY: Duration = Duration::from_millis(50);

/// The connection slots of one server.
pub(crate) struct Capacity {
    limits: watch::Receiver<HttpLimits>,
    /// The number of connections within `connections_max`.
    regular: watch::Sender<usize>,
    /// The number of connections in the reserve.
    in_reserve: watch::Sender<usize>,
    /// The number of requests in the reserve that cannot be served there.
    waiting: AtomicUsize,
    /// The number of connections, including the reserve, that have not been told to close. For each
    /// beyond `connections_max`, an idle connection must close.
    staying: AtomicUsize,
    slot_missing: Notify,
    /// Held by the connection that has been idle for longest. The lock is fair.
    longest_idle: Mutex<()>,
    /// Held by the connection that gets the next regular slot. The lock is fair.
    turn: Mutex<()>,
    /// Requests of nodes and operators may last long, so they get only half of the reserve.
    for_cluster: Arc<Semaphore>,
    /// The number of requests without a response. The slots do not show it, because an idle
    /// connection holds one too.
    unanswered: AtomicUsize,
    overload: Overload,
    overflow: Notify,
    /// The time since which no new connection has found room in the reserve.
    overflows_since: Mutex<Option<Instant>>,
}

/// The slot of one connection, or of a further concurrent request on an HTTP/2 connection.
pub(crate) struct ConnectionSlot {
    capacity: Arc<Capacity>,
    since: Instant,
    began_as_surplus: bool,
    is_regular: watch::Sender<bool>,
    /// Set while the connection closes to make room, and so does not count in
    /// [`Capacity::staying`].
    is_leaving: watch::Sender<bool>,
    /// Held for as long as the connection is served within the reserve.
    for_cluster: Mutex<Option<OwnedSemaphorePermit>>,
}

/// A request without a response. Dropping it early means that its client has given up.
pub(crate) struct Unanswered<'a> {
    capacity: &'a Capacity,
    stage: Stage,
}

/// Counts a request that waits for a regular slot.
struct Waiting<'a>(&'a Capacity);

#[derive(Clone, Copy)]
enum Stage {
    BeforeHandler,
    /// Its handler started while the server was nearly full of requests. So the client may have had
    /// to queue it, and the node may queue it again.
    InCrowd,
    /// It waits only for its own work, or has its response.
    Served,
}

/// The server has no slot for a request.
pub(crate) struct Full;

impl Capacity {
    pub(crate) fn new(limits: watch::Receiver<HttpLimits>) -> Arc<Self> {
        Arc::new(Self {
            limits,
            regular: watch::Sender::new(0),
            in_reserve: watch::Sender::new(0),
            waiting: AtomicUsize::new(0),
            staying: AtomicUsize::new(0),
            slot_missing: Notify::new(),
            longest_idle: Mutex::new(()),
            turn: Mutex::new(()),
            for_cluster: Arc::new(Semaphore::new(HALF_RESERVE)),
            unanswered: AtomicUsize::new(0),
            overload: Overload::default(),
            overflow: Notify::new(),
            overflows_since: Mutex::new(None),
        })
    }

    /// Waits until one more connection fits, and counts it.
    ///
    /// Connections leave the reserve only when the application's runtime runs them. If that runtime
    /// is stuck, a port with its own runtime accepts up to [`SURPLUS`] more, because a Raft peer
    /// may be among them.
    pub(crate) async fn make_room(self: &Arc<Self>, takes_surplus: bool) -> ConnectionSlot {
        let mut overflows_since = self.overflows_since.lock().await;
        let mut in_reserve = self.in_reserve.subscribe();

        loop {
            let count = *in_reserve.borrow_and_update();
            if count < RESERVE {
                *overflows_since = None;
                return self.enter();
            }
            self.overflow.notify_waiters();

            let is_stuck = overflows_since.get_or_insert_with(Instant::now).elapsed() > 2 * GRACE;
            if takes_surplus && is_stuck && count < RESERVE + SURPLUS {
                let mut slot = self.enter();
                slot.began_as_surplus = true;
                return slot;
            }
            let _ = timeout(RECHECK_EVERY, in_reserve.changed()).await;
        }
    }

    /// Counts a new connection.
    pub(crate) fn enter(self: &Arc<Self>) -> ConnectionSlot {
        let waiting = *self.in_reserve.borrow();
        let is_regular = self.take_regular_slot(waiting);
        if !is_regular {
            self.in_reserve.send_modify(|count| *count += 1);
        }
        self.count_staying();

        ConnectionSlot {
            capacity: Arc::clone(self),
            since: Instant::now(),
            began_as_surplus: false,
            is_regular: watch::Sender::new(is_regular),
            is_leaving: watch::Sender::new(false),
            for_cluster: Mutex::new(None),
        }
    }

    /// Counts a further request of an HTTP/2 connection. `None` unless half of the reserve stays
    /// free for new connections.
    #[cfg(feature = "http2")]
    pub(crate) fn enter_stream(self: &Arc<Self>, caller: Caller) -> Option<ConnectionSlot> {
        // A client that has reached its limit of streams queues the further ones itself, where the
        // server cannot reject them.
        if matches!(caller, Caller::Client)
            && self.is_nearly_full_of_requests()
            && self.overload.is_current()
        {
            return None;
        }

        let has_room = *self.in_reserve.borrow() < HALF_RESERVE;
        has_room.then(|| self.enter())
    }

    /// Waits until no slot is taken.
    pub(crate) async fn emptied(&self) {
        // In this order, because connections move up from the reserve.
        for slots in [&self.in_reserve, &self.regular] {
            // It cannot fail, because `self` has the sender.
            let _ = slots.subscribe().wait_for(|count| *count == 0).await;
        }
    }

    /// Whether a connection in use must close after its response.
    pub(crate) fn is_slot_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0 || *self.in_reserve.borrow() >= HALF_RESERVE
    }

    fn count_staying(&self) {
        let others = self.staying.fetch_add(1, Ordering::Relaxed);
        if others >= self.connections_max() {
            self.slot_missing.notify_one();
        }
    }

    fn connections_max(&self) -> usize {
        self.limits.borrow().connections_max.max(1)
    }

    fn is_full(&self) -> bool {
        let connections_max = self.connections_max();
        *self.regular.borrow() >= connections_max
    }

    fn is_nearly_full_of_requests(&self) -> bool {
        let connections_max = self.connections_max();
        self.unanswered.load(Ordering::Relaxed) >= connections_max - connections_max / 8
    }

    async fn await_regular_slot(&self, ahead: impl Fn() -> usize) {
        let mut regular = self.regular.subscribe();
        while !self.take_regular_slot(ahead()) {
            let _ = timeout(RECHECK_EVERY, regular.changed()).await;
        }
    }

    /// Takes a regular slot, if one is left after the `ahead` connections that were waiting
    /// earlier.
    fn take_regular_slot(&self, ahead: usize) -> bool {
        let connections_max = self.connections_max();
        self.regular.send_if_modified(|count| {
            let has_room = *count + ahead < connections_max;
            *count += usize::from(has_room);
            has_room
        })
    }
}

impl ConnectionSlot {
    pub(crate) fn is_regular(&self) -> bool {
        *self.is_regular.borrow()
    }

    /// Whether the connection was accepted beyond the reserve, and so must not wait for the
    /// application's runtime.
    pub(crate) fn is_surplus(&self) -> bool {
        self.began_as_surplus && !self.is_regular()
    }

    /// Moves the connection out of the reserve, and counts it again if it is slow to close. Poll
    /// this for as long as the connection lives.
    pub(crate) async fn maintain(&self) -> Infallible {
        self.move_up().await;

        // It cannot fail, because `self` has the sender.
        let _ = self.is_leaving.subscribe().wait_for(|is_set| *is_set).await;
        sleep(LEAVES_WITHIN).await;
        self.is_leaving.send_replace(false);
        self.capacity.count_staying();
        pending().await
    }

    /// Moves the connection out of the reserve when its turn comes.
    async fn move_up(&self) {
        if !self.is_regular() {
            let capacity = &self.capacity;
            let in_turn = async {
                let _turn = capacity.turn.lock().await;
                capacity.await_regular_slot(|| 0).await;
            };
            // The lock admits only one connection per pass of the runtime, which is too few for a
            // busy server. So skip the queue if there is room for all.
            let others = || capacity.in_reserve.borrow().saturating_sub(1);
            tokio::select! {
                biased;
                () = in_turn => {}
                () = capacity.await_regular_slot(others) => {}
            }

            capacity.in_reserve.send_modify(|count| *count -= 1);
            self.is_regular.send_replace(true);
            *self.for_cluster.lock().await = None;
        }
    }

    /// Waits until a request may be served.
    pub(crate) async fn admit(&self, caller: Caller) -> Result<(), Full> {
        if self.is_surplus() {
            return Err(Full);
        }

        let capacity = &self.capacity;
        let within_reserve = async {
            match caller {
                Caller::Probe => Ok(()),
                Caller::Cluster => {
                    let is_queued = capacity.for_cluster.available_permits() == 0;
                    let _waiting = is_queued.then(|| Waiting::begin(capacity));
                    let permit = Arc::clone(&capacity.for_cluster).acquire_owned();
                    let permit = timeout(CLUSTER_WAIT_MAX, permit).await.map_err(|_| Full)?;
                    *self.for_cluster.lock().await = permit.ok();
                    Ok(())
                }
                Caller::Client if capacity.is_full() && capacity.overload.is_current() => Err(Full),
                Caller::Client => {
                    let _waiting = Waiting::begin(capacity);
                    pending().await
                }
            }
        };

        tokio::select! {
            biased;
            () = self.becomes_regular() => Ok(()),
            admitted = within_reserve => admitted,
            () = self.evicted() => Err(Full),
        }
    }

    /// Load shedding: whether to reject a request that has a slot, because the handlers are [far
    /// behind](super::overload).
    pub(crate) fn sheds<B>(&self, request: &Request<B>) -> bool {
        let is_admin = || request.uri().path().starts_with("/raft/");
        self.capacity.overload.is_runtime_behind()
            && !is_admin()
            && !matches!(Caller::of(request), Caller::Probe)
    }

    /// Begins the wait of a request for its response.
    pub(crate) fn begin_request(&self) -> Unanswered<'_> {
        self.capacity.unanswered.fetch_add(1, Ordering::Relaxed);
        Unanswered {
            capacity: &self.capacity,
            stage: Stage::BeforeHandler,
        }
    }

    /// Waits until an idle connection must close, because a new one needs its slot. Drop the future
    /// when a request arrives.
    pub(crate) async fn must_make_room(&self, idle_since: Instant) {
        self.becomes_regular().await;
        sleep_until(idle_since + IDLE_MIN).await;

        let capacity = &self.capacity;
        let _longest_idle = capacity.longest_idle.lock().await;
        while capacity.staying.load(Ordering::Relaxed) <= capacity.connections_max() {
            capacity.slot_missing.notified().await;
        }

        if !self.is_leaving.send_replace(true) {
            capacity.staying.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Waits until a connection that has sent no request yet must make room for others.
    pub(crate) async fn must_give_way(&self) {
        tokio::select! {
            biased;
            () = self.must_make_room(self.since) => {}
            () = self.must_leave_reserve() => {}
        }
    }

    /// Waits until the reserve overflows while the connection is in it.
    pub(crate) async fn must_leave_reserve(&self) {
        tokio::select! {
            biased;
            () = self.becomes_regular() => pending().await,
            () = self.evicted() => {}
        }
    }

    async fn becomes_regular(&self) {
        let mut is_regular = self.is_regular.subscribe();
        // It cannot fail, because `self` has the sender.
        let _ = is_regular.wait_for(|is_regular| *is_regular).await;
    }

    async fn evicted(&self) {
        sleep_until(self.since + GRACE).await;
        self.capacity.overflow.notified().await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        if !*self.is_leaving.borrow() {
            self.capacity.staying.fetch_sub(1, Ordering::Relaxed);
        }

        let count = if self.is_regular() {
            &self.capacity.regular
        } else {
            &self.capacity.in_reserve
        };
        count.send_modify(|count| *count -= 1);
    }
}

impl<'a> Waiting<'a> {
    fn begin(capacity: &'a Capacity) -> Self {
        capacity.waiting.fetch_add(1, Ordering::Relaxed);
        Self(capacity)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Unanswered<'_> {
    /// Runs the handler. It is not polled if the client has left already.
    pub(crate) async fn answer<T>(mut self, handler: impl Future<Output = T>) -> T {
        self.stage = if self.capacity.is_nearly_full_of_requests() {
            Stage::InCrowd
        } else {
            Stage::Served
        };

        let response = handler.await;
        self.stage = Stage::Served;
        response
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        let is_lost = match self.stage {
            Stage::BeforeHandler => true,
            Stage::InCrowd => self.capacity.is_nearly_full_of_requests(),
            Stage::Served => false,
        };

        self.capacity.unanswered.fetch_sub(1, Ordering::Relaxed);
        if is_lost {
            self.capacity.overload.note_lost_request();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::task::JoinSet;
    use tokio::time::advance;

    use super::*;
    use crate::overload::{LASTS, LOST_MIN};

    /// A server with 16 slots, of which this many are taken.
    fn server(taken: usize) -> (Arc<Capacity>, Vec<ConnectionSlot>) {
        let limits = HttpLimits {
            connections_max: 16,
            ..HttpLimits::default()
        };
        let capacity = Capacity::new(watch::channel(limits).1);
        let slots = (0..taken).map(|_| capacity.enter()).collect();
        (capacity, slots)
    }

    /// A request on each slot. Their ends would count as losses, so keep them.
    fn run_requests(slots: &[ConnectionSlot]) -> Vec<Unanswered<'_>> {
        slots.iter().map(ConnectionSlot::begin_request).collect()
    }

    /// These clients leave after their handlers have begun.
    fn give_up(slot: &ConnectionSlot, clients: usize) {
        for _ in 0..clients {
            let answered = slot.begin_request().answer(pending::<()>());
            assert!(answered.now_or_never().is_none());
        }
    }

    /// Whether a new connection's request is admitted. `None` if it waits.
    fn admits(capacity: &Arc<Capacity>, caller: Caller) -> Option<bool> {
        let admitted = capacity.enter().admit(caller).now_or_never();
        admitted.map(|admitted| admitted.is_ok())
    }

    #[tokio::test(start_paused = true)]
    async fn clients_wait_unless_many_others_have_just_given_up() {
        let (capacity, slots) = server(16);
        let _running = run_requests(&slots);
        for _ in 0..3 {
            give_up(&slots[0], LOST_MIN - 1);
            slots[0].begin_request().answer(async {}).await;
            assert_eq!(admits(&capacity, Caller::Client), None);
            advance(Duration::from_secs(1)).await;
        }

        give_up(&slots[0], LOST_MIN);
        assert_eq!(admits(&capacity, Caller::Client), Some(false));
        assert_eq!(admits(&capacity, Caller::Probe), Some(true));
        assert_eq!(admits(&capacity, Caller::Cluster), Some(true));

        advance(LASTS).await;
        assert_eq!(admits(&capacity, Caller::Client), None);
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_leave_requests_which_have_not_waited_are_no_overload() {
        // Idle connections have taken all slots.
        let (capacity, slots) = server(16);
        give_up(&slots[0], LOST_MIN);

        assert_eq!(admits(&capacity, Caller::Client), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_in_use_makes_room_for_a_request_that_waits_but_not_for_a_probe() {
        let (capacity, slots) = server(17);
        for caller in [Caller::Probe, Caller::Cluster] {
            assert!(slots[16].admit(caller).await.is_ok());
            assert!(!capacity.is_slot_wanted());
        }

        let mut waiting = Box::pin(slots[16].admit(Caller::Client));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(capacity.is_slot_wanted());
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_in_use_makes_room_when_the_reserve_is_half_full_without_a_request() {
        let (capacity, _slots) = server(16 + HALF_RESERVE - 1);
        assert!(!capacity.is_slot_wanted());

        let _in_handshake = capacity.enter();
        assert!(capacity.is_slot_wanted());
    }

    /// Lets the connections become idle, the last one first. Each ends with its number when it must
    /// make room, but keeps its slot.
    async fn become_idle(slots: Vec<ConnectionSlot>) -> JoinSet<(usize, ConnectionSlot)> {
        let mut idle = JoinSet::new();
        for (number, slot) in slots.into_iter().enumerate().rev() {
            let since = Instant::now();
            idle.spawn(async move {
                slot.must_make_room(since).await;
                (number, slot)
            });
            advance(Duration::from_millis(10)).await;
        }
        idle
    }

    /// The next connection that must make room.
    async fn next_of(
        idle: &mut JoinSet<(usize, ConnectionSlot)>,
    ) -> Option<(usize, ConnectionSlot)> {
        let next = timeout(10 * IDLE_MIN, idle.join_next()).await.ok()?;
        Some(next.unwrap().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_idle_connection_closes_for_each_missing_slot() {
        let (capacity, slots) = server(16);
        let mut idle = become_idle(slots).await;
        assert!(next_of(&mut idle).await.is_none());

        let _newcomers = [capacity.enter(), capacity.enter()];
        assert_eq!(next_of(&mut idle).await.unwrap().0, 15);
        assert_eq!(next_of(&mut idle).await.unwrap().0, 14);
        assert!(next_of(&mut idle).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_slow_to_close_lets_the_next_one_make_room() {
        let (capacity, slots) = server(16);
        let mut idle = become_idle(slots).await;
        let _newcomer = capacity.enter();
        let (_, slow) = next_of(&mut idle).await.unwrap();

        let told_at = Instant::now();
        tokio::select! {
            never = slow.maintain() => match never {},
            next = next_of(&mut idle) => assert_eq!(next.unwrap().0, 14),
        }
        assert_eq!(told_at.elapsed(), LEAVES_WITHIN);

        drop(slow);
        let _in_its_slot = capacity.enter();
        assert!(next_of(&mut idle).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_in_the_reserve_keeps_only_one_free_slot_from_others() {
        let (capacity, mut slots) = server(18);
        let waiting = slots.split_off(16);

        slots.truncate(14);
        assert!(!capacity.enter().is_regular());
        slots.truncate(13);
        assert!(capacity.enter().is_regular());

        // The connection whose turn it is may not be polled for a while.
        let _turn = capacity.turn.lock().await;
        assert!(waiting[1].maintain().now_or_never().is_none());
        assert!(waiting[1].is_regular());
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_leave_before_their_handlers_begin_overload_a_server_with_room() {
        let (capacity, slots) = server(1);
        for _ in 0..LOST_MIN {
            drop(slots[0].begin_request().answer(async {}));
        }

        assert!(capacity.overload.is_current());
    }

    #[cfg(feature = "http2")]
    #[tokio::test(start_paused = true)]
    async fn an_overload_rejects_streams_before_their_client_has_to_queue_them() {
        let (capacity, slots) = server(14);
        let _running = run_requests(&slots);
        assert!(capacity.enter_stream(Caller::Client).is_some());

        give_up(&slots[0], LOST_MIN);
        assert!(capacity.enter_stream(Caller::Client).is_none());
        assert!(capacity.enter_stream(Caller::Probe).is_some());
    }
}
