//! The errors of a host's methods.

use std::fmt;
use std::sync::Arc;

use super::machines::LABEL_BYTES_MAX;
use crate::id::GroupId;
use crate::node::{StartError, StopReason};
use crate::state_machine::StateMachineError;

/// The reason why a host did not create, restart or delete a replica.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The host has a replica of the group.
    #[error("group {0} exists on this host: use it, or choose a new id")]
    Exists(GroupId),
    /// The host has no replica of the group.
    #[error("this host has no replica of group {0}: ask a host that is a member of the group")]
    Unknown(GroupId),
    /// The host's replica was deleted, or is being deleted. The group may still exist on other
    /// hosts.
    #[error(
        "the replica of group {0} was deleted from this host: add the host to the group again, or choose a new id, \
         because an id is used only once"
    )]
    Deleted(GroupId),
    /// The host has [`groups_max`](super::HostLimits::groups_max) replicas.
    #[error(
        "this host has its limit of {groups_max} groups: raise groups_max, or use a different host"
    )]
    TooMany {
        /// The limit.
        groups_max: usize,
    },
    /// The label cannot be used.
    #[error("the label must have at most {LABEL_BYTES_MAX} bytes, and no control characters")]
    InvalidLabel,
    /// The membership cannot be the initial one.
    #[error("the initial membership cannot be used: {0}")]
    InvalidMembership(String),
    /// The replica could not start. If its state machine could not be opened, a new replica has
    /// left nothing behind.
    #[error("the replica of group {group} did not start: {source}")]
    NotStarted {
        /// The group.
        group: GroupId,
        /// The reason.
        source: Arc<StartError>,
    },
    /// The new group has elected no leader in time. Its replica stays, and keeps trying.
    #[error(
        "group {0} has elected no leader yet, which needs every initial voter: check that they run at their addresses, \
         and that none declines the group, which `raftctl status` and its log would show. It goes on trying until you destroy it"
    )]
    NoLeader(GroupId),
    /// The group was not destroyed: its replica on this host did not start, so it cannot identify
    /// the group to the other members. Nothing has changed.
    #[error(
        "group {0} was not destroyed, because its replica on this host did not start: destroy it on a host where it \
         runs, or discard the replica on every member"
    )]
    NotDestroyed(GroupId),
    /// The replica's stores are erased, and its state machine could not be deleted.
    #[error(
        "the state machine of group {group} was not deleted: {source}; fix that. The host tries again, at once if you delete the replica again"
    )]
    NotDeleted {
        /// The group.
        group: GroupId,
        /// The error of [`StateMachines::delete`](super::StateMachines::delete).
        source: Arc<StateMachineError>,
    },
    /// The replica was not deleted, because the host could not keep a [copy](super::Host::copies)
    /// of it. Nothing was erased, and the replica stays stopped.
    /// [`Host::discard`](super::Host::discard) is then cancelled. The host retries any other
    /// deletion.
    #[error(
        "the replica of group {group} was not deleted, because it could not be set aside: {reason}. Fix that, or give its \
         data up with Host::erase or `raftctl discard-group --erase`"
    )]
    NotSetAside {
        /// The group.
        group: GroupId,
        /// The reason, as human-readable text.
        reason: String,
    },
    /// The host has no such [copy](super::Host::copies).
    #[error(
        "this host has no copy {number} of group {group}, which may have expired: list the copies"
    )]
    UnknownCopy {
        /// The group.
        group: GroupId,
        /// The number of the copy.
        number: u64,
    },
    /// A [copy](super::Host::copies) could not be brought back or dropped.
    #[error("copy {number} of group {group} stays set aside: {reason}")]
    CopyUnchanged {
        /// The group.
        group: GroupId,
        /// The number of the copy.
        number: u64,
        /// The reason, as human-readable text.
        reason: String,
    },
    /// The host has stopped.
    #[error(transparent)]
    Stopped(#[from] StopReason),
    /// The host was removed from the group, so it cannot destroy it. Only its own replica is
    /// deleted.
    #[error(
        "group {0} was not destroyed, because this host was removed from it: destroy it on a current member"
    )]
    NotAMember(GroupId),
    /// The group exists with a different label.
    #[error("group {group} exists with the label {label:?}: use that label, or choose a new id")]
    #[non_exhaustive]
    DifferentLabel {
        /// The group.
        group: GroupId,
        /// The label that it has.
        label: String,
    },
    /// The group's label on this host was lost to corruption, so the host cannot choose its state
    /// machine.
    #[error(
        "the record of group {0} was lost to corruption, and its replica starts when a member tells its label. If no \
         member knows it, create the group again with its label, `if_absent` and only this host, which keeps its data"
    )]
    LabelLost(GroupId),
    /// The replica was not started or deleted within
    /// [`call_timeout`](super::HostLimits::call_timeout). The work continues.
    #[error(
        "the replica of group {0} is still being started or deleted after call_timeout: check whether its state machine or the \
         disk hangs. The work goes on"
    )]
    TimedOut(GroupId),
    /// The group was not destroyed, because its final backup failed, both at the destination of the
    /// host's backup schedule and on its own disk. The group is unchanged.
    #[error(
        "group {group} was not destroyed, because its state could not be saved: {reason}. Fix that and try again, or give its \
         data up with the option --accept-loss of `raftctl destroy-group`"
    )]
    StateNotSaved {
        /// The group.
        group: GroupId,
        /// The causes, as human-readable text.
        reason: String,
    },
}

/// A host's record that a group was [destroyed](super::Host::destroy). `Display` explains it to an
/// operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DestroyedGroup {
    /// The group.
    pub group: GroupId,
    /// Whether the group has committed its destruction. If false, one member has destroyed it
    /// without a quorum.
    pub is_committed: bool,
}

impl fmt::Display for DestroyedGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = self.group;
        match self.is_committed {
            true => write!(
                f,
                "group {group} was destroyed, and its id cannot be used again"
            ),
            false => write!(
                f,
                "group {group} was destroyed by one member alone. To undo that, use `raftctl bring-back` on a quorum of its \
                 hosts, while `raftctl copies {group}` lists their data"
            ),
        }
    }
}
