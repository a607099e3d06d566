//! The open log, which the stores and readers of all its groups share.

use std::fmt;
use std::path::{Path, PathBuf};

use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};
use raft_core::entry::{Entry, LogOutline};
use raft_core::id::GroupId;
use raft_core::store::{
    DirectoryLock, StoreError, SyncCounter, SyncMark, Watermark, WatermarkRecord, check_ends,
};

use crate::config::WalConfig;
use crate::reader::{self, SpanReader};
use crate::state::replay::Replayed;
use crate::state::{FIRST_GROUP, GroupLog, GroupState, State};
use crate::writer::draft::Draft;
use crate::writer::{Tail, Writer};

/// An open, verified log.
pub(crate) struct Wal {
    directory: PathBuf,
    place: String,
    /// The changes for the next commit.
    queue: Mutex<Queue>,
    /// Notified when a commit has ended.
    committed: Condvar,
    /// Used only by the thread whose turn it is.
    committer: Mutex<Committer>,
    /// Readers of entries do not use it, but its [published](GroupState::published) part.
    state: RwLock<State>,
    /// Dropped last, because the writer may be writing zeros until it is dropped.
    _lock: DirectoryLock,
}

/// The changes that wait for a commit. The thread that makes it takes all of them, so that one sync serves
/// all groups that write at the same time.
#[derive(Default)]
struct Queue {
    drafts: Vec<Draft>,
    /// The number of drafts that were ever added.
    added: u64,
    /// The number of drafts that are durable.
    durable: u64,
    /// Whether a thread is making a commit.
    is_taken: bool,
    /// The number of threads that wait for the end of a commit. To notify nobody would still be a call to the system.
    waiting: usize,
}

struct Committer {
    commits: SyncCounter,
    writer: Writer,
}

/// The turn of a thread to make a commit. It ends when this is dropped, also after an error or a panic.
struct Turn<'a>(&'a Wal);

/// The entries of a group that has written nothing for this many segments are written again.
/// Otherwise it would keep the segments of all other groups.
const IDLE_SEGMENTS: u64 = 4;
/// Entries that do not fit into one segment are written again only if the segments take this many times the space that all
/// entries need. So the copies add at most a third to the writes.
const WASTE_FACTOR: u64 = 4;
/// All groups wait for a copy, so no group is copied whose entries fill more segments than this. The entries that a node
/// keeps behind its only snapshot fill fewer by default.
const COPIED_SEGMENTS_MAX: u64 = 5;

impl Wal {
    /// Continues the log that was found in `directory`.
    pub(crate) fn open(
        directory: PathBuf,
        found: Replayed,
        config: &WalConfig,
        watermark: Watermark,
        lock: DirectoryLock,
    ) -> Result<Self, StoreError> {
        let place = directory.display().to_string();
        check(&directory, &found.state)?;
        let mark = mark_of(&found);
        watermark.mark().check(&place, mark)?;

        // The watermark counts the commits that were found, so they must be durable first.
        let (head, end, check) = (found.head, found.end, found.check);
        let writer = Writer::open(&directory, Tail { head, end, check }, config)?;
        found.state.groups().for_each(|(_, group)| group.publish());

        let groups = found.state.groups();
        let index_bytes: usize = groups
            .map(|(_, group)| group.log.index.memory_bytes())
            .sum();
        tracing::info!(
            place,
            commits = found.commits,
            index_bytes,
            "verified the write-ahead log"
        );

        let mut commits = SyncCounter::open(&place, watermark, mark)?;
        commits.watch(&writer.newest_path())?;
        let committer = Committer { commits, writer };
        Ok(Self {
            directory,
            place,
            queue: Mutex::default(),
            committed: Condvar::new(),
            committer: Mutex::new(committer),
            state: RwLock::new(found.state),
            _lock: lock,
        })
    }

    /// The log's directory, for errors.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// The directory of the segments.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Gives the spare files back to a full disk.
    pub(crate) fn remove_spares(&self) -> Result<(), StoreError> {
        let Committer { commits, writer } = &mut *self.committer();
        commits.tidy("reclaim space", || writer.remove_spares())
    }

    /// The outline of a group that is in the log, as it was found. Later calls get an empty one.
    pub(crate) fn take_outline(&self, group: GroupId) -> LogOutline {
        std::mem::take(&mut self.state.write().group_mut(group).outline)
    }

