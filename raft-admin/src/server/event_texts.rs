//! Gives each event of a node or a host its kind, by which programs match it, and its text for
//! operators.

use raft_core::config::SettingChange;
use raft_core::host::{GroupInfo, HostEvent};
use raft_core::id::{GroupId, LogIndex, NodeId};
use raft_core::node::{Leadership, NodeEvent, StopReason};

use crate::api::{EventReport, link_name};
use crate::health::{FAULTY_DIGEST, describe_healing};

pub(super) const STOPPED: &str = "stopped";

/// The text of an event, and the group that it is about.
pub(crate) struct News {
    /// `None` for an event of the whole process.
    pub(crate) group: Option<GroupId>,
    pub(crate) text: String,
}

impl From<String> for News {
    fn from(text: String) -> Self {
        Self { group: None, text }
    }
}

impl News {
    pub(crate) fn about(group: GroupId, text: String) -> Self {
        Self {
            group: Some(group),
            text,
        }
    }

    /// The event, without its time and its node.
    pub(super) fn into_event(self, kind: &str) -> EventReport {
        EventReport {
            kind: kind.to_owned(),
            text: self.text,
            groups: self.group.into_iter().map(GroupId::get).collect(),
            ..EventReport::default()
        }
    }
}

/// The kind and the text of a node's event. `group` is `None` for a lone node.
pub(super) fn describe_node_event(event: &NodeEvent, group: Option<u64>) -> (&'static str, String) {
    use NodeEvent::{
        BackupRestored, DiskFull, DiskHasRoom, IncarnationSuperseded, InvalidMessageDropped,
        Leaderless, LeadershipChanged, LossFound, MembershipChanged, Obstructed, PeerLostEntries,
        PeerUnreachable, Rebuilding, Rebuilt, Removed, SettingsChanged, SnapshotFailed,
        SnapshotNotSent, SnapshotReceived, SnapshotSent, SnapshotTaken, SnapshotUnreadable,
        Stopped,
    };

    match event {
        LeadershipChanged(now) => ("leadership_changed", describe_leadership(now)),
        Leaderless { lasts, reason } => {
            let text = format!("no leader for {} ms: {reason}", lasts.as_millis());
            ("leaderless", text)
        }
        MembershipChanged { at, membership } => (
            "membership_changed",
            format!("{membership:#}, by entry {at}"),
        ),
        IncarnationSuperseded { by } => {
            let text = format!("incarnation {by} holds this node's vote: an old disk was put back");
            ("incarnation_superseded", text)
        }
        Removed { at } => ("removed", format!("this node was removed by entry {at}")),
        Rebuilding { reason } => ("rebuilding", reason.clone()),
        Rebuilt => ("rebuilt", "the lost data is repaired".into()),
        LossFound { acknowledged, last } => {
            ("loss_found", lost("the disk", (*last, *acknowledged)))
        }
        PeerLostEntries {
            node,
            acknowledged,
            last,
        } => {
            let disk = format!("the disk of node {node}");
            ("peer_lost_entries", lost(&disk, (*last, *acknowledged)))
        }
        Obstructed(obstacle) => ("obstructed", obstacle.to_string()),
        SnapshotTaken(meta) => ("snapshot_taken", meta.to_string()),
        BackupRestored { at } => ("backup_restored", format!("by entry {at}")),
        NodeEvent::Verified(found) if found.has_mismatch() => ("states_differ", found.to_string()),
        NodeEvent::Verified(found) => ("verified", found.to_string()),
        NodeEvent::Healed(healed) => ("healed", describe_healing(healed, group)),
        NodeEvent::FaultyDigest => ("faulty_digest", FAULTY_DIGEST.to_owned()),
        SnapshotFailed { detail } => ("snapshot_failed", detail.clone()),
        SnapshotReceived { from, meta } => {
            ("snapshot_received", format!("{meta} from node {from}"))
        }
        SnapshotSent { to, last } => (
            "snapshot_sent",
            format!("through entry {last}, to node {to}"),
        ),
        SnapshotNotSent { to, detail } => ("snapshot_not_sent", format!("to node {to}: {detail}")),
        SnapshotUnreadable { to, detail } => {
            ("snapshot_unreadable", format!("for node {to}: {detail}"))
        }
        DiskFull { free } => (
            "disk_full",
            room(*free, "writes fail when no quorum has space"),
        ),
        DiskHasRoom { free } => (
            "disk_has_room",
            room(*free, "it is above disk_reserve again"),
        ),
        SettingsChanged(changes) => ("settings_changed", changed(changes)),
        PeerUnreachable(node) => ("peer_unreachable", format!("node {node} cannot be reached")),
        NodeEvent::PeerSilent(node) => ("peer_silent", format!("node {node} is silent")),
        NodeEvent::PeerResumed(node) => ("peer_resumed", format!("node {node} is heard again")),
        NodeEvent::DuplicateNode {
            node,
            address,
            duplicate,
        } => ("duplicate_node", copied(*node, address, duplicate)),
        InvalidMessageDropped(message) => ("invalid_message_dropped", format!("{message:?}")),
        Stopped(reason) => (STOPPED, reason.to_string()),
        // An event of a later version of the library.
        other => ("other", format!("{other:?}")),
    }
}

