//! Opens a host's directory for offline tools, without changing any byte.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogId, LogIndex};
use raft_core::internal::stores::with_salvage;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    DirectoryLock, LogReader, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores, SnapshotRead,
    SnapshotSink, SnapshotStore, StoreError,
};
use raft_storage_common::{Format, Paths, affected_group, by_key, is_of_host, share_with_readers};

use super::files::Files;
use super::group::decode_stable;
use super::open::{newest_head, read};
use super::replay::{Losses, replay};
use super::rewrite::is_replacing;
use super::salvage::is_intact;
use super::snapshot_files::{directory_of, find};
use super::snapshot_view::SnapshotView;
use crate::directory::Segments;

/// Opens the store of a stopped [`Host`](raft_core::host::Host) for reading. No host can open it
/// before the value is dropped. Several readers may open it at once.
///
/// Verifies the whole log, and shows what a start would find. A corrupt log is not an error here:
/// [`ReadOnlyHostStore::damage`] reports it, and the groups that
/// [`open_host_or_rebuild`](crate::open_host_or_rebuild) would keep can be read.
/// [`Remains::read_group`](raft_core::recover::Remains::read_group) reads what is left of the
/// others. `directory` may also be a log that a rebuild has set aside (`damaged-1`).
///
/// # Errors
/// [`StoreError::InUse`] if a host has the directory open, [`StoreError::Misuse`] for the directory
/// of a lone node and after an interrupted adoption or rebuild, [`StoreError::Format`],
/// [`StoreError::Io`].
pub fn open_host_read_only(directory: impl AsRef<Path>) -> Result<ReadOnlyHostStore, StoreError> {
    let directory = directory.as_ref().to_owned();
    Segments::reject_other_store(&directory)?;
    let lock = share_with_readers(&directory)?;
    open(directory, Some(lock))
}

/// As [`open_host_read_only`], without the lock, so the host may be running. Its writes can make
/// any call fail, or look like corruption. The data that a call returns is still verified.
///
/// # Errors
/// As [`open_host_read_only`].
#[doc(hidden)]
pub fn peek_at_host(directory: &Path) -> Result<ReadOnlyHostStore, StoreError> {
    open(directory.to_owned(), None)
}

fn open(directory: PathBuf, lock: Option<DirectoryLock>) -> Result<ReadOnlyHostStore, StoreError> {
    let paths = Paths::new::<Segments>(&directory);

    if is_replacing(&paths.main)? || newest_head(&paths.main)?.is_some_and(|head| !head.is_host) {
        return Err(StoreError::Misuse {
            place: paths.place(),
            detail: "an adoption or a rebuild was interrupted: start the host, which completes it"
                .to_owned(),
        });
    }

    let (found, corruption) = if lock.is_some() && is_of_host(&directory)? {
        read(&paths)?
    } else {
        // Skip the watermark. A log that was set aside without the format file has none, and a
        // running host's watermark is ahead of the replay.
        let mut found = replay(&paths.main)?;
        let corruption = found.take_corruption(&paths.place());
        (found, corruption)
    };

    let files = Files::new(&paths.main, found.state);
    let (_, with_snapshots) = find(&directory)?;
    let catalog = match corruption {
        Some(_) => Vec::from_iter(found.losses.catalog(&files, with_snapshots)),
        None => files.catalog(with_snapshots),
    };
    let log = Arc::new(ReadOnlyLog {
        directory,
        files,
        losses: found.losses,
        is_corrupt: corruption.is_some(),
        _lock: lock,
    });

    let opening = Arc::clone(&log);
    let store = ReadOnlyHostStore::new(paths.place(), catalog, move |group| opening.open(group));
    Ok(with_salvage(store.with_damage(corruption), move |group| {
        log.losses
            .salvage(&log.files, group, Arc::new(log.part(group)?))
    }))
}

#[derive(Debug)]
struct ReadOnlyLog {
    /// The host's directory.
    directory: PathBuf,
    files: Files,
    losses: Losses,
    is_corrupt: bool,
    _lock: Option<DirectoryLock>,
}

impl ReadOnlyLog {
    fn open(self: &Arc<Self>, group: GroupId) -> Result<ReadOnlyStores, StoreError> {
        let files = &self.files;
        if self.is_corrupt && !(self.losses.is_current(files, group) && is_intact(files, group)?) {
            return Err(affected_group(&files.place, group));
        }
        let bounds = files.look(group, |state| state.bounds);
        let stable = files.look(group, |state| {
            decode_stable(&files.place, group, &state.stable)
        })?;
        let part = self.part(group)?;
        let reader = Box::new(part.clone());
        Ok(ReadOnlyStores::new(
            bounds,
            reader,
            by_key(stable),
            Arc::new(part),
        ))
    }

    fn part(self: &Arc<Self>, group: GroupId) -> Result<ReadOnlyGroup, StoreError> {
        let large = ReadOnlySnapshots::open(directory_of(&self.directory, group))?;
        Ok(ReadOnlyGroup {
            log: Arc::clone(self),
            group,
            large: Arc::new(large),
        })
    }
}

/// The entries and the snapshots of one group.
#[derive(Clone, Debug)]
struct ReadOnlyGroup {
    log: Arc<ReadOnlyLog>,
    group: GroupId,
    /// The snapshots that are files. This store also rejects all writes.
    large: Arc<ReadOnlySnapshots>,
}

impl ReadOnlyGroup {
    fn view(&self) -> SnapshotView<'_> {
        SnapshotView {
            log: &self.log.files,
            group: self.group,
            large: Some(Arc::clone(&self.large) as _),
        }
    }
}

impl LogReader for ReadOnlyGroup {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.log.files.entries(self.group, range, bytes_max)
    }
}

impl SnapshotStore for ReadOnlyGroup {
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
