//! Proposes commands. Size checks and checksums run here, on the caller's thread, to spare the
//! event loop.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::handle::{Node, Sent};
use crate::consensus::Conditions;
use crate::entry::Proposal;
use crate::id::Term;
use crate::replica::api::error::{Outcome, ProposeError};
use crate::replica::api::results::{Applied, ProposeResult};
use crate::replica::program::Admission;
use crate::replica::requests::call_batch::Handover;
use crate::replica::requests::pending_proposals::Responder;
use crate::replica::requests::reply_queue::ReturnAddress;
use crate::replica::requests::request::Request;
use crate::time::Timestamp;

/// Options of a proposal. The defaults are those of [`Node::propose`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use = "options do nothing before they are given to a node"]
pub struct ProposeOptions {
    deadline: Option<Duration>,
    pub(crate) conditions: Conditions,
    pub(crate) handover: Handover,
}

impl ProposeOptions {
    /// No deadline, any term, and no forwarding.
    pub fn new() -> Self {
        Self::default()
    }

    /// Waits at most for `deadline` in total. Default: as long as the command may still be committed.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Proposes the command only if the node is in this term. Otherwise the command is rejected, and never
    /// applied. For a caller whose decision depends on state that it has read in that term. Default: any
    /// term.
    pub fn expected_term(mut self, term: Term) -> Self {
        self.conditions.expected_term = Some(term);
        self
    }

    /// Forwards the command to the leader if this node does not lead. The leader appends it, and this node
    /// answers when the leader or this node itself has applied it. The command is forwarded once, and only
    /// while the term lasts.
    ///
    /// If the leader's answer is lost, the outcome is unknown, whereas a follower's rejection would
    /// have been safe to retry. So this is off by default. It is best for idempotent commands, and
    /// for those of a [session](crate::sessions).
    pub fn forward(mut self) -> Self {
        self.conditions.forward = true;
        self
    }
}

