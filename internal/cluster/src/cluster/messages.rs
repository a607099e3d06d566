//! The protocol between the directory layers of different hosts.
//!
//! A host must talk to others before it shares any Raft group with them. So these requests travel
//! as JSON through the admin API. Each is idempotent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft_core::id::{FoundingId, GroupId, LogId};
use serde::{Deserialize, Serialize};

use super::state::{Lineage, Profile};
use crate::api::directory::{GroupRecord, WaitReport};
use crate::autopilot::dead_hosts::HostObservation;
use crate::directory_id::are_related;

/// The directory's access to the outside world, apart from its host and the runtime's clock. The
/// admin API and the simulation implement it.
pub trait Environment: Send + Sync + 'static {
    /// Sends a request to the admin API at `url`. The error is a human-readable message.
    fn ask<'a>(
        &'a self,
        url: &'a str,
        request: &'a Request,
        within: Duration,
    ) -> BoxFuture<'a, Result<Answer, String>>;

    /// The URL of this host's admin API, if it is known.
    fn own_url(&self) -> Option<String>;

    /// The URLs of other hosts in the configuration.
    fn configured_urls(&self) -> Vec<String>;

    /// The URLs that hosts have announced. Those hosts may be long gone.
    fn announced_urls(&self) -> Vec<String>;

    /// The size of the files of each group's state machine on this host, as far as it is known.
    fn state_bytes(&self, _groups: Vec<u64>) -> BoxFuture<'_, BTreeMap<u64, u64>> {
        Box::pin(async { BTreeMap::new() })
    }

    /// The current time in seconds since 1970.
    fn date(&self) -> u64;

    /// Records an event for operators.
    fn tell(&self, kind: &'static str, text: String);
}

/// A request from one host to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    pub(super) cluster: String,
    pub(super) from: u64,
    /// The id of the intended receiver. `None` if the sender knows only the URL.
    pub(super) to: Option<u64>,
    pub(super) question: Question,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Question {
    /// Exchange greetings.
    Hello(Hello),
    /// Register the sender in the directory.
    Join(Profile),
    /// As `Join`, from a sender whose disk belongs to a different cluster. It is admitted only if
    /// the directory already lists it.
    Rejoin(Profile),
    /// Create the replica of this reserved group, and wait for its first leader.
    Bootstrap(u64),
    /// Let the group commit its destruction.
    Destroy(u64),
    /// Back this group up, because it is about to be destroyed. The answer is `Done` if its state
    /// was saved, `Rejected` if the attempt failed, and `Failed` if the receiver could not try.
    BackUp(u64),
    /// Look for this name in the local copies.
    Find(String),
    /// Does the host take new replicas?
    Room,
    /// Asks for permits to move replicas to the receiver. They replace all permits that the sender
    /// holds there.
    Permits {
        running: Vec<Claim>,
        wanted: Vec<Claim>,
    },
    /// Why are the host's moves blocked? Lists the groups whose individual reasons are wanted.
    Waits(Vec<u64>),
    /// What is the state of the host's disk and links?
    Observation,
    /// Restore the sender's votes in these groups, which the receiver leads.
    Readmit(Vec<LostVote>),
    /// Begin to transfer each leadership to its preferred voter.
    Rebalance,
    Restore(RestoreQuestion),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RestoreQuestion {
    /// Catch up with the directory, and take a snapshot of it.
    Persist,
    /// Has the replica of this group stopped? The answer is `Done` if so.
    IsStopped(u64),
    /// If a restore has reserved this group, take its replica out of service, and keep a copy of
    /// the data on disk.
    Discard(Lineage),
}

/// The response to a [`Request`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Answer {
    /// The request was carried out.
    Done,
    /// The request failed, for this human-readable reason. A retry may succeed.
    Failed(String),
    /// The request failed, and a retry would fail too.
    Rejected(String),
    /// The receiver's description of itself.
    Hello(Hello),
    /// The group with the requested name, if the receiver knows one.
    Found(Option<GroupRecord>),
    /// The moves that the receiver permits.
    Permits(Grant),
    /// The reasons why the receiver's moves wait.
    Waits(Waits),
    /// The state of the receiver and its links.
    Observation(HostObservation),
}

/// A host's greeting: who it is, and which directory it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub(super) id: u64,
    pub(super) profile: Profile,
    /// The newest directory of which the host has a replica.
    pub(super) directory: Option<GroupId>,
    /// The recovery epoch of that replica.
    pub(super) epoch: u64,
    /// Whether that replica knows a leader.
    pub(super) is_led: bool,
    /// Whether the host got an answer from every host that it knows.
    pub(super) reaches_all: bool,
    #[serde(default)]
    pub(super) ties: Ties,
}

