//! [`Proposer`]: how a session's client reaches the leader.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;

use crate::node::{Applied, Node, Outcome, ProposeError, ProposeOptions, StopReason};
use crate::report::RoleName;

/// Something that passes commands to the group's leader: a node, several nodes of one process, or
/// your own client of remote nodes.
pub trait Proposer: Send + Sync {
    /// Proposes a command, and resolves within about `within`.
    ///
    /// # Errors
    /// [`ProposeError`]. Its outcome decides what the caller is told. So if the answer is lost,
    /// return an error with [`Outcome::Unknown`].
    fn propose(
        &self,
        command: Bytes,
        within: Duration,
    ) -> impl Future<Output = Result<Applied, ProposeError>> + Send;

    /// Whether every node has stopped permanently, so that another attempt cannot succeed.
    fn is_gone(&self) -> bool {
        false
    }
}

/// A follower forwards the commands to the leader.
impl Proposer for Node {
    async fn propose(&self, command: Bytes, within: Duration) -> Result<Applied, ProposeError> {
        let options = ProposeOptions::new().deadline(within).forward();
        self.propose_with(command, options).await
    }

    fn is_gone(&self) -> bool {
        self.shared.leadership.is_closed()
    }
}

/// Finds the leader among the nodes.
impl Proposer for Vec<Node> {
    async fn propose(&self, command: Bytes, within: Duration) -> Result<Applied, ProposeError> {
        let leadership = |node: &Node| *node.watch().borrow();
        // A node that has stopped sends no further changes.
        let running = self
            .iter()
            .filter(|node| node.watch().has_changed().is_ok());
        let leader = running
            .clone()
            .filter(|node| leadership(node).role == RoleName::Leader)
            .max_by_key(|node| leadership(node).term);
        match leader {
            Some(leader) => leader.propose_within(command, within).await,
            None if running.count() == 0 => Err(ProposeError::Stopped {
                reason: StopReason::Shutdown,
                outcome: Outcome::NeverApplied,
            }),
            None => Err(ProposeError::NotLeader { leader: None }),
        }
    }

    fn is_gone(&self) -> bool {
        self.iter().all(Node::is_gone)
    }
}
