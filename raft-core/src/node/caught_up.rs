//! The wait until a node can serve.

use crate::consensus::RaftStatus;
use crate::id::LogIndex;
use crate::node::handle::Node;
use crate::replica::api::error::{ReadError, StopReason};
use crate::replica::api::results::ReadMode;

impl Node {
    /// Waits until this node can serve: it has a leader, and its state machine has loaded its snapshot and applied every command that
    /// was committed before the call. A voter on a new disk also waits until it has its vote back. Returns the index through which
    /// the machine has applied the log.
    ///
    /// Call it after a start, before the process reports that it is ready or the next node is stopped. It works on voters and learners,
    /// lone and hosted. It has no deadline, so it also waits while the group has no quorum, while this node is not a member, while its
    /// state is out of service, and while [only an operator](crate::Config::rejoin_with_empty_stores) can give it its vote.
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

            // A failed read is a step too, so only the time may end this wait.
            let pause = self.shared.config().heartbeat_interval;
            status = self.status_within(u64::MAX, pause).await?;
        }
    }
}

/// Whether this node is a voter, and no committed membership is known to count its current disk.
fn lacks_vote(raft: &RaftStatus) -> bool {
    let is_recorded = raft.membership.incarnation(raft.id) == Some(raft.incarnation);
    let is_committed = raft.membership_at.index <= raft.committed;
    raft.membership.is_voter(raft.id) && !(is_recorded && is_committed)
}
