//! Lets any single-group store serve a host, by giving each group a directory of its own.
//!
//! ```text
//! lock
//! catalog/7        the record of group 7, followed by its crc32c
//! groups/7/        the stores of group 7
//! ```

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use bytes::Bytes;

use super::error::StoreError;
use super::host::HostStore;
use super::log::{LogBounds, LogReader, LogStore};
use super::space::SpaceUse;
use super::stores::Stores;
use super::support::directory::{create_directory, publish, sync_directory};
use super::support::folders::{holds_data, remove_folder};
use super::support::lock::DirectoryLock;
use super::support::other_store::reject_other_store;
use crate::entry::{Entries, Entry, LogOutline};
use crate::id::{ChainLink, GroupId, LogIndex};

/// A [`HostStore`] that opens a separate single-group store for each group, in a directory of its
/// own. So any store can serve a host unchanged.
///
/// Each group that writes costs an fsync, and each open group whatever files and threads its store
/// needs. That suits hundreds of groups. To adopt the directory of a lone node, move it to
/// `groups/ID` before the host starts.
///
/// ```
/// # use raft_core::store::{DirectoryPerGroup, StoreError, Stores};
/// # fn open_my_store(_: &std::path::Path) -> Result<Stores, StoreError> { unreachable!() }
/// # let directory = tempfile::tempdir().unwrap();
/// let store = DirectoryPerGroup::new(directory.path(), open_my_store)?;
/// # Ok::<(), StoreError>(())
/// ```
pub struct DirectoryPerGroup {
    root: PathBuf,
    open: Open,
    _lock: DirectoryLock,
}

type Open = Box<dyn FnMut(&Path) -> Result<Stores, StoreError> + Send>;

const CATALOG: &str = "catalog";
const GROUPS: &str = "groups";

impl DirectoryPerGroup {
    /// Opens or creates the host's directory. `open` opens the stores in the directory of one
    /// group, which exists and may be empty.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if a different host has the directory, [`StoreError::Misuse`] if it
    /// has other files, such as the stores of a lone node, and [`StoreError::Io`].
    pub fn new(
        directory: impl Into<PathBuf>,
        open: impl FnMut(&Path) -> Result<Stores, StoreError> + Send + 'static,
    ) -> Result<Self, StoreError> {
        let root = directory.into();
        reject_other_store(&root, CATALOG)?;
        create_directory(&root)?;
        let lock = DirectoryLock::acquire(&root)?;

        let is_empty = |name: &String| matches!(holds_data(&root.join(name)), Ok(false));
        let is_foreign =
            |name: &String| !["lock", "lost+found"].contains(&name.as_str()) && !is_empty(name);
        if !root.join(CATALOG).is_dir()
            && let Some(name) = names(&root)?.into_iter().find(is_foreign)
        {
            let detail = format!(
                "it has `{name}`, and is not the directory of a host: choose an empty directory, and `migrate` the data of \
                 a different store to it. To adopt the stores of a lone node, create `{CATALOG}` there, and move them to \
                 `{GROUPS}/ID`, with the id of their group"
            );
            return Err(StoreError::misuse(root.display().to_string(), &detail));
        }

        for folder in [CATALOG, GROUPS].map(|name| root.join(name)) {
            create_directory(&folder)?;
            // A killed process may have left directory entries that are not durable yet, and the
            // host relies on them from now on.
            sync_directory(&folder)?;
        }
        sync_directory(&root)?;

        Ok(Self {
            root,
            open: Box::new(open),
            _lock: lock,
        })
    }

    /// Whether `directory` has the layout of this store. The offline tools can then treat each
    /// `groups/ID` in it like the directory of a lone node.
    #[doc(hidden)]
    pub fn is_in(directory: &Path) -> bool {
        [CATALOG, GROUPS]
            .iter()
            .all(|folder| directory.join(folder).is_dir())
    }

    /// The directory of a group's stores, if `root` has the layout of this store.
    pub(crate) fn directory_of(root: &Path, group: GroupId) -> Option<PathBuf> {
        Self::is_in(root).then(|| root.join(GROUPS).join(group.get().to_string()))
    }

    fn path(&self, folder: &str, group: GroupId) -> PathBuf {
        self.root.join(folder).join(group.get().to_string())
    }

