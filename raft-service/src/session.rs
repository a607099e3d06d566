//! A session that is open when it is needed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::{
    NamedLimits, Proposer, SessionClient, SessionError, SessionLimits, execute_named_with,
};
use raft_core::time::ClusterTime;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::request::Name;

/// Applies any number of concurrent commands exactly once each. The first one opens the session, as does the first
/// one after a long pause, in which the session has expired.
#[derive(Debug)]
pub struct LazySession<P> {
    proposer: P,
    limits: SessionLimits,
    slot: Mutex<Slot<P>>,
    /// Held while the session is being opened. Commands in an open session do not queue for it.
    opening: tokio::sync::Mutex<()>,
    /// Wakes the callers that wait for the opening.
    opened: Notify,
}

/// The right to open the session. If its holder gives up, the newest caller goes on, because that has the most time left. In an
/// overload, the oldest ones would each give up before the answer comes.
struct Opening<'a> {
    lock: Option<tokio::sync::MutexGuard<'a, ()>>,
    opened: &'a Notify,
}

#[derive(Debug)]
struct Slot<P> {
    session: Option<Arc<SessionClient<P>>>,
    last_command_at: Instant,
    /// The number of commands that have found no session since `counted_since`.
    commands: u32,
    counted_since: Instant,
}

/// This many commands within [`STREAM_WITHIN`] are a stream. For that, a session is cheaper than a name for each command.
const STREAM_COMMANDS: u32 = 16;
const STREAM_WITHIN: Duration = Duration::from_secs(10);
/// The time by which a random name outlasts the retries of its command.
const NAME_MARGIN: Duration = Duration::from_secs(5);

impl<P: Proposer + Clone> LazySession<P> {
    /// A session with the [`LIMITS`] that is not open yet.
    pub fn new(proposer: P) -> Self {
        Self::with_limits(proposer, LIMITS)
    }

    /// As [`LazySession::new`], with different limits.
    pub fn with_limits(proposer: P, limits: SessionLimits) -> Self {
        let now = Instant::now();
        let slot = Slot {
            session: None,
            last_command_at: now,
            commands: 0,
            counted_since: now,
        };

        Self {
            proposer,
            limits,
            slot: Mutex::new(slot),
            opening: tokio::sync::Mutex::default(),
            opened: Notify::new(),
        }
    }

    /// A different session with the same limits.
    pub(crate) fn for_proposer(&self, proposer: P) -> Self {
        Self::with_limits(proposer, self.limits)
    }

    /// The proposer of the commands.
    pub fn proposer(&self) -> &P {
        &self.proposer
    }

    /// Applies a command exactly once, retrying until `within` has passed.
    ///
    /// # Errors
    /// [`SessionError`]. Its outcome is that of the command.
    pub async fn execute(&self, command: &Bytes, within: Duration) -> Result<Bytes, SessionError> {
        let deadline = Instant::now() + within;
        let mut left = within;
        loop {
            let open = self.slot.lock().session.clone();
            let session = match open {
                Some(session) => session,
                None => {
                    // Boxed, so that this rare step does not enlarge the future of every command.
                    let session = Box::pin(self.open_until(deadline)).await?;
                    left = deadline.saturating_duration_since(Instant::now());
                    session
                }
            };
            match session.execute(command.clone(), left).await {
                // A new session may repeat the command, because this one has not had it applied.
                Err(SessionError::Expired {
                    outcome: Outcome::NeverApplied,
                }) => self.forget(&session),
                executed => return executed,
            }
            left = deadline.saturating_duration_since(Instant::now());
        }
    }

    /// As [`Self::execute`], but an occasional command gets a random name, so that it takes one entry and waits for no session.
    /// `time` estimates the group's time.
    pub(crate) async fn execute_or_name(
        &self,
        command: &Bytes,
        within: Duration,
        time: impl FnOnce() -> Option<ClusterTime>,
    ) -> Result<Bytes, SessionError> {
        if let Some(count @ ..=STREAM_COMMANDS) = self.count_without_session()
            && let Some(now) = time()
        {
            let begins_stream = count == STREAM_COMMANDS;
            // Boxed, so that it does not enlarge the future of every command of a stream.
            return Box::pin(self.execute_named(command, within, now, begins_stream)).await;
        }
        self.execute(command, within).await
    }

