//! Restores the vote of a replica whose host has meanwhile run on a different disk, for example
//! because its volume was mounted late.
//!
//! The membership then records the other disk's incarnation. So the leader removes the member and
//! adds it again in one change. That deletes nothing: the replica keeps its log, and gets the vote
//! when it has caught up. A quorum without the other disk must commit the change, so no write
//! depends on that disk afterwards.

use raft_base::erased::join_all;
use raft_core::MembershipChange;
use raft_core::id::NodeId;
use raft_core::internal::cluster::{Holding, ReplicaView};
use tokio::time::timeout;

use super::current::SLICE;
use super::local::LocalContext;
use super::messages::{Answer, LostVote};
use crate::api::Problem;

/// Whether the membership gives the vote of this running replica to a different incarnation.
pub(super) fn is_superseded(local: &LocalContext, view: &ReplicaView) -> bool {
    let Some(node) = local.layer.node(view.info.id) else {
        return false;
    };

    view.membership
        .as_ref()
        .and_then(|membership| membership.incarnation(node.id()))
        .is_some_and(|recorded| recorded != node.identity().incarnation)
}

/// Handles the request of `host` for its lost votes. The host asks again for any that it does not
/// get.
pub(super) async fn readmit(
    local: &LocalContext,
    host: u64,
    votes: &[LostVote],
) -> Result<Answer, Problem> {
    let groups = Vec::from_iter(votes.iter().take(SLICE).map(|vote| vote.group));

    let mut changes = Vec::new();
    for (vote, holding) in votes.iter().zip(local.holdings(&groups).await?) {
        if let Holding::Replica(view) = holding
            && let Some(change) = readmission(&view, NodeId::new(host), vote)
            && let Some(node) = local.layer.node(view.info.id)
        {
            changes.push(async move { node.change_membership(change).await });
        }
    }

    // The membership changes continue even if this wait times out.
    drop(timeout(local.quorum_within(), join_all(changes)).await);
    Ok(Answer::Done)
}

/// The membership change that restores the vote. `None` unless this replica leads the same group
/// that `host` means, and `host` is a voter that the leader cannot count on.
fn readmission(view: &ReplicaView, host: NodeId, vote: &LostVote) -> Option<MembershipChange> {
    let membership = view.membership.as_ref()?;
    let member = membership.members().get(&host)?;
    let is_same_group = view.bootstrap == vote.bootstrap && view.epoch.get() == vote.epoch;
    if !is_same_group || !membership.is_voter(host) || !view.unreliable.contains(&host) {
        return None;
    }

    let change = MembershipChange::new()
        .remove(host)
        .add_voter(host, &member.address)
        .set_priority(host, member.priority)
        .if_unchanged_since(vote.membership_at);
    Some(change)
}
