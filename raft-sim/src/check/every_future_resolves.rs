//! Checks that no caller waits permanently: every request gets an answer, unless its node crashes.
//!
//! Each request is recorded with its time, and removed when the caller gets the answer or the node dies. If
//! a client stops waiting, the request stays, because the node must still answer it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use super::{CheckResult, broken};

const PROPERTY: &str = "every future resolves";

/// The open requests of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Futures(BTreeMap<(NodeId, Asked), Timestamp>);

/// A kind of request, with the number of the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Asked {
    /// A proposal, until its outcome is known on this node.
    SentProposal(u64),
    /// A read.
    Read(u64),
    /// A transfer of leadership.
    Transfer(u64),
    /// A change of the membership. It ends when it is complete, or when the node reports that it has lost
    /// its leadership and another leader continues the change.
    Change(u64),
    /// A snapshot of everything that was applied.
    Snapshot(u64),
    /// Not a caller's request: a snapshot is in progress, and must end. A node may stop without
    /// ending it.
    SnapshotEnd,
}

impl Futures {
    /// Records a request to a node.
    pub(crate) fn ask(&mut self, node: NodeId, asked: Asked, now: Timestamp) {
        self.0.entry((node, asked)).or_insert(now);
    }

    /// Records the answer of a node.
    pub(crate) fn answer(&mut self, node: NodeId, asked: Asked) {
        self.0.remove(&(node, asked));
    }

    /// Forgets the requests to a node that has crashed. Its callers notice the crash themselves.
    pub(crate) fn down(&mut self, node: NodeId) {
        self.0.retain(|(at, _), _| *at != node);
    }

    /// The node has stopped. Checks that it has answered all callers before.
    pub(crate) fn are_all_answered(&self, node: NodeId) -> CheckResult {
        let waits = |(at, asked): &(NodeId, Asked)| *at == node && *asked != Asked::SnapshotEnd;
        match self.0.iter().find(|(key, _)| waits(key)) {
            Some(((_, asked), since)) => broken(
                PROPERTY,
                format!(
                    "node {node} was asked for {asked:?} at {since}, and stops without an answer"
                ),
            ),
            None => Ok(()),
        }
    }

    /// Checks that no request has been open for longer than `time_limit`. Call it only after that
    /// much time without faults.
    pub(crate) fn all_end(&self, now: Timestamp, time_limit: Duration) -> CheckResult {
        let late = |since: &Timestamp| now.since(*since) > time_limit;
        match self.0.iter().find(|(_, since)| late(since)) {
            Some(((node, asked), since)) => broken(
                PROPERTY,
                format!(
                    "node {node} was asked for {asked:?} at {since}, and has not answered at {now}"
                ),
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(1);

    fn is_late(futures: &Futures) -> bool {
        let now = Timestamp::from_millis(1_000);
        futures.all_end(now, Duration::from_millis(100)).is_err()
    }

    #[test]
    fn what_nobody_answers_is_found_and_what_is_answered_is_not() {
        let mut futures = Futures::default();
        let asked = [Asked::SentProposal(1), Asked::Read(2), Asked::Snapshot(2)];
        for asked in asked {
            futures.ask(NODE, asked, Timestamp::ZERO);
        }
        for asked in asked {
            assert!(is_late(&futures), "{asked:?}");
            futures.answer(NODE, asked);
        }
        assert!(!is_late(&futures));
    }

    #[test]
    fn a_node_that_stops_has_answered_everybody_before() {
        let mut futures = Futures::default();
        futures.ask(NODE, Asked::Change(1), Timestamp::ZERO);
        futures.are_all_answered(NodeId::new(2)).unwrap();
        futures.are_all_answered(NODE).unwrap_err();
        futures.answer(NODE, Asked::Change(1));
        futures.are_all_answered(NODE).unwrap();
    }

    #[test]
    fn the_death_of_a_node_answers_only_the_callers_that_wait_there() {
        let mut futures = Futures::default();
        futures.ask(NODE, Asked::Transfer(1), Timestamp::ZERO);
        futures.ask(NodeId::new(2), Asked::SentProposal(2), Timestamp::ZERO);
        futures.down(NODE);
        assert!(is_late(&futures));
        futures.down(NodeId::new(2));
        assert!(!is_late(&futures));
    }
}
