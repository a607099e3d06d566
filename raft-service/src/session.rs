//! A session that is open when it is needed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::{Proposer, SessionClient, SessionError, SessionLimits};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// Applies any number of concurrent commands exactly once each. The first one opens the session, as does the first
/// one after a long pause, in which the session has expired.
#[derive(Debug)]
pub struct LazySession<P> {
    proposer: P,
    limits: SessionLimits,
    open: Mutex<Option<Arc<SessionClient<P>>>>,
}

impl<P: Proposer + Clone> LazySession<P> {
    /// A session with the [`LIMITS`] that is not open yet.
    pub fn new(proposer: P) -> Self {
        Self::with_limits(proposer, LIMITS)
    }

    /// As [`LazySession::new`], with different limits.
    pub fn with_limits(proposer: P, limits: SessionLimits) -> Self {
        let open = Mutex::default();
        Self {
            proposer,
            limits,
            open,
        }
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
        loop {
            let session = match timeout_at(deadline, self.session(deadline)).await {
                Ok(Ok(session)) => session,
                // Without a session the command was not even proposed.
                Ok(Err(SessionError::Unanswered { cause, .. })) => {
                    return Err(never_applied(cause));
                }
                Ok(Err(error)) => return Err(error),
                Err(_) => return Err(never_applied(ProposeError::TimedOut { appended: None })),
            };
            let left = deadline.saturating_duration_since(Instant::now());
            match session.execute(command.clone(), left).await {
                // A new session may repeat the command, because this one has not had it applied.
                Err(SessionError::Expired {
                    outcome: Outcome::NeverApplied,
                }) => self.forget(&session).await,
                executed => return executed,
            }
        }
    }

    /// Ends the session, if it is open and no command is in progress. Otherwise it expires some time later.
    pub async fn close(&self, within: Duration) {
        let session = self.open.lock().await.take();
        if let Some(session) = session.and_then(Arc::into_inner) {
            // If this fails, the session expires.
            let _ = session.close(within).await;
        }
    }

    /// Concurrent callers open the session only once.
    async fn session(&self, deadline: Instant) -> Result<Arc<SessionClient<P>>, SessionError> {
        let mut open = self.open.lock().await;
        if let Some(session) = open.as_ref() {
            return Ok(Arc::clone(session));
        }
        let within = deadline.saturating_duration_since(Instant::now());
        let opened = SessionClient::open(self.proposer.clone(), self.limits, within).await?;
        Ok(Arc::clone(open.insert(Arc::new(opened))))
    }

    async fn forget(&self, expired: &Arc<SessionClient<P>>) {
        let mut open = self.open.lock().await;
        open.take_if(|now| Arc::ptr_eq(now, expired));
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
