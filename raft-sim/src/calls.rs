//! The callers of the nodes, and the answers that they get. The node's own bookkeeping chooses each answer and its
//! time (`node::pending_requests`).

use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::consensus::{Conditions, Effect, Event, TransferTarget};
use raft_core::entry::Proposal;
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::{
    ChangeResult, PendingRequests, ProposeResult, ReadResult, Responder, TransferResult,
};
use raft_core::message::ReadId;
use raft_core::node::{Applied, Outcome, ProposeError, ReadError, StopReason};
use raft_core::time::Timestamp;
use tokio::sync::oneshot;

use super::check::{Asked, Held, broken};
use super::client::End;
use super::cluster::{Cluster, Happening, Own};
use super::driver::SimNode;
use super::situation::Situation;

/// The callers of one process of a node: in the node's bookkeeping, and as the simulator knows them.
#[derive(Debug)]
pub(super) struct Calls {
    pub(super) own: PendingRequests,
    proposals: Lines<Proposer, ProposeResult>,
    reads: Lines<Reader, ReadResult>,
    changes: Lines<u64, ChangeResult>,
    transfers: Lines<u64, TransferResult>,
    woken_at: Option<Timestamp>,
}

/// The callers that wait for one kind of answer, in the order of their calls.
#[derive(Debug)]
pub(super) struct Lines<Caller, Answer>(Vec<(Caller, oneshot::Receiver<Answer>)>);

/// The caller of a proposal.
#[derive(Clone, Copy, Debug)]
struct Proposer {
    call: u64,
    /// The client that waits. `None` if no client waits for this proposal, or no longer.
    client: Option<u64>,
    /// The proposed value, if the simulator knows it.
    value: Option<u64>,
}

/// The caller of a read.
#[derive(Clone, Copy, Debug)]
struct Reader {
    call: u64,
    client: u64,
}

/// A proposal that is to be sent.
#[derive(Clone, Debug)]
pub(super) struct SentProposal {
    pub(super) client: Option<u64>,
    pub(super) value: Option<u64>,
    pub(super) sealed: Proposal,
}

/// All answers that were given, by kind.
#[derive(Debug)]
struct Answers {
    proposals: Vec<(Proposer, Option<ProposeResult>)>,
    reads: Vec<(Reader, Option<ReadResult>)>,
    changes: Vec<(u64, Option<ChangeResult>)>,
    transfers: Vec<(u64, Option<TransferResult>)>,
}

impl<Caller: Copy, Answer> Lines<Caller, Answer> {
    /// Opens a channel for the caller's answer.
    pub(super) fn open(&mut self, caller: Caller) -> oneshot::Sender<Answer> {
        let (reply, answer) = oneshot::channel();
        self.0.push((caller, answer));
        reply
    }

    /// Returns the callers that were answered, with their answers. The answer is `None` if there will be
    /// none.
    pub(super) fn heard(&mut self) -> Vec<(Caller, Option<Answer>)> {
        let mut heard = Vec::new();
        self.0.retain_mut(|(caller, line)| {
            let answer = match line.try_recv() {
                Ok(answer) => Some(answer),
                Err(oneshot::error::TryRecvError::Closed) => None,
                Err(oneshot::error::TryRecvError::Empty) => return true,
            };
            heard.push((*caller, answer));
            false
        });
        heard
    }
}

impl<Caller, Answer> Default for Lines<Caller, Answer> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl Calls {
    /// The callers of a new process whose state machine has applied everything through `applied`.
    pub(super) fn new(config: &Config, applied: LogIndex) -> Self {
        Self {
            own: PendingRequests::new(config, applied),
            proposals: Lines::default(),
            reads: Lines::default(),
            changes: Lines::default(),
            transfers: Lines::default(),
            woken_at: None,
        }
    }

    /// A client stops waiting. The node must still answer its proposal.
    pub(super) fn forget(&mut self, client: u64) {
        for (proposer, _) in &mut self.proposals.0 {
            if proposer.client == Some(client) {
                proposer.client = None;
            }
        }
    }

