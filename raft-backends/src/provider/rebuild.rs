//! The default rebuild for any store: replaces a corrupt store by a new one, which records that the
//! node has lost data.
//!
//! A crash halfway must never leave an empty store without that record, because the node could then
//! vote twice in a term. So the new store is prepared first, and the swap can resume at any step:
//!
//! | step | what the next opening does after a crash |
//! |---|---|
//! | 1. `raft-replacing.tmp` gets the new store in `new`, the folder `aside`, and the empty file `damaged-N` | finds the corrupt store |
//! | 2. it is renamed to `raft-replacing` | continues with 3 |
//! | 3. `aside` becomes the data directory's `damaged-N`, and the corrupt files move there | moves the others |
//! | 4. the empty file is removed | continues with 5 |
//! | 5. the files in `new` move into their places | moves the others |
//! | 6. `raft-replacing` is removed | removes the rest |

use std::fs;
use std::path::Path;

use bytes::Bytes;
use raft_core::FormerIncarnations;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::GroupId;
use raft_core::internal::stores::{
    LOST_RECORD, copy_replica, former_incarnations, lock_host_directory, move_folder,
    name_for_damaged, names_for_damaged, note_unnamed_loss, replace_corrupt_records,
    without_remedy,
};
use raft_core::memory::MemoryStores;
use raft_core::migrate::MigrateError;
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryPerGroup, HostStore, StableKey, StableRecord as _, StoreError, Stores,
    create_directory, publish, sync_directory,
};

use super::files::{
    Open, RECORD_PREFIX, REPLACING, StoreFiles, create_empty, exists, names_in, place, rename,
};

const NEW: &str = "new";
const ASIDE: &str = "aside";

type Catalog = Vec<(GroupId, Bytes)>;

/// Rebuilds the stores of a lone node, or completes a rebuild that was interrupted.
pub(super) fn lone_node(
    files: &StoreFiles,
    reason: &str,
    open: Open<'_, Stores>,
) -> Result<(), StoreError> {
    if !is_interrupted(&files.directory)? {
        let records = open(&files.directory).and_then(|stores| stable_records(&stores));
        let former = former_incarnations(records, without_remedy(reason))?;

        let _lock = lock_host_directory(&files.directory)?;
        begin(files, None, |new| former.save(open(new)?.stable.as_mut()))?;
    }
    finish(files)
}

/// Rebuilds the store of a host if its catalog or one of its groups does not open. The host itself
/// repairs a replica whose corruption it finds later, or that has a directory of its own.
pub(super) fn host_if_corrupt(
    files: &StoreFiles,
    open: Open<'_, Box<dyn HostStore>>,
) -> Result<(), StoreError> {
    let directory = &files.directory;
    finish(files)?;
    if DirectoryPerGroup::is_in(directory) {
        for error in give_up_corrupt_records(directory)? {
            let reason = error.to_string();
            let reason = without_remedy(&reason);
            tracing::warn!(
                reason,
                "a group has lost its record, and is repaired from its other members"
            );
        }
        return Ok(());
    }

    match open(directory).and_then(|store| Ok((store.catalog()?, store))) {
        Ok((catalog, mut old)) => {
            let Some(reason) = first_corruption(old.as_mut(), &catalog)? else {
                return Ok(());
            };
            let reason = without_remedy(&reason);
            tracing::warn!(
                reason,
                "rebuilding a corrupt store: the affected groups are repaired from their other members"
            );

            begin(files, None, |new| {
                copy_groups(old.as_mut(), open(new)?.as_mut(), &catalog, reason)
            })?;
        }
        Err(error) if error.is_damage() => {
            let reason = error.to_string();
            let reason = without_remedy(&reason);
            tracing::warn!(
                reason,
                "rebuilding a corrupt store: all groups are repaired from their other members"
            );

            let _lock = lock_host_directory(directory)?;
            begin(files, Some(reason), |new| open(new).map(drop))?;
        }
        Err(error) => return Err(error),
    }
    finish(files)
}

