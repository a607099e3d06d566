//! The description that travels with a backup's bytes. It lets a node reject a backup of the wrong
//! cluster, state machine or version before anything changes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, NodeId};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::StateMachine;

/// The description of a backup, from [`Node::create_backup`](crate::node::Node::create_backup).
/// Store it together with the backup's bytes, in a format with field names, such as JSON. In such a
/// format it is interchangeable with a [`BackupMeta`], which lacks the kind, the cluster's name and
/// the date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupDescription {
    /// The cluster that the state belongs to; `None` if any cluster may use it.
    #[serde(with = "as_text")]
    pub cluster: Option<ClusterId>,
    /// The size and checksum of the state machine's bytes, the last entry that they contain, and the
    /// [command version](crate::snapshot::SnapshotHeader::command_version) that they need.
    pub snapshot: SnapshotMeta,
    /// The [kind](StateMachine::backup_kind) of the state machine that wrote the bytes; `None` if a machine
    /// of any kind may use them.
    #[serde(default)]
    pub kind: Option<String>,
    /// The name of the cluster, as human-readable text. A node knows only the [`ClusterId`], so this is `None`
    /// until the caller sets it.
    #[serde(default)]
    pub cluster_name: Option<String>,
    /// The date of the backup by the clock of its node, in UTC as in RFC 3339: `2026-03-01T02:00:00Z`. `None`
    /// if it is not known.
    #[serde(default)]
    pub created_at: Option<String>,
}

/// The reason why an intact backup was rejected. The state has not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BackupRejection {
    /// A different kind of state machine wrote the backup.
    #[error(
        "the backup is of a state machine of kind {backup:?}, and this one is of kind {here:?}: restore a \
         backup of this service or, if the machine was only renamed, use BackupDescription::for_any_kind"
    )]
    WrongKind {
        /// The kind in the backup.
        backup: String,
        /// The kind of the machine that was to restore it.
        here: String,
    },
    /// A program is too old for the backup.
    #[error(
        "the backup needs command version {needed}, and {} knows versions through {known}: start the newer \
         program on every member first",
        program(.member)
    )]
    TooNew {
        /// The version that the backup needs.
        needed: u16,
        /// The member with the older program; `None` if it is the program that has checked the backup.
        member: Option<NodeId>,
        /// The latest version that the older program knows.
        known: u16,
    },
    /// The disk of a member is too small for the backup.
    #[error(
        "node {member} has {} MiB of free disk space, and the restore needs {} MiB, disk_reserve included: \
         free some space there, or lower disk_reserve",
        .free >> 20,
        .needed.div_ceil(1 << 20)
    )]
    NoSpace {
        /// The member.
        member: NodeId,
        /// Its free space, in bytes.
        free: u64,
        /// The free space that it needs, in bytes.
        needed: u64,
    },
    /// A voter is down or behind, and could not catch up during the restore, although the quorum
    /// may come to need it. This concerns state machines with
    /// [placeholder snapshots](crate::state_machine::SnapshotView::placeholder): their log is
    /// purged during a restore, and no snapshot can be sent until it ends.
    #[error(
        "voter {member} is down or behind, and could not catch up during the restore: start it and wait until it \
         has caught up, or remove it"
    )]
    VoterBehind {
        /// The voter.
        member: NodeId,
    },
    /// A member failed to store its copy of the backup or to read it back, or it stopped while it
    /// checked that the backup loads.
    #[error(
        "node {member} failed to stage the backup: {reason}; check its log and its disk, and restore again"
    )]
    #[non_exhaustive]
    NotStaged {
        /// The member.
        member: NodeId,
        /// The cause, as human-readable text.
        reason: String,
    },
    /// The backup's last index is too far ahead of the log to fill the gap with empty entries, and
    /// a running member has not confirmed that it can skip the gap.
    #[error(
        "the backup is {gap} indexes ahead of the log, and node {member} has not confirmed that it can skip them: \
         check that node's load and its network, or stop it, and restore again"
    )]
    #[non_exhaustive]
    TooFarAhead {
        /// The member.
        member: NodeId,
        /// The number of indexes from the end of the log to that of the backup.
        gap: u64,
    },
    /// The node has a backup schedule, and could save the current state neither at its destination nor on its own disk.
    #[error(
        "the state that it would replace could not be saved: {reason}. Fix that, or restart the nodes without their \
         backup schedule, and restore again"
    )]
    #[non_exhaustive]
    StateNotSaved {
        /// A message with the causes.
        reason: String,
    },
}

/// The part of a [`BackupDescription`] without kind, name and date. Keep it together with the backup's bytes,
/// in any format that serde supports.
///
/// A snapshot does not name its owner, because it never leaves the stores and connections of its group. A
/// backup does leave them, so its description names the cluster, and a different cluster rejects it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BackupMeta {
    /// The cluster that the state belongs to; `None` if any cluster may use it. In a file it is a text, as
    /// in errors, because few formats have numbers of its size.
    #[serde(with = "as_text")]
    pub cluster: Option<ClusterId>,
    /// The size and checksum of the state machine's bytes, and the entries that they contain.
    pub snapshot: SnapshotMeta,
}

