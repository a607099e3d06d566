//! The calls by which a program finds and reports a diverged or corrupt state.

use std::time::Duration;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::replica::api::error::{Outcome, ProposeError};
use crate::replica::api::verification::Verification;
use crate::replica::requests::request::Request;
use crate::state_machine::StateMachineError;

/// # Detecting corrupt state
impl Node {
    /// Checks that all members have the same state: each
    /// [digests](crate::StateMachine::digest_view) its state at one log index, and the leader
    /// compares the digests. Call it on the leader. Commands continue meanwhile. A member that
    /// differs is then [healed](crate::node::Healed). Unless it is idle, a group also does this by
    /// itself, 10 s after a start and then at doubling intervals up to a day.
    ///
    /// Returns when the findings are committed. [`Status::diverged`](crate::node::Status::diverged) then shows them. A member
    /// is not compared if it takes longer than `within`, or is silent for ten election timeouts. If a verification is in
    /// progress, this one begins after it.
    ///
    /// # Errors
    /// The [`ProposeError`] of one of the two entries that a verification appends. It is always safe to try again.
    /// A mismatch is not an error.
    #[doc(alias("HashKV", "corrupt_check", "consistency_check"))]
    pub async fn verify(&self, within: Duration) -> Result<Verification, ProposeError> {
        let (reply, answer) = oneshot::channel();
        let outcome = Outcome::Unknown;
        self.ask(Request::Verify(within, reply), answer)
            .await
            .unwrap_or_else(|reason| Err(ProposeError::Stopped { reason, outcome }))
    }

    /// Clears [`Status::healed`](crate::node::Status::healed) on all members, and returns when that
    /// is committed. The saved copies of the replaced states are kept. Call it on the leader.
    ///
    /// # Errors
    /// The [`ProposeError`] of the entry that it appends. It is always safe to try again.
    pub async fn dismiss_healings(&self) -> Result<(), ProposeError> {
        let (reply, answer) = oneshot::channel();
        let outcome = Outcome::Unknown;
        self.ask(Request::DismissHealings(reply), answer)
            .await
            .unwrap_or_else(|reason| Err(ProposeError::Stopped { reason, outcome }))
    }

    /// Lets the schedule compare the states soon, also if no command has changed them.
    pub(crate) fn require_verification(&self) {
        self.send(Request::RequireVerification);
    }

    /// Reports that a query has found the state [corrupt](StateMachineError::corrupt), so that the node is repaired. Returns
    /// at once.
    ///
    /// The node stops as if its state machine had returned `error`. If it has other members and knows a leader, it first waits
    /// until a different member has shown an intact state: the same query may fail on all of them.
    pub fn report_corruption(&self, error: StateMachineError) {
        // A node that has stopped serves nothing.
        self.send(Request::ReportCorruption(error));
    }

    /// Whether a load balancer should send clients to this replica, judging only by its state.
    /// `false` if the state has diverged or is being replaced, or if the node waits for an upgrade.
    /// On a host, also `false` for a follower whose state machine is 3 s or more behind, or whose
    /// disk has stalled. Returns at once.
    pub fn is_fit_to_serve(&self) -> bool {
        self.shared.published.serves()
    }
}
