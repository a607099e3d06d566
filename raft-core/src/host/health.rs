//! The health verdict of each replica on a host, and its sums.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::entry::Healed;
use crate::id::{GroupId, NodeId};

/// Something that the health verdict has found about a running replica. A replica may have several findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Finding {
    /// It leads, and no quorum can store a write, or no voter can answer clients.
    Unavailable,
    /// It leads, and the group loses its quorum if one more voter fails.
    NoTolerance,
    /// It leads, and the group cannot rely on one of its members.
    Degraded,
    /// It leads, and a membership change is in progress.
    Changing,
    /// It knows no leader, has a fault itself, or follows with a slow state machine. A lone node would fail its readiness probe.
    Unready,
    /// It knows a leader, and still gets or applies its data, or lacks its vote.
    CatchingUp,
    /// A different incarnation has its vote, and only an operator can change that.
    OldDisk,
    /// It lacks its data or its vote, and knows no leader that could repair it.
    Unrepaired,
    /// It has lost contact with its leader, and an election may still succeed.
    Electing,
    /// It knows no leader, and too many voters have lost or stopped their replicas to elect one.
    QuorumLost,
    /// Its state machine is 3 s or more behind.
    SlowMachine,
    /// A member's replica has a different label or bootstrap id, so two groups have this id.
    Conflict,
    /// Its state does not load from its own snapshot, so it keeps its log and gives no backups.
    UnloadableSnapshot,
    /// Its program cannot understand a committed entry, so it serves nothing until its host is upgraded.
    Outdated,
    /// It leads, and a verification has found states that differ and that still serve. This is only a warning.
    Disputed,
    /// It leads, and a member was [healed](Healed) that no operator has dismissed. This is only a warning.
    Healed,
    /// It leads, and the digest is [faulty](crate::node::Status::has_faulty_digest). This is only a warning.
    FaultyDigest,
    /// Its state differs, and it cannot keep the copy that healing needs.
    CannotHeal,
    /// Its last snapshot has failed, for a different reason than that of [`Finding::UnloadableSnapshot`].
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
    /// On a leader: the members that the group cannot rely on, each with the name of its fault, such as `no_vote`.
    pub faults: Vec<(NodeId, &'static str)>,
}

/// The sums of the verdicts of a host's replicas, and what the other hosts expect of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthSums {
    /// The number of replicas with each finding. Findings that no replica has are left out.
    pub findings: BTreeMap<Finding, usize>,
    /// The number of running replicas that answer no clients. Unlike [`Finding::Unready`], it leaves out those that only have a
    /// full disk.
    pub not_serving: usize,
    /// The least [tolerance](GroupHealth::tolerance) of the groups that this host leads. `None` if it leads none.
    pub tolerance: Option<u64>,
    /// For a member and the name of a [fault](GroupHealth::faults): the number of groups that this host leads, and in which
    /// the member has that fault.
    pub faults: BTreeMap<(NodeId, &'static str), usize>,
    /// For each host with a link that is up: the number of its running replicas that have this host as a member. Compare it
    /// with [`PeerHost::groups`](super::PeerHost::groups).
    pub expected: BTreeMap<NodeId, usize>,
    /// Whether one of those hosts has a replica that is [electing](Finding::Electing). Only a leader recreates a lost replica.
    pub peers_are_electing: bool,
    /// The time for which the disk has completed no write although one waits.
    pub disk_waits: Duration,
    /// The last group whose replica this host has declined to create, with the reason for people. `None` if there is none, or
    /// the host has created that replica since.
    pub declined: Option<(GroupId, String)>,
    /// The replicas that this host has set aside.
    pub copies: CopySums,
    /// The healings in the first three groups with the finding [`Finding::Healed`].
    pub healed: Vec<(GroupId, Healed)>,
    /// The first group with the finding [`Finding::FailedSnapshot`], and its error for people.
    pub snapshot_failure: Option<(GroupId, String)>,
}

/// The sums of a host's [copies](super::Host::copies).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopySums {
    /// The number of copies.
    pub count: usize,
    /// Their size in bytes.
    pub bytes: u64,
    /// The number of those that have expired, and stay because their group is not known to work.
    pub overdue: usize,
    /// Up to ten groups that have a copy and are not known to work, those of the newest copies.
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
