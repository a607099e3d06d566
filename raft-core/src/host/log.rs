//! Group commit for a host: one fsync for each group would be too slow, so this stages the writes
//! of all replicas, and makes them durable with one *commit* of the store (which has nothing to do
//! with Raft's commit index). It has no thread of its own, so the simulator can run it.

mod share;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use self::share::Share;
use super::work::{LogJob, Opening, Report};
use crate::collections::queue::ShortQueue;
use crate::consensus::{Sequence, Write};
use crate::node::{StartError, StopReason};
use crate::replica::requests::request::ReplicaKey;
use crate::replica::startup::stores::stage_if_empty;
use crate::replica::workers::completion::Completion;
use crate::replica::workers::log_writer::{LogWriter, Persisted};
use crate::store::{HostStore, SpaceUse, StoreError, Stores};
use crate::time::Timestamp;

/// Owns the store of a host, and the log store and the stable store of each running replica.
pub struct HostLog {
    /// `None` for a lone node, which fsyncs its own stores.
    store: Option<Box<dyn HostStore>>,
    /// The running replicas, by `ReplicaKey::index`.
    replicas: Vec<Option<Attached>>,
    /// The replicas that have work, in the order in which they are served.
    waiting: VecDeque<ReplicaKey>,
    /// The writes of the replica that is being served. All replicas share this buffer, so that an
    /// idle one needs none.
    batch: Vec<Write>,
    /// Limits how many bytes of each replica one commit takes.
    share: Share,
    /// The jobs that open a group's stores, or change its record in the catalog.
    catalog_jobs: VecDeque<LogJob>,
    log_bytes_max: u64,
    /// The bytes written since the store's size was last checked with `HostStore::oldest_groups`.
    unchecked_bytes: u64,
    /// Whether a [`LogJob::CheckSpace`] waits for its report.
    owes_check: bool,
    /// Set while the store may have space to give back.
    reclaiming: Option<SpaceUse>,
    has_failed: bool,
}

/// The stores and the waiting writes of one running replica.
struct Attached {
    key: ReplicaKey,
    /// `None` after an error.
    writer: Option<LogWriter>,
    writes: ShortQueue<Box<Write>>,
    /// Whether the replica is listed in `HostLog::waiting`.
    is_waiting: bool,
    /// Whether the stores are closed after the last write.
    detaches: bool,
}

/// Once a commit has this many bytes of entries, it takes only writes without entries, such as
/// votes.
const COMMIT_BYTES_MAX: usize = 8 << 20;
const CATALOG_JOBS_MAX: usize = 1_024;
/// The store's size is checked after this many written bytes, or after a sixteenth of its limit if
/// that is less.
const CHECK_BYTES: u64 = 16 << 20;

impl HostLog {
    /// The log of a host, with its [limit](super::HostLimits::log_bytes_max).
    pub fn new(store: Box<dyn HostStore>, log_bytes_max: u64) -> Self {
        Self {
            store: Some(store),
            log_bytes_max,
            ..Self::lone()
        }
    }

    /// The log of a lone node, which fsyncs its own stores.
    pub fn lone() -> Self {
        Self {
            store: None,
            replicas: Vec::new(),
            waiting: VecDeque::new(),
            batch: Vec::new(),
            share: Share::default(),
            catalog_jobs: VecDeque::new(),
            log_bytes_max: u64::MAX,
            unchecked_bytes: 0,
            owes_check: false,
            reclaiming: None,
            has_failed: false,
        }
    }

    /// Queues a job for a later commit. Never blocks.
    pub fn push(&mut self, job: LogJob) {
        match job {
            _ if self.has_failed => {}
            LogJob::Attach(key, writer) => {
                let count = self.replicas.len().max(key.index() + 1);
                self.replicas.resize_with(count, || None);
                if let Some(place) = self.replicas.get_mut(key.index()) {
                    *place = Some(Attached {
                        key,
                        writer: Some(writer),
                        writes: ShortQueue::default(),
                        is_waiting: false,
                        detaches: false,
                    });
                }
            }
            LogJob::Write(key, write) => self.give(key, |replica| replica.writes.push_back(write)),
            LogJob::CheckSpace(space) => {
                self.owes_check = true;
                self.reclaiming = Some(space);
            }
            LogJob::Detach(key) => self.give(key, |replica| replica.detaches = true),
            LogJob::Open(..) | LogJob::Lend(..) | LogJob::Update(..) | LogJob::Record { .. } => {
                self.catalog_jobs.push_back(job);
            }
        }
    }

    /// Whether jobs wait for a commit.
    pub fn has_work(&self) -> bool {
        !self.has_failed && (self.has_writes() || self.reclaiming.is_some())
    }

    fn has_writes(&self) -> bool {
        !self.waiting.is_empty() || !self.catalog_jobs.is_empty()
    }

