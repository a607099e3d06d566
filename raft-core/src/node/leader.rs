//! Observes and transfers the leadership, and runs work that only the leader may do.

use tokio::sync::{oneshot, watch};

use super::handle::Node;
use crate::id::{LogIndex, NodeId, Term};
use crate::replica::api::error::{ReadError, StopReason, TransferLeadershipError};
use crate::replica::api::results::ReadMode;
use crate::replica::api::status::Status;
use crate::replica::requests::request::Request;
use crate::report::{Leadership, RoleName, TransferTarget};

/// A barrier waits this many election timeouts for proposals that are queued outside the log, as
/// long as a read waits for the state machine.
const BARRIER_TIMEOUTS: u32 = 20;

/// # Leadership
impl Node {
    /// The current role, term and known leader. Reading them is cheap, and does not involve the event loop.
    pub fn leadership(&self) -> Leadership {
        self.shared.leadership.get()
    }

    /// The [leadership](Node::leadership), as a value whose changes you can await.
    ///
    /// **Copy the value out at once,** as in `let now = *watch.wait_for(..).await?;`. The `Ref` that `borrow` and `wait_for` return
    /// holds Tokio's lock of the channel. While you keep one, the next change blocks the event loop, with all groups of its host,
    /// and [`Node::shutdown`] does not return. [`Node::leadership`] and [`Node::wait_for`] hold no lock.
    ///
    /// A node that stops, for whatever reason, publishes a last value before [`Node::stopped`] resolves: it
    /// is a follower and knows no leader. Then the channel closes.
    #[doc(alias("LeaderCh", "current_leader", "is_leader"))]
    pub fn watch(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// Runs a task only while this node leads, and returns its output if it completes.
    ///
    /// Each time that this node becomes the leader, it first applies the entries of all earlier terms. Then `task` is
    /// called with the term. Its future is dropped as soon as this node no longer leads that term, or stops. It is also
    /// dropped when a [backup](Node::restore_backup) has replaced the state, and `task` is called again, with the same term.
    ///
    /// A leader that is paused or partitioned learns late that it was replaced, so for a moment two
    /// tasks may run. Use the term as a fencing token: every later leader has a greater one. Pass
    /// it to [`ProposeOptions::expected_term`](crate::node::ProposeOptions::expected_term), and let
    /// other systems reject a lower term than the greatest that they have seen.
    ///
    /// # Errors
    /// The reason why the node stopped, if it stops before a task has completed.
    #[doc(alias("leader_task", "leaderLoop", "NotifyCh", "fencing"))]
    pub async fn while_leader<F: Future>(
        &self,
        mut task: impl FnMut(Term) -> F,
    ) -> Result<F::Output, StopReason> {
        let mut leadership = self.watch();
        let is_leader = |now: &Leadership| now.role == RoleName::Leader;
        while leadership.wait_for(is_leader).await.is_ok() {
            let Ok(term) = self.verify_leader().await else {
                // An overloaded node would reject an immediate retry too.
                let steps = self.status().await?.counters.steps;
                self.status_after(steps).await?;
                continue;
            };

            let mut restored = self.shared.published.restored.subscribe();
            restored.mark_unchanged();
            let output = tokio::select! {
                biased;
                _ = restored.changed() => None,
                output = self.during(term, task(term)) => output,
            };
            if let Some(output) = output {
                return Ok(output);
            }
        }

        Err(self.stopped().await)
    }

    /// Succeeds only on the leader, and returns its term. A quorum confirms that this node still led after the call
    /// began, whatever the clocks do. As after a [linearizable read](ReadMode::Linearizable), the state machine then has
    /// every write that was acknowledged before.
    ///
    /// # Errors
    /// [`ReadError::NotLeader`] on every other node, and the errors of [`Node::read_barrier`].
    #[doc(alias("VerifyLeader", "ensure_leader"))]
    pub async fn verify_leader(&self) -> Result<Term, ReadError> {
        let term = self.shared.leadership.get().term;
        self.read_as_leader(term, ReadMode::Linearizable).await?;
        Ok(term)
    }

    /// On the leader: waits until every command that was proposed here before is applied or rejected, including those
    /// that are still queued or uncommitted. Returns the index through which the state machine has applied the log.
    /// Includes [`Node::verify_leader`], and appends no entry.
    ///
    /// # Errors
    /// As [`Node::verify_leader`]. [`ReadError::TimedOut`] if the commands take more than 20 election timeouts.
    #[doc(alias = "flush")]
    pub async fn barrier(&self) -> Result<LogIndex, ReadError> {
        let mut status = self.status().await.map_err(ReadError::Stopped)?;
        let term = status.raft.leadership.term;
        if status.held_since.is_some() && status.raft.leadership.leads_in(term) {
            status = self.await_held().await?;
        }

        let last = status.raft.last.index;
        self.read_as_leader(term, ReadMode::Linearizable).await?;
        self.read_as_leader(term, ReadMode::AtLeast(last)).await
    }

    /// Transfers the leadership, and returns the new leader when it leads (thesis §3.10). The target has one
    /// election timeout to catch up and find a quorum, and another to be elected. Proposals are rejected during
    /// that second phase, and accepted again if the transfer fails.
    ///
    /// # Errors
    /// [`TransferLeadershipError`], with the reason why the target does not lead.
    #[doc(alias("LeadershipTransfer", "transfer_leader", "MoveLeader", "step_down"))]
    pub async fn transfer_leadership(
        &self,
        to: TransferTarget,
    ) -> Result<NodeId, TransferLeadershipError> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::Transfer(to, reply), answer)
            .await
            .unwrap_or_else(|reason| Err(TransferLeadershipError::Stopped(reason)))
    }

    /// Starts an election now, as if no leader had been heard. For operators and tests. Ignored by a
    /// leader, by a node without a vote, and by a node that waits for [`Node::found`].
    #[doc(alias = "elect")]
    pub fn campaign(&self) {
        // A node that has stopped does not campaign.
        self.send(Request::Campaign);
    }

    /// Waits until the proposals that admission control now holds outside the log are appended or
    /// rejected.
    async fn await_held(&self) -> Result<Status, ReadError> {
        let clock = &self.shared.clock;
        let began = clock.now();
        let deadline = began + BARRIER_TIMEOUTS * self.shared.config().election_timeout;

        let has_passed = |status: &Status| status.held_since.is_none_or(|since| since > began);
        let status = self
            .wait_for(|status| has_passed(status) || clock.now() >= deadline)
            .await
            .map_err(ReadError::Stopped)?;
        Some(status).filter(has_passed).ok_or(ReadError::TimedOut)
    }

    /// A read barrier that fails unless this node leads `term` from its start to its end.
    async fn read_as_leader(&self, term: Term, mode: ReadMode) -> Result<LogIndex, ReadError> {
        let read = self.during(term, self.read_barrier(mode)).await;
        let now = self.shared.leadership.get();
        match read {
            // A node that has stepped down meanwhile may have asked the next leader.
            Some(read) if now.leads_in(term) => read,
            Some(_) | None => match self.status().await {
                Ok(_) => Err(ReadError::NotLeader { leader: now.leader }),
                Err(reason) => Err(ReadError::Stopped(reason)),
            },
        }
    }

    /// Runs `work` while this node leads `term`. `None` if that ends first.
    async fn during<T>(&self, term: Term, work: impl Future<Output = T>) -> Option<T> {
        let mut leadership = self.watch();
        let lost = async { drop(leadership.wait_for(|now| !now.leads_in(term)).await) };
        tokio::select! {
            biased;
            () = lost => None,
            output = work => Some(output),
        }
    }
}
