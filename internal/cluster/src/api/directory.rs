//! The requests and responses of a cluster's directory.

use std::collections::BTreeSet;

use raft_core::id::GroupId;
use serde::{Deserialize, Serialize};

use super::restore::{LastRestore, RestoreReport};

/// The largest number of voters of a placed group.
pub const REPLICAS_MAX: u8 = 9;

/// A host in the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostRecord {
    /// Its node id.
    pub id: u64,
    /// The address of its transport. Empty if that is not known yet.
    pub address: String,
    /// The URL of its admin API, if that is known.
    pub url: Option<String>,
    /// Its failure domain. All hosts without a zone count as one zone, whose name is empty.
    pub zone: String,
    /// Its share of the replicas, relative to the other hosts.
    pub weight: u32,
    /// Whether it takes replicas.
    pub state: HostState,
    /// Whether its removal also moves the replicas of pinned groups.
    pub moves_pinned: bool,
    /// Whether the answering host has no working link with it. Never set for a retired host.
    pub is_silent: bool,
}

/// The stage of a host's life cycle in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HostState {
    /// The cluster expects the host, which has not reported its groups to the directory yet.
    #[default]
    Joining,
    /// It takes its share of the replicas.
    Active,
    /// An operator or the autopilot has removed the host, but it is still a member of some groups.
    Leaving,
    /// The host was removed and is not a member of any group, so it may be switched off.
    Retired,
}

/// A group's record in the directory. The group's own log decides its membership, so the record may
/// lag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupRecord {
    /// Its id.
    pub id: u64,
    /// Its name, which equals its label. `None` if it was created by id.
    pub name: Option<String>,
    /// Its label.
    pub label: String,
    /// Whether it exists.
    pub state: RecordState,
    /// Whether the id can never be used again. The id of a [forgotten](crate::Directory::forget)
    /// group can be reused.
    pub is_id_spent: bool,
    /// Its bootstrap id, which distinguishes it from any other group with the same id. `None` until
    /// a leader has reported it.
    pub bootstrap_id: Option<String>,
    /// The number of voters that placement maintains. `None` if the group is pinned, which means
    /// that placement leaves its members alone.
    pub replicas: Option<u8>,
    /// Its voters.
    pub voters: Vec<u64>,
    /// Its learners.
    pub learners: Vec<u64>,
    /// The members that have reported that they have no replica of this group.
    pub missing: Vec<u64>,
    /// Whether a restore has reserved it. It must not serve clients then, because its state is empty or about to be replaced.
    pub is_restoring: bool,
    /// Its most recent restore. `None` if the directory has no record of one.
    pub last_restore: Option<LastRestore>,
}

/// Whether a group exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RecordState {
    /// Its id is reserved, but it has not elected its first leader yet.
    #[default]
    Creating,
    /// It exists, although it may be unreachable.
    Live,
    /// It was destroyed or forgotten, or its creation was abandoned.
    Destroyed,
}

/// A page of the directory's groups, in the order of their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RecordList {
    /// The groups, including destroyed ones.
    pub groups: Vec<GroupRecord>,
    /// The value of `after` for the next page. `None` on the last one.
    pub next: Option<u64>,
    /// `false` if the directory is incomplete or has no quorum, in which case groups may be missing
    /// from the page.
    pub is_current: bool,
}

/// A group that the cluster is to create and place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NewPlacedGroup {
    /// Its id. With `None`, the label is its name, and the directory chooses the id.
    pub id: Option<u64>,
    /// At most 256 bytes, without control characters.
    pub label: String,
    /// The number of voters, from 1 to 9. `None` uses the host's default.
    pub replicas: Option<u8>,
}

/// A request to add a host to the cluster, or to update an existing one. A field that is `None`
/// keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewHost {
    /// Its node id.
    pub id: u64,
    /// The address of its transport. Used until the host registers its own.
    pub address: Option<String>,
    /// The URL of its admin API. Needed only if the host's configuration names no host of the cluster.
    pub url: Option<String>,
    /// Its failure domain.
    pub zone: Option<String>,
    /// Its share of the replicas, from 1 to 10,000.
    pub weight: Option<u32>,
}

/// Options for removing a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HostRemoval {
    /// Whether the replicas of pinned groups move too.
    pub moves_pinned: bool,
    /// Whether the host's data is gone permanently, so that a new, rebuilt or recovered directory need not wait for it.
    pub is_lost: bool,
}

/// A request to change the replica count of groups, or to pin them to their current members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewPlacement {
    /// At most 10,000 ids.
    pub groups: Vec<u64>,
    /// The number of voters, from 1 to 9. `None` pins each group to its members.
    pub replicas: Option<u8>,
}

/// A page of the groups that have replicas left to move, in the order of their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MoveList {
    /// One for each group.
    pub moves: Vec<MoveReport>,
    /// The value of `after` for the next page, which may be empty. `None` on the last one.
    pub next: Option<u64>,
}

