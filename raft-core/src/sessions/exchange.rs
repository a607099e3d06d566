//! The client's protocol for one command: what to propose next, and what each reply means. It has
//! no I/O and no clock, so every retry loop can share it.
//!
//! Most commands take one request. More are needed if the [table is full](super::room), or if the
//! command's name is [in use](super::origin). A client proposes [`Exchange::payload`] and passes
//! the reply to [`Exchange::read`], until that returns [`Progress::Done`].

use bytes::Bytes;

use super::error::SessionError;
use super::limits::{InvalidLimits, NamedLimits, SessionLimits};
use super::origin::Origin;
use super::reply::Reply;
use super::request::{Once, Request, USAGE, plain};
use super::room::TableLimit;
use super::window::Ticket;
use crate::node::{Applied, Outcome};
use crate::time::ClusterTime;

/// The state of one command across its attempts. The caller keeps the command's bytes, because
/// sharing them would take an allocation.
#[derive(Debug)]
pub struct Exchange {
    goal: Goal,
    step: Step,
    outcome: Outcome,
    /// The table limit to send: the request is admitted if the tables have fewer entries than this.
    limit: u32,
    /// Whether `limit` was recomputed from the actual size of the tables.
    has_raised_limit: bool,
}

/// What the client does after a reply.
#[derive(Debug)]
pub enum Progress {
    /// The exchange is over. The response is that of the wrapped machine.
    Done(Result<Applied, SessionError>),
    /// Propose the next payload at once.
    Continue,
    /// The group has no room at the moment. Propose the next payload after a pause.
    Retry,
}

/// What the exchange is meant to achieve.
#[derive(Debug)]
enum Goal {
    Plain,
    Open(SessionLimits),
    /// Renews or closes a session.
    Upkeep(Request),
    Execute(Ticket),
    Named(NamedRequest),
}

#[derive(Debug)]
struct NamedRequest {
    name: u128,
    limits: NamedLimits,
    /// All attempts have the same deadline, so none is applied after the group has forgotten an
    /// earlier one.
    until: ClusterTime,
    /// If the name is in use for different command bytes: the request hashes to look up, in this
    /// order (`origin.rs`).
    origins: [Option<Origin>; 2],
}

/// The kind of payload to propose next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Request,
    /// Asks for the size of the tables.
    Usage,
    /// Asks for the response to an earlier request with this name and origin.
    Lookup(Origin),
}

impl Exchange {
    /// A command that is applied as often as it is in the log.
    pub fn plain() -> Self {
        Self::of(Goal::Plain)
    }

    /// Opens a session, whose id is the index of the entry in the result.
    ///
    /// # Errors
    /// [`InvalidLimits`].
    pub fn open(limits: SessionLimits) -> Result<Self, InvalidLimits> {
        limits.validate()?;
        Ok(Self::of(Goal::Open(limits)))
    }

    pub(super) fn upkeep(request: Request) -> Self {
        Self::of(Goal::Upkeep(request))
    }

    /// A command in the session of `ticket`.
    pub fn in_session(ticket: Ticket) -> Self {
        Self::of(Goal::Execute(ticket))
    }

    /// A named request, which the group remembers for its lifetime from `now` on. The group stores
    /// the first of the `request_hashes`. If the name is already in use for different command
    /// bytes, this still counts as a retry if the stored hash equals either of them.
    ///
    /// # Errors
    /// [`InvalidLimits`].
    pub fn named(
        name: u128,
        request_hashes: [Option<u64>; 2],
        limits: NamedLimits,
        now: ClusterTime,
    ) -> Result<Self, InvalidLimits> {
        limits.validate()?;

        let origins = request_hashes.map(|hash| hash.map(Origin::of_hash));
        let earliest = now.plus(limits.lifetime);
        Ok(Self::of(Goal::Named(NamedRequest {
            name,
            limits,
            until: origins[0].map_or(earliest, |origin| origin.deadline(earliest)),
            origins,
        })))
    }

    fn of(goal: Goal) -> Self {
        Self {
            limit: goal.room().map_or(0, TableLimit::first_limit),
            goal,
            step: Step::Request,
            outcome: Outcome::NeverApplied,
            has_raised_limit: false,
        }
    }

