//! The open log of a lone node, which its stores and readers share.
//!
//! It writes each commit, updates the in-memory state, and releases purged segments. It also copies
//! the entries of an idle log forward, so that they do not pin old segments.

use std::fmt;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, RwLock};
use raft_core::entry::{Entry, LogOutline};
use raft_core::store::{
    DirectoryLock, StoreError, SyncCounter, SyncMark, Watermark, WatermarkRecord, check_ends,
};

use crate::config::WalConfig;
use crate::reader::{self, SpanReader};
use crate::state::replay::Replayed;
use crate::state::{FIRST_GROUP, GroupState, LoneLogState};
use crate::writer::draft::Draft;
use crate::writer::{Tail, Writer};

/// An open, verified log.
pub(crate) struct Wal {
    directory: PathBuf,
    place: String,
    /// The log store and the stable store commit one at a time.
    committer: Mutex<Committer>,
    /// Readers of entries do not use it, but its [published](GroupState::published) part.
    state: RwLock<LoneLogState>,
    /// Dropped last, because the writer may be writing zeros until it is dropped.
    _lock: DirectoryLock,
}

struct Committer {
    commits: SyncCounter,
    writer: Writer,
}

/// Entries are copied forward if none was appended for this many segments. Otherwise they would pin
/// all the segments that votes fill.
const IDLE_SEGMENTS: u64 = 4;
/// Entries that do not fit into one segment are written again only if the segments take this many
/// times the space that the entries need. So the copies add at most a third to the writes.
const WASTE_FACTOR: u64 = 4;
/// Commits wait for a copy, so entries that fill more segments than this are not copied. The
/// entries that a node keeps behind its only snapshot fill fewer by default.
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
        reject_shared(&place, &found.state)?;

        // The watermark counts the commits that were found, so they must be durable first.
        let (head, end, check) = (found.head, found.end, found.check);
        let writer = Writer::open(&directory, Tail { head, end, check }, config)?;
        found.state.of(FIRST_GROUP, GroupState::publish);

        let index_bytes = found
            .state
            .of(FIRST_GROUP, |group| group.log.index.memory_bytes());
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
        let Committer { commits, writer } = &mut *self.committer.lock();
        commits.tidy("reclaim space", || writer.remove_spares())
    }

    /// The outline of the log as it was found. Later calls get an empty one.
    pub(crate) fn take_outline(&self) -> LogOutline {
        std::mem::take(&mut self.state.write().group_mut(FIRST_GROUP).outline)
    }

    /// Calls `with` on the group's state.
    pub(crate) fn look<T>(&self, with: impl FnOnce(&GroupState) -> T) -> T {
        self.state.read().of(FIRST_GROUP, with)
    }

    /// Makes a change durable.
    pub(crate) fn commit(&self, operation: &'static str, draft: Draft) -> Result<(), StoreError> {
        let has_purged = draft.purges;
        let mut committer = self.committer.lock();
        self.write(&mut committer, operation, draft)?;

        if has_purged || committer.writer.has_begun() {
            self.tidy(&mut committer)?;
        }
        Ok(())
    }

    fn write(
        &self,
        committer: &mut Committer,
        operation: &'static str,
        mut draft: Draft,
    ) -> Result<(), StoreError> {
        let Committer { commits, writer } = committer;
        let mark = SyncMark {
            last: draft.last(),
            sync_floor: false,
        };

        let segment = writer.newest_segment();
        commits.commit(operation, mark, |number| {
            let places = writer.write(number, &mut draft, &self.state.read())?;

            let mut state = self.state.write();
            let group = state.group_mut(FIRST_GROUP);
            for (part, place) in draft.parts.iter().zip(places) {
                group.log.bounds = part.bounds.unwrap_or(group.log.bounds);
                group.log.locate(part.first, place);
            }
            group.publish();

            if let Some(stable) = draft.stable {
                group.stable = stable;
            }
            Ok(())
        })?;

        match writer.newest_segment() == segment {
            true => Ok(()),
            false => commits.watch(&writer.newest_path()),
        }
    }

    /// Releases the segments before the first entry.
    fn tidy(&self, committer: &mut Committer) -> Result<(), StoreError> {
        if committer.writer.has_begun() {
            self.write_idle_entries_again(committer)?;
        }
        let first = self.look(|group| group.log.index.first_segment());
        let Committer { commits, writer } = committer;
        commits.tidy("drop purged segments", || writer.drop_before(first))
    }

    /// Writes the entries of an idle log to the newest segment, if it has room for them. In a
    /// wasteful log the segment grows for them.
    fn write_idle_entries_again(&self, committer: &mut Committer) -> Result<(), StoreError> {
        let newest = committer.writer.newest_segment();
        let log = self.look(|group| group.log.clone());
        let is_old = |segment| newest.saturating_sub(segment) >= IDLE_SEGMENTS;
        if !log.index.last_segment().is_some_and(is_old) {
            return Ok(());
        }

        let (bytes, segment_bytes) = (log.index.bytes(), committer.writer.segment_bytes());
        let segments = newest - log.index.first_segment().unwrap_or(newest);
        let is_wasteful = segments.saturating_mul(segment_bytes) / WASTE_FACTOR >= bytes;

        if bytes / COPIED_SEGMENTS_MAX > segment_bytes {
            // The warning is repeated each time the segments have doubled.
            if is_wasteful && segments.is_power_of_two() {
                tracing::warn!(
                    place = self.place,
                    segments,
                    "an idle group with a long log prevents segments from being reclaimed: set its snapshots_retained to 1, \
                     and take a snapshot of it or set its snapshot_interval"
                );
            }
            return Ok(());
        }

        let make_room = || committer.writer.make_room(bytes, is_wasteful);
        if !committer.commits.tidy("enlarge a segment", make_room)? {
            return Ok(());
        }

        let mut spans = SpanReader::new(FIRST_GROUP);
        let all = log.bounds.range();
        let read = reader::read_range(&self.directory, &mut spans, &log, all, usize::MAX);
        // A corrupt entry is reported when the node needs it.
        let Ok(entries) = read else {
            return Ok(());
        };

        let entries: Vec<&Entry> = entries.iter().collect();
        let mut draft = Draft::default();
        draft.set_log(&self.place, log.bounds, &entries)?;
        self.write(committer, "rewrite idle entries", draft)
    }
}