    /// Stops reclaiming space, so that it does not delay a shutdown. The next start continues.
    pub(super) fn stop_reclaiming(&mut self) {
        self.reclaiming = None;
    }

    /// Does a fair share of the waiting jobs, makes them durable, and adds their reports. Returns
    /// the size of the entries that were written. Blocks.
    pub fn commit(&mut self, now: impl Fn() -> Timestamp, reports: &mut Vec<Report>) -> usize {
        let began = now();
        let first_report = reports.len();
        let is_counted = self.store.is_some() && self.has_writes();

        let bytes = self.stage_writes(began, reports);
        if let Err(error) = self.commit_store(bytes, reports) {
            self.has_failed = true;
            reports.truncate(first_report);
            reports.push(Report::Failed(StopReason::Store(Arc::new(error))));
            return 0;
        }

        let elapsed = now().since(began);
        for report in reports.iter_mut().skip(first_report) {
            if let Report::Completed(_, Completion::Persisted(_, took)) = report {
                *took = elapsed;
            }
        }
        if is_counted {
            self.share.last_commit = elapsed;
            reports.push(Report::Committed(elapsed));
        }

        bytes
    }

    fn give(&mut self, key: ReplicaKey, work: impl FnOnce(&mut Attached)) {
        if let Some(Some(replica)) = self.replicas.get_mut(key.index()) {
            work(replica);
            if !std::mem::replace(&mut replica.is_waiting, true) {
                self.waiting.push_back(key);
            }
        }
    }

    /// Stages a share of each waiting replica's writes, and returns the size of their entries.
    /// Replicas for which there is no room come first in the next commit.
    fn stage_writes(&mut self, now: Timestamp, reports: &mut Vec<Report>) -> usize {
        let count = self.waiting.len();
        let mut total = 0;
        let mut served = Vec::new();
        let share = match self.waiting.front() {
            Some(first) if self.store.is_some() => self.share.next(now, *first, count),
            Some(_) | None => usize::MAX,
        };

        for _ in 0..count {
            let Some(key) = self.waiting.pop_front() else {
                break;
            };
            let Some(place) = self.replicas.get_mut(key.index()) else {
                continue;
            };
            let Some(replica) = place else { continue };

            let room = if total < COMMIT_BYTES_MAX { share } else { 0 };
            total += replica.take(room, &mut self.batch);
            let taken = self.batch.len();
            let done = replica.write(&self.batch, self.store.is_some());
            self.batch.clear();
            reports.extend(done.map(|completion| Report::Completed(key, completion)));

            match (replica.writes.is_empty(), taken) {
                (true, _) if replica.detaches => {
                    *place = None;
                    reports.push(Report::Released(key));
                }
                (true, _) => replica.is_waiting = false,
                (false, 0) => self.waiting.push_back(key),
                (false, _) => served.push(key),
            }
        }

        self.waiting.extend(served);
        total
    }

    fn commit_store(&mut self, bytes: usize, reports: &mut Vec<Report>) -> Result<(), StoreError> {
        if let Some(space) = self
            .reclaiming
            .filter(|space| self.owes_check && space.is_disk_full)
        {
            let replicas = self.replicas.iter_mut().flatten();
            reports.extend(replicas.filter_map(|replica| replica.reclaim(space)));
        }

        let Some(store) = self.store.as_deref_mut() else {
            if std::mem::take(&mut self.owes_check) {
                self.reclaiming = None;
                reports.push(Report::NeedsCompaction(Vec::new()));
            }
            return Ok(());
        };
        let count = self.catalog_jobs.len().min(CATALOG_JOBS_MAX);
        for job in self.catalog_jobs.drain(..count) {
            match job {
                LogJob::Open(key, opening) => {
                    reports.push(Report::StoresOpened(key, open(store, &opening)));
                }
                LogJob::Lend(key, group) => {
                    reports.push(Report::StoresLent(key, store.open(group)));
                }
                LogJob::Update(group, record) => store.put(group, &record)?,
                LogJob::Record {
                    key,
                    group,
                    record,
                    erases,
                } => {
                    store.put(group, &record)?;
                    if erases {
                        store.erase(group)?;
                    }
                    reports.push(Report::Recorded(key));
                }
                LogJob::Attach(..)
                | LogJob::Write(..)
                | LogJob::Detach(_)
                | LogJob::CheckSpace(_) => {} // Not queued here.
            }
        }
        store.commit()?;
        self.unchecked_bytes += bytes as u64;
        let has_grown = self.unchecked_bytes > CHECK_BYTES.min(self.log_bytes_max / 16);
        if std::mem::take(&mut self.owes_check) || has_grown {
            self.unchecked_bytes = 0;
            reports.push(Report::NeedsCompaction(
                store.oldest_groups(self.log_bytes_max),
            ));
        }
        if let Some(space) = self.reclaiming
            && !store.reclaim(space)?
        {
            self.reclaiming = None;
        }
        Ok(())
    }
}

