//! The rules that decide which members a group can rely on, whether it can commit, and how many
//! more failures it tolerates. Health checks, metrics and the operator's tools must agree on that,
//! so the rules exist only here.
//!
//! `raft-cluster` applies them to the reports of one group's nodes. A host applies them to each of
//! its replicas.

use std::fmt;
use std::time::Duration;

use crate::id::NodeId;

/// A member that has not been heard for this many milliseconds counts as failed.
pub const SILENT_MILLIS: u64 = 3_000;
/// A member that has lacked an entry for this many milliseconds cannot take the place of one that
/// fails.
pub const BEHIND_MILLIS: u64 = 3_000;
/// A member that lacks more entries than this cannot take the place of one that fails either. The
/// alert `RaftMemberLags` repeats this limit for leaders that publish no verdict.
pub const LAG_MAX: u64 = 100_000;
/// A state machine is reported if it is this many milliseconds behind.
pub const SLOW_MACHINE_MILLIS: u64 = 3_000;

/// The reason why a group cannot rely on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The leader has not heard it for this many milliseconds.
    Silent(u64),
    /// The group was recovered from a lost quorum without this member.
    GivenUp,
    /// Its free disk space is below the reserve.
    DiskFull,
    /// Its disk completes no writes.
    DiskStalled,
    /// It is fetching lost data from the other members.
    Repairing,
    /// The group records a different incarnation of it as the voter, and only an operator can
    /// change that.
    OldDisk,
    /// It has acknowledged nothing since the leader last reached it.
    Probing,
    /// It is a voter, and the group does not count its incarnation.
    NoVote,
    /// It lacks this many entries.
    Behind(u64),
    /// The leader has heard it recently, but its admin API does not answer. It may have ended a
    /// moment ago.
    ApiSilent,
    /// It has started with an empty disk, and the leader has not heard it since.
    NewDisk,
    /// Its state differs from the one on which a majority agrees.
    Diverged,
    /// Its state differs from that of a different member. This is only a warning, which
    /// [`Evidence::fault`] never returns.
    Disputed,
    /// Its state has failed a check, or is missing. Its log and its vote are intact.
    Corrupt,
    /// Its program cannot understand a committed entry. Its log and its vote are intact.
    Outdated,
    /// It has the log and its vote, but its state machine still loads a snapshot or applies a
    /// backlog of entries.
    Applying,
}

/// A member that is [behind](Evidence::is_behind).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberLag {
    /// The member.
    pub node: NodeId,
    /// It has lacked an entry for at least this long.
    pub lasts: Duration,
}

/// The known facts about one member. The default is a healthy member.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Evidence {
    /// The time since the leader heard it, in milliseconds.
    pub silent_millis: u64,
    /// Its recovery epoch is older than the group's.
    pub is_given_up: bool,
    /// Its free disk space is below the reserve.
    pub disk_is_full: bool,
    /// Its disk has completed no write for [`SILENT_MILLIS`].
    pub disk_is_stalled: bool,
    /// It is fetching lost data from the other members.
    pub is_repairing: bool,
    /// The group records a different incarnation of it as the voter, and no automatic repair will
    /// change that.
    pub has_old_disk: bool,
    /// The leader does not know where their logs agree.
    pub is_probing: bool,
    /// It is a voter whose vote is not known to count.
    pub lacks_vote: bool,
    /// The leader has heard its incarnation. A new leader has heard none yet.
    pub is_identified: bool,
    /// The number of entries that it lacks.
    pub lag: u64,
    /// It has lacked an entry for [`BEHIND_MILLIS`], or lacks one that was committed before its
    /// leader's election.
    pub is_behind: bool,
    /// It must catch up by other means than appends, such as a snapshot, however small its lag is.
    pub must_catch_up: bool,
    /// Its admin API does not answer.
    pub api_is_silent: bool,
    /// Its incarnation differs from the one that the leader last heard.
    pub has_new_disk: bool,
    /// A verification has found that its state differs from that of a majority.
    pub has_diverged: bool,
    /// A verification has found a mismatch, and has not taken its state out of service.
    pub is_disputed: bool,
    /// Its state has failed a check, or is missing.
    pub is_corrupt: bool,
    /// Its state is missing. A leader knows that only of itself.
    pub lacks_state: bool,
    /// It waits for an upgrade.
    pub is_outdated: bool,
    /// Its state machine is not known to have caught up.
    pub has_backlog: bool,
    /// Its database schema has not been migrated yet. Only the admin API knows this. It is not a
    /// fault, and does not reduce the number of failures that the group tolerates.
    pub is_unmigrated: bool,
}

impl Evidence {
    /// The member's most important fault. `None` if the group can rely on it.
    #[inline]
    pub fn fault(&self) -> Option<Fault> {
        Some(match () {
            () if self.silent_millis >= SILENT_MILLIS => Fault::Silent(self.silent_millis),
            () if self.is_given_up => Fault::GivenUp,
            () if self.disk_is_full => Fault::DiskFull,
            () if self.disk_is_stalled => Fault::DiskStalled,
            () if self.is_repairing => Fault::Repairing,
            () if self.has_old_disk => Fault::OldDisk,
            () if self.is_corrupt => Fault::Corrupt,
            () if self.is_probing => Fault::Probing,
            () if self.lacks_vote => Fault::NoVote,
            () if self.is_behind || self.lag > LAG_MAX || self.must_catch_up => {
                Fault::Behind(self.lag)
            }
            () if self.api_is_silent => Fault::ApiSilent,
            () if self.has_new_disk => Fault::NewDisk,
            // These come last, so that reporting one of them implies that the log and the vote are
            // intact.
            () if self.is_outdated => Fault::Outdated,
            () if self.has_diverged => Fault::Diverged,
            () if self.has_backlog => Fault::Applying,
            () => return None,
        })
    }