    fn answers(&mut self) -> Answers {
        Answers {
            proposals: self.proposals.heard(),
            reads: self.reads.heard(),
            changes: self.changes.heard(),
            transfers: self.transfers.heard(),
        }
    }
}

impl Cluster {
    /// Proposes these commands together. Each has a responder of its own.
    pub(super) fn propose(
        &mut self,
        id: NodeId,
        conditions: Conditions,
        (batch, deadline): (Vec<SentProposal>, Option<Timestamp>),
    ) -> Held {
        let mut commands = Vec::with_capacity(batch.len());
        for proposal in batch {
            let Some((call, node)) = self.begin_call(id, Asked::SentProposal) else {
                return Ok(());
            };
            let reply = node.calls.proposals.open(Proposer {
                call,
                client: proposal.client,
                value: proposal.value,
            });
            node.calls.own.proposals.propose(Responder {
                reply: reply.into(),
                deadline,
            });
            commands.push(proposal.sealed);
        }
        self.step(id, Event::Proposed(conditions, commands))
    }

    /// A client sends a read, which `event` reports to the core.
    pub(super) fn read_at(
        &mut self,
        id: NodeId,
        client: u64,
        event: impl FnOnce(Vec<ReadId>) -> Event,
    ) -> Held {
        let Some((call, node)) = self.begin_call(id, Asked::Read) else {
            return Ok(());
        };
        let reply = node.calls.reads.open(Reader { call, client });
        let read = node.calls.own.proposals.read(reply.into());
        self.step(id, event(vec![read]))
    }

    /// Requests a change of the membership. The node answers at once whether the change has begun.
    pub(super) fn request_change(&mut self, leader: NodeId, change: MembershipChange) -> Held {
        let Some((call, node)) = self.begin_call(leader, Asked::Change) else {
            return Ok(());
        };
        let process = node.process;
        let reply = node.calls.changes.open(call);
        let administration = &mut node.calls.own.administration;
        administration.change_asked(reply);
        self.step(leader, Event::ChangeRequested(change))?;
        let is_unanswered = |node: &SimNode| node.calls.own.administration.awaits_answer();
        let is_silent = self.nodes.get(&leader).is_some_and(is_unanswered);
        if self.is_running(leader, process) && is_silent {
            let detail = format!("node {leader} says nothing to a request for a change");
            return broken("a request for a change is answered at once", detail);
        }
        Ok(())
    }

    /// Requests a transfer of the leadership.
    pub(super) fn request_transfer(&mut self, leader: NodeId, to: TransferTarget) -> Held {
        let Some((call, node)) = self.begin_call(leader, Asked::Transfer) else {
            return Ok(());
        };
        let reply = node.calls.transfers.open(call);
        node.calls.own.administration.transfer_asked(reply);
        self.step(leader, Event::TransferRequested(to))?;
        if let Some(node) = self.nodes.get_mut(&leader) {
            node.calls.own.administration.transfer_begun();
        }
        Ok(())
    }

    /// The number of a new call. `None` if the node is down, which its callers know.
    fn begin_call(&mut self, id: NodeId, asked: fn(u64) -> Asked) -> Option<(u64, &mut SimNode)> {
        let is_up = |node: &&mut SimNode| node.raft.is_some();
        let node = self.nodes.get_mut(&id).filter(is_up)?;
        self.calls += 1;
        self.futures.ask(id, asked(self.calls), self.now);
        Some((self.calls, node))
    }

