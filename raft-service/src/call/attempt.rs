//! One attempt to get the first calls of a [lane](super::lane) into the log.
//!
//! The attempt finds a replica, wraps each command so that the group can recognise a retry of it, proposes the commands
//! together, and records each result in its call. It never retries: the [queue](super::queue) does that.
//!
//! A call's *exchange* is the client side of the session protocol. It makes the payload for the log, and interprets the
//! reply.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use raft_admin::server::Problem;
use raft_core::internal::calls::Exchange;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::SessionError;
use smallvec::smallvec;
use tokio::time::{Instant, timeout_at};

use super::error::{CallError, Kind};
use super::local::{Facts, Needs, Payloads, Results};
use super::pending::{IdKind, PendingCall, Successors};
use super::previous_release::submit_singly;
use super::remote::Outbox;
use super::route::Route;
use super::session::{OpeningDuty, SessionWait, SharedSession};

/// The parts of a queue that an attempt uses.
pub(super) trait QueueAccess: Send + Sync + 'static {
    fn session(&self) -> &SharedSession;
    fn outbox(&self) -> &Arc<Outbox>;
    /// Opens the session in a separate task, so that the opening continues if the caller that started it gives up.
    fn open_session(
        self: &Arc<Self>,
        opener: OpeningDuty,
        caller: &PendingCall,
        route: &Route,
        facts: &Facts,
    );
}

/// The calls that are proposed together, with the attempt's start time and deadline.
pub(super) struct Attempt<'a, Q> {
    pub(super) queue: &'a Arc<Q>,
    pub(super) calls: &'a mut [PendingCall],
    pub(super) now: Instant,
    pub(super) deadline: Instant,
    /// A bit set of the [`IdKind`]s whose last command in this lane was applied at its first try. Commands of different
    /// kinds share an attempt only behind such a proven kind.
    pub(super) proven: &'a mut u8,
}

/// What a lane needs to know about an attempt to pace the next one.
#[derive(Default)]
pub(super) struct AttemptSummary {
    /// Whether the attempt made progress, so that the next one needs no backoff.
    pub(super) has_advanced: bool,
    /// If the node was overloaded, the number of calls that it accepted before it rejected one.
    pub(super) room: Option<usize>,
}

/// The reason why an attempt has proposed nothing.
enum NotProposed {
    /// All its callers have left.
    Abandoned,
    Failed(CallError),
}

