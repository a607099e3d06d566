//! The client of a session: it repeats a command under the same sequence until it knows the outcome.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::SessionId;
use super::limits::{InvalidLimits, SessionLimits};
use super::proposer::Proposer;
use super::reply::Reply;
use super::request::{Call, Request, USAGE};
use super::room::Room;
use super::window::{Ticket, Window};
use crate::id::LogId;
use crate::node::{Outcome, ProposeError};

/// An open session. Its methods may be called concurrently, and need a tokio runtime with time.
///
/// A session expires if it is not used: see [`SessionClient::keep_alive`]. If this value is dropped, the
/// session stays open until its lifetime has passed.
#[derive(Debug)]
pub struct SessionClient<P> {
    proposer: P,
    id: SessionId,
    window: Window,
}

/// The reason why there is no response.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionError {
    /// The session does not exist any more: it was closed, or not used for its lifetime. Find out what its
    /// commands have done before you open another one.
    #[error("the session has expired{}", but(.outcome))]
    Expired {
        /// Whether this command may have been applied before the session ended.
        outcome: Outcome,
    },
    /// No answer came in time, or the node has stopped.
    #[error("no answer in time{}: {cause}", but(.outcome))]
    Unanswered {
        /// Whether the command may have been applied, or may still be. Once a later command of the session
        /// is answered, this one is not applied any more.
        outcome: Outcome,
        /// The error of the last attempt.
        cause: ProposeError,
    },
    /// The command was applied once, and its response was lost and too large to be kept.
    #[error("the command was applied, its response was too large to be kept and is lost")]
    ResponseNotKept,
    /// The table of sessions is full, or for a named request the table of named requests. No session was
    /// opened, and no command was applied.
    #[error(
        "the group has too many sessions or named requests: close some sessions, or try again when some have expired"
    )]
    TooManySessions,
    /// The group remembers a different command under this name. This command was not applied.
    #[error(
        "the name of this request is in use for a different command: give each command its own name"
    )]
    NameReused,
    /// The limits are not valid. No session was opened.
    #[error(transparent)]
    InvalidLimits(#[from] InvalidLimits),
    /// The answer does not come from a machine in [`super::Sessions`].
    #[error("the response is not a session reply: wrap the group's state machine in Sessions")]
    NoSessions,
}

/// The first pause before a command is proposed again. It doubles after each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest pause. It is shorter than an election.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(100);

impl<P: Proposer> SessionClient<P> {
    /// Opens a session. Waits for at most `within`. If a session was opened and the client does not learn
    /// it, the session expires by itself.
    ///
    /// # Errors
    /// [`SessionError`].
    pub async fn open(
        proposer: P,
        limits: SessionLimits,
        within: Duration,
    ) -> Result<Self, SessionError> {
        limits.validate()?;
        let room = Some(Room::Session(limits.sessions_max));
        let request = |sessions_max| {
            Request::Open(SessionLimits {
                sessions_max,
                ..limits
            })
        };
        let (entry, reply) = ask(&proposer, request, room, within).await?;
        match reply {
            Reply::Done => Ok(Self {
                proposer,
                id: SessionId::new(entry.index),
                window: Window::new(limits.window_max),
            }),
            Reply::TooManySessions => Err(SessionError::TooManySessions),
            _ => Err(SessionError::NoSessions),
        }
    }

    /// The id of the session.
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Has a command applied exactly once and returns the response, however often the command has to be
    /// proposed. Waits for at most `within`, including the time until [`SessionLimits::window_max`] has
    /// room for the command. Waiting callers are admitted in the order of their arrival,
    /// [unless some give up](crate::Node::propose).
    ///
    /// If the future is dropped, or the outcome is [`Outcome::Unknown`], the command may still be applied,
    /// at most once. That is over when a later command of this session is answered.
    ///
    /// # Errors
    /// [`SessionError`]. Its [outcome](SessionError::outcome) says whether the command was applied, as far
    /// as that is known.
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
        let request = |_| Request::Execute {
            call: Call {
                session: self.id,
                sequence: ticket.sequence(),
                acknowledged_below: ticket.acknowledged_below(),
            },
            command: command.clone(),
        };
        let (_, reply) = ask(&self.proposer, request, None, within).await?;
        ticket.answered();

