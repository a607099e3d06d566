//! Presents an open engine as a [`KeyedDatabase`], on which `raft-storage-common` builds the
//! stores. A mutex gives the engine one call at a time.

use std::fmt;
use std::ops::Range;

use parking_lot::{Mutex, MutexGuard};
use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{
    DirectoryLock, LogBounds, StoreError, StoredRange, SyncCounter, WatermarkRecord, check_ends,
    records, stored_entry,
};
use raft_storage_common::{Commit, KeyedDatabase, LONE_KEY, Layout, Paths, Records};

use super::contents::Contents;
use super::engine::KeyValueEngine;

pub(super) struct Database<E> {
    place: String,
    layout: Layout,
    contents: Mutex<Contents<E>>,
    /// Held by the thread that gets `contents` next. A mutex is not fair, so a busy log would
    /// starve its readers.
    next: Mutex<()>,
    commits: Mutex<SyncCounter>,
    /// Dropped after the engine.
    _lock: DirectoryLock,
}

impl<E: KeyValueEngine> Database<E> {
    /// Compares the contents with the watermark.
    pub(super) fn open(
        contents: Contents<E>,
        paths: &Paths,
        lock: DirectoryLock,
        layout: Layout,
    ) -> Result<Self, StoreError> {
        let place = paths.place();
        let (_, commits) = layout.decode(&place, contents.record(records::STORE)?)?;
        let bounds = contents.bounds(LONE_KEY)?;

        // A host checks each log when it opens its group, so that an error concerns only that
        // group.
        if layout == Layout::Lone {
            check_log(&contents, &place, LONE_KEY, bounds)?;
        }

        let found = WatermarkRecord {
            commits,
            last: bounds.last,
        };
        let mut commits = SyncCounter::open(&place, paths.open_watermark(commits, &lock)?, found)?;
        commits.watch(&paths.main)?;

        Ok(Self {
            place,
            layout,
            contents: Mutex::new(contents),
            next: Mutex::default(),
            commits: Mutex::new(commits),
            _lock: lock,
        })
    }

    fn contents(&self) -> MutexGuard<'_, Contents<E>> {
        let _next = self.next.lock();
        self.contents.lock()
    }
}

impl<E: KeyValueEngine> KeyedDatabase for Database<E> {
    fn name(&self) -> &str {
        &self.place
    }

    fn record(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.contents().record(name).cloned()
    }

    fn records(&self, names: Range<&str>) -> Result<Records, StoreError> {
        let names = names.start.to_owned()..names.end.to_owned();
        let contents = self.contents();
        let found = contents.records().range(names);
        Ok(found
            .map(|(name, sealed)| (name.clone(), sealed.clone()))
            .collect())
    }

    fn check_log(&self, key: GroupId, bounds: LogBounds) -> Result<(), StoreError> {
        check_log(&self.contents(), &self.place, key, bounds)
    }

    fn read_log(
        &self,
        key: GroupId,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let contents = self.contents();
        let mut index = range.start;
        let mut read = StoredRange::new(&self.place, contents.bounds(key)?, range, bytes_max)?;

        while read.wants_more()? {
            let record = contents.entry(key, index)?;
            if !read.take(record.as_deref().map(|record| (index, record)))? {
                break;
            }
            index = index.next();
        }
        Ok(read.into_entries())
    }

    fn write(&self, operation: &'static str, commit: &Commit<'_>) -> Result<(), StoreError> {
        self.commits
            .lock()
            .commit(operation, commit.mark(), |number| {
                let store = records::encode_store(self.layout.version(), number);
                self.contents().write(operation, commit, store)
            })
    }
}

impl<E> fmt::Debug for Database<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
}

/// Reads only the first and the last entry. The node reads the others when it starts.
fn check_log<E: KeyValueEngine>(
    contents: &Contents<E>,
    place: &str,
    key: GroupId,
    bounds: LogBounds,
) -> Result<(), StoreError> {
    check_ends(place, &records::log_name(key), &bounds, |index| {
        stored_entry(place, index, contents.entry(key, index)?.as_deref())
    })
}