/// The report for a host's event. `None` for routine events, of which a host has too many.
pub(super) fn describe_host_event(event: &HostEvent) -> Option<EventReport> {
    match event {
        HostEvent::Stopped {
            reason: StopReason::Shutdown,
            ..
        } => None,
        HostEvent::Erased {
            group,
            is_destroyed,
            ..
        } => {
            let fate = if *is_destroyed {
                "is destroyed"
            } else {
                "has lost its replica on this host, which was removed or discarded"
            };
            let text = format!("{} {fate}", title(group));
            Some(News::about(group.id, text).into_event("group_deleted"))
        }
        // Also for a deletion, because programs may wait for this kind.
        HostEvent::Stopped { group, reason } => {
            let text = format!("group {group}: {reason}");
            Some(News::about(*group, text).into_event("group_stopped"))
        }
        HostEvent::Failed { group, error } => {
            Some(News::about(*group, error.to_string()).into_event("group_failed"))
        }
        HostEvent::Healed { group, healed } => {
            let text = describe_healing(healed, Some(group.get()));
            Some(News::about(*group, text).into_event("healed"))
        }
        HostEvent::FaultyDigest(group) => {
            let text = format!("group {group}: {FAULTY_DIGEST}");
            Some(News::about(*group, text).into_event("faulty_digest"))
        }
        HostEvent::LinkChanged { peer, link } => {
            let text = format!("the link with host {peer} is {}", link_name(*link));
            Some(EventReport {
                link: Some(link_name(*link)),
                ..News::from(text).into_event("link_changed")
            })
        }
        _ => None,
    }
}

/// A group in the text of an event.
pub(super) fn title(group: &GroupInfo) -> String {
    match &*group.label {
        "" => format!("group {}", group.id),
        label => format!("group {} ({label:?})", group.id),
    }
}

fn describe_leadership(now: &Leadership) -> String {
    let leader = match now.leader {
        Some(leader) => format!("node {leader} leads"),
        None => "no leader is known".to_owned(),
    };
    format!("{leader} in term {}: {}", now.term, now.reason)
}

fn lost(disk: &str, (last, acknowledged): (LogIndex, LogIndex)) -> String {
    format!("{disk} has lost the entries from {last} to {acknowledged}")
}

fn copied(node: NodeId, address: &str, duplicate: &str) -> String {
    format!(
        "node {node} runs at {address}, and a copy of it at {duplicate} is rejected: stop one of them"
    )
}

fn changed(settings: &[SettingChange]) -> String {
    let texts: Vec<String> = settings.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

fn room(free: u64, outcome: &str) -> String {
    format!(
        "the disk of this node has {} MiB left: {outcome}",
        free >> 20
    )
}