        match reply {
            Reply::Applied(response) => Ok(response),
            Reply::NotKept => Err(SessionError::ResponseNotKept),
            _ => Err(SessionError::NoSessions),
        }
    }

    /// Keeps the session open for another lifetime. Call it well before the lifetime ends if there are no
    /// commands.
    ///
    /// # Errors
    /// [`SessionError::Expired`] if it was too late, or another [`SessionError`].
    pub async fn keep_alive(&self, within: Duration) -> Result<(), SessionError> {
        self.ask_done(Request::KeepAlive(self.id), within).await
    }

    /// Ends the session, so that it takes no memory until it expires.
    ///
    /// # Errors
    /// [`SessionError::Expired`] if the session does not exist any more, or another [`SessionError`].
    pub async fn close(self, within: Duration) -> Result<(), SessionError> {
        self.ask_done(Request::Close(self.id), within).await
    }

    /// Waits for a place in the window. Also returns the time that is left of `within`.
    async fn await_room(&self, within: Duration) -> Result<(Ticket<'_>, Duration), SessionError> {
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
        match ask(&self.proposer, |_| request.clone(), None, within)
            .await?
            .1
        {
            Reply::Done => Ok(()),
            _ => Err(SessionError::NoSessions),
        }
    }
}

/// Proposes the request until an answer settles it. A request that needs `room` in a table is given its
/// limit for each attempt. Returns the reply with the entry that has caused it.
pub(super) async fn ask<P: Proposer>(
    proposer: &P,
    request: impl Fn(u32) -> Request,
    room: Option<Room>,
    within: Duration,
) -> Result<(LogId, Reply), SessionError> {
    let deadline = Instant::now() + within;
    let mut outcome = Outcome::NeverApplied;
    let mut pause = PAUSE_MIN;
    let mut limit = room.map_or(0, Room::first_limit);
    let mut is_raised = false;
    let mut earlier = None;
    // The first attempt need not read the clock again.
    let mut at_first = Some(within);

    loop {
        let left = at_first.take();
        let left = left.unwrap_or_else(|| deadline.saturating_duration_since(Instant::now()));
        let command = request(limit).encode();
        let cause = match proposer.propose(command, left).await {
            Ok(applied) => match Reply::decode_owned(applied.response) {
                Some(Reply::Expired) => return Err(SessionError::Expired { outcome }),
                // A later attempt may find room in the window.
                Some(Reply::WindowFull) => ProposeError::Overloaded,
                Some(Reply::TooManySessions) => match limit_now(proposer, room, deadline).await {
                    Ok(Some(raised)) => {
                        limit = raised;
                        if !std::mem::replace(&mut is_raised, true) {
                            continue;
                        }
                        ProposeError::Overloaded
                    }
                    Ok(None) if outcome == Outcome::NeverApplied => {
                        return Ok((applied.id, Reply::TooManySessions));
                    }
                    // An earlier attempt may still be applied and find room, or a later one.
                    Ok(None) | Err(_) => ProposeError::Overloaded,
                },
                Some(reply) => return Ok((applied.id, reply)),
                None => return Err(SessionError::NoSessions),
            },
            Err(error) => error,
        };

        if cause.outcome() == Outcome::Unknown {
            outcome = Outcome::Unknown;
        }
        let is_over = proposer.is_gone() || !cause.is_retryable();
        // A forwarded attempt that the deadline cuts short would make the outcome unknown.
        let needed = if cause.is_held_back() {
            2 * pause
        } else {
            pause
        };
        if is_over || Instant::now() + needed >= deadline {
            let cause = cause.after(earlier);
            return Err(SessionError::Unanswered { outcome, cause });
        }

        earlier = Some(cause);
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(PAUSE_MAX);
    }
}

/// The limit for a request that needs `room`, by the current size of the tables. `None` if its table is full,
/// or if the replica that answers does not report the size.
async fn limit_now<P: Proposer>(
    proposer: &P,
    room: Option<Room>,
    deadline: Instant,
) -> Result<Option<u32>, ProposeError> {
    let left = deadline.saturating_duration_since(Instant::now());
    let applied = proposer
        .propose(Request::KeepAlive(USAGE).encode(), left)
        .await?;
    Ok(match (room, Reply::decode(&applied.response)) {
        (Some(room), Some(Reply::Usage(usage))) => room.limit(usage),
        _ => None,
    })
}

impl SessionError {
    /// Whether the command may have been applied, or may still be.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Expired { outcome } | Self::Unanswered { outcome, .. } => *outcome,
            Self::ResponseNotKept | Self::NoSessions => Outcome::Unknown,
            Self::TooManySessions | Self::NameReused | Self::InvalidLimits(_) => {
                Outcome::NeverApplied
            }
        }
    }
}

fn but(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::NeverApplied => "; the command was not applied",
        Outcome::Unknown => "; whether the command was applied is unknown",
    }
}
