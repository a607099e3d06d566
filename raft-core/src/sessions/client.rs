//! The client of a session. It retries a command with the same sequence number until it knows the
//! outcome.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::SessionId;
use super::error::SessionError;
use super::exchange::{Exchange, Progress};
use super::limits::SessionLimits;
use super::proposer::Proposer;
use super::request::Request;
use super::window::{Ticket, Window};
use crate::node::{Applied, Outcome, ProposeError};

/// An open session. Its methods may be called concurrently, and need a Tokio runtime with timers
/// enabled.
///
/// A session expires if it is not used: see [`SessionClient::keep_alive`]. If this value is
/// dropped, the session stays open until its lifetime has passed.
#[derive(Debug)]
pub struct SessionClient<P> {
    proposer: P,
    window: Arc<Window>,
}

/// The first pause before a command is proposed again. It doubles after each attempt.
pub const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest pause. It is shorter than an election.
pub const PAUSE_MAX: Duration = Duration::from_millis(100);

impl<P: Proposer> SessionClient<P> {
    /// Opens a session. Waits for at most `within`. If a session was opened and the client does not
    /// learn it, the session expires by itself.
    ///
    /// # Errors
    /// [`SessionError`].
    pub async fn open(
        proposer: P,
        limits: SessionLimits,
        within: Duration,
    ) -> Result<Self, SessionError> {
        let opened = ask(&proposer, Exchange::open(limits)?, Bytes::new(), within).await?;
        let window = Window::new(SessionId::new(opened.id.index), limits.window_max);
        Ok(Self { proposer, window })
    }

    /// The id of the session.
    pub fn id(&self) -> SessionId {
        self.window.session()
    }

    /// Applies a command exactly once and returns its response, retrying as often as needed. Waits
    /// for at most `within`. That includes the time in the queue if the session already has
    /// [`SessionLimits::window_max`] commands in flight. Queued callers go in order of arrival,
    /// [except under overload](crate::Node::propose).
    ///
    /// If the future is dropped, or the outcome is [`Outcome::Unknown`], the command may still be
    /// applied, at most once. Once a later command of this session has been answered, it can no
    /// longer be applied.
    ///
    /// # Errors
    /// [`SessionError`]. Its [outcome](SessionError::outcome) says whether the command was applied,
    /// as far as that is known.
    pub async fn execute(
        &self,
        command: impl Into<Bytes>,
        within: Duration,
    ) -> Result<Bytes, SessionError> {
        let command = command.into();
        let (ticket, within) = match self.window.try_enter() {
            Some(ticket) => (ticket, within),
            None => self.await_room(within).await?,
        };
        let exchange = Exchange::in_session(ticket);
        Ok(ask(&self.proposer, exchange, command, within)
            .await?
            .response)
    }

    /// Keeps the session open for another lifetime. Call it well before the lifetime ends if there
    /// are no commands.
    ///
    /// # Errors
    /// [`SessionError::Expired`] if it was too late, or another [`SessionError`].
    pub async fn keep_alive(&self, within: Duration) -> Result<(), SessionError> {
        self.ask_done(Request::KeepAlive(self.id()), within).await
    }

    /// Ends the session, so that it takes no memory until it expires.
    ///
    /// # Errors
    /// [`SessionError::Expired`] if the session does not exist any more, or another
    /// [`SessionError`].
    pub async fn close(self, within: Duration) -> Result<(), SessionError> {
        self.ask_done(Request::Close(self.id()), within).await
    }

    /// Waits for a free slot in the window. Also returns what is left of `within`.
    async fn await_room(&self, within: Duration) -> Result<(Ticket, Duration), SessionError> {
        let deadline = Instant::now() + within;
        match tokio::time::timeout_at(deadline, self.window.enter()).await {
            Ok(ticket) => Ok((ticket, deadline.saturating_duration_since(Instant::now()))),
            Err(_) => Err(SessionError::Unanswered {
                outcome: Outcome::NeverApplied,
                cause: ProposeError::TimedOut { appended: None },
            }),
        }
    }

    async fn ask_done(&self, request: Request, within: Duration) -> Result<(), SessionError> {
        let exchange = Exchange::upkeep(request);
        ask(&self.proposer, exchange, Bytes::new(), within)
            .await
            .map(drop)
    }
}

/// Proposes the payloads of an exchange, with backoff after failures, until a reply ends the
/// exchange or `within` has passed.
pub(super) async fn ask<P: Proposer>(
    proposer: &P,
    mut exchange: Exchange,
    command: Bytes,
    within: Duration,
) -> Result<Applied, SessionError> {
    let deadline = Instant::now() + within;
    let mut pause = PAUSE_MIN;
    let mut earlier = None;
    // The first attempt need not read the clock again.
    let mut at_first = Some(within);

    loop {
        let left = at_first.take();
        let left = left.unwrap_or_else(|| deadline.saturating_duration_since(Instant::now()));
        let cause = match proposer.propose(exchange.payload(&command), left).await {
            Ok(applied) => match exchange.read(applied) {
                Progress::Done(result) => return result,
                Progress::Continue => continue,
                Progress::Retry => ProposeError::Overloaded,
            },
            Err(error) => error,
        };
        exchange.note_failure(cause.outcome());

        let is_over = proposer.is_gone() || !cause.is_retryable();
        // If the command is rejected until a member is upgraded, give up one pause earlier. A last
        // attempt that is forwarded and then cut short by the deadline would make the outcome
        // unknown.
        let needed = if cause.is_held_back() {
            2 * pause
        } else {
            pause
        };
        if is_over || Instant::now() + needed >= deadline {
            let (outcome, cause) = (exchange.outcome(), cause.after(earlier));
            return Err(SessionError::Unanswered { outcome, cause });
        }

        earlier = Some(cause);
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(PAUSE_MAX);
    }
}
