//! The scheduled backups of the groups that a host leads. Each group has an [`Archive`] in a folder of its own.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::iter;
use raft_core::host::{GroupQuery, GroupState, Host};
use raft_core::id::GroupId;
use raft_core::node::{Node, ReadMode};
use tokio::time::timeout;

use super::archive::{Archive, Author, Source};
use super::config::BackupConfig;
use super::destination::{Folders, open_folders};

/// The number of groups that are listed at a time.
const PAGE: usize = 256;
/// The number of concurrent backups. Each may hold one part of an upload in memory.
const BACKUPS_MAX: usize = 4;
/// A round ends with the page in which this many backups have failed, because the destination is probably the cause.
const FAILURES_MAX: usize = 64;
/// The least time for a group's backup. Without a limit, one hung state machine would end the backups of all groups.
const BACKUP_WITHIN_MIN: Duration = Duration::from_secs(3600);

/// The schedule of one host.
pub(crate) struct Schedule {
    config: BackupConfig,
    cluster_name: Option<String>,
    folders: Folders,
    /// The groups that this host led when a round last passed them.
    led: BTreeMap<GroupId, Led>,
    /// The group after which the next round begins, so that groups which keep failing do not starve the later ones.
    after: Option<GroupId>,
    /// Whether a recovery has continued a group without this host.
    pub(crate) is_given_up: Box<dyn Fn(GroupId) -> bool + Send + Sync>,
}

struct Led {
    archive: Archive,
    /// The last interval in which the group's state was found in the destination.
    done_in: Option<u64>,
}

/// The result of a round.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(crate) written: usize,
    pub(crate) failed: usize,
    /// The first failure, with its group.
    pub(crate) failure: Option<String>,
    /// The first failure to delete old backups. Its group has a current one, and does not count as failed.
    pub(crate) retention_failure: Option<String>,
}

/// The result for a group that needs no further backup from this host in this interval.
#[derive(Default)]
struct Done {
    is_written: bool,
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
        })
    }

    /// Backs up each group that the host leads and that is not done in this interval. `now` returns seconds since 1970.
    pub(crate) async fn round(
        &mut self,
        host: &Host,
        now: impl Fn() -> u64 + Sync,
    ) -> io::Result<Round> {
        let mut round = Round::default();
        // A round that begins in the middle wraps around, so one without failures has seen every group.
        let mut must_wrap = self.after.is_some();
        loop {
            let mut query = GroupQuery::default();
            (query.after, query.limit, query.state) = (self.after, PAGE, Some(GroupState::Leader));
            let page = host.groups(query).await.map_err(io::Error::other)?;
            let mut known = self.take_known(page.next);
            let jobs = page.groups.iter().filter_map(|summary| {
                let group = summary.info.id;
                let node = host.node(group)?;
                let author = Author::of(
                    node.identity(),
                    summary.membership.as_deref()?,
                    self.cluster_name.clone(),
                );
                let led = known
                    .remove(&group)
                    .filter(|led| led.archive.is_of(&author));
                let led = led.unwrap_or_else(|| self.begin(group, author));
                Some(self.back_up(host, node, led, &now))
            });
            let jobs: Vec<_> = jobs.collect();
            let results: Vec<_> = iter(jobs).buffer_unordered(BACKUPS_MAX).collect().await;
            for (group, led, result) in results {
                self.led.insert(group, led);
                round.count(group, result);
            }
            self.after = page.next;
            let is_last = self.after.is_none() && !std::mem::take(&mut must_wrap);
            if is_last || round.failed >= FAILURES_MAX {
                return Ok(round);
            }
        }
    }

    /// Removes the groups of the page that ends with `last`. So those that the host no longer leads are forgotten.
    fn take_known(&mut self, last: Option<GroupId>) -> BTreeMap<GroupId, Led> {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        let range = (
            self.after.map_or(Unbounded, Excluded),
            last.map_or(Unbounded, Included),
        );
        let groups: Vec<GroupId> = self.led.range(range).map(|(group, _)| *group).collect();
        let known = groups.iter().filter_map(|it| self.led.remove_entry(it));
        known.collect()
    }

    async fn back_up(
        &self,
        host: &Host,
        node: Node,
        mut led: Led,
        now: &(impl Fn() -> u64 + Sync),
    ) -> (GroupId, Led, io::Result<Done>) {
        let identity = node.identity();
        let every = self.config.every.0;
        let now = now();
        let interval = Some(now / every.as_secs().max(1));
        if led.done_in == interval {
            return (identity.group, led, Ok(Done::default()));
        }
        let within = every.max(BACKUP_WITHIN_MIN);
        let work = Box::pin(self.back_up_changes(host, &node, &mut led.archive, now));
        let late = |_| Err(io::Error::other(format!("it took more than {within:?}")));
        let result = timeout(within, work).await.unwrap_or_else(late);
        led.done_in = interval.filter(|_| {
            result
                .as_ref()
                .is_ok_and(|done| done.retention_error.is_none())
        });
        let leadership = node.watch();
        let leads =
            leadership.has_changed().is_ok() && leadership.borrow().leader == Some(node.id());
        // The new leader's host takes over.
        let result = if leads {
            result
        } else {
            result.or(Ok(Done::default()))
        };
        (identity.group, led, result)
    }

    fn begin(&self, group: GroupId, author: Author) -> Led {
        let folder = (self.folders)(&format!("g{group}"));
        Led {
            archive: Archive::new(folder, &self.config, author),
            done_in: None,
        }
    }

    async fn back_up_changes(
        &self,
        host: &Host,
        node: &Node,
        archive: &mut Archive,
        now: u64,
    ) -> io::Result<Done> {
        if (self.is_given_up)(node.identity().group) {
            return Err(io::Error::other(
                "a recovery has given this replica up, so its state is not the group's: discard the replica",
            ));
        }
        // A new leader's own commit index may lack writes that were acknowledged.
        let committed = node.read_barrier(ReadMode::Linearizable).await;
        let committed = committed.map_err(io::Error::other)?.get();
        let source = async {
            let source = Source::of(node, Some(host), self.cluster_name.clone()).await;
            source.map_err(io::Error::other)
        };
        let written = archive.back_up_changes(now, committed, source).await?;
        if let Some(location) = &written {
            tracing::debug!(node = %node.id(), %location, "wrote and verified a scheduled backup");
        }
        Ok(Done {
            is_written: written.is_some(),
            retention_error: archive.prune().await.err(),
        })
    }
}

impl Round {
    fn count(&mut self, group: GroupId, result: io::Result<Done>) {
        match result {
            Ok(done) => {
                self.written += usize::from(done.is_written);
                if let Some(error) = done.retention_error {
                    self.retention_failure
                        .get_or_insert_with(|| format!("group {group}: {error}"));
                }
            }
            Err(error) => {
                self.failed += 1;
                (self.failure).get_or_insert_with(|| format!("group {group}: {error}"));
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
            is_written: true,
            retention_error: Some(io::Error::other("locked")),
        };
        round.count(GroupId::new(7), Ok(done));
        assert_eq!([round.written, round.failed], [1, 0]);
        assert_eq!(round.retention_failure.unwrap(), "group 7: locked");
    }
}