/// # Writing
impl Node {
    /// Replicates a command, and returns the response of this node's state machine when the command is
    /// committed and applied. Only a leader accepts commands; see [`ProposeOptions::forward`].
    ///
    /// Waits as long as the command may still be committed; see [`Node::propose_within`]. If the future is
    /// dropped, the command may or may not be applied.
    ///
    /// # Overload
    ///
    /// A node appends only as many of its commands as its state machine can apply soon, and none
    /// while a commit is late. Further commands wait in a queue outside the log, in the order of
    /// arrival. If the future of a queued command is dropped, the command is never applied. The
    /// same is true if its deadline passes, and the error is then [`ProposeError::Overloaded`].
    ///
    /// While callers are giving up, the node prefers commands whose callers still have time. A
    /// caller that has already waited longer than those that gave up keeps its place. The commands
    /// of one task always keep their order, and so do all commands from threads without a Tokio
    /// runtime. So give each independent caller its own task.
    ///
    /// # Errors
    /// [`ProposeError`]. Its [outcome](ProposeError::outcome) says whether the command may still be
    /// applied.
    #[doc(alias("Apply", "client_write", "SyncPropose", "write"))]
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        self.propose_with(command, ProposeOptions::new()).await
    }

    /// As [`Node::propose`], but waits at most for `deadline` in total.
    ///
    /// # Errors
    /// As [`Node::propose`], and [`ProposeError::TimedOut`]: its outcome is [`Outcome::NeverApplied`] only
    /// if the command was certainly never appended.
    pub async fn propose_within(
        &self,
        command: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Applied, ProposeError> {
        let options = ProposeOptions::new().deadline(deadline);
        self.propose_with(command, options).await
    }

    /// As [`Node::propose`], with options.
    ///
    /// # Errors
    /// As [`Node::propose_within`].
    pub async fn propose_with(
        &self,
        command: impl Into<Bytes>,
        options: ProposeOptions,
    ) -> Result<Applied, ProposeError> {
        let command = command.into();
        if let Some(stamping) = &self.shared.command_versions.stamping {
            let mut results = self.propose_stamped(stamping, vec![command], options).await;
            return results.pop().expect("each command has a result");
        }

        let command = self.adapt(command);
        let deadline = self.deadline_of(options);
        if let Some(admission) = self.ask_service(&command, options) {
            admission.await?;
        }

        let caller = self.shared.host.replies.return_address();
        let (proposal, responder, answer) = self.admit(command, deadline, caller)?;
        let request = Request::Propose(proposal, responder, options.conditions);
        let mut sent = self.send_by(request, options.handover);
        if let Sent::InBatch(caller) = &mut sent {
            caller.gather().await;
        }

        self.answer(answer, &sent).await
    }

    /// Replicates several commands together, in order. There is one result for each. Accepted commands are
    /// in the log in the given order. In an [overload](Node::propose) they wait and enter the log together, like one
    /// long command.
    pub async fn propose_many(&self, commands: Vec<Bytes>) -> Vec<Result<Applied, ProposeError>> {
        let options = ProposeOptions::new();
        self.propose_many_with(commands, options).await
    }

    /// As [`Node::propose_many`], with options. Forwarded commands may be split into several messages,
    /// of which one may be lost while a later one is applied.
    pub async fn propose_many_with(
        &self,
        commands: Vec<Bytes>,
        options: ProposeOptions,
    ) -> Vec<Result<Applied, ProposeError>> {
        match &self.shared.command_versions.stamping {
            Some(stamping) => self.propose_stamped(stamping, commands, options).await,
            None => {
                self.submit_many(commands, options, self.deadline_of(options))
                    .await
            }
        }
    }

    /// Proposes the commands without adding stamps (see `stamped.rs`).
    pub(super) async fn submit_many(
        &self,
        commands: Vec<Bytes>,
        options: ProposeOptions,
        deadline: Option<Timestamp>,
    ) -> Vec<ProposeResult> {
        let commands: Vec<_> = commands
            .into_iter()
            .map(|command| self.adapt(command))
            .collect();

        // Ask the service about all commands before awaiting any, so that they share the time
        // limit.
        let admissions: Vec<_> = commands
            .iter()
            .enumerate()
            .filter_map(|(position, command)| Some((position, self.ask_service(command, options)?)))
            .collect();
        let mut decisions = BTreeMap::new();
        for (position, admission) in admissions {
            decisions.insert(position, admission.await);
        }

        let caller = self.shared.host.replies.return_address();
        let mut batch = Vec::with_capacity(commands.len());
        let admit = |(position, command)| {
            decisions.remove(&position).transpose()?;
            if options.conditions.in_order && batch.len() < position {
                return Err(ProposeError::Overloaded);
            }
            let (proposal, responder, answer) = self.admit(command, deadline, caller)?;
            batch.push((proposal, responder));
            Ok(answer)
        };
        let admitted: Vec<_> = commands.into_iter().enumerate().map(admit).collect();

        let request = Request::ProposeMany(batch, options.conditions);
        let mut sent = self.send_by(request, options.handover);
        if let Sent::InBatch(caller) = &mut sent {
            caller.gather().await;
        }

        let mut results = Vec::with_capacity(admitted.len());
        for one in admitted {
            results.push(match one {
                Ok(answer) => self.answer(answer, &sent).await,
                Err(error) => Err(error),
            });
        }
        results
    }

    pub(super) fn deadline_of(&self, options: ProposeOptions) -> Option<Timestamp> {
        let within = options.deadline?;
        Some(self.shared.clock.now() + within)
    }

    fn adapt(&self, command: Bytes) -> Bytes {
        if self.shared.is_internal {
            return command;
        }
        self.shared.host.hooks.adapt(command)
    }

    /// `None` unless the service holds the command back, because a member may not know it.
    fn ask_service(&self, command: &Bytes, options: ProposeOptions) -> Option<Admission> {
        let shared = &self.shared;
        let hooks = shared.host.hooks.get().filter(|_| !shared.is_internal)?;
        hooks.admit_to(
            shared.identity.group,
            command,
            &|| shared.command_versions.of(command),
            options.deadline,
        )
    }

    /// Checks a command and computes its checksum, on the caller's thread.
    fn admit(
        &self,
        command: Bytes,
        deadline: Option<Timestamp>,
        caller: ReturnAddress,
    ) -> Result<(Proposal, Responder, oneshot::Receiver<ProposeResult>), ProposeError> {
        let (bytes, bytes_max) = (command.len(), self.shared.gate.entry_bytes_max());
        if bytes > bytes_max {
            return Err(ProposeError::TooLarge { bytes, bytes_max });
        }
        let Some(version) = self.shared.command_versions.of(&command) else {
            return Err(ProposeError::UnknownCommand);
        };
        if !self.shared.gate.enter(bytes) {
            return Err(ProposeError::Overloaded);
        }
        let (reply, answer) = caller.channel();
        let proposal = Proposal::command(command).needing(version);
        Ok((proposal, Responder { reply, deadline }, answer))
    }

    /// Waits for the answer to a proposal.
    async fn answer(
        &self,
        answer: oneshot::Receiver<ProposeResult>,
        sent: &Sent<'_>,
    ) -> ProposeResult {
        let result = match answer.await {
            Ok(result) => result,
            Err(_) => Err(ProposeError::Stopped {
                reason: self.stopped().await,
                outcome: match sent {
                    Sent::AtOnce | Sent::InBatch(_) => Outcome::Unknown,
                    Sent::Closed => Outcome::NeverApplied,
                },
            }),
        };
        if let Err(error) = &result
            && error.outcome() == Outcome::Unknown
        {
            self.shared.proposals_failed.fetch_add(1, Ordering::Relaxed);
        }
        result
    }
}
