//! The retry state of one call, from its submission to its answer.
//!
//! After each attempt, this decides whether the call has ended or is sent again. Two things must hold: a command is
//! never applied twice, and once any attempt may have been applied, the caller is never told that none was.
//!
//! The call's *exchange* is the client side of the session protocol, and holds the ID by which the group recognises a
//! retry.

use std::task::Context;
use std::time::Duration;

use raft_core::internal::calls::{Exchange, Progress, Ticket};
use raft_core::node::{Applied, Outcome, ProposeError};
use raft_core::sessions::SessionError;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::error::{CallError, Kind};
use super::local::{Lineage, Needs};
use super::route::Call;

/// The group remembers a command's random name for this long after the call's deadline.
pub(super) const NAME_MARGIN: Duration = Duration::from_secs(5);
/// The longest time for which a lane keeps a lost command without a caller. TCP gives up earlier, and a session expires then.
const KEPT_MAX: Duration = Duration::from_secs(600);

/// A call that has entered a lane.
pub(super) struct PendingCall {
    pub(super) call: Call,
    /// Its position in the lane.
    pub(super) serial: u64,
    /// `None` when the caller has its answer.
    caller: Option<oneshot::Sender<Answer>>,
    /// `None` until the first attempt, and whenever the next attempt may give the command a new ID.
    pub(super) exchange: Option<Exchange>,
    /// The log in which the exchange's session was opened.
    pub(super) lineage: Option<Lineage>,
    /// Whether the call only opens a session.
    pub(super) is_opening: bool,
    /// Whether the group has rejected a name for this command, as for an expiry from the estimated time. The command
    /// then needs a session, or the exact time.
    pub(super) has_failed_name: bool,
    /// Whether it was sent to a host of 0.1.8, which then chose the expiry of its name.
    pub(super) was_sent_to_older_host: bool,
    /// Whether any attempt so far may have been applied.
    pub(super) outcome: Outcome,
    /// Set if an attempt may still be on its way to the log: the time until which the lane keeps the command without a caller.
    lost_until: Option<Instant>,
    /// The latest error of a call that will be retried.
    pub(super) error: Option<CallError>,
    /// Set when the call is over.
    result: Option<Result<Applied, CallError>>,
}

/// What the lane sends to the caller.
pub(super) enum Answer {
    Ended(Result<Applied, CallError>),
    /// The command was not accepted, but an older form of it may be, and is safe to submit. The lane waits for it on
    /// this channel.
    NeedsFallback(CallError, oneshot::Sender<Box<PendingCall>>),
}

/// The kind of ID by which the group recognises a retried command. Each can be rejected for its own reason: a full
/// table, or an expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IdKind {
    Key = 1,
    RandomName = 2,
    Sequence = 4,
}

/// The results of the calls behind this one in the same attempt.
#[derive(Clone, Copy, Default)]
pub(super) struct Successors {
    pub(super) are_applied: bool,
    pub(super) are_in_doubt: bool,
}

impl PendingCall {
    pub(super) fn new(call: Call) -> (Self, oneshot::Receiver<Answer>) {
        let (caller, answer) = oneshot::channel();
        let pending = Self {
            call,
            serial: 0,
            caller: Some(caller),
            exchange: None,
            lineage: None,
            is_opening: false,
            has_failed_name: false,
            was_sent_to_older_host: false,
            outcome: Outcome::NeverApplied,
            lost_until: None,
            error: None,
            result: None,
        };
        (pending, answer)
    }

    /// Whether its caller still waits.
    pub(super) fn is_wanted(&self, now: Instant) -> bool {
        let caller = self.caller.as_ref();
        caller.is_some_and(|caller| !caller.is_closed()) && now < self.call.deadline()
    }

    /// Whether its attempt may be dropped. Otherwise `context` is woken when the caller leaves.
    pub(super) fn poll_is_abandoned(&mut self, context: &mut Context<'_>) -> bool {
        let has_left = |caller: &mut oneshot::Sender<_>| caller.poll_closed(context).is_ready();
        !self.is_lost() && self.caller.as_mut().is_none_or(has_left)
    }

    /// Ends the wait of the caller. Returns the time until which the lane must keep the command, if it must.
    ///
    /// A lost copy of the command could still be applied after the task's next command. So the command is sent again
    /// before that one, and the group then ignores the lost copy as a duplicate.
    pub(super) fn give_up(&mut self, now: Instant) -> Option<Instant> {
        if let Some(caller) = self.caller.take() {
            let error = self.error.take().unwrap_or_else(CallError::late);
            drop(caller.send(Answer::Ended(Err(error.with_outcome(self.outcome)))));
        }
        if let Some(ticket) = self.ticket() {
            ticket.settle();
        }

        self.lost_until.filter(|until| now < *until)
    }

