//! Runs the scheduled backups of all groups that this process leads, in rounds. Each group's
//! [`Archive`] decides what is due.
//!
//! A lone node writes directly into the destination, in every interval. A host gives each group a
//! folder, and skips the groups that have not changed.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::iter;
use raft_core::id::GroupId;
use raft_core::node::{Node, ReadMode};
use tokio::time::timeout;

use super::archive::{Archive, Author, StateToSave};
use super::config::BackupConfig;
use super::destination::{Folders, open, open_folders};
use crate::cluster::Directory;
use crate::erased::IntoTree as _;
use crate::replicas::Replicas;

/// The number of groups that are listed at a time.
const PAGE: usize = 256;
/// The number of concurrent backups. Each may hold one part of an upload in memory.
const BACKUPS_MAX: usize = 4;
/// A round stops after the page in which this many backups have failed, because the destination is
/// probably the cause.
const FAILURES_MAX: usize = 64;
/// The minimum timeout of one group's backup. Without a timeout, one hung state machine would stop
/// the backups of all groups.
const BACKUP_WITHIN_MIN: Duration = Duration::from_secs(3600);

/// The schedule of one process.
pub(crate) struct Schedule {
    config: BackupConfig,
    cluster_name: Option<String>,
    folders: Folders,
    /// The groups that this process led when a round last visited them.
    led: BTreeMap<GroupId, LedGroup>,
    /// The group after which the next round begins, so that groups which keep failing do not starve the later ones.
    after: Option<GroupId>,
    /// Whether a recovery has left this process's replica of a group out.
    pub(crate) is_given_up: Box<dyn Fn(GroupId) -> bool + Send + Sync>,
    /// The cluster directory, which knows the groups that are being restored or have been.
    pub(crate) directory: Option<Directory>,
    /// The log index of the last restore of a lone node, which has no cluster directory.
    pub(crate) restored_at: u64,
}

struct LedGroup {
    archive: Archive,
    /// The last interval in which the group's state was found in the destination.
    done_in: Option<u64>,
}

/// The result of a round.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(crate) written: usize,
    /// The location of the last backup that was written.
    pub(crate) location: Option<String>,
    /// The time of the newest known backup of any group, in seconds since 1970.
    pub(crate) newest: Option<u64>,
    pub(crate) failed: usize,
    /// The first failure, with its group.
    pub(crate) failure: Option<(GroupId, String)>,
    /// The first failure to delete old backups. That group has a current backup, so it does not
    /// count as failed.
    pub(crate) retention_failure: Option<(GroupId, String)>,
}

/// The result for a group that needs no further backup from this process in this interval.
#[derive(Default)]
struct Done {
    /// The location of the new backup, if one was due.
    written: Option<String>,
    retention_error: Option<io::Error>,
}

impl Schedule {
    pub(crate) fn new(config: &BackupConfig, cluster_name: Option<String>) -> io::Result<Self> {
        Ok(Self {
            folders: open_folders(config)?,
            config: config.clone(),
            cluster_name,
            led: BTreeMap::new(),
            after: None,
            is_given_up: Box::new(|_| false),
            directory: None,
            restored_at: 0,
        })
    }

    /// Backs up each group that the process leads and that is not done in this interval. `now` returns seconds since 1970.
    pub(crate) async fn round(
        &mut self,
        replicas: &Replicas,
        now: impl Fn() -> u64 + Sync,
    ) -> io::Result<Round> {
        let mut round = Round::default();
        // A round that begins in the middle wraps around, so one without failures has seen every group.
        let mut must_wrap = self.after.is_some();

        loop {
            let page = replicas
                .leaders(self.after, PAGE)
                .await
                .map_err(io::Error::other)?;

            let mut known = self.take_known(page.next);
            let mut jobs = Vec::new();
            for (node, membership) in page.replicas {
                let group = node.identity().group;
                let author = Author::of(node.identity(), &membership, self.cluster_name.clone());
                let led = match known.remove(&group) {
                    Some(led) if led.archive.is_of(&author) => led,
                    Some(_) | None => self.begin(replicas, group, author)?,
                };
                jobs.push(self.back_up(replicas, node, led, &now));
            }

            let results: Vec<_> = iter(jobs).buffer_unordered(BACKUPS_MAX).collect().await;
            for (group, led, result) in results {
                round.newest = round.newest.max(led.archive.newest());
                round.count(group, result);
                self.led.insert(group, led);
            }

            self.after = page.next;
            let is_last = self.after.is_none() && !std::mem::take(&mut must_wrap);
            if is_last || round.failed >= FAILURES_MAX {
                return Ok(round);
            }
        }
    }

