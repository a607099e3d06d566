//! Reports to load balancers and orchestrators whether a node runs, and whether it is ready.

use axum::extract::State;
use axum::http::StatusCode;
use raft_core::node::Node;

type Answer = (StatusCode, String);

pub(super) async fn is_running(State(node): State<Node>) -> Answer {
    match node.status().await {
        Ok(_) => (StatusCode::OK, "ok".into()),
        Err(reason) => unavailable(format!("the node has stopped: {reason}")),
    }
}

/// A node is ready if it knows a leader, belongs to the group, and has applied almost all entries that are committed,
/// also of those that it does not have yet.
pub(super) async fn is_ready(State(node): State<Node>) -> Answer {
    let raft = match node.status().await {
        Ok(status) => status.raft,
        Err(reason) => return unavailable(format!("the node has stopped: {reason}")),
    };
    if raft.leadership.leader.is_none() {
        return unavailable("no leader is known");
    }
    if !raft.membership.contains(raft.id) {
        return unavailable("this node is not a member of the group");
    }
    if let Some(former) = raft.rebuilding {
        return unavailable(format!("its data is being repaired: {}", former.reason));
    }
    let behind = raft.heard_commit.get().saturating_sub(raft.applied.get());
    match behind > BEHIND_MAX {
        true => unavailable(format!("{behind} committed entries are not applied yet")),
        false => (StatusCode::OK, "ready".into()),
    }
}

fn unavailable(why: impl Into<String>) -> Answer {
    (StatusCode::SERVICE_UNAVAILABLE, why.into())
}

/// The number of committed entries that a ready node may still have to apply. A node under load is always a
/// little behind.
const BEHIND_MAX: u64 = 100_000;