    /// The groups that have an entry in `folder`. Other names, which a crash may leave, are
    /// ignored.
    fn groups_in(&self, folder: &str) -> Result<Vec<GroupId>, StoreError> {
        let names = names(&self.root.join(folder))?;
        let id = |name: &String| name.parse().ok().filter(|id: &u64| id.to_string() == *name);
        let ids = names.iter().filter_map(id);
        Ok(ids.map(GroupId::new).collect())
    }

    fn record(&self, group: GroupId) -> Result<Bytes, StoreError> {
        let path = self.path(CATALOG, group);
        let place = path.display().to_string();
        let stored = fs::read(&path).map_err(StoreError::reading(&place))?;
        match stored.split_last_chunk() {
            Some((record, sum)) if !record.is_empty() && *sum == checksum(group, record) => {
                Ok(Bytes::copy_from_slice(record))
            }
            Some(_) | None => Err(StoreError::damaged(
                place,
                format!("the record of group {group}"),
                &"its checksum fails",
            )),
        }
    }
}

impl HostStore for DirectoryPerGroup {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let mut catalog = Vec::new();
        for group in self.groups_in(CATALOG)? {
            catalog.push((group, self.record(group)?));
        }
        let mut adopted = self.groups_in(GROUPS)?;
        adopted.retain(|group| !self.path(CATALOG, *group).exists());
        catalog.extend(adopted.into_iter().map(|group| (group, Bytes::new())));
        Ok(catalog)
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        let name = self.path(CATALOG, group);
        let aside = name.with_extension("new");
        let written = fs::write(&aside, [record, &checksum(group, record)].concat());
        written.map_err(StoreError::io(aside.display().to_string(), "write"))?;
        publish(&aside, &name)
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        let directory = self.path(GROUPS, group);
        create_directory(&directory)?;

        let stores = (self.open)(&directory)?;
        Ok(Stores {
            log: Box::new(OwnLog(stores.log)),
            ..stores
        })
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        remove_folder(&self.path(GROUPS, group))?;
        sync_directory(&self.root.join(GROUPS))
    }

    /// Does nothing, because every earlier call was durable when it returned.
    fn commit(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.root.clone())
    }
}

impl fmt::Debug for DirectoryPerGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirectoryPerGroup")
            .field("directory", &self.root)
            .finish_non_exhaustive()
    }
}

/// The log of one group. `HostStore::commit` does not fsync it, so its `stage` must fsync at once,
/// whereas a shared log would defer that to the commit.
struct OwnLog(Box<dyn LogStore>);

#[warn(
    clippy::missing_trait_methods,
    reason = "every method must reach the log"
)]
impl LogStore for OwnLog {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        self.0.bounds()
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.0.append(entries)
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.0.append_shared(entries)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.0.truncate_suffix(from)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.0.purge_prefix(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        self.0.reader()
    }

    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        self.0.outline()
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<(), StoreError> {
        self.0.reclaim(space)
    }

    fn may_block(&self) -> bool {
        self.0.may_block()
    }
}

/// Durably replaces each corrupt record in the catalog with `replacement`. Returns the errors of
/// those records.
///
/// # Errors
/// [`StoreError::Io`].
pub fn replace_corrupt_records(
    store: &mut DirectoryPerGroup,
    replacement: &[u8],
) -> Result<Vec<StoreError>, StoreError> {
    let mut corruptions = Vec::new();
    for group in store.groups_in(CATALOG)? {
        match store.record(group) {
            Err(error) if error.is_damage() => {
                store.put(group, replacement)?;
                corruptions.push(error);
            }
            read => drop(read?),
        }
    }
    Ok(corruptions)
}

/// The checksum of a catalog record. It covers the group's ID, so that a different group's record
/// is detected.
fn checksum(group: GroupId, record: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&group.get().to_le_bytes()), record).to_le_bytes()
}

fn names(directory: &Path) -> Result<Vec<String>, StoreError> {
    let name = |item: io::Result<fs::DirEntry>| Ok(item?.file_name().to_string_lossy().into());
    let listed = fs::read_dir(directory).and_then(|items| items.map(name).collect());
    listed.map_err(StoreError::io(directory.display().to_string(), "list"))
}
