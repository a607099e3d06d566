//! Keeps two concurrent commands from each taking a member away from one group. Each would count on
//! the other's member, and together they could destroy the quorum.
//!
//! A command first reserves the group on its own node, and then surveys the other nodes, which
//! report their reservations. So of two such commands, at least one sees the other. A node reads
//! its reservation before its report, so if a command has ended, the report shows its effect.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use raft_core::id::GroupId;

use crate::health::ClusterReport;

/// The groups from which a command on this node is about to take a member.
#[derive(Debug, Default)]
pub(crate) struct Reservations(Mutex<BTreeSet<GroupId>>);

/// One command's claim on a group. Dropping it frees the group.
pub(super) struct Reservation<'a> {
    all: &'a Reservations,
    group: GroupId,
    node: u64,
    is_held: bool,
}

impl Reservations {
    /// The reservation is not held until its first [survey](Reservation::survey). `node` is this node.
    pub(super) fn prepare(&self, group: GroupId, node: u64) -> Reservation<'_> {
        Reservation {
            all: self,
            group,
            node,
            is_held: false,
        }
    }

    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.0.lock().contains(&group)
    }
}

impl Reservation<'_> {
    /// Reserves the group, and then awaits `ask`. Fails with a message if another command has a
    /// reservation.
    pub(super) async fn survey(
        &mut self,
        ask: impl Future<Output = ClusterReport>,
    ) -> Result<ClusterReport, String> {
        self.is_held = self.is_held || self.all.0.lock().insert(self.group);
        if !self.is_held {
            return Err(conflict_with(self.node));
        }

        let cluster = ask.await;
        let rival = cluster
            .nodes
            .iter()
            .filter(|view| view.id != self.node && view.report.is_some() && view.reserved)
            .map(|view| view.id)
            .min();
        let Some(rival) = rival else {
            return Ok(cluster);
        };

        // The node with the higher id backs off. If both kept their reservations, or both gave way,
        // neither might ever proceed.
        if rival < self.node {
            self.release();
        }
        Err(conflict_with(rival))
    }

    pub(super) fn release(&mut self) {
        if std::mem::take(&mut self.is_held) {
            self.all.0.lock().remove(&self.group);
        }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

fn conflict_with(node: u64) -> String {
    format!(
        "a different command on node {node} is taking a member away from the group. Wait until that has ended"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views_without_third};

    const GROUP: GroupId = GroupId::new(7);

    async fn survey(reserved_by: &[u64]) -> ClusterReport {
        let mut views = views_without_third(&[leader([0, 0]), follower(2)]);
        for view in &mut views {
            view.reserved = reserved_by.contains(&view.id);
        }
        ClusterReport::new(views)
    }

    #[tokio::test]
    async fn of_two_commands_that_see_each_other_the_one_on_the_later_node_gives_way() {
        for node in [1, 2] {
            let all = Reservations::default();
            let mut reservation = all.prepare(GROUP, node);
            assert!(reservation.survey(survey(&[1, 2])).await.is_err());
            assert_eq!(all.contains(GROUP), node == 1);
        }
    }

    #[tokio::test]
    async fn commands_on_one_node_take_turns() {
        let all = Reservations::default();
        let mut first = all.prepare(GROUP, 1);
        let mut second = all.prepare(GROUP, 1);
        assert!(first.survey(survey(&[])).await.is_ok());
        assert!(second.survey(survey(&[])).await.is_err());

        drop(first);
        assert!(second.survey(survey(&[])).await.is_ok());
    }
}
