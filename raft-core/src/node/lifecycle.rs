//! Waits until a started node can serve, and stops it.

use super::handle::Node;
use crate::id::LogIndex;
use crate::replica::api::error::{ReadError, StopReason};
use crate::replica::api::results::ReadMode;
use crate::replica::requests::request::Request;
use crate::report::RaftStatus;

/// # Readiness and shutdown
impl Node {
    /// Waits until this node can serve: it has a leader, and its state machine has loaded its snapshot and applied every command that
    /// was committed before the call. A voter on a new disk also waits until it has its vote back. Returns the index through which
    /// the machine has applied the log.
    ///
    /// Call it after a start, before the process reports that it is ready, or before a rolling
    /// upgrade stops the next node. It works on voters and learners, lone and hosted. It has no
    /// deadline. So it also waits while the group has no quorum, while this node is not a member,
    /// while its state is corrupt or diverged, and while
    /// [only an operator](crate::Config::rejoin_with_empty_stores) can give it its vote.
    ///
    /// ```
    /// # async fn example(builder: raft_core::node::NodeBuilder) -> Result<(), Box<dyn std::error::Error>> {
    /// let node = builder.start().await?;
    /// let applied = node.caught_up().await?;
    /// println!("ready, with the log applied through {applied}");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The reason why the node stopped, if the node stops before.
    #[doc(alias("ready", "readiness", "wait_until_ready"))]
    pub async fn caught_up(&self) -> Result<LogIndex, StopReason> {
        let mut status = self.status_after(0).await?;
        loop {
            if !status.catching_up.contains(&self.id()) {
                match self.read_barrier(ReadMode::Linearizable).await {
                    // The read has brought the membership up to date.
                    Ok(applied) if !lacks_vote(&self.status().await?.raft) => return Ok(applied),
                    Err(ReadError::Stopped(reason)) => return Err(reason),
                    Ok(_) | Err(_) => {} // A later attempt may succeed.
                }
            }

            // Pause for a fixed time. Waiting for the core's next event would spin, because the
            // failed read is such an event.
            let pause = self.shared.config().heartbeat_interval;
            status = self.status_within(u64::MAX, pause).await?;
        }
    }

    /// Stops the node, and returns when its threads have ended and its stores are closed. They can be opened
    /// again then, even while handles of this node exist.
    ///
    /// A leader transfers its leadership first, so that the others need no election; this takes at most one
    /// election timeout. Other handles get [`StopReason::Shutdown`]. It is safe to call this twice.
    ///
    /// In a host this stops only this replica, until [`Host::restart`](crate::host::Host::restart).
    ///
    /// # Errors
    /// The reason, if the node has stopped for another one.
    pub async fn shutdown(&self) -> Result<(), StopReason> {
        // Fails only if the node has stopped, or is about to.
        self.send(Request::Shutdown);
        match self.stopped().await {
            StopReason::Shutdown => Ok(()),
            reason => Err(reason),
        }
    }

    /// Resolves when the node has stopped, with the reason.
    pub async fn stopped(&self) -> StopReason {
        self.shared.signals.stopped().await
    }
}

/// Whether this node is a voter, and no committed membership is known to count its current disk.
fn lacks_vote(raft: &RaftStatus) -> bool {
    let is_recorded = raft.membership.incarnation(raft.id) == Some(raft.incarnation);
    let is_committed = raft.membership_at.index <= raft.committed;
    raft.membership.is_voter(raft.id) && !(is_recorded && is_committed)
}