    /// The bytes to propose next. `command` must be the same each time, and is empty for an
    /// exchange that opens, renews or closes a session.
    pub fn payload(&self, command: &Bytes) -> Bytes {
        let once = |once| Request::Once {
            once,
            command: Bytes::new(),
        };

        let header = match (&self.goal, self.step) {
            (_, Step::Usage) => return Request::KeepAlive(USAGE).encode(),
            (Goal::Plain, _) => return plain(command.clone()),
            (Goal::Upkeep(request), _) => request.clone(),
            (Goal::Open(limits), _) => Request::Open(SessionLimits {
                sessions_max: self.limit,
                ..*limits
            }),
            (Goal::Execute(ticket), _) => Request::Execute {
                call: ticket.call(),
                command: Bytes::new(),
            },
            // The lookup carries the command, because a leader rejects an entry that its machine
            // cannot decode.
            (Goal::Named(named), Step::Lookup(origin)) => once(origin.lookup(named.name)),
            (Goal::Named(named), Step::Request) => once(Once {
                token: named.name,
                until: named.until,
                sessions_max: self.limit,
                response_bytes_max: named.limits.response_bytes_max,
            }),
        };
        header.encode_with(command)
    }

    /// Records an attempt without a reply.
    pub fn note_failure(&mut self, outcome: Outcome) {
        if self.step != Step::Usage && outcome == Outcome::Unknown {
            self.outcome = outcome;
        }
    }

    /// Reads the reply to the latest payload.
    pub fn read(&mut self, Applied { id, response }: Applied) -> Progress {
        let done = |response| Progress::Done(Ok(Applied { id, response }));
        if self.is_plain() {
            return done(response);
        }
        let reply = Reply::decode_owned(response);
        if self.step == Step::Usage {
            return self.read_usage(reply);
        }

        let is_lookup = self.is_lookup();
        let error = match (&mut self.goal, reply) {
            (Goal::Open(_) | Goal::Upkeep(_), Some(Reply::Done)) => return done(Bytes::new()),
            (Goal::Named(_), Some(Reply::Applied(response))) => return done(response),
            (Goal::Execute(ticket), Some(Reply::Applied(response))) => {
                ticket.note_answer();
                return done(response);
            }
            (_, Some(Reply::NotKept)) => SessionError::ResponseNotKept,
            (_, Some(Reply::WindowFull)) => return Progress::Retry,
            (_, Some(Reply::TooManySessions)) => {
                self.step = Step::Usage;
                return Progress::Continue;
            }
            (_, Some(Reply::Expired)) if !is_lookup => SessionError::Expired {
                outcome: self.outcome,
            },
            (Goal::Named(named), Some(Reply::NameReused | Reply::Expired)) => {
                match named.origins.iter_mut().find_map(Option::take) {
                    Some(origin) => {
                        self.step = Step::Lookup(origin);
                        return Progress::Continue;
                    }
                    None => SessionError::NameReused,
                }
            }
            _ => SessionError::NoSessions,
        };
        Progress::Done(Err(error))
    }

    fn read_usage(&mut self, reply: Option<Reply>) -> Progress {
        self.step = Step::Request;
        let limit = match (self.goal.room(), reply) {
            (Some(room), Some(Reply::Usage(usage))) => room.limit(usage),
            _ => None,
        };

        match limit {
            Some(limit) => {
                self.limit = limit;
                match std::mem::replace(&mut self.has_raised_limit, true) {
                    false => Progress::Continue,
                    true => Progress::Retry,
                }
            }
            // An earlier attempt may have been applied, or may still be. `TooManySessions` would
            // claim that the command was not applied, so keep retrying.
            None if self.outcome == Outcome::Unknown => Progress::Retry,
            None => Progress::Done(Err(SessionError::TooManySessions)),
        }
    }

    /// Whether the command may have been applied, as long as the exchange is not over.
    pub fn outcome(&self) -> Outcome {
        match self.step {
            // The command that was applied under this name may be from the same request.
            Step::Lookup(_) => Outcome::Unknown,
            Step::Request | Step::Usage => self.outcome,
        }
    }

    /// Whether the group applies each copy of the payload.
    pub fn is_plain(&self) -> bool {
        matches!(self.goal, Goal::Plain)
    }

    /// Whether the next payload only queries the size of the tables. The command itself follows
    /// later.
    pub fn is_asking_for_room(&self) -> bool {
        self.step == Step::Usage
    }

    /// Whether the table was too full for the first request.
    pub fn has_raised_limit(&self) -> bool {
        self.has_raised_limit
    }

    /// Whether the name is in use, so that further payloads only look up the first response and
    /// cannot apply the command.
    pub fn is_lookup(&self) -> bool {
        matches!(self.step, Step::Lookup(_))
    }

    /// The command's slot in its session's window. `None` outside a session.
    pub fn ticket(&mut self) -> Option<&mut Ticket> {
        match &mut self.goal {
            Goal::Execute(ticket) => Some(ticket),
            _ => None,
        }
    }
}

impl Goal {
    fn room(&self) -> Option<TableLimit> {
        match self {
            Self::Open(limits) => Some(TableLimit::Session(limits.sessions_max)),
            Self::Named(named) => Some(TableLimit::Named(named.limits)),
            Self::Plain | Self::Upkeep(_) | Self::Execute(_) => None,
        }
    }
}
