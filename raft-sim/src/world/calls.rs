//! The callers of the nodes, and the answers that they get. The node's own bookkeeping chooses each answer and its
//! time (`node::pending_requests`).

use raft_core::change::MembershipChange;
use raft_core::consensus::{Conditions, Effect, Event, TransferTarget};
use raft_core::id::NodeId;
use raft_core::internal::{ProposeResult, Responder};
use raft_core::message::ReadId;
use raft_core::node::{Applied, Outcome, ProposeError, ReadError, StopReason};
use raft_core::time::Timestamp;

use super::{Cluster, Happening, Own};
use crate::check::{Asked, Held, broken};
use crate::node::SimNode;
use crate::node::calls::{Proposer, Reader, SentProposal};
use crate::report::coverage::Situation;
use crate::workload::End;

impl Cluster {
    /// Proposes these commands together. Each has a responder of its own.
    pub(crate) fn propose(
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
    pub(crate) fn read_at(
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
    pub(crate) fn request_change(&mut self, leader: NodeId, change: MembershipChange) -> Held {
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
    pub(crate) fn request_transfer(&mut self, leader: NodeId, to: TransferTarget) -> Held {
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
    pub(crate) fn tell_callers(&mut self, id: NodeId, said: &Effect) {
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
    pub(crate) fn expire_calls(&mut self, id: NodeId) -> Held {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let local = node.local(now);
        node.calls.woken_at = None;
        node.calls.own.expire(local);
        let late = node.calls.own.deadline().filter(|due| *due <= local);
        if let Some(late) = late {
            let detail = format!("a caller waits at node {id} until {late}, and it is {local}");
            return broken("a deadline is kept", detail);
        }
        self.hear_answers(id)
    }

    /// A node that stops answers all callers first.
    pub(crate) fn stop_calls(&mut self, id: NodeId) -> Held {
        let reason = StopReason::Shutdown;
        if let Some(node) = self.nodes.get_mut(&id) {
            node.calls.own.fail_all(&reason);
        }
        self.hear_answers(id)?;
        self.fail_snapshots(id, &reason)?;
        self.futures.are_all_answered(id)
    }

    /// Passes the answers of a node to its callers.
    pub(crate) fn hear_answers(&mut self, id: NodeId) -> Held {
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
    pub(crate) fn end_call(&mut self, id: NodeId, asked: Asked, is_answered: bool) -> Held {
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
        let (now, has_timers) = (self.now, self.scheduler.is_none());
        let Some(node) = self.nodes.get_mut(&id).filter(|_| has_timers) else {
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