/// The part of a greeting that shows which cluster a host belongs to, and whether it may switch to
/// another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ties {
    /// Always true. Only a host of 0.1.8 reads it.
    pub(super) knows_rejoin: bool,
    /// The newest directory of which the host has deleted a replica.
    pub(super) former: Option<GroupId>,
    /// Whether the directory `former` has removed the host, and the host has no later directory.
    pub(super) is_retired: bool,
    /// Whether the host's configuration tells it to join a cluster instead of bootstrapping one.
    pub(super) only_joins: bool,
    /// While the host waits to join: its own id, and those of the hosts that have answered at the
    /// URLs in its configuration.
    pub(super) listed: BTreeSet<u64>,
    /// The bootstrap id of the host's directory.
    pub(super) bootstrap: Option<FoundingId>,
    /// Whether the host's directory has finished its census, in which every host reports its
    /// groups.
    pub(super) is_complete: bool,
    /// Whether the host's cluster has finished a census, has groups, and has other hosts. For a
    /// host without a directory: whether it runs groups. An established host does not switch
    /// clusters by itself.
    pub(super) is_established: bool,
    /// The URL of a host whose directory outranks this host's. It is passed on, because the other
    /// hosts of the outranked directory may know no such URL.
    pub(super) outranked_at: Option<String>,
}

/// A replica that has no vote, because the membership records a different incarnation (disk) of its
/// host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LostVote {
    pub(super) group: u64,
    pub(super) bootstrap: Option<FoundingId>,
    pub(super) epoch: u64,
    /// The membership entry that records the other incarnation. A delayed request has no effect
    /// once the membership has changed.
    pub(super) membership_at: LogId,
}

/// A request for a permit to move one replica to the receiver.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) group: u64,
    pub(super) bootstrap: Option<FoundingId>,
    pub(super) epoch: u64,
    /// The disk space that the replica needs on the receiver.
    pub(super) bytes: u64,
    /// Whether the move restores fault tolerance, as opposed to only balancing the hosts.
    pub(super) is_repair: bool,
}

/// The answer to a request for permits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Grant {
    /// The groups whose wanted move may begin.
    pub(super) granted: BTreeSet<u64>,
    /// Why the host accepts no replicas at all.
    pub(super) closed: Option<String>,
    /// Why individual moves are blocked, by group.
    pub(super) obstacles: BTreeMap<u64, String>,
}

/// The reasons why the moves of the groups that a host leads are blocked.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Waits {
    /// The most frequent reasons, each with its number of groups.
    pub(super) sums: Vec<WaitReport>,
    /// The reason for each requested group that is blocked.
    pub(super) of_groups: BTreeMap<u64, String>,
}

impl Hello {
    /// Orders directories. A host joins the directory of a higher-ranking host, if that host knows
    /// its leader.
    pub(super) fn rank(&self) -> (Option<GroupId>, u64, bool) {
        (self.directory, self.epoch, self.is_led)
    }

    /// The directory that the host's disk records, whether or not it still has a replica.
    pub(super) fn recorded_directory(&self) -> Option<GroupId> {
        self.directory.or(self.ties.former)
    }

    /// Whether the host is retired, or still waits to join its cluster.
    pub(super) fn is_outsider(&self) -> bool {
        self.ties.is_retired || (self.ties.only_joins && self.recorded_directory().is_none())
    }

    /// Whether the two hosts are in different clusters, and neither will leave its own to join the
    /// other's.
    pub(super) fn is_foreign_to(&self, other: &Self) -> bool {
        let Some((own, theirs)) = self.recorded_directory().zip(other.recorded_directory()) else {
            return false;
        };
        if own == theirs {
            let bootstraps = self.ties.bootstrap.zip(other.ties.bootstrap);
            return bootstraps.is_some_and(|(own, theirs)| own != theirs);
        }

        let resists = |follower: &Self, guide: &Self| {
            let is_bound = follower.ties.is_established || follower.ties.is_retired;
            is_bound && guide.directory > follower.directory
        };
        !are_related(own, theirs) && (resists(self, other) || resists(other, self))
    }
}

impl Answer {
    /// The error message for an answer that the caller did not expect.
    pub(super) fn into_reason(self) -> String {
        match self {
            Self::Failed(reason) | Self::Rejected(reason) => reason,
            _ => "a host has answered a different question: check that its URL is that of an admin API".to_owned(),
        }
    }
}