/// Marks the corrupt records of a [`DirectoryPerGroup`] as lost, and returns their errors.
pub(super) fn give_up_corrupt_records(directory: &Path) -> Result<Vec<StoreError>, StoreError> {
    // No group is opened, so their kind of store does not matter.
    let mut store = DirectoryPerGroup::new(directory, |_| Ok(MemoryStores::new().open()))?;
    replace_corrupt_records(&mut store, LOST_RECORD)
}

fn stable_records(stores: &Stores) -> Result<StableRecords, StoreError> {
    let mut records = StableRecords::new();
    for key in StableKey::ALL {
        if let Some(value) = stores.stable.get(key)? {
            records.insert(key.name().to_owned(), value);
        }
    }
    Ok(records)
}

fn has_replica(group: GroupId, record: &[u8]) -> Result<bool, StoreError> {
    Ok(StoredGroup::decode(group, record)?.state == StoredState::Replica)
}

fn first_corruption(
    store: &mut dyn HostStore,
    catalog: &Catalog,
) -> Result<Option<String>, StoreError> {
    for (group, record) in catalog {
        // Any other error stops only that replica, when the host opens it.
        if has_replica(*group, record)?
            && let Err(error) = store.open(*group)
            && error.is_damage()
        {
            return Ok(Some(error.to_string()));
        }
    }
    Ok(None)
}

/// Copies the intact groups. The others begin a new incarnation.
fn copy_groups(
    old: &mut dyn HostStore,
    new: &mut dyn HostStore,
    catalog: &Catalog,
    reason: &str,
) -> Result<(), StoreError> {
    // The contract promises a store this call before any other.
    new.catalog()?;

    for (group, record) in catalog {
        let record = if record.is_empty() {
            LOST_RECORD
        } else {
            record
        };
        new.put(*group, record)?;

        if has_replica(*group, record)? && !copy_if_intact(old, new, *group)? {
            new.erase(*group)?;
            FormerIncarnations::new(None, None, reason).save(new.open(*group)?.stable.as_mut())?;
        }
    }
    new.commit()
}

/// Returns whether the copy is complete.
fn copy_if_intact(
    old: &mut dyn HostStore,
    new: &mut dyn HostStore,
    group: GroupId,
) -> Result<bool, StoreError> {
    let mut to = new.open(group)?;
    let copied = old
        .open(group)
        .map_err(MigrateError::Store)
        .and_then(|from| copy_replica(&from, &mut to));
    to.log.stage()?;

    match copied {
        Err(MigrateError::Store(error)) if !error.is_damage() => Err(error),
        copied => Ok(copied.is_ok()),
    }
}

/// Steps 1 and 2. `unnamed_loss` is the reason why groups are lost without a trace, if they are.
fn begin(
    files: &StoreFiles,
    unnamed_loss: Option<&str>,
    create: impl FnOnce(&Path) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let directory = &files.directory;
    let damaged = name_for_damaged(directory)?;
    let unfinished = directory.join(REPLACING).with_extension("tmp");
    remove_folder(&unfinished)?;

    let new = unfinished.join(NEW);
    create_directory(&new)?;
    if let Err(error) = create(&new).and_then(|()| files.at(&new).check_owns_all()) {
        // The cause may be a lack of space.
        remove_folder(&unfinished)?;
        return Err(error);
    }

    // With the record of its store, the tools can read the corrupt data.
    let aside = unfinished.join(ASIDE);
    create_directory(&aside)?;
    for name in names_in(directory)? {
        if name.starts_with(RECORD_PREFIX) {
            create_empty(&aside, &name)?;
        }
    }
    if let Some(reason) = unnamed_loss {
        note_unnamed_loss(&aside, reason)?;
    }

    create_empty(&unfinished, &damaged)?;
    publish(&unfinished, &directory.join(REPLACING))
}

/// Whether the directory may hold only a part of the old or of the new store.
pub(super) fn is_interrupted(directory: &Path) -> Result<bool, StoreError> {
    exists(&directory.join(REPLACING))
}

/// Steps 3 to 6, if a rebuild is in progress.
pub(crate) fn finish(files: &StoreFiles) -> Result<(), StoreError> {
    if !is_interrupted(&files.directory)? {
        return Ok(());
    }

    let _lock = lock_host_directory(&files.directory)?;
    // A killed process may have made its last step without the fsync.
    sync_directory(&files.directory)?;
    sync_directory(&files.directory.join(REPLACING))?;
    while step(files)? {}
    Ok(())
}

