//! Takes a reserved group out of service, and keeps a copy of each replica.
//!
//! Destroying the group would erase the replicas. Even a group that the restore has created may
//! have data: its backup may be loaded already, and a rebuilt directory may not know that clients
//! have written to it since.

use super::peers::confirming;
use crate::api::Problem;
use crate::cluster::current::CurrentReplica;
use crate::cluster::local::LocalContext;
use crate::cluster::messages::RestoreQuestion;
use crate::cluster::placement::without;
use crate::cluster::state::{Command, GroupChange, GroupEntry, Lineage};

/// Asks each member to discard its replica, and records the group as destroyed once too few
/// replicas are left for a quorum. Repeat the call after an error.
pub(super) async fn set_aside(
    local: &LocalContext,
    current: &CurrentReplica,
    group: Lineage,
) -> Result<(), Problem> {
    let id = group.id;
    let Some(entry) = current.copy.read().groups.get(&id).cloned() else {
        return Ok(());
    };
    let record = entry.record(id);

    let members = Vec::from_iter(entry.members.all());
    let discarded = confirming(local, &members, RestoreQuestion::Discard(group)).await;

    let present = without(&record.voters, &record.missing);
    let left = without(&present, &discarded);
    if left.len() > record.voters.len() / 2 {
        let hosts = Vec::from_iter(left.iter().map(u64::to_string));
        return Err(Problem::unavailable(&format!(
            "these hosts have not set their replicas of group {id} aside: {}. Start them or see their logs, and try again. If \
             they are lost, use `raftctl forget-group {id}`",
            hosts.join(", ")
        )));
    }

    // An unreachable member sees this record when it returns, and then discards its replica.
    let change = GroupChange::Destroyed {
        bootstrap: group.bootstrap,
        at: entry.members.as_of,
    };
    current.update(vec![Command::Group(id, change)]).await?;

    let state = current.copy.read();
    if state.groups.get(&id).is_some_and(GroupEntry::exists) {
        return Err(Problem::unavailable(&format!(
            "group {id} has changed its members while it was set aside: try again"
        )));
    }
    Ok(())
}