    /// Counts a command, and returns its number among the recent ones. `None` if a session is in use.
    fn count_without_session(&self) -> Option<u32> {
        let now = Instant::now();
        let mut slot = self.slot.lock();

        // It would take an entry to find out that the session has expired.
        if now - slot.last_command_at > self.limits.lifetime / 2 {
            slot.session = None;
        }
        slot.last_command_at = now;
        if slot.session.is_some() {
            return None;
        }

        if now - slot.counted_since > STREAM_WITHIN {
            slot.counted_since = now;
            slot.commands = 0;
        }
        slot.commands = slot.commands.saturating_add(1);
        Some(slot.commands)
    }

    async fn execute_named(
        &self,
        command: &Bytes,
        within: Duration,
        now: ClusterTime,
        begins_stream: bool,
    ) -> Result<Bytes, SessionError> {
        let deadline = Instant::now() + within;

        let mut limits = NamedLimits::default();
        limits.lifetime = self.limits.lifetime.min(within + NAME_MARGIN);
        limits.response_bytes_max = self.limits.response_bytes_max;
        // A table full of idempotency keys must not stop other commands. The count of a stream bounds these names.
        limits.table_bytes_max = u64::MAX;

        let name = Name::random().key;
        let named = execute_named_with(&self.proposer, name, command.clone(), limits, now, within);
        let opening = async {
            if begins_stream {
                // If this fails, the next command tries again and reports the error.
                drop(self.open_until(deadline).await);
            }
        };

        match tokio::join!(named, opening).0 {
            // A restore has moved the group's time forward, or the command fits only behind the shorter header of a session.
            Err(
                SessionError::Expired {
                    outcome: Outcome::NeverApplied,
                }
                | SessionError::Unanswered {
                    outcome: Outcome::NeverApplied,
                    cause: ProposeError::TooLarge { .. },
                },
            ) => {
                let left = deadline.saturating_duration_since(Instant::now());
                self.execute(command, left).await
            }
            executed => executed,
        }
    }

    /// Ends the session, if it is open and no command is in progress. Otherwise it expires some time later.
    pub async fn close(&self, within: Duration) {
        let opening = self.opening_with(self.opening.lock().await);
        let session = self.slot.lock().session.take();
        drop(opening);
        if let Some(session) = session.and_then(Arc::into_inner) {
            // If this fails, the session expires.
            let _ = session.close(within).await;
        }
    }

    async fn open_until(&self, deadline: Instant) -> Result<Arc<SessionClient<P>>, SessionError> {
        match timeout_at(deadline, self.open_once(deadline)).await {
            // Without a session the command was not even proposed.
            Ok(Err(SessionError::Unanswered { cause, .. })) => Err(never_applied(cause)),
            Ok(opened) => opened,
            Err(_) => Err(never_applied(ProposeError::TimedOut { appended: None })),
        }
    }

    /// Concurrent callers open the session only once.
    async fn open_once(&self, deadline: Instant) -> Result<Arc<SessionClient<P>>, SessionError> {
        let _opening = loop {
            let mut opened = pin!(self.opened.notified());
            opened.as_mut().enable();

            let opening = self.opening.try_lock().map(|lock| self.opening_with(lock));
            if let Some(session) = self.slot.lock().session.clone() {
                return Ok(session);
            }
            match opening {
                Ok(opening) => break opening,
                Err(_) => opened.await,
            }
        };

        let within = deadline.saturating_duration_since(Instant::now());
        let opened = SessionClient::open(self.proposer.clone(), self.limits, within).await?;
        let session = Arc::clone(self.slot.lock().session.insert(Arc::new(opened)));
        self.opened.notify_waiters();
        Ok(session)
    }

    fn opening_with<'a>(&'a self, lock: tokio::sync::MutexGuard<'a, ()>) -> Opening<'a> {
        Opening {
            lock: Some(lock),
            opened: &self.opened,
        }
    }

    fn forget(&self, expired: &Arc<SessionClient<P>>) {
        self.slot
            .lock()
            .session
            .take_if(|now| Arc::ptr_eq(now, expired));
    }
}

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        self.lock = None;
        self.opened.notify_last();
    }
}

fn never_applied(cause: ProposeError) -> SessionError {
    SessionError::Unanswered {
        outcome: Outcome::NeverApplied,
        cause,
    }
}

/// Limits for responses of up to 64 bytes. A program that was killed leaves its session behind for ten minutes.
pub const LIMITS: SessionLimits = SessionLimits {
    lifetime: Duration::from_secs(600),
    sessions_max: 10_000,
    window_max: 4_096,
    response_bytes_max: 64,
};
