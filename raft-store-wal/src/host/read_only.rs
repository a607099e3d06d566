//! Opens the directory of a host for reading, and leaves every byte as it is.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogId, LogIndex};
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    DirectoryLock, LogReader, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores, SnapshotRead,
    SnapshotSink, SnapshotStore, StoreError,
};
use raft_storage_common::{Paths, by_key, exists, share_with_readers};

use super::files::Files;
use super::group::decode_stable;
use super::open::{newest_head, read};
use super::rebuild::{is_current, is_intact};
use super::rewrite::complete;
use super::snapshot_files::{directory_of, find};
use super::snapshot_view::SnapshotView;
use crate::directory::Segments;

/// Opens the store of a stopped [`Host`](raft_core::host::Host) for reading. No host can open it before the value is dropped.
/// Several readers may open it at once.
///
/// Verifies the whole log, and shows what a start would find. A corrupt log is not an error here:
/// [`ReadOnlyHostStore::damage`] reports it, and the groups that [`open_host_or_rebuild`](crate::open_host_or_rebuild) would
/// keep can be read.
///
/// # Errors
/// [`StoreError::InUse`] if a host has the directory open, [`StoreError::Misuse`] for the directory of a lone node and after
/// an interrupted adoption or rebuild, [`StoreError::Format`], [`StoreError::Io`].
pub fn open_host_read_only(directory: impl AsRef<Path>) -> Result<ReadOnlyHostStore, StoreError> {
    let directory = directory.as_ref().to_owned();
    let lock = share_with_readers(&directory)?;
    let paths = Paths::new::<Segments>(&directory);
    let is_replacing = !exists(&paths.main)? && exists(&complete(&paths.main))?;
    if is_replacing || newest_head(&paths.main)?.is_some_and(|head| !head.is_host) {
        return Err(StoreError::Misuse {
            place: paths.place(),
            detail: "an adoption or a rebuild was interrupted: start the host, which completes it"
                .to_owned(),
        });
    }
    let (found, damage) = read(&paths)?;
    let files = Files::new(&paths.main, found.state);
    let catalog = files.catalog(find(&directory)?.1);
    let doubted = damage.is_some().then_some(found.doubted);
    let log = Arc::new(Log { files, _lock: lock });
    let open = move |group| {
        let files = &log.files;
        if let Some(doubted) = &doubted
            && !(is_current(files, doubted, group) && is_intact(files, group)?)
        {
            let detail = "the corruption in the log may have cost it a vote or an entry";
            let what = format!("group {group}");
            return Err(StoreError::damaged(&files.place, what, &detail));
        }
        let (bounds, stable) = files.look(group, |it| (it.bounds, Arc::clone(&it.stable)));
        let records = by_key(decode_stable(&files.place, group, &stable)?);
        let part = Part {
            log: Arc::clone(&log),
            group,
            large: Arc::new(ReadOnlySnapshots::open(directory_of(&directory, group))?),
        };
        let reader = Box::new(part.clone());
        Ok(ReadOnlyStores::new(bounds, reader, records, Arc::new(part)))
    };
    Ok(ReadOnlyHostStore::new(paths.place(), catalog, open).with_damage(damage))
}

#[derive(Debug)]
struct Log {
    files: Files,
    _lock: DirectoryLock,
}

/// The entries and the snapshots of one group.
#[derive(Clone, Debug)]
struct Part {
    log: Arc<Log>,
    group: GroupId,
    /// Also rejects the calls that write.
    large: Arc<ReadOnlySnapshots>,
}

impl Part {
    fn view(&self) -> SnapshotView<'_> {
        SnapshotView {
            log: &self.log.files,
            group: self.group,
            large: Some(Arc::clone(&self.large) as _),
        }
    }
}

impl LogReader for Part {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.log.files.entries(self.group, range, bytes_max)
    }
}

impl SnapshotStore for Part {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.view().list()
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        self.view().damaged()
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        self.view().open(last)
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.large.create(header)
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.large.receive(meta)
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.large.retain(keep, through)
    }
}