    pub(super) fn is_lost(&self) -> bool {
        self.lost_until.is_some()
    }

    /// Records that the latest attempt got no reply, and may still reach the log.
    pub(super) fn note_loss(&mut self, is_remote: bool) {
        // The group cannot recognise a duplicate of a command without an ID, and a duplicate session does no harm.
        if self.is_opening || self.exchange.as_ref().is_none_or(Exchange::is_plain) {
            return;
        }

        // The leader rejects a late message of the local replica, but not a late request to a different host. The client of a keyed
        // call may repeat it at any time.
        let kept = match is_remote && self.call.name.is_none() {
            true => KEPT_MAX,
            false => self.call.timeout.min(KEPT_MAX) + NAME_MARGIN,
        };
        self.lost_until = self.lost_until.max(Some(self.call.began + kept));
    }

    /// The kind of the command's ID. `None` if it has no ID, so that the session table cannot reject it.
    pub(super) fn id_kind(&mut self) -> Option<IdKind> {
        let exchange = self
            .exchange
            .as_mut()
            .filter(|exchange| !exchange.is_plain())?;
        Some(match (exchange.ticket(), self.call.name) {
            (Some(_), _) => IdKind::Sequence,
            (None, Some(_)) => IdKind::Key,
            (None, None) => IdKind::RandomName,
        })
    }

    pub(super) fn is_in_doubt_at_older_host(&self) -> bool {
        self.was_sent_to_older_host && self.outcome == Outcome::Unknown
    }

    pub(super) fn has_caller(&self) -> bool {
        self.caller.is_some()
    }

    pub(super) fn add_needs(&self, needs: &mut Needs) {
        let (None, Some(version)) = (&self.exchange, self.call.sessions_since) else {
            return;
        };

        needs.log_version = needs.log_version.max(version);
        if self.call.name.is_some() {
            let within = self.call.limits.lifetime / 100;
            needs.time_within = Some(needs.time_within.map_or(within, |other| other.min(within)));
            needs.distrusts_estimate |= self.has_failed_name;
        }
    }

    pub(super) fn ticket(&mut self) -> Option<&mut Ticket> {
        self.exchange.as_mut()?.ticket()
    }

    /// Handles the group's reply to this call's payload. Returns whether the next attempt needs no backoff.
    pub(super) fn note_reply(&mut self, applied: Applied, successors: Successors) -> bool {
        let Some(exchange) = &mut self.exchange else {
            return false;
        };
        // Any lost copy is now a duplicate, or will be rejected like this one.
        self.lost_until.take_if(|_| !exchange.is_asking_for_room());

        let (error, is_due) = match exchange.read(applied) {
            Progress::Continue if exchange.is_lookup() => return true,
            Progress::Continue => (ProposeError::Overloaded.into(), true),
            Progress::Retry => (ProposeError::Overloaded.into(), false),
            Progress::Done(Ok(applied)) => return self.end(Ok(applied)),
            Progress::Done(Err(error)) if self.may_start_over(&error) => {
                self.has_failed_name |= self.ticket().is_none();
                self.exchange = None;
                (error.into(), true)
            }
            // Nobody else has a random name, so an earlier attempt has used it.
            Progress::Done(Err(SessionError::NameReused)) if self.call.name.is_none() => {
                return self.end(Err(SessionError::ResponseNotKept.into()));
            }
            Progress::Done(Err(error)) => return self.end(Err(error.into())),
        };

        // The command is in the log without an effect, and later ones may have been applied. A retry would break the
        // order.
        if successors.are_applied || successors.are_in_doubt {
            return self.fail(error);
        }
        self.error = Some(CallError::with_kind(error, Kind::Passing));
        is_due
    }

    /// Whether the command may get a new ID after its old one has expired. That is safe only if no attempt can have
    /// been applied, because the group has forgotten the old ID.
    fn may_start_over(&self, error: &SessionError) -> bool {
        let has_read_time = self.call.name.is_some() && self.has_failed_name;
        matches!(error, SessionError::Expired { .. })
            && error.outcome() == Outcome::NeverApplied
            && !has_read_time
    }

