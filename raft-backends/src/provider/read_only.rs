//! The default read-only access to a store, for the offline commands.
//!
//! Most databases write when they open, which must not happen to the last copy of a group's data.
//! So this opens a temporary copy. If the copy is too corrupt to open, the files are scanned for
//! intact records.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::{
    Salvage, scan_files, share_host_directory, unless_corrupt, with_salvage,
};
use raft_core::recover::Remains;
use raft_core::store::{
    DirectoryPerGroup, HostStore, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores, StableKey,
    StoreError, Stores, WatermarkRecord,
};

use super::files::{
    GROUPS, Open, SNAPSHOTS, StoreFiles, WATERMARK, content_of, is_snapshot, place,
};
use super::rebuild::give_up_corrupt_records;
use super::scratch_copy::ScratchCopy;

pub(super) fn lone_node(
    files: &StoreFiles,
    open: Open<'_, Stores>,
) -> Result<ReadOnlyStores, StoreError> {
    let lock = share_host_directory(&files.directory)?;
    let copy = ScratchCopy::of(files)?;

    let stores =
        copy.open(|folder| ReadOnlyStores::of(open(folder).map(|stores| copy.keep_for(stores))?))?;
    Ok(stores.keeping(copy).keeping(lock))
}

/// The intact parts of a lone node's stores.
pub(crate) fn remains(
    files: &StoreFiles,
    open: impl Fn(&Path) -> Result<Stores, StoreError> + Clone + Send + 'static,
) -> Result<Remains, StoreError> {
    let _lock = share_host_directory(&files.directory)?;
    let copy = ScratchCopy::of(files)?;
    let open = move || copy.open(&open).map(|stores| copy.keep_for(stores));

    // `Remains::read` knows where the built-in stores keep their files. It assumes nothing about a
    // group of a host.
    let group = GroupId::default();
    let read = open.clone();
    let host = ReadOnlyHostStore::new(
        place(&files.directory),
        [(group, Bytes::new())],
        move |_| ReadOnlyStores::of(read()?),
    );

    let scanned = files.clone();
    let host = with_salvage(host, move |_| salvage(open(), &scanned));
    Remains::read_group(&files.directory, &host, group)
}

pub(super) fn host(
    files: &StoreFiles,
    open: Open<'_, Box<dyn HostStore>>,
) -> Result<ReadOnlyHostStore, StoreError> {
    let lock = Arc::new(share_host_directory(&files.directory)?);
    let copy = ScratchCopy::of(files)?;

    let opened = copy.open(|folder| {
        let mut corruption = None;
        if DirectoryPerGroup::is_in(folder) {
            corruption = give_up_corrupt_records(folder)?.pop();
        }
        let store = open(folder)?;
        Ok((store.catalog()?, Some(store), corruption))
    });
    let (catalog, store, corruption) = match opened {
        Err(error) if error.is_damage() => (Vec::new(), None, Some(error)),
        opened => opened?,
    };
    let corruption = corruption.map(|error| copy.name_original(error));

    let copied = Arc::new(CopiedHost {
        store: Mutex::new(store),
        groups: catalog.iter().map(|(group, _)| *group).collect(),
        copy,
    });
    let read = Arc::clone(&copied);
    let host = ReadOnlyHostStore::new(place(&files.directory), catalog, move |group| {
        let stores = ReadOnlyStores::of(read.open(group)?)?;
        Ok(stores.keeping(Arc::clone(&read)).keeping(Arc::clone(&lock)))
    });

    let files = files.clone();
    Ok(with_salvage(host.with_damage(corruption), move |group| {
        // An entry does not name its group, so only a directory of the group's own can be scanned.
        let directory = files.directory.join(GROUPS).join(group.get().to_string());
        salvage(copied.open(group), &files.at(&directory))
    }))
}

struct CopiedHost {
    /// `None` if the store is too corrupt to open.
    store: Mutex<Option<Box<dyn HostStore>>>,
    groups: BTreeSet<GroupId>,
    copy: ScratchCopy,
}

impl CopiedHost {
    fn open(&self, group: GroupId) -> Result<Stores, StoreError> {
        let mut store = self.store.lock();
        let stores = self.copy.open(|folder| match store.as_mut() {
            Some(store) if self.groups.contains(&group) => store.open(group),
            Some(_) | None => Err(StoreError::damaged(
                place(folder),
                format!("group {group}"),
                &"it is missing",
            )),
        })?;
        Ok(self.copy.keep_for(stores))
    }
}

/// The readable parts of a replica: through its stores if they open, and otherwise from its
/// `files`.
fn salvage(opened: Result<Stores, StoreError>, files: &StoreFiles) -> Result<Salvage, StoreError> {
    match unless_corrupt(opened.and_then(|stores| read_around_corruption(&stores)))? {
        Some(salvage) => Ok(salvage),
        None => scan(files),
    }
}

fn read_around_corruption(stores: &Stores) -> Result<Salvage, StoreError> {
    let mut salvage = Salvage::new(Arc::clone(&stores.snapshots));
    salvage.bounds = stores.log.bounds()?;

    for key in StableKey::ALL {
        if let Some(value) = unless_corrupt(stores.stable.get(key))?.flatten() {
            salvage.records.insert(key, value);
        }
    }

    let mut reader = stores.log.reader()?;
    let range = salvage.bounds.range();
    for index in (range.start.get()..range.end.get()).map(LogIndex::new) {
        let read = unless_corrupt(reader.read(index..index.next(), 1))?;
        salvage.entries.extend(read.unwrap_or_default());
    }
    Ok(salvage)
}

/// Searches the files for records with valid checksums. It finds those that the store has kept
/// uncompressed and in one piece.
fn scan(files: &StoreFiles) -> Result<Salvage, StoreError> {
    let mut paths = Vec::new();
    for name in files.data()? {
        collect_files(files.directory.join(name), &mut paths)?;
    }

    let snapshots = paths
        .iter()
        .find(|path| is_snapshot(path))
        .and_then(|path| path.parent())
        .map_or_else(|| files.directory.join(SNAPSHOTS), Path::to_owned);
    paths.retain(|path| !is_snapshot(path));
    let snapshots = Arc::new(ReadOnlySnapshots::open(snapshots)?);
    let mut salvage = scan_files(&paths, Salvage::new(snapshots))?;

    // The watermark may be lost too. It only adds to the list of missing entries.
    if let Ok(mark) = WatermarkRecord::read(&files.directory.join(WATERMARK))
        && mark.last.id > salvage.bounds.last.id
    {
        salvage.bounds.last = mark.last;
    }
    Ok(salvage)
}

fn collect_files(path: PathBuf, files: &mut Vec<PathBuf>) -> Result<(), StoreError> {
    for name in content_of(&path)? {
        collect_files(path.join(name), files)?;
    }
    if path.is_file() {
        files.push(path);
    }
    Ok(())
}
