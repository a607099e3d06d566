//! Rebuilds a host's corrupt database, so that corruption in some groups does not cost the data of
//! all.
//!
//! The intact groups are copied to a new database. The others get empty stores, start a new
//! incarnation, and are repaired from their peers. The swap of the files survives a crash at any
//! step:
//!
//! | step | what the next opening does after a crash |
//! |---|---|
//! | 1. `rebuilding.tmp` gets the new store in `new`, and the directory `old` | finds the corrupt store |
//! | 2. it is renamed to `rebuilding` | continues with 3 |
//! | 3. the corrupt files move into `old`, which then becomes `damaged-N` | moves the others |
//! | 4. the files in `new` move into their places | moves the others |
//! | 5. `rebuilding` is removed | removes the rest |

use std::fs;
use std::path::Path;

use raft_core::id::GroupId;
use raft_core::internal::stores::{
    LOST_RECORD, former_incarnations, name_for_damaged, unless_corrupt, without_remedy,
};
use raft_core::internal::stores::{
    discard_staged, holds_data, is_pinned, move_folder, remove_directory, stage_on_own_disk,
};
use raft_core::store::records::StableRecords;
use raft_core::store::{
    HostStore, StableRecord, StoreError, create_directory, publish, sync_directory,
};

use super::salvage::{CorruptHost, Intact};
use super::snapshots;
use crate::directory::{Format, SNAPSHOTS, exists};
use crate::engine::by_key;

const REBUILDING: &str = "rebuilding";
/// The copy of the intact groups is committed in parts of about this size.
const COMMIT_BYTES: usize = 8 << 20;

/// Does steps 1 and 2 in a locked directory. `create` opens a new store.
pub(crate) fn begin<F: Format, S: HostStore>(
    directory: &Path,
    old: &CorruptHost,
    reason: &str,
    create: impl FnOnce(&Path) -> Result<S, StoreError>,
) -> Result<(), StoreError> {
    let reason = without_remedy(reason);
    name_for_damaged(directory)?;
    let unfinished = directory.join(REBUILDING).with_extension("tmp");
    remove_directory(&unfinished)?;

    let new = unfinished.join("new");
    let folders = [F::NAME, SNAPSHOTS];
    for name in folders {
        stage_on_own_disk(&directory.join(name), &new.join(name))?;
    }

    if let Err(error) = create(&new).and_then(|store| fill(store, &new, old, reason)) {
        // The copy may have failed for lack of space.
        remove_directory(&unfinished)?;
        for name in folders {
            discard_staged(&directory.join(name))?;
        }
        return Err(error);
    }
    old.loss.prepare_aside(&unfinished.join("old"), reason)?;
    publish(&unfinished, &directory.join(REBUILDING))
}

/// Writes all groups to the new `store` in the directory `new`.
fn fill(
    mut store: impl HostStore,
    new: &Path,
    old: &CorruptHost,
    reason: &str,
) -> Result<(), StoreError> {
    let mut affected = 0;
    let mut staged_bytes = 0;
    for (&group, record) in &old.catalog {
        let record = old.lost_end.rebuilt_record(group, record);
        store.put(group, record)?;
        if let Some(intact) = unless_corrupt(old.intact(group))? {
            copy(&mut store, group, intact, &mut staged_bytes)?;
            // In a new database each group's key is its id.
            let to = snapshots::directory(&new.join(SNAPSHOTS), group);
            link_snapshots(&old.snapshots_of(group), &to)?;
            continue;
        }

        let stable = old.stable(group);
        // An erased group stays empty.
        if record == LOST_RECORD || !stable.as_ref().is_ok_and(StableRecords::is_empty) {
            let mut former = former_incarnations(stable, reason)?;
            former.unknown |= !old.is_current(group);
            let mut stores = store.open(group)?;
            former.save_with_log(stores.stable.as_mut())?;
            stores.log.stage()?;
            affected += 1;
        }
    }

    store.commit()?;

    let intact = old.catalog.len() - affected;
    tracing::warn!(
        affected,
        intact,
        reason,
        "rebuilding a corrupt store: the affected groups are repaired from their other members"
    );
    Ok(())
}

fn copy(
    store: &mut impl HostStore,
    group: GroupId,
    intact: Intact,
    staged_bytes: &mut usize,
) -> Result<(), StoreError> {
    let mut stores = store.open(group)?;
    for (key, value) in by_key(intact.stable) {
        stores.stable.set_with_log(key, &value)?;
    }
    stores.log.purge_prefix(intact.bounds.purged)?;
    for entry in intact.entries {
        *staged_bytes += entry.record_bytes();
        stores.log.append(&[entry])?;
        if *staged_bytes >= COMMIT_BYTES {
            stores.log.sync()?;
            *staged_bytes = 0;
        }
    }
    stores.log.stage()
}

/// Gives the new store the finished snapshots of a group. They never change, so a hard link is as
/// good as a copy.
fn link_snapshots(from: &Path, to: &Path) -> Result<(), StoreError> {
    if !exists(from)? {
        return Ok(());
    }
    create_directory(to)?;
    let failed = || StoreError::io(from.display().to_string(), "copy the snapshots");
    for item in fs::read_dir(from).map_err(failed())? {
        let item = item.map_err(failed())?;
        let target = to.join(item.file_name());
        let is_finished = target
            .extension()
            .is_some_and(|extension| extension == "snap");
        if is_finished && fs::hard_link(item.path(), &target).is_err() {
            fs::copy(item.path(), target).map_err(failed())?;
        }
    }
    Ok(())
}

/// Completes a rebuild in a locked directory, if one is in progress.
pub(crate) fn finish<F: Format>(directory: &Path) -> Result<(), StoreError> {
    let rebuilding = directory.join(REBUILDING);
    if !exists(&rebuilding)? {
        return Ok(());
    }
    // A group that the new catalog lacks must not find its old snapshots.
    let names = || {
        [F::NAME, SNAPSHOTS]
            .into_iter()
            .chain(F::COMPANIONS.iter().copied())
    };
    let (old, new) = (rebuilding.join("old"), rebuilding.join("new"));
    if exists(&old)? {
        names().try_for_each(|name| rename_if_there(&directory.join(name), &old.join(name)))?;
        rename_if_there(&old, &directory.join(name_for_damaged(directory)?))?;
    }
    names().try_for_each(|name| rename_if_there(&new.join(name), &directory.join(name)))?;
    // A killed process may have made the last move without its fsync.
    sync_directory(directory)?;
    remove_directory(&rebuilding)?;
    sync_directory(directory)
}

/// Moves a file or a directory durably, if it exists. A pinned folder still exists after its move,
/// and is empty.
fn rename_if_there(from: &Path, to: &Path) -> Result<(), StoreError> {
    if !exists(from)? || (is_pinned(from) && !holds_data(from)?) {
        return Ok(());
    }
    move_folder(from, to)
}