    /// Passes an effect of the core to the callers that it concerns.
    pub(super) fn tell_callers(&mut self, id: NodeId, said: &Effect) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let local = node.local(now);
        node.calls.own.hear(said, local);
        if let Effect::TransferEnded(outcome) = said {
            node.calls
                .own
                .administration
                .transfer_ended(outcome.clone());
        }
    }

    /// Ends the calls that have waited for too long.
    pub(super) fn expire_calls(&mut self, id: NodeId) -> Held {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let local = node.local(now);
        node.calls.woken_at = None;
        node.calls.own.expire(local);
        let late = node.calls.own.deadline().filter(|due| *due <= local);
        if let Some(late) = late {
            let detail = format!("somebody waits at node {id} until {late}, and it is {local}");
            return broken("a deadline is kept", detail);
        }
        self.hear_answers(id)
    }

    /// A node that stops answers all callers first.
    pub(super) fn stop_calls(&mut self, id: NodeId) -> Held {
        let reason = StopReason::Shutdown;
        if let Some(node) = self.nodes.get_mut(&id) {
            node.calls.own.fail_all(&reason);
        }
        self.hear_answers(id)?;
        self.fail_snapshots(id, &reason)?;
        self.futures.are_all_answered(id)
    }

    /// Passes the answers of a node to its callers.
    pub(super) fn hear_answers(&mut self, id: NodeId) -> Held {
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let answers = node.calls.answers();
        for (proposer, answer) in answers.proposals {
            self.end_call(id, Asked::SentProposal(proposer.call), answer.is_some())?;
            answer.map_or(Ok(()), |answer| self.proposal_answered(proposer, answer))?;
        }
        for (reader, answer) in answers.reads {
            self.end_call(id, Asked::Read(reader.call), answer.is_some())?;
            match answer {
                Some(Ok(point)) => {
                    self.judge_time(id, reader.client, point)?;
                    self.read_answered(id, reader.client)?;
                }
                Some(Err(error)) => self.read_failed(reader.client, &error),
                None => {}
            }
        }
        for (call, answer) in answers.changes {
            self.end_call(id, Asked::Change(call), answer.is_some())?;
            if let Some(Ok(at)) = answer {
                self.checks.changed(at)?;
            }
        }
        for (call, answer) in answers.transfers {
            self.end_call(id, Asked::Transfer(call), answer.is_some())?;
        }
        self.wake_for_calls(id);
        Ok(())
    }

    /// Ends a call. Fails if its channel was closed without an answer, because the caller would wait until
    /// the node stops.
    pub(super) fn end_call(&mut self, id: NodeId, asked: Asked, is_answered: bool) -> Held {
        self.futures.answer(id, asked);
        match is_answered {
            true => Ok(()),
            false => broken(
                "every future resolves",
                format!("node {id} was asked for {asked:?}, and has forgotten who asked"),
            ),
        }
    }

    fn wake_for_calls(&mut self, id: NodeId) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(deadline) = node.calls.own.deadline() else {
            return;
        };
        let at = node.clock.world(deadline);
        let planned = node.calls.woken_at;
        if planned.is_some_and(|planned| planned <= at && planned > now) {
            return; // An earlier wake-up checks this again.
        }
        node.calls.woken_at = Some(at);
        let process = node.process;
        self.schedule_at(at, Happening::Own(id, process, Own::Expire));
    }

    fn proposal_answered(&mut self, proposer: Proposer, answer: ProposeResult) -> Held {
        let Proposer { client, value, .. } = proposer;
        let error = match answer {
            Ok(Applied { id, response }) => {
                if let Some(value) = value {
                    self.checks.answered(value, id, &response)?;
                }
                return match client {
                    Some(client) => self.write_applied(client, id, &response),
                    None => Ok(()),
                };
            }
            Err(error) => error,
        };
        if error.outcome() == Outcome::NeverApplied
            && let Some(value) = value
        {
            self.checks.refused(value)?;
        }
        self.observe_refusal(&error);
        let end = match (&error, error.outcome()) {
            (ProposeError::Overwritten { .. }, _) => End::Overwritten,
            (_, Outcome::NeverApplied) => End::Refused,
            (_, Outcome::Unknown) => End::Unknown,
        };
        if let Some(client) = client {
            self.finish(client, end);
        }
        Ok(())
    }

    fn read_failed(&mut self, client: u64, error: &ReadError) {
        let operation = self.clients.waiting.get(&client);
        let is_awaited = operation.is_some_and(|operation| operation.awaits.is_some());
        if is_awaited && matches!(error, ReadError::TimedOut) {
            self.meet(Situation::AwaitedEntryMissed);
        }
        self.finish(client, End::ReadFailed);
    }
}
