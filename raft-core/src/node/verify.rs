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
    /// Lets all members [digest](crate::StateMachine::digest_view) their state at one log index, and compares the digests.
    /// Only the leader does this. Commands continue meanwhile. A member that differs is then [healed](crate::node::Healed).
    /// A group also does all this by itself, 10 s after a start and then at doubling intervals up to a day, unless it is idle.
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

    /// Ends the report of the healings in [`Status::healed`](crate::node::Status::healed), on all members. Their copies stay.
    /// Only the leader does this. Returns when that is committed.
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

    /// Whether clients should be sent to this replica, as far as its state is concerned. `false` if the state has diverged or is
    /// being replaced, if the node waits for an upgrade, and for a host's follower whose state machine is 3 s or more behind, or
    /// whose disk has stalled. It does not wait.
    pub fn is_fit_to_serve(&self) -> bool {
        self.shared.published.serves()
    }
}