impl<Q: QueueAccess> Attempt<'_, Q> {
    pub(super) async fn make(mut self) -> AttemptSummary {
        let Some(first) = self.calls.first() else {
            return AttemptSummary::default();
        };
        let (results, route) = match Arc::clone(&first.call.finder).find() {
            Ok(route) => (self.propose(&route).await, Some(route)),
            Err(error) => (Err(error.into()), None),
        };

        match (results, route) {
            (Ok(results), route) => self.read(results, matches!(route, Some(Route::Remote(_)))),
            (Err(NotProposed::Abandoned), _) => AttemptSummary {
                has_advanced: true,
                room: None,
            },
            (Err(NotProposed::Failed(error)), Some(Route::Remote(remote)))
                if error.kind == Kind::PreviousRelease =>
            {
                let has_advanced = Box::pin(submit_singly(&remote, self.calls)).await;
                let room = None;
                AttemptSummary { has_advanced, room }
            }
            (Err(NotProposed::Failed(error)), _) => {
                let error = error.with_outcome(Outcome::NeverApplied);
                self.read(smallvec![Err(error); self.calls.len()], false)
            }
        }
    }

    /// Proposes the longest prefix of the calls that is ready, and returns the results of that prefix.
    async fn propose(&mut self, route: &Route) -> Result<Results, NotProposed> {
        // A host of 0.1.8 may have applied this command, under a name whose expiry it chose. An expiry chosen here
        // could be later, and the group might then apply the command twice. So keep to the old protocol.
        if self
            .calls
            .first()
            .is_some_and(PendingCall::is_in_doubt_at_older_host)
        {
            let text = "a host of an earlier release has not answered";
            return Err(CallError::new(Kind::PreviousRelease, Problem::unavailable(&text)).into());
        }

        let mut needs = Needs::default();
        for pending in &*self.calls {
            pending.add_needs(&mut needs);
        }
        let known = match route {
            Route::Local(local) => Some(local.known_facts()),
            Route::Remote(_) => self.queue.outbox().known_facts(self.now)?,
        };
        let facts = match known.filter(|facts| facts.meet(needs)) {
            Some(facts) => facts,
            // Boxed, so that a rare step does not enlarge the future of every command.
            None => Box::pin(self.read_facts(route, needs)).await?,
        };

        let payloads = loop {
            match self.encode(route, &facts) {
                Ok(payloads) => break payloads,
                Err(wait) => Box::pin(self.wait(wait, &facts)).await?,
            }
        };
        if payloads.is_empty() {
            return Ok(Results::new());
        }

        let within = self.deadline.saturating_duration_since(self.now);
        match route {
            Route::Local(local) => while_wanted(self.calls, local.propose(payloads, within)).await,
            // A request to a different host cannot be cancelled, so wait for it even if all callers have left.
            Route::Remote(remote) => {
                let outbox = self.queue.outbox();
                Ok(
                    Box::pin(remote.propose(outbox, facts.lineage, payloads.into_vec(), within))
                        .await?
                        .into(),
                )
            }
        }
    }

    async fn read_facts(&mut self, route: &Route, needs: Needs) -> Result<Facts, NotProposed> {
        let (outbox, deadline) = (self.queue.outbox(), self.deadline);
        let read = async {
            match route {
                Route::Local(local) => local.read_facts(needs, deadline).await,
                Route::Remote(remote) => remote.read_facts(outbox, needs, deadline).await,
            }
        };

        let facts = while_wanted(self.calls, read).await?.map_err(unsent)?;
        self.now = Instant::now();
        Ok(facts)
    }

    /// Encodes the calls in order, up to the first one that has to wait or has ended. Fails if the very first call has
    /// to wait.
    fn encode(&mut self, route: &Route, facts: &Facts) -> Result<Payloads, SessionWait> {
        let mut payloads = Payloads::with_capacity(self.calls.len());
        let (mut is_asking_for_room, mut unproven) = (false, None);

        for pending in self
            .calls
            .iter_mut()
            .take_while(|call| !call.is_in_doubt_at_older_host())
        {
            let is_foreign = pending.ticket().is_some()
                && pending
                    .lineage
                    .is_some_and(|own| !own.matches(&facts.lineage));
            if is_foreign && pending.outcome == Outcome::Unknown {
                let outcome = Outcome::Unknown;
                pending.fail(SessionError::Expired { outcome }.into());
            } else if is_foreign || pending.exchange.is_none() {
                pending.exchange = None;
                if pending.outcome == Outcome::NeverApplied {
                    let command = std::mem::take(&mut pending.call.command);
                    pending.call.command = route.hooks().adapt(command);
                }

                let session = self.queue.session();
                let (wait, opener) =
                    session.protect(pending, facts, route.session_limits(), self.now);
                if let Some(opener) = opener {
                    self.queue.open_session(opener, pending, route, facts);
                }
                if let Some(wait) = wait.filter(|_| payloads.is_empty()) {
                    return Err(wait);
                }
            }

            // A command must not overtake an earlier one. That could happen behind a payload that only asks the session
            // table for room, or behind one whose kind of ID the group may reject.
            let kind = pending.id_kind();
            let may_follow = |exchange: &&Exchange| {
                (exchange.is_asking_for_room() || !is_asking_for_room)
                    && (unproven.is_none() || unproven == kind)
            };
            let Some(exchange) = pending.exchange.as_ref().filter(may_follow) else {
                break;
            };
            is_asking_for_room = exchange.is_asking_for_room();
            unproven = kind.filter(|kind| *self.proven & *kind as u8 == 0);
            payloads.push(exchange.payload(&pending.call.command));
        }
        Ok(payloads)
    }

    /// Waits until the session is open, or until its window has room for the first call.
    async fn wait(&mut self, wait: SessionWait, facts: &Facts) -> Result<(), NotProposed> {
        let has_failed_name = self
            .calls
            .first()
            .is_some_and(|first| first.has_failed_name);
        let needs_session = facts.time.is_none() || has_failed_name;
        let waited = async {
            match wait {
                SessionWait::Window(window) => Ok(Some(window.enter().await)),
                SessionWait::Opening(mut opening) => {
                    match opening.wait_for(Option::is_some).await {
                        Ok(error) if needs_session => error.clone().map_or(Ok(None), Err),
                        Ok(_) | Err(_) => Ok(None),
                    }
                }
            }
        };

        let waited = while_wanted(self.calls, timeout_at(self.deadline, waited)).await?;
        let ticket = waited.map_err(|_| CallError::late())?.map_err(unsent)?;
        self.now = Instant::now();

        if let Some((ticket, first)) = ticket.zip(self.calls.first_mut()) {
            first.exchange = Some(Exchange::in_session(ticket));
            first.lineage = Some(facts.lineage);
        }
        Ok(())
    }

    /// Records each result in its call. Goes from the last call to the first, because a call may be sent again only if
    /// no later one has overtaken it.
    fn read(&mut self, results: Results, is_remote: bool) -> AttemptSummary {
        let mut effect = AttemptSummary {
            has_advanced: results.is_empty(),
            room: None,
        };
        let mut successors = Successors::default();

        let attempted = self.calls.iter_mut().zip(results).enumerate();
        for (position, (pending, result)) in attempted.rev() {
            let session = pending.ticket().map(|ticket| ticket.session());
            let has_advanced = match result {
                Ok(applied) => {
                    let kind = pending.id_kind().map_or(0, |kind: IdKind| kind as u8);
                    let is_first_try = !pending
                        .exchange
                        .as_ref()
                        .is_some_and(Exchange::has_raised_limit);
                    let has_advanced = pending.note_reply(applied, successors);
                    match is_first_try && pending.may_have_effect() {
                        true => *self.proven |= kind,
                        false => *self.proven &= !kind,
                    }

                    if let Some(session) = session.filter(|_| pending.has_lost_session()) {
                        self.queue.session().forget(session);
                    }
                    successors.are_applied |= pending.may_have_effect();
                    has_advanced
                }
                Err(mut error) => {
                    // A leader gives all later commands of a message the reason of the first rejected one.
                    if position > 0 && !error.kind.is_transient() {
                        error = ProposeError::Overloaded.into();
                    }
                    if error.kind == Kind::Busy {
                        effect.room = Some(position);
                    }
                    if error.kind == Kind::Lost {
                        pending.note_loss(is_remote);
                    }
                    pending.note_failure(error, successors)
                }
            };

            successors.are_in_doubt |= pending.outcome == Outcome::Unknown;
            effect.has_advanced |= has_advanced;
        }
        effect
    }
}

impl From<CallError> for NotProposed {
    fn from(error: CallError) -> Self {
        Self::Failed(error)
    }
}

/// Converts the error of a preparatory step, such as opening the session. Even if that step's outcome is unknown, the
/// command itself was not sent.
fn unsent(error: CallError) -> CallError {
    match error.kind {
        Kind::Appended | Kind::Lost => error.with_kind(Kind::Passing),
        _ => error,
    }
}

/// Runs `work`, and cancels it when the callers of all `calls` have left.
async fn while_wanted<T>(
    calls: &mut [PendingCall],
    work: impl Future<Output = T>,
) -> Result<T, NotProposed> {
    let mut work = pin!(work);
    poll_fn(|context| {
        if calls.iter_mut().all(|call| call.poll_is_abandoned(context)) {
            return Poll::Ready(Err(NotProposed::Abandoned));
        }
        work.as_mut().poll(context).map(Ok)
    })
    .await
}