    /// Handles a failed attempt. Returns whether the next one needs no backoff.
    pub(super) fn note_failure(&mut self, error: CallError, successors: Successors) -> bool {
        let is_in_doubt = error.outcome() == Outcome::Unknown;
        if is_in_doubt {
            self.outcome = Outcome::Unknown;
        }

        let mut is_plain = self.call.sessions_since.is_none();
        if let Some(exchange) = &mut self.exchange {
            is_plain = exchange.is_plain();
            exchange.note_failure(self.outcome);
            if exchange.is_lookup() {
                self.outcome = Outcome::Unknown;
            }
        }

        // A later command was applied. A retry keeps the order only if the group may recognise it as a duplicate.
        if successors.are_applied && (is_plain || !is_in_doubt) {
            return self.fail(error);
        }

        if self.outcome == Outcome::NeverApplied {
            // Release the sequence number, which would block the session's window. But keep it if later calls hold
            // theirs, because a new number might have to wait for them.
            if self.ticket().is_some() && !successors.are_in_doubt {
                self.exchange = None;
            }

            // The header of a session is shorter than that of a name.
            let has_random_name = self.call.name.is_none() && self.lineage.is_none() && !is_plain;
            if error.kind == Kind::TooLarge && has_random_name && !self.is_opening {
                (self.exchange, self.has_failed_name) = (None, true);
                return true;
            }
        }

        let may_be_replaced = self.outcome == Outcome::NeverApplied || is_plain;
        let falls_back = error.kind == Kind::HeldBack && self.call.has_fallback && may_be_replaced;
        if falls_back {
            return self.end(Err(error.with_outcome(self.outcome)));
        }
        // A command that is sent again only for the sake of the order must not keep the later ones waiting for an upgrade.
        let is_obstacle = error.kind == Kind::HeldBack && !self.has_caller();
        if is_obstacle || !error.kind.is_transient() || !self.call.finder.may_retry() {
            return self.fail(error);
        }

        // The last attempt may have had no time to learn the cause again.
        let hides_cause = error.kind == Kind::Late && self.has_error(Kind::HeldBack);
        if !hides_cause {
            self.error = Some(error);
        }
        false
    }

    pub(super) fn has_error(&self, kind: Kind) -> bool {
        self.error.as_ref().is_some_and(|error| error.kind == kind)
    }

    /// Ends the call with an error, and without a fallback. Returns true, like [`Self::end`].
    pub(super) fn fail(&mut self, error: CallError) -> bool {
        self.call.has_fallback = false;
        self.end(Err(error.with_outcome(self.outcome)))
    }

    /// Ends the call. Returns true, because the next call needs no pause.
    pub(super) fn end(&mut self, result: Result<Applied, CallError>) -> bool {
        self.result = Some(result);
        self.exchange = None;
        true
    }

    pub(super) fn has_ended(&self) -> bool {
        self.result.is_some()
    }

    /// Whether the call has ended, and its command may have been applied.
    pub(super) fn may_have_effect(&self) -> bool {
        match &self.result {
            Some(Ok(_)) => true,
            Some(Err(error)) => error.outcome() == Outcome::Unknown,
            None => false,
        }
    }

    /// Whether the reply that it has just read says that its session has expired.
    pub(super) fn has_lost_session(&self) -> bool {
        let ended_by = self.result.as_ref().map(|result| result.as_ref().err());
        let error = ended_by.unwrap_or(self.error.as_ref());
        self.exchange.is_none() && error.is_some_and(CallError::is_expired)
    }

    /// Whether the call has failed in a way that an older form of its command may avoid. `NameReused` counts, because
    /// this may be the retry of a request that was applied in its older form.
    pub(super) fn needs_fallback(&self) -> bool {
        let Some(Err(error)) = &self.result else {
            return false;
        };
        self.call.has_fallback && matches!(error.kind, Kind::HeldBack | Kind::NameReused)
    }

    /// Answers the caller of a call that has ended. Returns the channel for its fallback, if it needs one.
    pub(super) fn answer(&mut self) -> Option<oneshot::Receiver<Box<Self>>> {
        let needs_fallback = self.needs_fallback();
        let (result, caller) = (self.result.take()?, self.caller.take()?);

        let (answer, fallback) = match result {
            Err(error) if needs_fallback => {
                let (place, fallback) = oneshot::channel();
                (Answer::NeedsFallback(error, place), Some(fallback))
            }
            result => (Answer::Ended(result), None),
        };
        drop(caller.send(answer));
        fallback
    }
}