fn open(store: &mut dyn HostStore, opening: &Opening) -> Result<Stores, StartError> {
    let mut stores = store.open(opening.spec.group)?;
    stage_if_empty(&opening.spec, opening.incarnation, &mut stores)?;
    Ok(stores)
}

impl Attached {
    /// Lets the replica's own store give space back. Returns the report of a failure.
    fn reclaim(&mut self, space: SpaceUse) -> Option<Report> {
        let error = self.writer.as_mut()?.reclaim(space).err()?;
        self.writer = None;

        let reason = StopReason::Store(Arc::new(error));
        Some(Report::Completed(self.key, Completion::Failed(reason)))
    }

    /// Moves waiting writes to `batch` until their entries reach `room` bytes, and returns the size
    /// of those entries. The write that crosses this limit is split if it only appends, and taken
    /// whole otherwise.
    fn take(&mut self, room: usize, batch: &mut Vec<Write>) -> usize {
        let mut bytes = 0;
        while let Some(write) = self.writes.front_mut() {
            let mut count = 0;
            for entry in &write.append {
                if bytes >= room && (count == 0 || only_appends(write)) {
                    break;
                }
                bytes += entry.record_bytes();
                count += 1;
            }

            if count < write.append.len() {
                if count > 0 {
                    batch.push(split_off_beginning(write, count));
                }
                break;
            }
            batch.extend(self.writes.pop_front().map(|write| *write));
        }
        bytes
    }

    /// Gives writes to the stores. If `is_staged`, the host's commit makes them durable; otherwise
    /// they are fsynced here. After an error the stores are dropped, and so are all later writes.
    fn write(&mut self, writes: &[Write], is_staged: bool) -> Option<Completion> {
        if writes.is_empty() {
            return None;
        }

        let done: Option<Result<Persisted, _>> =
            self.writer.as_mut().map(|writer| match is_staged {
                true => writer.stage(writes),
                false => writer.perform(writes),
            });
        if is_staged {
            // An idle replica keeps no buffer.
            self.writes.shrink();
        }
        Some(match done? {
            Ok(persisted) => Completion::Persisted(persisted, std::time::Duration::ZERO),
            Err(error) => {
                self.writer = None;
                Completion::Failed(StopReason::Store(Arc::new(error)))
            }
        })
    }
}

/// Whether the write changes nothing but the end of the log, so that each prefix of it is a valid
/// write too.
fn only_appends(write: &Write) -> bool {
    matches!(
        write,
        Write {
            sequence: _,
            append: _,
            hard_state: None,
            truncate_from: None,
            purge_through: None,
            repaired: false,
            epoch: None,
            protective_stop: None,
        }
    )
}

/// Moves the first `count` entries to a write of their own. It gets the sequence number of the
/// previous write, so its completion acknowledges none of the entries.
fn split_off_beginning(write: &mut Write, count: usize) -> Write {
    let mut append = write.append.clone();
    append.truncate(count);
    write.append.advance(count);
    Write {
        sequence: Sequence(write.sequence.0.saturating_sub(1)),
        append,
        ..Write::default()
    }
}

