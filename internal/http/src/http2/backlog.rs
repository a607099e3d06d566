//! Keeps a full server working on admitted requests, instead of on rejecting the excess.
//!
//! A rejection costs about a third of a served request, so clients could keep a server busy with
//! rejections alone. Therefore a connection that has had a rejection is read only in short turns.
//! One such connection has its turn at a time, and all admitted work runs before the next. What the
//! server has no time to reject stays unread, and TCP's backpressure slows the sender.
//!
//! GOAWAY would reject a whole backlog unread. But Go's client then dials once for each request in
//! it, which costs more.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::turns::Turns;

/// The bytes read in one turn: a few dozen small requests.
const TURN_BYTES: usize = 16 << 10;
/// The requests of a connection that has been behind for this long get no slot, because fresh ones
/// are more likely to succeed. Their rejections are [held back](super::held).
const BEHIND_MAX: Duration = Duration::from_secs(1);

/// The permit to read a backlog. A server has one.
type Permit = Option<OwnedSemaphorePermit>;

/// The state of a connection from a rejection until it has caught up. Dropping it lets the
/// connection be read freely.
pub(super) struct Backlog {
    turns: Arc<Turns>,
    permits: Arc<Semaphore>,
    /// The last time at which nothing was unread.
    behind_since: Instant,
    /// `None` between two turns.
    turn: Option<Turn>,
    /// Becomes ready when the next turn begins, or the current one ends.
    change: BoxFuture<'static, Permit>,
}

#[derive(Default)]
struct Turn {
    has_requests: bool,
    has_rejections: bool,
}

impl Backlog {
    pub(super) fn begin(turns: &Arc<Turns>, permits: &Arc<Semaphore>) -> Self {
        turns.pause();
        Self {
            turns: Arc::clone(turns),
            permits: Arc::clone(permits),
            behind_since: Instant::now(),
            turn: None,
            change: next_permit(permits),
        }
    }

    /// Whether a request that is read now may have waited too long.
    pub(super) fn is_stale(&self) -> bool {
        self.behind_since.elapsed() > BEHIND_MAX
    }

    pub(super) fn note_request(&mut self, is_rejected: bool) {
        if let Some(turn) = &mut self.turn {
            turn.has_requests = true;
            turn.has_rejections |= is_rejected;
        }
    }

    /// Begins or ends one turn, and ends the backlog if the connection has caught up. Poll the
    /// connection afterwards. Cancelling this loses nothing.
    pub(super) async fn advance(backlog: &mut Option<Self>) {
        let Some(current) = backlog else {
            return pending().await;
        };

        let permit = current.change.as_mut().await;
        match current.turn.take() {
            None => current.begin_turn(permit),
            Some(turn) if current.has_caught_up(&turn) => *backlog = None,
            Some(_) => current.end_turn(),
        }
    }

    fn begin_turn(&mut self, permit: Permit) {
        self.turns.begin(TURN_BYTES);
        self.turn = Some(Turn::default());
        self.change = yield_now().map(|()| permit).boxed();
    }

    /// Whether the connection may be read freely again. A turn without requests counts as caught
    /// up, because an upload may keep the socket full indefinitely.
    fn has_caught_up(&self, turn: &Turn) -> bool {
        !turn.has_requests || (self.turns.is_drained() && !turn.has_rejections)
    }

    fn end_turn(&mut self) {
        self.turns.pause();
        if self.turns.is_drained() {
            self.behind_since = Instant::now();
        }
        self.change = next_permit(&self.permits);
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.turns.resume();
    }
}

fn next_permit(permits: &Arc<Semaphore>) -> BoxFuture<'static, Permit> {
    Arc::clone(permits).acquire_owned().map(Result::ok).boxed()
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    struct Connection {
        turns: Arc<Turns>,
        backlog: Option<Backlog>,
    }

    impl Connection {
        fn after_a_rejection(permits: &Arc<Semaphore>) -> Self {
            let turns = Arc::new(Turns::new());
            let backlog = Some(Backlog::begin(&turns, permits));
            Self { turns, backlog }
        }

        fn may_read(&self) -> bool {
            self.turns.is_next_due() || self.turns.room().is_some()
        }

        /// Reads one turn. `is_rejected` is `None` if that has no request.
        async fn read(&mut self, is_rejected: Option<bool>, is_drained: bool) {
            Backlog::advance(&mut self.backlog).await;
            if let Some(is_rejected) = is_rejected {
                self.backlog.as_mut().unwrap().note_request(is_rejected);
            }
            self.turns.set_drained(is_drained);
            Backlog::advance(&mut self.backlog).await;
        }

        fn is_stale(&self) -> bool {
            self.backlog.as_ref().is_some_and(Backlog::is_stale)
        }
    }

    #[tokio::test]
    async fn one_connection_with_rejections_is_read_at_a_time() {
        let permits = Arc::new(Semaphore::new(1));
        let mut first = Connection::after_a_rejection(&permits);
        let mut second = Connection::after_a_rejection(&permits);
        assert!(!first.may_read());

        Backlog::advance(&mut first.backlog).await;
        assert!(
            Backlog::advance(&mut second.backlog)
                .now_or_never()
                .is_none()
        );
        assert!(first.may_read() && !second.may_read());

        first.backlog.as_mut().unwrap().note_request(true);
        Backlog::advance(&mut first.backlog).await;
        Backlog::advance(&mut second.backlog).await;
        assert!(!first.may_read() && second.may_read());
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_stays_behind_gets_no_slot_until_it_has_caught_up() {
        let mut connection = Connection::after_a_rejection(&Arc::new(Semaphore::new(1)));
        for is_drained in [true, true, false] {
            assert!(!connection.is_stale());
            advance(2 * BEHIND_MAX).await;
            connection.read(Some(true), is_drained).await;
        }
        assert!(connection.is_stale());

        connection.read(Some(true), true).await;
        assert!(!connection.is_stale() && !connection.may_read());
        connection.read(Some(false), true).await;
        assert!(connection.backlog.is_none() && connection.may_read());
    }

    #[tokio::test]
    async fn an_upload_does_not_keep_its_connection_behind() {
        let mut connection = Connection::after_a_rejection(&Arc::new(Semaphore::new(1)));
        connection.read(None, false).await;
        assert!(connection.backlog.is_none());
    }
}
