//! A call in its lane: what its attempts have shown, and when it is over.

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

/// The time by which a random name outlasts the deadline of its call.
pub(super) const NAME_MARGIN: Duration = Duration::from_secs(5);
/// The longest time for which a lane keeps a lost command without a caller. TCP gives up earlier, and a session expires then.
const KEPT_MAX: Duration = Duration::from_secs(600);

pub(super) struct PendingCall {
    pub(super) call: Call,
    /// Its position in the lane.
    pub(super) serial: u64,
    /// `None` when the caller has its answer.
    caller: Option<oneshot::Sender<Answer>>,
    /// `None` until the first attempt, and whenever the next one may choose anew.
    pub(super) exchange: Option<Exchange>,
    /// The log of the exchange's session.
    pub(super) lineage: Option<Lineage>,
    /// Whether the call only opens a session.
    pub(super) is_opening: bool,
    /// Whether a name with the estimated time has failed, so that the command needs a session or the real time.
    pub(super) has_failed_name: bool,
    /// Whether a host has got it in the form of 0.1.8, and so has chosen the deadline of its name.
    pub(super) was_sent_to_older_host: bool,
    pub(super) outcome: Outcome,
    /// Set if an attempt may still be on its way to the log: the time until which the lane keeps the command without a caller.
    lost_until: Option<Instant>,
    /// The latest error of a call that goes on.
    pub(super) error: Option<CallError>,
    /// Set when the call is over.
    result: Option<Result<Applied, CallError>>,
}

pub(super) enum Answer {
    Ended(Result<Applied, CallError>),
    /// An older command may succeed, and is safe to submit. The lane waits for it.
    NeedsFallback(CallError, oneshot::Sender<Box<PendingCall>>),
}

/// The means by which the group recognises a command. Each can fail for its own reason: a full table, or an expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IdKind {
    Key = 1,
    RandomName = 2,
    Sequence = 4,
}

/// What the later calls of an attempt have done.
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
    /// A copy that is on its way could be applied after the task's next command. So it is sent again before that one, and then the
    /// group recognises the copy.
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

    /// Records that its latest attempt may still be on its way.
    pub(super) fn note_loss(&mut self, is_remote: bool) {
        // Nothing recognises the copy of a plain command, and a further session does no harm.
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

    /// `None` if nothing in the log can reject the command.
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

    /// Reads the reply to its payload. Returns whether the next attempt needs no pause.
    pub(super) fn note_reply(&mut self, applied: Applied, successors: Successors) -> bool {
        let Some(exchange) = &mut self.exchange else {
            return false;
        };
        // Every other copy is now a repetition, or is rejected like this one.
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

        // The command is in the log without an effect, so it has not stopped the later ones.
        if successors.are_applied || successors.are_in_doubt {
            return self.fail(error);
        }
        self.error = Some(CallError::with_kind(error, Kind::Passing));
        is_due
    }

    /// A new session or deadline is safe only if no attempt can have been applied, because the group has forgotten those.
    fn may_start_over(&self, error: &SessionError) -> bool {
        let has_read_time = self.call.name.is_some() && self.has_failed_name;
        matches!(error, SessionError::Expired { .. })
            && error.outcome() == Outcome::NeverApplied
            && !has_read_time
    }

    /// Records an attempt without a reply. Returns whether the next one needs no pause.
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

        // Only a repetition that the group recognises may follow a later command.
        if successors.are_applied && (is_plain || !is_in_doubt) {
            return self.fail(error);
        }

        if self.outcome == Outcome::NeverApplied {
            // Its sequence would hold the window up. But a new one must not wait for those of its successors.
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

    /// Ends the call without a fallback. Returns true.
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

    /// After `NameReused`, this may be the retry of a request that was applied in its earlier form.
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
