//! Reports for the tests of this crate and of `raft-admin`.

use super::node::{MemberReport, NodeReport, NodeView, ProgressReport};

/// The report of node 1, which leads a group of three. `heard` is the time since it heard from each
/// follower, in milliseconds.
pub fn leader(heard: [u64; 2]) -> NodeReport {
    leader_with(&[(2, true, heard[0], 0), (3, true, heard[1], 0)])
}

/// The report of node 1, which leads. Each of `others` is `(id, is voter, milliseconds of silence,
/// entries behind)`.
pub(crate) fn leader_with(others: &[(u64, bool, u64, u64)]) -> NodeReport {
    let member = |&(id, voter, last_contact, lag): &(u64, bool, u64, u64)| MemberReport {
        id,
        address: format!("node-{id}:7000"),
        voter,
        priority: 100,
        progress: Some(ProgressReport {
            matched: 10_000 - lag,
            state: "replicate".into(),
            last_contact,
            incarnation: Some(0),
            vote_counts: voter,
        }),
    };
    let all = [&[(1, true, 0, 0)], others].concat();
    NodeReport {
        id: 1,
        role: "leader".into(),
        last: 10_000,
        voter_sets: vec![all.iter().filter(|it| it.1).map(|it| it.0).collect()],
        members: all.iter().map(member).collect(),
        ..NodeReport::default()
    }
}

/// A node that follows node 1 in a group of three.
pub fn follower(id: u64) -> NodeReport {
    NodeReport {
        id,
        role: "follower".into(),
        leader: Some(1),
        ..leader([0, 0])
    }
}

/// The views of nodes that have answered with these reports.
pub fn views(reports: &[NodeReport]) -> Vec<NodeView> {
    let views = reports.iter().map(|report| NodeView {
        id: report.id,
        report: Some(report.clone()),
        ..NodeView::default()
    });
    views.collect()
}

/// The views of nodes that have answered with these reports, and of a node 3 that has not answered.
pub fn views_without_third(reports: &[NodeReport]) -> Vec<NodeView> {
    let third = NodeView {
        id: 3,
        url: Some("http://node-3:8000/raft".into()),
        ..NodeView::default()
    };
    [views(reports), vec![third]].concat()
}
