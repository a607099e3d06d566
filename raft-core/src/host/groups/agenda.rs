//! The data of a host's unfinished lifecycle work: starts to retry, corrupt replicas to repair, and
//! groups to destroy. `lifecycle/` makes the decisions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

use crate::id::GroupId;
use crate::membership::Membership;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::startup::state_repair::StateRepair;
use crate::time::Timestamp;

#[derive(Debug, Default)]
pub(super) struct Agenda {
    /// The scheduled tasks, by the time at which each is due.
    pub(super) tasks: BTreeSet<(Timestamp, Task)>,
    /// The number of stored replicas whose first start since the host started is still in progress.
    pub(super) first_starts: usize,
    /// The time at which the host stops waiting for those starts, and opens its links to other
    /// hosts.
    pub(super) opens_at: Timestamp,
    /// The groups that a caller wants destroyed, while the host tries that through their logs.
    pub(super) destroying: BTreeSet<GroupId>,
    /// As [`HostStore::may_repair`](crate::store::HostStore::may_repair).
    pub(super) may_repair: bool,
    /// The directory of the host's store. Repairing a state machine moves the machine's files
    /// aside, and must never move this directory.
    pub(super) store_directory: Option<PathBuf>,
    /// The groups whose replica has stopped because of corruption since the host started.
    pub(super) corrupt: BTreeMap<GroupId, Corrupt>,
    /// The last group for which the host has failed to create a replica, with the reason. Cleared
    /// when that replica is created.
    pub(super) declined: Option<(GroupId, String)>,
    /// The last memberships of the groups that this host was most recently removed from, the oldest
    /// first.
    pub(super) left: VecDeque<(GroupId, Arc<Membership>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    /// Repeat a start that has failed.
    Start(ReplicaKey),
    /// Ask the group's leader to commit the group's destruction. `attempt` counts from zero.
    Destroy { group: GroupId, attempt: u32 },
}

/// The repair history of a group whose replica on this host has been corrupt.
#[derive(Debug, Default)]
pub(super) struct Corrupt {
    /// The replica that waits for its repair. A restart gives it a different key.
    pub(super) waiting: Option<ReplicaKey>,
    /// The replicas whose repair has begun. A deletion that fails is repeated with the same key.
    pub(super) repaired: BTreeSet<ReplicaKey>,
    /// The repair step that the next start performs, if only the state machine's data is corrupt.
    pub(super) state_repair: Option<StateRepair>,
    /// The number of attempts to replace only the state machine's data, keeping the log.
    pub(super) states_replaced: usize,
}
