//! The requests and responses by which `raftctl` restores groups through the cluster directory.

use std::fmt;

use raft_core::id::GroupId;
use serde::{Deserialize, Serialize};

use crate::group_name::{ids_of, is_name_of};

/// The largest number of groups in one [`RestoreStep`], and in one page of reservations.
pub const RESERVATIONS_PER_REQUEST_MAX: usize = 2_000;

/// An unfinished restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RestoreReport {
    /// Its number in the cluster directory.
    pub id: u64,
    /// Identifies the backup and the selected groups. A command with the same key resumes this
    /// restore.
    pub key: String,
    /// The command line that resumes the restore.
    pub command: String,
    /// Whether the restore has reserved all of its groups. No group is restored before that.
    pub is_sealed: bool,
    /// The number of groups that it has restored.
    pub done: usize,
    /// The number of groups that it has yet to restore.
    pub left: usize,
    /// The number of remaining groups that answer 503. The other remaining groups serve their
    /// former state, because their backups were rejected.
    pub reserved: usize,
    /// The time of its last progress, in seconds since 1970.
    pub active_at: u64,
}

/// The last restore of a group. The order of the fields is part of the cluster directory's stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LastRestore {
    /// The number of the restore. Later restores have higher numbers. Zero if a single file was
    /// restored.
    pub restore: u64,
    /// The log index at which the backup became the group's state.
    pub index: u64,
    /// The time of that backup, in seconds since 1970. Zero if it is not known.
    pub backup_time: u64,
    /// Whether the restore covered the whole cluster, as opposed to selected groups.
    pub is_whole: bool,
}

/// What a restore reserves: a name, or the id of an unnamed group. The order of the variants is
/// part of the cluster directory's stored format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Subject {
    /// Whichever group has this name, now or later.
    Name(String),
    /// A group without a name.
    Id(u64),
}

/// Begins a restore, or continues the one with the same key. The fields are those of [`RestoreReport`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewRestore {
    /// At most 4,096 bytes.
    pub key: String,
    /// At most 4,096 bytes.
    pub command: String,
    /// Whether it restores the whole cluster. Only one such restore may be unfinished.
    pub is_whole: bool,
}

/// A group that a restore has yet to restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PendingGroup {
    /// The group.
    pub subject: Subject,
    /// The time of the chosen backup, in seconds since 1970. A resumed restore uses the same
    /// backup.
    pub backup_time: u64,
}

/// A step of a restore. Each step is idempotent.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RestoreStep {
    /// Makes these groups answer 503, whether they exist or not.
    Reserve(Vec<PendingGroup>),
    /// Closes the list of reservations. Waits until every reachable host has them on disk.
    Seal,
    /// Lets a group whose backup was rejected serve again, if it existed before the restore.
    Release(Subject),
    /// Cancels the restore of these groups, and sets aside the named groups that it has created.
    Cancel(Vec<Subject>),
    /// Forgets the restore, which must have no groups left.
    End,
}

/// The group to restore, as its backup describes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RestoreTarget {
    /// The id in the backup. A named group gets a new id if the cluster has already used this one.
    pub id: u64,
    /// Its label, or its name.
    pub label: String,
    /// The number of voters if it is created. `None` for the host's setting.
    pub replicas: Option<u8>,
    /// Whether it is pinned to its members if it is created.
    pub is_pinned: bool,
}

impl NewRestore {
    /// The request that begins or continues the restore with this key.
    pub fn new(key: String, command: String, is_whole: bool) -> Self {
        Self {
            key,
            command,
            is_whole,
        }
    }
}

impl PendingGroup {
    /// The group, with the time of its backup in seconds since 1970.
    pub fn new(subject: Subject, backup_time: u64) -> Self {
        Self {
            subject,
            backup_time,
        }
    }
}

impl RestoreTarget {
    /// A target with the values that the backup records.
    pub fn new(id: u64, label: String, replicas: Option<u8>, is_pinned: bool) -> Self {
        Self {
            id,
            label,
            replicas,
            is_pinned,
        }
    }
}

impl Subject {
    /// An example of an id and a label that this subject covers.
    pub fn sample(&self) -> (u64, &str) {
        match self {
            Self::Name(name) => (*ids_of(name).start(), name),
            Self::Id(id) => (*id, ""),
        }
    }

    /// The subject that covers the group with this id and label.
    pub fn of(id: u64, label: &str) -> Self {
        if is_name_of(GroupId::new(id), label) {
            Self::Name(label.to_owned())
        } else {
            Self::Id(id)
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => write!(f, "group {name:?}"),
            Self::Id(id) => write!(f, "group {id}"),
        }
    }
}
