//! The health of a host: the findings for each replica, and their totals, which stay small however
//! many groups there are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::entry::Healed;
use crate::id::{GroupId, NodeId};

/// A condition that the health check has found in a running replica. A replica may have several
/// findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Finding {
    /// The replica leads, and either no quorum can store a write, or no voter can answer clients.
    Unavailable,
    /// The replica leads, and the group loses its quorum if one more voter fails.
    NoTolerance,
    /// The replica leads, and one of the group's members has a fault.
    Degraded,
    /// The replica leads, and a membership change is in progress.
    Changing,
    /// The replica knows no leader, has a fault itself, or is a follower with a slow state machine.
    /// A lone node would fail its readiness probe.
    Unready,
    /// The replica knows a leader, but is still receiving or applying its data, or cannot vote yet.
    CatchingUp,
    /// The group has recorded a different incarnation of this voter, so the replica cannot vote.
    /// Only an operator can change that.
    OldDisk,
    /// The replica has lost its data or its vote, and knows no leader that could repair it.
    Unrepaired,
    /// The replica has lost contact with its leader, and an election may still succeed.
    Electing,
    /// The replica knows no leader, and too many voters have lost or stopped their replicas to
    /// elect one.
    QuorumLost,
    /// The replica's state machine is 3 s or more behind.
    SlowMachine,
    /// A member's replica has a different label or bootstrap ID, so two different groups use this
    /// group ID.
    Conflict,
    /// The state machine cannot load its own snapshot, so the replica keeps its log and provides no
    /// backups.
    UnloadableSnapshot,
    /// The program is too old for a committed entry, so the replica serves nothing until its host
    /// is upgraded.
    Outdated,
    /// The replica leads, and a verification has found that members with different states are still
    /// serving. This is only a warning.
    Disputed,
    /// The replica leads, a member was [healed](Healed), and no operator has dismissed the report
    /// yet. This is only a warning.
    Healed,
    /// The replica leads, and the state machine's digest is
    /// [faulty](crate::node::Status::has_faulty_digest). This is only a warning.
    FaultyDigest,
    /// The replica's state has diverged, and cannot be replaced because the replica cannot save a
    /// copy of it first.
    CannotHeal,
    /// The replica's last snapshot has failed, for a reason other than
    /// [`Finding::UnloadableSnapshot`].
    FailedSnapshot,
}

/// The health verdict of one replica. It is empty unless the replica runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupHealth {
    /// The findings, in the order of [`Finding::ALL`].
    pub findings: Vec<Finding>,
    /// On a leader: how many more voters may fail, whichever they are.
    pub tolerance: Option<u64>,
    /// On a leader: the members that the group cannot rely on, each with the name of its fault,
    /// such as `no_vote`.
    pub faults: Vec<(NodeId, &'static str)>,
}

/// The health of all replicas of a host in total, and what the other hosts expect this one to have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthSums {
    /// The number of replicas with each finding. Findings that no replica has are left out.
    pub findings: BTreeMap<Finding, usize>,
    /// The number of running replicas that answer no clients. Unlike [`Finding::Unready`], it
    /// leaves out those that only have a full disk.
    pub not_serving: usize,
    /// The least [tolerance](GroupHealth::tolerance) of the groups that this host leads. `None` if
    /// it leads none.
    pub tolerance: Option<u64>,
    /// For a member and the name of a [fault](GroupHealth::faults): the number of groups that this
    /// host leads, and in which the member has that fault.
    pub faults: BTreeMap<(NodeId, &'static str), usize>,
    /// For each host with a link that is up: the number of its running replicas that have this host
    /// as a member. Compare it with [`PeerHost::groups`](super::PeerHost::groups).
    pub expected: BTreeMap<NodeId, usize>,
    /// Whether one of those hosts has a replica that is [electing](Finding::Electing). Only a
    /// leader recreates a lost replica.
    pub peers_are_electing: bool,
    /// How long the disk has completed no write although one is waiting.
    pub disk_waits: Duration,
    /// The last group whose replica this host has declined to create, with the reason as text.
    /// `None` if there is none, or the host has created that replica since.
    pub declined: Option<(GroupId, String)>,
    /// The replicas that this host has set aside.
    pub copies: CopySums,
    /// The healings in the first three groups with the finding [`Finding::Healed`].
    pub healed: Vec<(GroupId, Healed)>,
    /// The first group with the finding [`Finding::FailedSnapshot`], and its error as text.
    pub snapshot_failure: Option<(GroupId, String)>,
}

/// The totals of a host's [copies](super::Host::copies) of deleted replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopySums {
    /// The number of copies.
    pub count: usize,
    /// Their size in bytes.
    pub bytes: u64,
    /// The number of copies that have expired, but are kept because their group is not known to be
    /// working.
    pub overdue: usize,
    /// Up to ten groups that have a copy and are not known to be working, starting with the newest
    /// copies.
    pub groups: BTreeSet<GroupId>,
}

impl Finding {
    /// All findings.
    pub const ALL: &[Self] = &[
        Self::Unavailable,
        Self::NoTolerance,
        Self::Degraded,
        Self::Changing,
        Self::Unready,
        Self::CatchingUp,
        Self::OldDisk,
        Self::Unrepaired,
        Self::Electing,
        Self::QuorumLost,
        Self::SlowMachine,
        Self::Conflict,
        Self::UnloadableSnapshot,
        Self::Outdated,
        Self::Disputed,
        Self::Healed,
        Self::FaultyDigest,
        Self::CannotHeal,
        Self::FailedSnapshot,
    ];
}
