//! Replaces the corrupt database of a host by one in which every group records that its incarnation is over.
//!
//! | step | what the next opening does after a crash |
//! |---|---|
//! | 1. `rebuilding.tmp` gets the new store in `new`, and an empty `old` | finds the corrupt store |
//! | 2. it is renamed to `rebuilding` | continues with 3 |
//! | 3. the corrupt files move into `old`, which then becomes `damaged-N` | moves the others |
//! | 4. the files in `new` move into their places | moves the others |
//! | 5. `rebuilding` is removed | removes the rest |

use std::path::Path;
use std::{fs, io};

use raft_core::id::GroupId;
use raft_core::internal::{former_incarnations, name_for_damaged};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    HostStore, StableRecord, StoreError, create_directory, publish, sync_directory,
};

use super::catalog;
use super::shared::key;
use crate::database::Records;
use crate::directory::{Format, SNAPSHOTS, exists};

const REBUILDING: &str = "rebuilding";

/// Does steps 1 and 2 in a locked directory. `salvaged` are the readable records of the corrupt database at `place`, and
/// `create` opens a new store.
pub(crate) fn begin<S: HostStore>(
    directory: &Path,
    (place, salvaged): (&str, &Records),
    reason: &str,
    create: impl FnOnce(&Path) -> Result<S, StoreError>,
) -> Result<(), StoreError> {
    name_for_damaged(directory)?;
    let aside = directory.join(REBUILDING).with_extension("tmp");
    remove(&aside)?;
    let mut store = create(&aside.join("new"))?;
    let (first, groups) = catalog::salvage(salvaged);
    for (group, record) in groups {
        store.put(group, &record)?;
        let stable = stable_records(place, salvaged, first.map(|first| key(first, group)));
        // An erased group stays empty.
        if !stable.as_ref().is_ok_and(StableRecords::is_empty) {
            let mut stores = store.open(group)?;
            former_incarnations(stable, reason)?.save_with_log(stores.stable.as_mut())?;
            stores.log.stage()?;
        }
    }
    store.commit()?;
    drop(store);
    create_directory(&aside.join("old"))?;
    publish(&aside, &directory.join(REBUILDING))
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
        names().try_for_each(|name| rename(&directory.join(name), &old.join(name)))?;
        rename(&old, &directory.join(name_for_damaged(directory)?))?;
    }
    names().try_for_each(|name| rename(&new.join(name), &directory.join(name)))?;
    // A killed process may have made the last move without its fsync.
    sync_directory(directory)?;
    remove(&rebuilding)?;
    sync_directory(directory)
}

/// `key` is `None` if the record that tells the keys is lost.
fn stable_records(
    place: &str,
    salvaged: &Records,
    key: Option<GroupId>,
) -> Result<StableRecords, StoreError> {
    let key = records::present(place, catalog::HEAD, key)?;
    let name = records::stable_name(key);
    let sealed = records::present(place, &name, salvaged.get(&name))?;
    records::decode_stable(place, key, sealed)
}

/// Moves a file or a directory durably, if it exists.
fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    if !exists(from)? {
        return Ok(());
    }
    fs::rename(from, to).map_err(StoreError::io(from.display().to_string(), "move"))?;
    let mut parents = [to, from].into_iter().filter_map(Path::parent);
    parents.try_for_each(sync_directory)
}

fn remove(path: &Path) -> Result<(), StoreError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done.map_err(StoreError::io(path.display().to_string(), "remove")),
    }
}