/// Makes the next change durably. Returns whether there are more.
fn step(files: &StoreFiles) -> Result<bool, StoreError> {
    let directory = &files.directory;
    let replacing = directory.join(REPLACING);
    let staged = names_in(&replacing)?;

    if let Some(damaged) = names_for_damaged().find(|name| staged.contains(name)) {
        let aside = directory.join(&damaged);
        if exists(&replacing.join(ASIDE))? {
            rename(&replacing.join(ASIDE), &aside)?;
        } else if let Some(name) = files.data()?.first() {
            move_folder(&directory.join(name), &aside.join(name))?;
        } else {
            let flag = replacing.join(damaged);
            fs::remove_file(&flag).map_err(StoreError::io(place(&flag), "remove"))?;
            sync_directory(&replacing)?;
        }
        return Ok(true);
    }

    let new = replacing.join(NEW);
    if let Some(name) = files.at(&new).data()?.first() {
        move_folder(&new.join(name), &directory.join(name))?;
        return Ok(true);
    }

    remove_folder(&replacing)?;
    sync_directory(directory)?;
    Ok(false)
}

fn remove_folder(path: &Path) -> Result<(), StoreError> {
    if exists(path)? {
        fs::remove_dir_all(path).map_err(StoreError::io(place(path), "remove"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn write_all(directory: &Path, names: &[&str], content: &str) {
        for name in names {
            fs::write(directory.join(name), content).unwrap();
        }
    }

    fn begin_with(directory: &Path, new_names: &[&str]) -> Result<StoreFiles, StoreError> {
        let files = StoreFiles::new(directory, Arc::new(|name| name.starts_with("db")));
        write_all(directory, &["app", "db", "db-journal", "floor"], "old");

        begin(&files, None, |new| {
            write_all(new, new_names, "new");
            Ok(())
        })?;
        Ok(files)
    }

    #[test]
    fn a_rebuild_that_is_interrupted_after_any_step_is_completed() {
        for steps in 0..=7 {
            let place = tempfile::tempdir().unwrap();
            let files = begin_with(place.path(), &["db", "floor"]).unwrap();
            for _ in 0..steps {
                assert!(step(&files).unwrap());
            }

            lone_node(&files, "repeated", &|_| panic!("half a store was opened")).unwrap();

            let read = |name| fs::read_to_string(place.path().join(name)).unwrap();
            assert_eq!(["db", "floor"].map(read), ["new"; 2]);
            assert_eq!(
                [
                    "app",
                    "damaged-1/db",
                    "damaged-1/db-journal",
                    "damaged-1/floor"
                ]
                .map(read),
                ["old"; 4]
            );
            assert_eq!(
                names_in(place.path()).unwrap(),
                ["app", "damaged-1", "db", "floor", "lock"]
            );
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_folder_behind_a_link_is_replaced_on_its_own_disk() {
        let [place, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let folder = place.path().join("db");
        std::os::unix::fs::symlink(disk.path(), &folder).unwrap();
        write_all(&folder, &["table"], "old");
        let files = StoreFiles::new(place.path(), Arc::new(|name| name == "db"));

        let create = |new: &Path| {
            create_directory(&new.join("db"))?;
            write_all(new, &["db/table"], "new");
            Ok(())
        };
        begin(&files, None, create).unwrap();
        finish(&files).unwrap();

        let read = |path: &Path, name| fs::read_to_string(path.join(name)).unwrap();
        assert_eq!(read(disk.path(), "table"), "new");
        assert_eq!(read(disk.path(), "raft-disk/damaged-1/table"), "old");
        assert_eq!(read(place.path(), "damaged-1/db/table"), "old");
        assert!(folder.is_symlink());
    }

    #[test]
    fn a_store_that_does_not_own_all_its_files_is_not_rebuilt() {
        let place = tempfile::tempdir().unwrap();

        let error = begin_with(place.path(), &["db", "index"]).err().unwrap();

        assert!(error.to_string().contains("created \"index\""), "{error}");
        assert_eq!(
            names_in(place.path()).unwrap(),
            ["app", "db", "db-journal", "floor"]
        );
    }
}
