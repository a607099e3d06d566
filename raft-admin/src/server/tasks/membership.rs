//! Makes a membership change for a background task, with a timeout, because no operator is there to
//! abort it.

use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::id::LogId;
use raft_core::node::Node;
use tokio::time::timeout;

use crate::autopilot::CHANGE_WITHIN;

/// Makes a change, and aborts it if it takes too long, because it blocks every other change.
pub(crate) async fn carry_out(
    node: &Node,
    change: MembershipChange,
    within: Duration,
) -> Result<LogId, String> {
    if let Ok(done) = timeout(within, node.change_membership(change)).await {
        return done.map_err(|error| error.to_string());
    }
    let abort = node.change_membership(MembershipChange::abort());
    let end = match timeout(CHANGE_WITHIN, abort).await {
        Ok(Ok(_)) => "was aborted".to_owned(),
        Ok(Err(error)) => format!("cannot be aborted: {error}"),
        Err(_) => "is being aborted".to_owned(),
    };
    Err(format!("the change took more than {within:?}, and {end}"))
}

#[cfg(test)]
pub(crate) mod tests {
    use bytes::Bytes;
    use raft_core::membership::Membership;
    use raft_core::memory::{MemoryStores, Network};
    use raft_core::snapshot::SnapshotMeta;
    use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};

    use super::*;

    pub(crate) struct Nothing;

    impl StateMachine for Nothing {
        fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
            Ok(vec![Bytes::new(); batch.len()])
        }

        fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
            Ok(SnapshotView::of_bytes(Vec::new()))
        }

        fn restore(
            &mut self,
            _: &SnapshotMeta,
            _: &mut dyn std::io::Read,
        ) -> Result<(), StateMachineError> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_change_that_waits_for_a_dead_node_is_aborted() {
        let (stores, network) = (MemoryStores::new().open(), Network::new());
        let builder = Node::builder(1, stores, network.transport(1), Nothing);
        let alone = Membership::of_voters([(1, "a:1")]).unwrap();
        let node = builder.initial_membership(alone).start().await.unwrap();
        node.found().await.unwrap();
        node.propose("the leader is ready").await.unwrap();
        let change = MembershipChange::new().add_voter(9, "i:1");
        let failure = carry_out(&node, change, Duration::from_secs(3))
            .await
            .unwrap_err();
        assert!(failure.ends_with("was aborted"), "{failure}");
        assert!(
            node.status()
                .await
                .unwrap()
                .raft
                .membership
                .goal()
                .is_none()
        );
    }
}
