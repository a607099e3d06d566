//! A client session that opens on first use, and again after it has expired. So an idle client
//! costs the cluster nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::{SessionClient, SessionError};
use raft_service::session::LIMITS;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::sender::Sender;

/// A session that the first command opens. After it has expired, the next command opens a new one.
#[derive(Debug)]
pub(super) struct LazySession {
    sender: Sender,
    /// Locked while the session is being opened.
    open: Mutex<Option<Arc<SessionClient<Sender>>>>,
}

impl LazySession {
    pub(super) fn new(sender: Sender) -> Self {
        let open = Mutex::default();
        Self { sender, open }
    }

    pub(super) fn proposer(&self) -> &Sender {
        &self.sender
    }

    /// Applies a command exactly once, retrying until `within` has passed.
    pub(super) async fn execute(
        &self,
        command: &Bytes,
        within: Duration,
    ) -> Result<Bytes, SessionError> {
        let deadline = Instant::now() + within;
        let mut expired = None;
        loop {
            let session = self.session(expired, deadline).await?;
            let left = deadline.saturating_duration_since(Instant::now());

            match session.execute(command.clone(), left).await {
                // The expired session never applied the command, so a new session may retry it.
                Err(SessionError::Expired {
                    outcome: Outcome::NeverApplied,
                }) => expired = Some(session),
                executed => return executed,
            }
        }
    }

    /// Ends the session, if it is open and no command is in progress. Otherwise it expires some
    /// time later.
    pub(super) async fn close(&self, within: Duration) {
        let session = self.open.lock().await.take();
        if let Some(session) = session.and_then(Arc::into_inner) {
            // If this fails, the session expires.
            let _ = session.close(within).await;
        }
    }

    /// The open session. Opens a new one if there is none, or if the open one is `expired`.
    async fn session(
        &self,
        expired: Option<Arc<SessionClient<Sender>>>,
        deadline: Instant,
    ) -> Result<Arc<SessionClient<Sender>>, SessionError> {
        // Without a session the command was not even proposed.
        let outcome = Outcome::NeverApplied;
        let Ok(mut open) = timeout_at(deadline, self.open.lock()).await else {
            let cause = ProposeError::TimedOut { appended: None };
            return Err(SessionError::Unanswered { outcome, cause });
        };

        open.take_if(|open| expired.is_some_and(|expired| Arc::ptr_eq(open, &expired)));
        if let Some(session) = &*open {
            return Ok(Arc::clone(session));
        }

        let left = deadline.saturating_duration_since(Instant::now());
        match SessionClient::open(self.sender.clone(), LIMITS, left).await {
            Ok(session) => Ok(Arc::clone(open.insert(Arc::new(session)))),
            Err(SessionError::Unanswered { cause, .. }) => {
                Err(SessionError::Unanswered { outcome, cause })
            }
            Err(error) => Err(error),
        }
    }
}