impl fmt::Debug for HostLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostLog").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::share::{ALONE_AFTER, SHARE_BYTES_MIN};
    use super::*;
    use crate::entry::{Entry, Proposal};
    use crate::id::{ChainLink, GroupId};
    use crate::memory::MemoryHostStores;
    use crate::memory::fixtures::{chained, link};

    /// A log with replicas in slots 0 to n, each of the group with that number.
    struct Tested {
        log: HostLog,
        stores: MemoryHostStores,
        /// The last entry and the last write of each replica.
        ends: Vec<(ChainLink, u64)>,
        now: Timestamp,
    }

    impl Tested {
        fn new(replicas: usize) -> Self {
            let stores = MemoryHostStores::new();
            let mut log = HostLog::new(Box::new(stores.open()), u64::MAX);
            for index in 0..replicas {
                let opened = stores.group(GroupId::new(index as u64)).open();
                let writer = LogWriter::new(opened.log, opened.stable);
                log.push(LogJob::Attach(ReplicaKey::first_at(index), writer));
            }
            let ends = vec![(link(0, 0, 0), 0); replicas];
            Self {
                log,
                stores,
                ends,
                now: Timestamp::ZERO,
            }
        }

        /// Queues a write with one command of this size, or without entries if it is zero.
        fn write(&mut self, index: usize, bytes: usize) {
            self.write_many(index, usize::from(bytes > 0), bytes, Write::default());
        }

        /// Queues a write with `count` commands of this size, and the other changes of `rest`.
        fn write_many(&mut self, index: usize, count: usize, bytes: usize, rest: Write) {
            let (last, sequence) = &mut self.ends[index];
            let commands = (0..count).map(|_| (1, 0, Proposal::command(vec![0; bytes])));
            let append = chained(*last, commands);
            *last = append.last().map_or(*last, Entry::link);
            *sequence += 1;
            let write = Write {
                sequence: Sequence(*sequence),
                append: append.into(),
                ..rest
            };
            self.log
                .push(LogJob::Write(ReplicaKey::first_at(index), write.into()));
        }

        /// The reports of one commit, in words.
        fn commit(&mut self) -> Vec<String> {
            let mut reports = Vec::new();
            self.log.commit(|| self.now, &mut reports);
            let describe = |report| match report {
                Report::Completed(key, Completion::Persisted(done, _)) => {
                    Some(format!("{} through {}", key.index(), done.through.0))
                }
                Report::Completed(key, _) => Some(format!("{} failed", key.index())),
                Report::Released(key) => Some(format!("{} released", key.index())),
                Report::Failed(_) => Some("all failed".into()),
                Report::Committed(_) => None,
                _ => Some("something else".into()),
            };
            reports.into_iter().filter_map(describe).collect()
        }
    }

    #[test]
    fn a_commit_takes_a_bounded_share_of_a_group_only_while_others_have_written_recently() {
        let mut it = Tested::new(2);
        (0..9).for_each(|_| it.write(0, SHARE_BYTES_MIN / 2));
        it.write(1, 1);
        assert_eq!(it.commit(), ["0 through 2", "1 through 1"]);
        assert_eq!(it.commit(), ["0 through 4"]);
        it.now = it.now + ALONE_AFTER;
        assert_eq!(it.commit(), ["0 through 9"]);
        assert!(!it.log.has_work());
    }

    #[test]
    fn a_large_write_takes_several_commits_and_is_reported_with_the_last() {
        let mut it = Tested::new(2);
        it.write(1, 1);
        it.commit();
        it.write_many(0, 5, SHARE_BYTES_MIN / 2, Write::default());
        assert_eq!(it.commit(), ["0 through 0"]);
        it.write(1, 1);
        assert_eq!(it.commit(), ["0 through 0", "1 through 2"]);
        assert_eq!(it.commit(), ["0 through 1"]);
        let stored = it.stores.group(GroupId::new(0)).open().log.bounds();
        assert_eq!(stored.unwrap().last, it.ends[0].0);
    }

    #[test]
    fn a_write_with_a_new_term_is_not_divided() {
        let mut it = Tested::new(2);
        let with_term = Write {
            hard_state: Some(crate::HardState::default()),
            ..Write::default()
        };
        it.write_many(0, 5, SHARE_BYTES_MIN, with_term);
        it.write(1, 1);
        assert_eq!(it.commit(), ["0 through 1", "1 through 1"]);
    }

    #[test]
    fn a_full_commit_still_takes_votes_and_the_groups_that_it_leaves_out_come_first_next() {
        let mut it = Tested::new(3);
        it.write(0, COMMIT_BYTES_MAX);
        it.write(0, 1);
        it.write(1, 1);
        it.write(2, 0);
        assert_eq!(it.commit(), ["0 through 1", "2 through 1"]);
        assert_eq!(it.commit(), ["1 through 1", "0 through 2"]);
    }

    #[test]
    fn a_replica_is_released_after_its_last_write() {
        let mut it = Tested::new(2);
        it.write(0, SHARE_BYTES_MIN);
        it.write(0, 1);
        it.write(1, 1);
        it.log.push(LogJob::Detach(ReplicaKey::first_at(0)));
        assert_eq!(it.commit(), ["0 through 1", "1 through 1"]);
        assert_eq!(it.commit(), ["0 through 2", "0 released"]);
        it.write(0, 1);
        assert!(!it.log.has_work());
    }

    #[test]
    fn a_replica_whose_write_fails_writes_no_more_and_is_still_released() {
        let mut it = Tested::new(2);
        it.stores.group(GroupId::new(0)).fail_writes();
        (0..2).for_each(|index| it.write(index, 1));
        assert_eq!(it.commit(), ["0 failed", "1 through 1"]);
        it.write(0, 1);
        it.log.push(LogJob::Detach(ReplicaKey::first_at(0)));
        assert_eq!(it.commit(), ["0 released"]);
    }

    #[test]
    fn a_failed_commit_reports_nothing_as_durable_and_is_not_repeated() {
        let mut it = Tested::new(1);
        it.stores.fail_commits();
        it.write(0, 1);
        it.log.push(LogJob::Record {
            key: ReplicaKey::first_at(1),
            group: GroupId::new(1),
            record: Bytes::from_static(b"tombstone"),
            erases: true,
        });
        assert_eq!(it.commit(), ["all failed"]);
        it.write(0, 1);
        assert!(!it.log.has_work());
    }
}
