//! The process-wide state that the admin API's handlers and tasks share.
//!
//! It keeps nothing for each group, so that a host's idle groups cost no memory here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use raft_core::id::GroupId;
use raft_core::internal::stamps::stamper_of;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::endpoint::Endpoint;
use super::environment::OverHttp;
use super::events::RecentEvents;
use super::history::History;
use super::known_members::KnownMembers;
use super::options::AdminOptions;
use super::recoveries::Recoveries;
use crate::api::{Backups, NodeView};
use crate::cluster::Directory;
use crate::replicas::Replicas;

/// The admin API of this process.
pub(crate) struct Admin {
    pub(super) replicas: Replicas,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) recent: Arc<RecentEvents>,
    /// `None` for a lone node, and for a host whose program keeps none.
    pub(super) directory: Option<Directory>,
    pub(super) history: History,
    pub(super) backups: watch::Sender<BackupMeter>,
    pub(super) recoveries: Arc<Recoveries>,
    pub(super) known_members: KnownMembers,
    /// Notified when the membership of a lone node changes.
    pub(super) membership_changed: Arc<Notify>,
    /// A lone node's cached surveys. A host keeps none beyond a request.
    pub(super) surveys: Option<Arc<Surveys>>,
    /// Whether this is a lone node that asks to be added to its group.
    pub(super) joins: bool,
    /// Whether this is a lone node that has yet to learn whether its migrations succeed.
    pub(super) awaits_migrations: AtomicBool,
}

/// The last answers of the other nodes of one group.
#[derive(Default)]
pub(super) struct Surveys {
    /// The fields of each node's last view that are still shown while the node is silent.
    pub(super) known: watch::Sender<BTreeMap<u64, NodeView>>,
    /// The time of the last survey, and its views.
    pub(super) last: watch::Sender<Option<(Instant, Vec<NodeView>)>>,
}

/// The state of the backup schedule, for the verdict and the metrics.
#[derive(Clone, Default)]
pub(super) struct BackupMeter {
    /// The interval between backups. `None` if there is no schedule.
    pub(super) every: Option<Duration>,
    /// The time of the newest known backup, in seconds since 1970.
    pub(super) newest: Option<u64>,
    /// The number of rounds that have failed.
    pub(super) failures: u64,
    /// The end of the last round, or the start of the schedule before the first one. `None` while a lone node does not lead.
    pub(super) round_ended: Option<Instant>,
    /// The number of groups whose backup has failed in that round.
    pub(super) groups_failed: usize,
    /// The log index of the last restore that a lone node has led. Hosts record theirs in the cluster directory.
    pub(super) restored_at: u64,
    /// The marker files that a host last saw in its destination.
    pub(super) marks: Vec<String>,
}

impl Admin {
    pub(super) fn new(replicas: Replicas, options: &AdminOptions) -> Arc<Self> {
        let is_lone = replicas.is_lone();
        let endpoint = match &replicas {
            Replicas::Lone(node) => Endpoint::new(node.id(), node.identity().cluster, options),
            Replicas::Hosted(host) => Endpoint::new(host.id(), host.identity().cluster, options),
        };
        if !is_lone {
            endpoint.urls.mark_as_host();
        }

        let recent = match &replicas {
            Replicas::Lone(node) => RecentEvents::of(node, None),
            Replicas::Hosted(host) => RecentEvents::of_host(host),
        };
        let backups = BackupMeter {
            every: (!options.backups.is_default()).then_some(options.backups.every.0),
            round_ended: Some(Instant::now()),
            ..BackupMeter::default()
        };

        let endpoint = Arc::new(endpoint);
        let directory = match (&replicas, options.directory.clone()) {
            (Replicas::Hosted(host), Some(directory)) => {
                let environment = Box::new(OverHttp {
                    state_bytes: options.state_bytes.clone(),
                    endpoint: Arc::clone(&endpoint),
                    recent: Arc::clone(&recent),
                });
                Some(Directory::start(
                    host.clone(),
                    directory,
                    options.autopilot.clone(),
                    environment,
                ))
            }
            _ => None,
        };

        let has_migrations = match &replicas {
            Replicas::Lone(node) => stamper_of(node).is_some_and(|it| !it.is_prepared()),
            Replicas::Hosted(_) => false,
        };

        Arc::new(Self {
            replicas,
            endpoint,
            directory,
            recent,
            history: History::default(),
            backups: watch::Sender::new(backups),
            recoveries: Arc::new(Recoveries::new(is_lone.then(|| options.fence.clone()))),
            known_members: options.known_members.clone().unwrap_or_default(),
            membership_changed: Arc::default(),
            surveys: is_lone.then(Arc::default),
            joins: is_lone && options.joins_at.is_some(),
            awaits_migrations: AtomicBool::new(
                has_migrations && options.migration_failures.is_some(),
            ),
        })
    }

    /// Whether the replica with this bootstrap id is of a different group than the cluster directory has recorded. Its host may
    /// not know that yet.
    pub(super) fn is_rival(&self, group: GroupId, bootstrap_id: Option<&str>) -> bool {
        let both = self.directory.as_ref().zip(bootstrap_id);
        both.is_some_and(|(directory, bootstrap_id)| directory.is_rival(group, bootstrap_id))
    }

    /// Waits for `work`, unless the lone node or the host stops first. A waiting task holds a
    /// handle, which would keep the data directory locked against the next start.
    pub(super) async fn while_running<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            _ = self.replicas.stopped() => None,
        }
    }
}

impl std::ops::Deref for Admin {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.endpoint
    }
}

impl BackupMeter {
    /// An upper bound on the age of a host's backups at the time `now`, in seconds. It counts from
    /// the start of the interval, because a round accepts any backup from its interval.
    pub(super) fn age(&self, now: u64) -> Option<u64> {
        let round = self.newest?;
        let interval_began = round - round % self.every?.as_secs().max(1);
        Some(now.saturating_sub(interval_began))
    }

    /// How many of the `led` groups lack a recent backup. `None` without a schedule.
    pub(super) fn without_backup(&self, led: usize) -> Option<usize> {
        let every = self.every?;
        let limit = every.saturating_add(every / 2).max(BACKUPS_OVERDUE_MIN);
        Some(match self.round_ended?.elapsed() > limit {
            true => led,
            false => self.groups_failed.min(led),
        })
    }

    /// As [`Self::without_backup`], for a lone node.
    pub(super) fn of_one_group(&self) -> Backups {
        match (self.every, self.without_backup(1)) {
            (None, _) => Backups::Unscheduled,
            (Some(_), Some(1..)) => Backups::Lacking,
            (Some(_), Some(0) | None) => Backups::Current,
        }
    }
}

/// A round of backups is overdue after 1.5 intervals, but not before this time.
const BACKUPS_OVERDUE_MIN: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_round_of_the_same_interval_makes_no_backup_younger() {
        let meter = BackupMeter {
            every: Some(Duration::from_secs(1_000)),
            newest: Some(5_900),
            ..BackupMeter::default()
        };
        assert_eq!(meter.age(5_910), Some(910));
    }
}