    /// The most important fault that keeps the member from answering clients. A full disk does not
    /// count: it stops no read, and disks of equal size fill up together.
    #[inline]
    pub fn fault_in_service(&self) -> Option<Fault> {
        let with_room = Self {
            disk_is_full: false,
            ..*self
        };
        with_room.fault()
    }

    /// Whether the member answers clients now.
    #[inline]
    pub fn can_serve(&self) -> bool {
        self.fault_in_service().is_none() && !self.is_unmigrated
    }

    /// Whether its acknowledgements can count for a commit.
    fn counts(&self) -> bool {
        let has_no_vote = self.is_identified && self.lacks_vote;
        !has_no_vote && !matches!(self.fault(), Some(Fault::Silent(_) | Fault::GivenUp))
    }

    /// Whether the member cannot answer clients from its state, even when it has caught up.
    pub fn withholds_state(&self) -> bool {
        self.lacks_state || self.is_outdated || self.has_diverged || self.is_unmigrated
    }
}

/// The number of working voters beyond those that a quorum needs. In a joint membership, each voter
/// set needs its own quorum, and the smaller number counts. `None` if the working voters do not
/// form a quorum.
pub fn spare_voters<Id: Copy>(
    voter_sets: impl Iterator<Item = impl Iterator<Item = Id>>,
    works: impl Fn(Id) -> bool,
) -> Option<u64> {
    let each = voter_sets.map(|voters| {
        let mut all = 0_u64;
        let mut working = 0_u64;
        for voter in voters {
            all += 1;
            working += u64::from(works(voter));
        }
        working.checked_sub(all / 2 + 1)
    });
    each.min().flatten()
}

/// Whether a quorum can commit commands. Ignores the faults that only delay a commit briefly.
pub fn commits<Id: Copy>(
    voter_sets: impl Iterator<Item = impl Iterator<Item = Id>> + Clone,
    evidence: impl Fn(Id) -> Evidence,
) -> bool {
    // The leader accepts a command if a quorum has free disk space. After that, voters with a
    // nearly full disk store it too, so the two quorums may differ.
    let has_room = |voter: Evidence| voter.counts() && !voter.disk_is_full;
    let stores = |voter: Evidence| voter.counts() && !voter.disk_is_stalled && !voter.is_behind;
    spare_voters(voter_sets.clone(), |id| has_room(evidence(id))).is_some()
        && spare_voters(voter_sets, |id| stores(evidence(id))).is_some()
}

/// Whether the leader answers clients, or can hand over to one of the `voters` that does.
pub fn serves(leader: Evidence, mut voters: impl Iterator<Item = Evidence>) -> bool {
    // A leader that cannot serve may have no snapshot to send, so a voter that needs one does not
    // count. Nor does a voter whose state has failed a check, because it declines transfers.
    let takes_over = |voter: Evidence| {
        voter.counts() && !voter.withholds_state() && !voter.is_corrupt && !voter.must_catch_up
    };
    !leader.withholds_state() || voters.any(takes_over)
}

impl Fault {
    /// The values of the label `fault` in the metrics.
    pub const LABELS: [&str; 14] = [
        "silent",
        "given_up",
        "disk_full",
        "disk_stalled",
        "repairing",
        "old_disk",
        "probing",
        "no_vote",
        "behind",
        "api_silent",
        "diverged",
        "disputed",
        "corrupt",
        "outdated",
    ];

    /// Whether the fault only keeps the member from answering clients. It still votes and stores
    /// entries.
    pub fn spares_quorum(self) -> bool {
        matches!(self, Self::Diverged | Self::Outdated)
    }

    /// The name of the fault for programs: one of [`Self::LABELS`].
    pub fn label(self) -> &'static str {
        match self {
            Self::Silent(_) => "silent",
            Self::GivenUp => "given_up",
            Self::DiskFull => "disk_full",
            Self::DiskStalled => "disk_stalled",
            Self::Repairing => "repairing",
            Self::OldDisk => "old_disk",
            Self::Probing => "probing",
            Self::NoVote | Self::NewDisk => "no_vote",
            Self::Behind(_) | Self::Applying => "behind",
            Self::ApiSilent => "api_silent",
            Self::Diverged => "diverged",
            Self::Disputed => "disputed",
            Self::Corrupt => "corrupt",
            Self::Outdated => "outdated",
        }
    }
}

/// The rest of a sentence that begins with the node.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent(millis) => write!(f, "was not heard for {} s", millis / 1000),
            Self::GivenUp => f.write_str("was given up by a recovery of the group"),
            Self::DiskFull => f.write_str("has a nearly full disk"),
            Self::DiskStalled => f.write_str("has a disk that completes no writes"),
            Self::Repairing => f.write_str("is repairing its data from the other nodes"),
            Self::OldDisk => f.write_str("runs on an old disk, whose data no longer counts"),
            Self::Probing => f.write_str("has acknowledged nothing since it was last reached"),
            Self::NoVote | Self::NewDisk => f.write_str("has no vote yet"),
            Self::Behind(lag) => write!(f, "is {lag} entries behind"),
            Self::ApiSilent => f.write_str("does not answer at its admin API"),
            Self::Diverged => f.write_str("has a state that has diverged from the majority"),
            Self::Disputed => f.write_str("has a state that no majority confirms"),
            Self::Corrupt => f.write_str("has a corrupt state"),
            Self::Outdated => f.write_str("waits for an upgrade"),
            Self::Applying => f.write_str("still loads its state or applies its log"),
        }
    }
}
