//! Gives each command the ID by which the group recognises a retry: its idempotency key, a random name, or a sequence
//! number in a session.
//!
//! A random name needs no preparation, but stays in the group's table until it expires. A session costs one log entry
//! to open, and then keeps the table small. So an occasional command gets a name, and a stream of commands opens a
//! session.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::internal::calls::{Exchange, Window};
use raft_core::sessions::{NamedLimits, SessionError, SessionId, SessionLimits};
use raft_core::time::ClusterTime;
use tokio::sync::watch;
use tokio::time::Instant;

use super::error::CallError;
use super::local::{Facts, Lineage};
use super::pending::{NAME_MARGIN, PendingCall};
use super::request::CommandName;

/// This many commands within [`STREAM_WITHIN`] are a stream.
const STREAM_COMMANDS: u32 = 16;
const STREAM_WITHIN: Duration = Duration::from_secs(10);

/// The session that all lanes of a queue share.
#[derive(Default)]
pub(super) struct SharedSession(Mutex<SessionSlot>);

#[derive(Default)]
struct SessionSlot {
    open: Option<OpenSession>,
    /// The latest attempt to open a session. It is in progress while its sender exists.
    opening: Option<OpeningResult>,
    /// The number of commands that have found no session, and the time of the first.
    counted: Option<(u32, Instant)>,
}

struct OpenSession {
    window: Arc<Window>,
    lineage: Lineage,
    used_at: Instant,
}

/// Closes when the attempt to open a session has ended. It then holds the error, if there was one.
pub(super) type OpeningResult = watch::Receiver<Option<CallError>>;
/// Whoever gets this must open the session, and report the error through it.
pub(super) type OpeningDuty = watch::Sender<Option<CallError>>;

/// What a command must wait for before it gets an ID: the opening of the session, or room in its window of concurrent
/// commands.
pub(super) enum SessionWait {
    Opening(OpeningResult),
    Window(Arc<Window>),
}

impl SharedSession {
    /// Gives a call its ID, or returns what it has to wait for. Also returns the duty to open the session, if that
    /// falls to this call.
    pub(super) fn protect(
        &self,
        pending: &mut PendingCall,
        facts: &Facts,
        limits: SessionLimits,
        now: Instant,
    ) -> (Option<SessionWait>, Option<OpeningDuty>) {
        let call = &pending.call;
        let has_sessions = |since| since <= facts.log_version;
        if !call.sessions_since.is_some_and(has_sessions) {
            pending.exchange = Some(Exchange::plain());
            return (None, None);
        }

        if let Some(name) = call.name {
            // The attempt has read the time. If it were missing, the name would be rejected as expired, and the retry
            // would read it.
            let time = facts.time.unwrap_or(ClusterTime::ZERO);
            // The lifetime counts from the entry, which the leader may append at any time until the caller gives up.
            let latest = time.plus(call.timeout.min(call.limits.lifetime));
            give_name(pending, name, pending.call.limits, latest);
            return (None, None);
        }

        let mut slot = self.0.lock();
        // Drop a session that may have expired, because finding that out would cost a log entry.
        let is_stale = |open: &mut OpenSession| {
            now > open.used_at + limits.lifetime / 2 || !open.lineage.matches(&facts.lineage)
        };
        slot.open.take_if(is_stale);

        if let Some(open) = &mut slot.open {
            open.used_at = open.used_at.max(now);
            let Some(ticket) = open.window.try_enter() else {
                return (Some(SessionWait::Window(Arc::clone(&open.window))), None);
            };
            pending.exchange = Some(Exchange::in_session(ticket));
            pending.lineage = Some(open.lineage);
            return (None, None);
        }

        // While a session is being opened, wait for it. In an overload, named commands would overtake the opening and
        // fill the table.
        let may_take_name = !pending.has_failed_name && slot.opening_under_way().is_none();
        let Some(time) = facts.time.filter(|_| may_take_name) else {
            let (opening, opener) = slot.begin_opening();
            return (Some(SessionWait::Opening(opening)), opener);
        };
        let opener = slot.count(now).then(|| slot.begin_opening().1).flatten();
        drop(slot);

        let mut named = NamedLimits::default();
        named.lifetime = limits.lifetime.min(call.timeout + NAME_MARGIN);
        named.response_bytes_max = limits.response_bytes_max;
        // A table full of idempotency keys must not stop other commands. Random names stay few, because a stream opens
        // a session.
        named.table_bytes_max = u64::MAX;
        give_name(pending, CommandName::random(), named, time);
        (None, opener)
    }

    pub(super) fn set(&self, window: Arc<Window>, lineage: Lineage) {
        self.0.lock().open = Some(OpenSession {
            window,
            lineage,
            used_at: Instant::now(),
        });
    }

    pub(super) fn forget(&self, expired: SessionId) {
        let mut slot = self.0.lock();
        slot.open.take_if(|open| open.window.session() == expired);
    }
}

impl SessionSlot {
    /// Counts a command without a session. Returns whether there are now enough to open one.
    fn count(&mut self, now: Instant) -> bool {
        let recent = self
            .counted
            .filter(|(_, since)| now <= *since + STREAM_WITHIN);
        let (count, since) = recent.unwrap_or((0, now));
        self.counted = Some((count + 1, since)).filter(|(count, _)| *count < STREAM_COMMANDS);
        self.counted.is_none()
    }

    fn opening_under_way(&self) -> Option<&OpeningResult> {
        let has_no_result =
            |opening: &&OpeningResult| opening.has_changed().is_ok() && opening.borrow().is_none();
        self.opening.as_ref().filter(has_no_result)
    }

    fn begin_opening(&mut self) -> (OpeningResult, Option<OpeningDuty>) {
        if let Some(opening) = self.opening_under_way() {
            return (opening.clone(), None);
        }
        let (opener, opening) = watch::channel(None);
        (self.opening.insert(opening).clone(), Some(opener))
    }
}

fn give_name(pending: &mut PendingCall, name: CommandName, limits: NamedLimits, now: ClusterTime) {
    // The first attempt may have gone to a node's own address, and so have stored the hash without a site.
    let hashes = [name.request_hash, name.anonymous_hash];
    match Exchange::named(name.key, hashes, limits, now) {
        Ok(mut exchange) => {
            exchange.note_failure(pending.outcome);
            (pending.exchange, pending.lineage) = (Some(exchange), None);
        }
        Err(invalid) => {
            pending.fail(SessionError::from(invalid).into());
        }
    }
}