/// The backup belongs to a different cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the backup is of cluster {backup}, and this node is of cluster {here}: use a backup of this cluster or, to \
     restore a different cluster's state, use BackupMeta::for_any_cluster"
)]
pub struct ForeignBackup {
    /// The cluster that the backup belongs to.
    pub backup: ClusterId,
    /// The cluster that was to use it.
    pub here: ClusterId,
}

impl BackupDescription {
    /// The same backup, for any cluster: see [`BackupMeta::for_any_cluster`].
    #[must_use]
    pub fn for_any_cluster(mut self) -> Self {
        self.cluster = None;
        self
    }

    /// The same backup, for a state machine of any kind. Use this if the machine's type or crate was renamed
    /// since the backup. If the machine cannot restore the bytes and has no
    /// [check](StateMachine::restore_check), every member stops permanently.
    #[must_use]
    pub fn for_any_kind(mut self) -> Self {
        self.kind = None;
        self
    }

    /// Checks kind and command version against `machine`, and returns the description that
    /// [`NodeBuilder::initial_state`](crate::node::NodeBuilder::initial_state) takes.
    ///
    /// # Errors
    /// [`BackupRejection::WrongKind`] or [`BackupRejection::TooNew`].
    pub fn into_meta_for(self, machine: &dyn StateMachine) -> Result<BackupMeta, BackupRejection> {
        self.check_machine(&machine.backup_kind(), machine.command_versions().latest())?;
        Ok(self.meta())
    }

    /// Checks a machine of this kind that knows commands through the version `known`.
    pub(crate) fn check_machine(&self, kind: &str, known: u16) -> Result<(), BackupRejection> {
        if let Some(backup) = self.kind.clone().filter(|backup| backup != kind) {
            let here = kind.to_owned();
            return Err(BackupRejection::WrongKind { backup, here });
        }
        self.check_version(None, known)
    }

    /// Checks a program that knows commands through the version `known`.
    pub(crate) fn check_version(
        &self,
        member: Option<NodeId>,
        known: u16,
    ) -> Result<(), BackupRejection> {
        let needed = self.snapshot.header.command_version;
        match needed <= known {
            true => Ok(()),
            false => Err(BackupRejection::TooNew {
                needed,
                member,
                known,
            }),
        }
    }

    pub(crate) fn meta(&self) -> BackupMeta {
        BackupMeta {
            cluster: self.cluster,
            snapshot: self.snapshot.clone(),
        }
    }
}

impl From<BackupMeta> for BackupDescription {
    fn from(meta: BackupMeta) -> Self {
        Self {
            cluster: meta.cluster,
            snapshot: meta.snapshot,
            kind: None,
            cluster_name: None,
            created_at: None,
        }
    }
}

pub(crate) fn check_space(member: NodeId, free: u64, needed: u64) -> Result<(), BackupRejection> {
    match needed <= free {
        true => Ok(()),
        false => Err(BackupRejection::NoSpace {
            member,
            free,
            needed,
        }),
    }
}

fn program(member: &Option<NodeId>) -> String {
    member.map_or("this program".into(), |member| format!("node {member}"))
}

impl BackupMeta {
    /// The same backup, for any cluster. Use this to try production data in a test cluster, to move a
    /// group, or for a description from a build that did not name the cluster.
    ///
    /// The state is not changed: it still contains addresses, customers, and with
    /// [sessions](crate::sessions) the sessions of a different cluster's clients.
    #[must_use]
    pub fn for_any_cluster(self) -> Self {
        Self {
            cluster: None,
            ..self
        }
    }

    /// Checks whether the cluster `here` may use the backup.
    pub(crate) fn check(&self, here: ClusterId) -> Result<(), ForeignBackup> {
        match self.cluster {
            Some(backup) if backup != here => Err(ForeignBackup { backup, here }),
            Some(_) | None => Ok(()),
        }
    }
}

mod as_text {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::id::ClusterId;

    #[expect(
        clippy::ref_option,
        reason = "serde calls it with a reference to the field"
    )]
    pub(super) fn serialize<S: Serializer>(
        cluster: &Option<ClusterId>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let text = cluster.map(|cluster| cluster.to_string());
        text.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<ClusterId>, D::Error> {
        let text: Option<String> = Option::deserialize(deserializer)?;
        let number = text.map(|text| u128::from_str_radix(&text, 16));
        let number = number.transpose().map_err(D::Error::custom)?;
        Ok(number.map(ClusterId::new))
    }
}

/// One line. The texts come from a file, so they are escaped.
impl fmt::Display for BackupDescription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.cluster_name, self.cluster) {
            (Some(name), _) => write!(f, "backup of cluster {name:?}")?,
            (None, Some(cluster)) => write!(f, "backup of cluster {cluster}")?,
            (None, None) => write!(f, "backup for any cluster")?,
        }
        if let Some(date) = &self.created_at {
            write!(f, " from {}", date.escape_debug())?;
        }
        match &self.kind {
            Some(kind) => write!(f, ", kind {kind:?}")?,
            None => write!(f, ", kind unknown")?,
        }
        let version = self.snapshot.header.command_version;
        write!(f, ", command version {version}, {}", self.snapshot)
    }
}

impl fmt::Display for BackupMeta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cluster {
            Some(cluster) => write!(f, "{} of cluster {cluster}", self.snapshot),
            None => write!(f, "{} for any cluster", self.snapshot),
        }
    }
}