    /// The groups that are in the log.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.state.read().groups().map(|(group, _)| group).collect()
    }

    /// Whether a group is in the log.
    pub(crate) fn holds(&self, group: GroupId) -> bool {
        self.state.read().holds(group)
    }

    /// Looks at the state of a group.
    pub(crate) fn look<T>(&self, group: GroupId, with: impl FnOnce(&GroupState) -> T) -> T {
        self.state.read().of(group, with)
    }

    /// Makes a change durable. The sync is also that of all groups that wait meanwhile.
    pub(crate) fn commit(&self, operation: &'static str, draft: Draft) -> Result<(), StoreError> {
        let Some((_turn, drafts, added)) = self.wait_for_turn(draft) else {
            return Ok(()); // Another group has committed it.
        };
        let has_purged = drafts.iter().any(|draft| draft.purges);
        let mut committer = self.committer();
        self.write(&mut committer, operation, drafts)?;
        self.change_queue(|queue| queue.durable = added);
        if has_purged || committer.writer.has_begun() {
            self.tidy(&mut committer)?;
        }
        Ok(())
    }

    /// Adds a draft, and waits until no other thread makes a commit. Returns all drafts that wait then, and the
    /// number of the last one. `None` if another thread has committed this one meanwhile.
    fn wait_for_turn(&self, draft: Draft) -> Option<(Turn<'_>, Vec<Draft>, u64)> {
        let mut queue = self.queue.lock();
        queue.drafts.push(draft);
        queue.added += 1;
        let number = queue.added;
        while queue.durable < number {
            if !queue.is_taken {
                queue.is_taken = true;
                // If a commit with this draft has failed, it is gone, and the next commit fails, too.
                let drafts = std::mem::take(&mut queue.drafts);
                return Some((Turn(self), drafts, queue.added));
            }
            queue.waiting += 1;
            self.committed.wait(&mut queue);
            queue.waiting -= 1;
        }
        None
    }

    fn write(
        &self,
        committer: &mut Committer,
        operation: &'static str,
        mut drafts: Vec<Draft>,
    ) -> Result<(), StoreError> {
        let Committer {
            commits, writer, ..
        } = committer;
        let of_first = drafts
            .iter()
            .rev()
            .filter(|draft| draft.group == FIRST_GROUP);
        let mark = SyncMark {
            last: of_first.filter_map(Draft::last).next(),
            sync_floor: false,
        };

        let segment = writer.newest_segment();
        commits.commit(operation, mark, |number| {
            let written = writer.write(number, &mut drafts, &self.state.read())?;
            let mut state = self.state.write();
            for frame in written {
                let log = &mut state.group_mut(frame.group).log;
                log.bounds = frame.part.bounds.unwrap_or(log.bounds);
                log.locate(frame.part.first, frame.place);
            }

            for draft in drafts {
                state.of(draft.group, GroupState::publish);
                if draft.removes {
                    state.remove(draft.group);
                } else if let Some(stable) = draft.stable {
                    state.group_mut(draft.group).stable = stable;
                }
            }
            Ok(())
        })?;

        match writer.newest_segment() == segment {
            true => Ok(()),
            false => commits.watch(&writer.newest_path()),
        }
    }

    /// Gives back the segments before the first entry.
    fn tidy(&self, committer: &mut Committer) -> Result<(), StoreError> {
        if committer.writer.has_begun() {
            self.write_idle_groups_again(committer)?;
        }
        let first = self.state.read().first_segment();
        let Committer {
            commits, writer, ..
        } = committer;
        commits.tidy("drop purged segments", || writer.drop_before(first))
    }

    /// Writes the entries of idle groups to the newest segment, if it has room for them. In a wasteful log the segment
    /// grows for the group with the oldest entries.
    fn write_idle_groups_again(&self, committer: &mut Committer) -> Result<(), StoreError> {
        let newest = committer.writer.newest_segment();
        // A group that has the log to itself keeps no segments but its own, so a copy would only delay its writes.
        let is_alone = self.state.read().groups().count() == 1;
        let is_idle = |group: &GroupState| {
            let segment = match is_alone {
                true => group.log.index.last_segment(),
                false => group.log.index.first_segment(),
            };
            segment.is_some_and(|segment| newest.saturating_sub(segment) >= IDLE_SEGMENTS)
        };
        let mut idle: Vec<_> = {
            let state = self.state.read();
            let idle = state.groups().filter(|(_, group)| is_idle(group));
            idle.map(|(id, group)| (id, group.log.clone())).collect()
        };
        idle.sort_by_key(|(_, log)| log.index.first_segment());

        let mut may_outgrow = self.is_wasteful(&committer.writer);
        let mut drafts = Vec::new();
        let mut bytes = 0;
        for (group, log) in idle {
            let (bounds, group_bytes) = (log.bounds, log.index.bytes());
            // One such group at a time, because its entries are in memory meanwhile.
            let may_outgrow = std::mem::take(&mut may_outgrow);
            if group_bytes / COPIED_SEGMENTS_MAX > committer.writer.segment_bytes() {
                if may_outgrow {
                    self.warn_of_waste(group, &log, newest);
                }
                continue;
            }

            let make_room = || committer.writer.make_room(bytes + group_bytes, may_outgrow);
            if !committer.commits.tidy("enlarge a segment", make_room)? {
                continue;
            }
            bytes += group_bytes;

            let mut spans = SpanReader::new(group);
            let all = bounds.range();
            let read = reader::read_range(&self.directory, &mut spans, &log, all, usize::MAX);
            // A damaged entry is reported when its group needs it.
            let Ok(entries) = read else {
                continue;
            };

            let entries: Vec<&Entry> = entries.iter().collect();
            let mut draft = Draft::new(group);
            draft.set_log(&self.place, bounds, &entries)?;
            drafts.push(draft);
        }

        match drafts.is_empty() {
            true => Ok(()),
            false => self.write(committer, "rewrite idle groups", drafts),
        }
    }

    /// Tells the operator of a group that is too large to be copied, each time the segments that it keeps have doubled.
    fn warn_of_waste(&self, group: GroupId, log: &GroupLog, newest: u64) {
        let segments = newest - log.index.first_segment().unwrap_or(newest);
        if segments.is_power_of_two() {
            tracing::warn!(
                place = self.place,
                %group,
                segments,
                "an idle group with a long log prevents segments from being reclaimed: set its snapshots_retained to 1, \
                 and take a snapshot of it or set its snapshot_interval"
            );
        }
    }

    /// Whether the segments take [`WASTE_FACTOR`] times the space of all entries, or more.
    fn is_wasteful(&self, writer: &Writer) -> bool {
        let (state, newest) = (self.state.read(), writer.newest_segment());
        let segments = newest - state.first_segment().unwrap_or(newest);
        let needed: u64 = state.groups().map(|(_, it)| it.log.index.bytes()).sum();
        segments.saturating_mul(writer.segment_bytes()) / WASTE_FACTOR >= needed
    }

    /// A panic inside a commit leaves the counter marked as failed, so a poisoned lock says nothing more.
    fn committer(&self) -> MutexGuard<'_, Committer> {
        self.committer.lock()
    }

    /// Changes what other threads wait for.
    fn change_queue(&self, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        if queue.waiting > 0 {
            self.committed.notify_all();
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.change_queue(|queue| queue.is_taken = false);
    }
}