    /// Takes the groups of the page that ends with `last` out of `self.led`. The caller puts back
    /// only those that this process still leads.
    fn take_known(&mut self, last: Option<GroupId>) -> BTreeMap<GroupId, LedGroup> {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        let range = (
            self.after.map_or(Unbounded, Excluded),
            last.map_or(Unbounded, Included),
        );
        let groups: Vec<GroupId> = self.led.range(range).map(|(group, _)| *group).collect();
        let known = groups.iter().filter_map(|it| self.led.remove_entry(it));
        known.into_map()
    }

    async fn back_up(
        &self,
        replicas: &Replicas,
        node: Node,
        mut led: LedGroup,
        now: &(impl Fn() -> u64 + Sync),
    ) -> (GroupId, LedGroup, io::Result<Done>) {
        let identity = node.identity();
        let every = self.config.every.0;
        let now = now();
        let interval = Some(now / every.as_secs().max(1));

        let restores = self.directory.as_ref().map(Directory::restores);
        let restored_at = restores.and_then(|it| it.restored_at(identity.group));
        let restored_at = restored_at.unwrap_or(self.restored_at);
        let was_restored =
            std::mem::replace(&mut led.archive.restored_at, restored_at) != restored_at;
        let is_reserved = restores.is_some_and(|it| it.check(identity.group).is_err());
        if is_reserved || (led.done_in == interval && !was_restored) {
            return (identity.group, led, Ok(Done::default()));
        }

        let within = every.max(BACKUP_WITHIN_MIN);
        let work = Box::pin(self.write_and_prune(replicas, &node, &mut led.archive, now));
        let late = |_| Err(io::Error::other(format!("it took more than {within:?}")));
        let result = match replicas {
            Replicas::Lone(_) => work.await,
            Replicas::Hosted(_) => timeout(within, work).await.unwrap_or_else(late),
        };

        led.done_in = interval.filter(|_| {
            result
                .as_ref()
                .is_ok_and(|done| done.retention_error.is_none())
        });

        let leadership = node.watch();
        let leads =
            leadership.has_changed().is_ok() && leadership.borrow().leader == Some(node.id());
        // A failure after losing the leadership does not count, because the new leader takes over.
        let result = if leads {
            result
        } else {
            result.or(Ok(Done::default()))
        };
        (identity.group, led, result)
    }

    fn begin(&self, replicas: &Replicas, group: GroupId, author: Author) -> io::Result<LedGroup> {
        let destination = match replicas {
            Replicas::Lone(_) => open(&self.config)?,
            Replicas::Hosted(_) => (self.folders)(&format!("g{group}")),
        };
        Ok(LedGroup {
            archive: Archive::new(destination, &self.config, author),
            done_in: None,
        })
    }

    async fn write_and_prune(
        &self,
        replicas: &Replicas,
        node: &Node,
        archive: &mut Archive,
        now: u64,
    ) -> io::Result<Done> {
        if (self.is_given_up)(node.identity().group) {
            return Err(io::Error::other(
                "a recovery has given this replica up, so its state is not the group's: `raftctl status` has the remedy",
            ));
        }

        // Use a read barrier, because a new leader's own commit index may not cover all
        // acknowledged writes yet.
        let committed = node.read_barrier(ReadMode::Linearizable).await;
        let committed = committed.map_err(io::Error::other)?.get();

        let source = async {
            let source = StateToSave::of(node, replicas.host(), self.cluster_name.clone()).await;
            source.map_err(io::Error::other)
        };
        let written = match replicas {
            Replicas::Lone(_) => archive.back_up(now, source).await?,
            Replicas::Hosted(_) => archive.back_up_changes(now, committed, source).await?,
        };
        if let Some(location) = &written {
            tracing::debug!(node = %node.id(), %location, "wrote and verified a scheduled backup");
        }

        Ok(Done {
            written,
            retention_error: archive.prune().await.err(),
        })
    }
}

impl Round {
    fn count(&mut self, group: GroupId, result: io::Result<Done>) {
        let describe = |error: io::Error| (group, format!("group {group}: {error}"));
        match result {
            Ok(done) => {
                self.written += usize::from(done.written.is_some());
                self.location = done.written.or(self.location.take());
                if let Some(error) = done.retention_error {
                    self.retention_failure
                        .get_or_insert_with(|| describe(error));
                }
            }
            Err(error) => {
                self.failed += 1;
                (self.failure).get_or_insert_with(|| describe(error));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_deletion_is_reported_and_does_not_count_as_a_missing_backup() {
        let mut round = Round::default();
        let done = Done {
            written: Some("a file".into()),
            retention_error: Some(io::Error::other("locked")),
        };
        round.count(GroupId::new(7), Ok(done));
        assert_eq!([round.written, round.failed], [1, 0]);
        assert_eq!(round.retention_failure.unwrap().1, "group 7: locked");
    }
}
