//! A session that is open when it is needed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::{Proposer, SessionClient, SessionError, SessionLimits};
use tokio::time::{Instant, timeout_at};

/// Applies any number of concurrent commands exactly once each. The first one opens the session, as does the first
/// one after a long pause, in which the session has expired.
#[derive(Debug)]
pub struct LazySession<P> {
    proposer: P,
    limits: SessionLimits,
    open: Mutex<Option<Arc<SessionClient<P>>>>,
    /// Held while the session is being opened. Commands in an open session do not queue for it.
    opening: tokio::sync::Mutex<()>,
}

impl<P: Proposer + Clone> LazySession<P> {
    /// A session with the [`LIMITS`] that is not open yet.
    pub fn new(proposer: P) -> Self {
        Self::with_limits(proposer, LIMITS)
    }

    /// As [`LazySession::new`], with different limits.
    pub fn with_limits(proposer: P, limits: SessionLimits) -> Self {
        Self {
            proposer,
            limits,
            open: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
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
            let open = self.slot().clone();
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

    /// Ends the session, if it is open and no command is in progress. Otherwise it expires some time later.
    pub async fn close(&self, within: Duration) {
        let opening = self.opening.lock().await;
        let session = self.slot().take();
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
        let _opening = self.opening.lock().await;
        if let Some(session) = self.slot().clone() {
            return Ok(session);
        }
        let within = deadline.saturating_duration_since(Instant::now());
        let opened = SessionClient::open(self.proposer.clone(), self.limits, within).await?;
        Ok(Arc::clone(self.slot().insert(Arc::new(opened))))
    }

    fn forget(&self, expired: &Arc<SessionClient<P>>) {
        self.slot().take_if(|now| Arc::ptr_eq(now, expired));
    }

    fn slot(&self) -> MutexGuard<'_, Option<Arc<SessionClient<P>>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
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