/// The watermark of a log that was found. It names the last entry of the first group.
pub(crate) fn mark_of(found: &Replayed) -> WatermarkRecord {
    WatermarkRecord {
        commits: found.commits,
        last: found.state.of(FIRST_GROUP, |group| group.log.bounds.last),
    }
}

/// Checks that the first and the last entry of each group are those that its bounds name. A node checks the chain
/// between them when it starts.
pub(crate) fn check(directory: &Path, state: &State) -> Result<(), StoreError> {
    let place = directory.display().to_string();
    state.groups().try_for_each(|(id, group)| {
        check_ends(&place, "the log", &group.log.bounds, |index| {
            let range = index..index.next();
            let mut spans = SpanReader::new(id);
            let found = reader::read_range(directory, &mut spans, &group.log, range, 1)?;
            let missing = || group.log.bounds.missing(index, &place);
            found.into_iter().next().ok_or_else(missing)
        })
    })
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal")
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use raft_core::memory::MemoryStores;
    use raft_core::store::{StableKey, Stores};

    use super::*;
    use crate::directory::open_log;
    use crate::group::Group;

    fn stores(wal: &Arc<Wal>, id: GroupId) -> Stores {
        let group = Arc::new(Group::new(Arc::clone(wal), id));
        raft_storage_common::stores(group, MemoryStores::new().open().snapshots).unwrap()
    }

    #[test]
    fn a_reader_needs_none_of_the_locks() {
        let directory = tempfile::tempdir().unwrap();
        let wal = Arc::new(open_log(directory.path(), &WalConfig::default()).unwrap());
        let mut log = stores(&wal, FIRST_GROUP).log;
        let mut reader = log.reader().unwrap();
        let entries = raft_conformance::entries_after(log.bounds().unwrap().last, 1, 3);
        log.append(&entries).unwrap();
        log.sync().unwrap();
        let range = log.bounds().unwrap().range();
        let (sender, read) = std::sync::mpsc::channel();
        thread::scope(|scope| {
            let _locks = (wal.queue.lock(), wal.committer(), wal.state.write());
            scope.spawn(move || sender.send(reader.read(range, usize::MAX).unwrap()));
            let patience = std::time::Duration::from_secs(60);
            assert_eq!(read.recv_timeout(patience), Ok(entries));
        });
    }

    /// Six groups write while a commit is in progress. The next commit serves all that wait.
    #[test]
    fn groups_that_write_at_the_same_time_share_a_sync() {
        let directory = tempfile::tempdir().unwrap();
        let wal = Arc::new(open_log(directory.path(), &WalConfig::default()).unwrap());
        let commits = || {
            let floor = directory.path().join("floor");
            WatermarkRecord::read(&floor).unwrap().commits
        };
        let before = commits();
        let groups = [1, 2, 3, 4, 5, 6].map(|id| stores(&wal, GroupId::new(id)).stable);
        let busy = wal.committer();
        thread::scope(|scope| {
            for mut stable in groups {
                scope.spawn(move || stable.set(StableKey::HardState, b"vote").unwrap());
            }
            while wal.queue.lock().drafts.len() < 5 {
                thread::yield_now();
            }
            drop(busy);
        });
        assert_eq!(commits(), before + 2);
        for id in 1..=6 {
            let votes = wal.look(GroupId::new(id), |group| group.stable.len());
            assert_eq!(votes, 1);
        }
    }
}
