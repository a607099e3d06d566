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
    /// Its failure domain. The hosts without one share the empty name.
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

/// The stage of a host in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HostState {
    /// It is expected, and has not told the directory its groups yet.
    #[default]
    Joining,
    /// It takes its share of the replicas.
    Active,
    /// It was removed, and is still a member of groups.
    Leaving,
    /// It was removed, and may be switched off.
    Retired,
}

/// A group in the directory. The group's own log decides its members, and this record follows.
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
    /// Whether no group can have its id again. That of a forgotten group stays free.
    pub is_id_spent: bool,
    /// Its bootstrap id. `None` until a leader has reported it.
    pub bootstrap_id: Option<String>,
    /// The number of voters that placement gives it. `None` if it is pinned to its members.
    pub replicas: Option<u8>,
    /// Its voters.
    pub voters: Vec<u64>,
    /// Its learners.
    pub learners: Vec<u64>,
    /// The members that have reported that they lack their replica.
    pub missing: Vec<u64>,
    /// Whether a restore has reserved it. It must not serve clients then, because its state is empty or about to be replaced.
    pub is_restoring: bool,
    /// `None` if it was never restored, or if the directory has no record of that.
    pub last_restore: Option<LastRestore>,
}

/// Whether a group exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RecordState {
    /// Its id is reserved, and it has had no leader yet.
    #[default]
    Creating,
    /// It exists, although it may be unreachable.
    Live,
    /// It was destroyed or forgotten, or its creation was given up.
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
    /// `false` if the directory is incomplete or has no quorum. The page may lack groups then.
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
    /// The number of its voters, from 1 to 9. `None` for the host's setting.
    pub replicas: Option<u8>,
}

/// A host that the cluster is to expect, or new values for one that it has. `None` changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewHost {
    /// Its node id.
    pub id: u64,
    /// The address of its transport, until the host tells that itself.
    pub address: Option<String>,
    /// The URL of its admin API. Needed only if the host's configuration names no host of the cluster.
    pub url: Option<String>,
    /// Its failure domain.
    pub zone: Option<String>,
    /// Its share of the replicas, from 1 to 10,000.
    pub weight: Option<u32>,
}

/// The options of a host's removal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HostRemoval {
    /// Whether the replicas of pinned groups move too.
    pub moves_pinned: bool,
    /// Whether the host's data is gone permanently, so that a new, rebuilt or recovered directory need not wait for it.
    pub is_lost: bool,
}

/// Places or pins groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewPlacement {
    /// At most 10,000 ids.
    pub groups: Vec<u64>,
    /// The number of voters, from 1 to 9. `None` pins each group to its members.
    pub replicas: Option<u8>,
}

/// A page of the groups that are not where they belong, in the order of their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MoveList {
    /// One for each group.
    pub moves: Vec<MoveReport>,
    /// The value of `after` for the next page, which may be empty. `None` on the last one.
    pub next: Option<u64>,
}

/// The moves that one group has left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MoveReport {
    /// The group.
    pub group: u64,
    /// Its label.
    pub label: String,
    /// The hosts that give their replica up.
    pub from: Vec<u64>,
    /// The hosts that become voters.
    pub to: Vec<u64>,
    /// The reason why it waits, for people. `None` if it is under way, or only waits for its turn.
    pub waits: Option<String>,
}

/// The cluster according to its directory, as one host sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DirectoryReport {
    /// Whether the directory works.
    pub state: DirectoryState,
    /// The reason why it is not ready, and the remedy, for people.
    pub problem: Option<String>,
    /// The id of the directory's own group. `None` if this host has no replica of it.
    pub group: Option<u64>,
    /// The leader of that group, if this host knows one.
    pub leader: Option<u64>,
    /// The voters of that group.
    pub voters: Vec<u64>,
    /// All hosts, including retired ones.
    pub hosts: Vec<HostRecord>,
    /// The replicas of each host that is not retired.
    pub shares: Vec<HostShare>,
    /// The number of live groups.
    pub groups: usize,
    /// The number of those that are pinned.
    pub pinned: usize,
    /// The groups that are being created.
    pub creating: GroupSample,
    /// The groups in which too many voters are silent, or lack their replica, to form a quorum.
    pub unreachable: GroupSample,
    /// The other groups with such a voter, or with fewer voters than the hosts allow.
    pub under_replicated: GroupSample,
    /// The groups whose id or name a different group has too.
    pub conflicts: GroupSample,
    /// The hosts that have a replica with the id of one of those groups, and a different bootstrap id than the recorded one.
    pub rival_hosts: BTreeSet<u64>,
    /// The consequences of losing each zone. Empty if no host has a zone.
    pub zones: Vec<ZoneReport>,
    /// The number of groups that are not where they belong.
    pub moves: usize,
    /// The most frequent reasons why those wait, at most 20.
    pub waits: Vec<WaitReport>,
    /// The restores that have not ended, at most 100.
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
    /// Some hosts have not told it their groups yet.
    Incomplete,
    /// This host knows no leader of it.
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
    /// The number now.
    pub replicas: usize,
    /// The number after all moves.
    pub target: usize,
}

/// Some groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupSample {
    /// Their number.
    pub count: usize,
    /// The ids of the first ten.
    pub examples: Vec<u64>,
}

/// The consequences of losing a zone, in addition to the hosts that are silent now.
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

/// The groups whose move waits for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WaitReport {
    /// The reason and the remedy, for people.
    pub reason: String,
    /// The number of groups.
    pub groups: usize,
    /// The id of one of them.
    pub example: u64,
}

impl HostRecord {
    /// An active host, as an input of [`place`](crate::cluster::place).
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

    /// A group with this id and label. If they are those of a named group, as in a backup, it has that name again.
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
    /// The host with this node id, and no further values.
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