/// Rejects a log with further groups. A lone node would release the segments that hold their
/// entries.
fn reject_shared(place: &str, state: &LoneLogState) -> Result<(), StoreError> {
    if state.groups().all(|(group, _)| group == FIRST_GROUP) {
        return Ok(());
    }
    Err(StoreError::Misuse {
        place: place.to_owned(),
        detail: format!(
            "the groups {} share this log, and a lone node needs a log of its own. Run a `Host` on `open_host`, which \
             adopts all of them; the data is unchanged",
            state.list_groups()
        ),
    })
}

/// The watermark of a log that was found. It names the last entry of the first group.
pub(crate) fn mark_of(found: &Replayed) -> WatermarkRecord {
    WatermarkRecord {
        commits: found.commits,
        last: found.state.of(FIRST_GROUP, |group| group.log.bounds.last),
    }
}

/// Checks that the first and the last entry of each group are those that its bounds name. A node
/// checks the chain between them when it starts.
pub(crate) fn check(directory: &Path, state: &LoneLogState) -> Result<(), StoreError> {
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

    use super::*;
    use crate::directory::open_log;
    use crate::group::Group;

    #[test]
    fn a_reader_needs_none_of_the_locks() {
        let directory = tempfile::tempdir().unwrap();
        let wal = Arc::new(open_log(directory.path(), &WalConfig::default()).unwrap());
        let group = Arc::new(Group::new(Arc::clone(&wal)));
        let stores = raft_storage_common::stores(group, MemoryStores::new().open().snapshots);
        let mut log = stores.unwrap().log;
        let mut reader = log.reader().unwrap();
        let entries = raft_conformance::entries_after(log.bounds().unwrap().last, 1, 3);
        log.append(&entries).unwrap();
        log.sync().unwrap();
        let range = log.bounds().unwrap().range();
        let (sender, read) = std::sync::mpsc::channel();
        thread::scope(|scope| {
            let _locks = (wal.committer.lock(), wal.state.write());
            scope.spawn(move || sender.send(reader.read(range, usize::MAX).unwrap()));
            let timeout = std::time::Duration::from_secs(60);
            assert_eq!(read.recv_timeout(timeout), Ok(entries));
        });
    }
}
