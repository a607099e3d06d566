//! Sends requests to a replica as a caller would, and collects the answers after each turn. Every
//! request is recorded, so that the checkers notice one that is never answered, and every answer is
//! checked.

use raft_core::change::MembershipChange;
use raft_core::consensus::Conditions;
use raft_core::id::NodeId;
use raft_core::internal::sim::{ProposeResult, Replica, Report, Responder};
use raft_core::node::{Applied, Outcome, ProposeError, ReadError, ReadMode, TransferTarget};
use raft_core::time::Timestamp;

use super::server::Input;
use super::{Cluster, Rigor};
use crate::check::{Asked, CheckResult, broken};
use crate::node::SimNode;
use crate::node::calls::{Proposer, Reader, SentProposal};
use crate::report::coverage::Situation;
use crate::workload::OperationEnd;

impl Cluster {
    /// Proposes these commands together. Each has its own responder.
    pub(crate) fn propose(
        &mut self,
        id: NodeId,
        conditions: Conditions,
        (batch, deadline): (Vec<SentProposal>, Option<Timestamp>),
    ) -> CheckResult {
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
            let reply = reply.into();
            commands.push((proposal.sealed, Responder { reply, deadline }));
        }
        self.turn(id, |replica| {
            for (command, responder) in commands {
                replica.propose(command, responder, conditions);
            }
        })
    }

    /// A client sends a read.
    pub(crate) fn read_at(&mut self, id: NodeId, client: u64, mode: ReadMode) -> CheckResult {
        let Some((call, node)) = self.begin_call(id, Asked::Read) else {
            return Ok(());
        };
        let reply = node.calls.reads.open(Reader { call, client });
        self.turn(id, |replica| {
            replica.read(mode, reply.into());
        })
    }

    /// Requests a change of the membership. The node answers at once whether the change has begun.
    pub(crate) fn request_change(
        &mut self,
        leader: NodeId,
        change: MembershipChange,
    ) -> CheckResult {
        let Some((call, node)) = self.begin_call(leader, Asked::Change) else {
            return Ok(());
        };
        let reply = node.calls.changes.open(call);
        self.turn(leader, |replica| replica.change_membership(change, reply))?;
        let replica = self.replica(leader);
        if replica.is_some_and(Replica::has_unanswered_change) {
            let detail = format!("node {leader} says nothing to a request for a change");
            return broken("a request for a change is answered at once", detail);
        }
        Ok(())
    }

    /// Requests a transfer of the leadership.
    pub(crate) fn request_transfer(&mut self, leader: NodeId, to: TransferTarget) -> CheckResult {
        let Some((call, node)) = self.begin_call(leader, Asked::Transfer) else {
            return Ok(());
        };
        let reply = node.calls.transfers.open(call);
        self.turn(leader, |replica| replica.transfer_leadership(to, reply))
    }

    /// Records a new request for the check that each is answered, and returns its number and the
    /// node. `None` if the node is down, paused or about to fail.
    fn begin_call(&mut self, id: NodeId, asked: fn(u64) -> Asked) -> Option<(u64, &mut SimNode)> {
        if !self.is_up(id) || self.is_about_to_fail(id) {
            return None;
        }
        let node = self.group.nodes.get_mut(&id)?;
        self.calls += 1;
        self.group.futures.ask(id, asked(self.calls), self.now);
        Some((self.calls, node))
    }

    /// Whether a failure report is waiting, which stops all replicas in the next turn before they
    /// would see a request. The real event loop rejects such a request itself.
    pub(super) fn is_about_to_fail(&self, id: NodeId) -> bool {
        let is_failure = |input: &Input| matches!(input, Input::Report(Report::Failed(_)));
        self.process(id)
            .is_some_and(|process| process.inputs.iter().any(is_failure))
    }

    /// Passes the answers of a node to its callers.
    pub(crate) fn hear_answers(&mut self, id: NodeId) -> CheckResult {
        let Some(node) = self.group.nodes.get_mut(&id) else {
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
                    self.read_answered(id, reader.client, point.index)?;
                }
                Some(Err(error)) => self.read_failed(reader.client, &error),
                None => {}
            }
        }

        for (call, answer) in answers.changes {
            self.end_call(id, Asked::Change(call), answer.is_some())?;
            if let Some(Ok(at)) = answer {
                self.group.checks.changed(at)?;
            }
        }

        for (call, answer) in answers.transfers {
            self.end_call(id, Asked::Transfer(call), answer.is_some())?;
        }
        for (caller, answer) in answers.snapshots {
            self.snapshot_answered(id, caller, answer)?;
        }
        Ok(())
    }

    /// Ends a call. Fails if its channel was closed without an answer, because the caller would wait until
    /// the node stops.
    pub(crate) fn end_call(&mut self, id: NodeId, asked: Asked, is_answered: bool) -> CheckResult {
        self.group.futures.answer(id, asked);
        match is_answered {
            true => Ok(()),
            false => broken(
                "every future resolves",
                format!("node {id} was asked for {asked:?}, and has forgotten who asked"),
            ),
        }
    }

    fn proposal_answered(&mut self, proposer: Proposer, answer: ProposeResult) -> CheckResult {
        let Proposer { client, value, .. } = proposer;
        let value = value.filter(|_| self.group.rigor > Rigor::Forked);
        let error = match answer {
            Ok(Applied { id, response }) => {
                self.group.clients.answered += 1;
                if let Some(value) = value {
                    self.group.checks.answered(value, id, &response)?;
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
            self.group.checks.rejected(value)?;
        }
        self.observe_rejection(&error);

        let end = match (&error, error.outcome()) {
            (ProposeError::Overwritten { .. }, _) => OperationEnd::Overwritten,
            (_, Outcome::NeverApplied) => OperationEnd::Rejected,
            (_, Outcome::Unknown) => OperationEnd::Unknown,
        };
        if let Some(client) = client {
            self.finish(client, end);
        }
        Ok(())
    }

    fn read_failed(&mut self, client: u64, error: &ReadError) {
        let operation = self.group.clients.waiting.get(&client);
        let is_awaited = operation.is_some_and(|operation| operation.awaits.is_some());
        if is_awaited && matches!(error, ReadError::TimedOut) {
            self.cover(Situation::AwaitedEntryMissed);
        }
        self.finish(client, OperationEnd::ReadFailed);
    }
}
