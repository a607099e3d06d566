//! The success messages of an operator's actions.

use raft_core::membership::Priority;

use crate::api::{
    ChangeRequest, Changed, Drained, NewMember, Rebalanced, SettingsChanged, Transferred,
};
use crate::group_ref::GroupRef;

pub(crate) const BOOTSTRAPPED: &str = "the group is bootstrapped. When others have joined, add `join` to this node's configuration \
     too: it then cannot begin a second group on a new disk";

/// The message for a completed membership change. With `is_hosted`, it does not advise stopping a
/// removed member, because other groups still need that host.
pub(crate) fn changed(change: &ChangeRequest, is_hosted: bool, entry: &Changed) -> String {
    let mut parts = Vec::from_iter(change.abort.then(|| "the change is aborted".to_owned()));
    let member = |new: &NewMember| format!("node {} is a member", new.id);

    if let ([new], [old]) = (change.add.as_slice(), change.remove.as_slice()) {
        parts.push(format!("node {} has replaced node {old}", new.id));
    } else {
        parts.extend(change.add.iter().map(member));
        parts.extend(change.remove.iter().map(|id| match is_hosted {
            true => format!("node {id} is removed from this group"),
            false => format!(
                "node {id} is removed: stop it, and keep its data until the group is healthy"
            ),
        }));
    }

    parts.extend(change.add_learners.iter().map(member));
    for id in &change.promote {
        parts.push(format!("node {id} votes"));
    }
    for id in &change.demote {
        parts.push(format!("node {id} is a learner"));
    }
    for NewMember { id, address } in &change.set_address {
        parts.push(format!("node {id} is at {address}"));
    }
    for (id, priority) in &change.set_priority {
        parts.push(format!("node {id} has priority {priority}"));
    }

    if parts.is_empty() {
        parts.push("the membership is unchanged".to_owned());
    }
    format!("{} {}", parts.join("; "), in_entry(entry))
}

/// The change that drains a node.
pub(crate) fn drain_of(id: u64) -> ChangeRequest {
    ChangeRequest {
        set_priority: vec![(id, Priority::LEAST)],
        ..ChangeRequest::default()
    }
}

/// The message for a drained node, with the command that undoes the drain. `group` is `None` for a
/// lone node.
pub(crate) fn node_drained(id: u64, former: Priority, group: Option<GroupRef>) -> String {
    let flag = group
        .map(|group| format!(" --group {group}"))
        .unwrap_or_default();

    // After an earlier drain, the former priority is not known any more.
    let undo = match former {
        Priority::LEAST => format!(
            "Its priority was 0 already: it was drained before, or is a tie-breaker. For the default priority: priority {id} {}",
            Priority::default()
        ),
        former => format!("To undo this: priority {id} {former}"),
    };
    format!("node {id} leads only if no other node can. {undo}{flag}")
}

pub(crate) fn transferred(done: &Transferred) -> String {
    format!("node {} leads", done.leader)
}

/// `last` is the index of the snapshot's last entry.
pub(crate) fn snapshot_taken(last: u64) -> String {
    format!("the snapshot is taken, and ends with entry {last}")
}

pub(crate) fn restored(entry: &Changed) -> String {
    format!("the backup is the state of the group {}", in_entry(entry))
}

pub(crate) fn settings_changed(nodes: &[SettingsChanged]) -> String {
    let mut lines = Vec::new();
    for SettingsChanged { node, changed } in nodes {
        lines.push(match changed.as_slice() {
            [] => format!("node {node}: has these settings already"),
            changed => format!("node {node}: {}", changed.join(", ")),
        });
    }

    lines.push("this lasts until a node restarts: change the configuration files, too".to_owned());
    lines.join("\n")
}

pub(crate) fn host_drained(id: u64) -> String {
    format!("host {id} leads only where no other host can. To undo this: resume {id}")
}

/// The warning for a drain that has left leaderships on the host.
pub(crate) fn still_leading(drained: Drained) -> Option<String> {
    let Drained { node, leading } = drained;
    (leading > 0).then(|| {
        format!(
            "warning: host {node} still leads {leading} groups, in which no other voter was ready: see `groups --leader {node}`"
        )
    })
}

pub(crate) fn host_resumed(id: u64) -> String {
    format!("host {id} may lead again. To give it leaderships: rebalance")
}

pub(crate) fn rebalanced(hosts: &[Rebalanced]) -> String {
    let transfers: usize = hosts.iter().map(|host| host.transfers).sum();
    format!("leadership transfers: {transfers}")
}

pub(crate) fn host_skipped(id: u64) -> String {
    format!("warning: host {id} does not answer, and was skipped")
}

fn in_entry(Changed { index, term }: &Changed) -> String {
    format!("(entry {index}.{term})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_told_to_stop_a_host_that_has_left_one_group() {
        let removal = ChangeRequest {
            remove: vec![3],
            ..ChangeRequest::default()
        };
        let entry = Changed { index: 9, term: 2 };

        assert!(changed(&removal, false, &entry).contains("stop it"));
        assert_eq!(
            changed(&removal, true, &entry),
            "node 3 is removed from this group (entry 9.2)"
        );
    }
}