/// The pending replica moves of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MoveReport {
    /// The group.
    pub group: u64,
    /// Its label.
    pub label: String,
    /// The hosts that will lose their replica.
    pub from: Vec<u64>,
    /// The hosts that will become voters.
    pub to: Vec<u64>,
    /// Why the move is blocked, in human-readable form. `None` if it is running or merely queued.
    pub waits: Option<String>,
}

/// The cluster according to its directory, as one host sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DirectoryReport {
    /// Whether the directory works.
    pub state: DirectoryState,
    /// Why the directory is not ready, and how to fix that, in human-readable form.
    pub problem: Option<String>,
    /// The id of the directory's own group. `None` if this host has no replica of it.
    pub group: Option<u64>,
    /// The leader of that group, if this host knows one.
    pub leader: Option<u64>,
    /// The voters of that group.
    pub voters: Vec<u64>,
    /// All hosts, including retired ones.
    pub hosts: Vec<HostRecord>,
    /// The current and target replica counts of each host that is not retired.
    pub shares: Vec<HostShare>,
    /// The number of live groups.
    pub groups: usize,
    /// The number of live groups that are pinned.
    pub pinned: usize,
    /// The groups that are being created.
    pub creating: GroupSample,
    /// The groups without a quorum, because too many voters are silent or have no replica.
    pub unreachable: GroupSample,
    /// The groups that have a quorum, but have a voter that is silent or has no replica, or have
    /// fewer voters than placement could give them.
    pub under_replicated: GroupSample,
    /// The groups that share their id or name with a different group.
    pub conflicts: GroupSample,
    /// The hosts with a rival replica: one that has the id of a group in `conflicts`, but not the
    /// recorded bootstrap id.
    pub rival_hosts: BTreeSet<u64>,
    /// The consequences of losing each zone. Empty if no host has a zone.
    pub zones: Vec<ZoneReport>,
    /// The number of groups that have replicas left to move.
    pub moves: usize,
    /// The most frequent reasons why moves are blocked, at most 20.
    pub waits: Vec<WaitReport>,
    /// The unfinished restores, at most 100.
    pub restores: Vec<RestoreReport>,
}

/// Whether a directory works. Existing groups serve in every state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DirectoryState {
    /// This host has no replica of a directory.
    #[default]
    Absent,
    /// Some hosts have not reported their groups yet, so records may be missing.
    Incomplete,
    /// This host does not know a leader of the directory.
    NoQuorum,
    /// Groups can be created and moved.
    Ready,
}

/// The number of groups that have a host as a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostShare {
    /// The host.
    pub id: u64,
    /// The current number.
    pub replicas: usize,
    /// The number after all moves.
    pub target: usize,
}

/// A count of groups, with a few examples.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupSample {
    /// The number of groups.
    pub count: usize,
    /// The ids of the first ten.
    pub examples: Vec<u64>,
}

/// What would fail if a zone were lost, on top of the hosts that are already silent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ZoneReport {
    /// The zone.
    pub name: String,
    /// Its hosts that are not retired.
    pub hosts: Vec<u64>,
    /// The groups that would lose their quorum.
    pub at_risk: GroupSample,
    /// Whether the directory would lose its quorum.
    pub holds_directory: bool,
}

/// The groups whose moves are blocked for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WaitReport {
    /// The reason and how to fix it, in human-readable form.
    pub reason: String,
    /// The number of groups.
    pub groups: usize,
    /// The id of one of them.
    pub example: u64,
}

impl HostRecord {
    /// Creates the record of an active host, for use with [`place`](crate::cluster::place).
    pub fn active(id: u64, zone: &str, weight: u32) -> Self {
        Self {
            id,
            zone: zone.to_owned(),
            weight,
            state: HostState::Active,
            ..Self::default()
        }
    }
}

impl HostState {
    /// Whether the host was removed.
    #[doc(hidden)]
    pub fn is_removed(self) -> bool {
        matches!(self, Self::Leaving | Self::Retired)
    }
}

impl NewPlacedGroup {
    /// A group with this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            label: name.into(),
            ..Self::default()
        }
    }

    /// A group with this id and label. If both come from a named group, for example from its
    /// backup, the group gets that name again.
    pub fn with_id(id: GroupId, label: impl Into<String>) -> Self {
        Self {
            id: Some(id.get()),
            ..Self::named(label)
        }
    }

    /// Sets the number of its voters.
    #[must_use]
    pub fn replicas(mut self, replicas: u8) -> Self {
        self.replicas = Some(replicas);
        self
    }
}

impl NewHost {
    /// Creates a request for the host with this node id. All other fields are `None`.
    pub fn new(id: u64) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }
}

impl NewPlacement {
    /// Places the groups with this number of voters, or pins them to their members if it is `None`.
    pub fn new(groups: Vec<u64>, replicas: Option<u8>) -> Self {
        Self { groups, replicas }
    }
}

impl GroupSample {
    pub(crate) fn add(&mut self, group: u64) {
        const EXAMPLES_MAX: usize = 10;
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(group);
        }
    }
}
