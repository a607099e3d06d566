//! The wait until a node can serve.

use crate::id::LogIndex;
use crate::node::error::{ReadError, StopReason};
use crate::node::handle::Node;
use crate::node::results::ReadMode;

impl Node {
    /// Waits until this node can serve: it has a leader, and its state machine has loaded its snapshot and applied every command that
    /// was committed before the call. Returns the index through which the machine has applied the log.
    ///
    /// Call it after a start, before the process reports that it is ready. It works on voters and learners, lone and hosted. It has no
    /// deadline, so it also waits while the group has no quorum, while this node is not a member, and while its state is out of service.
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
                    Ok(applied) => return Ok(applied),
                    Err(ReadError::Stopped(reason)) => return Err(reason),
                    Err(_) => {} // A later read may succeed.
                }
            }

            // A failed read is a step too, so only the time may end this wait.
            let pause = self.shared.config().heartbeat_interval;
            status = self.status_within(u64::MAX, pause).await?;
        }
    }
}
