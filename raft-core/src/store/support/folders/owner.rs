//! Keeps two data directories from using the same *pinned* folder: a symbolic link or a mount point
//! (see the parent module). That could happen because a copy of a data directory may have the
//! original's links.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use super::unmounted::may_be_unmounted;
use super::{OWN, content_of, is_pinned};
use crate::store::StoreError;
use crate::store::support::directory::create_directory;
use crate::store::support::names::{is_store_folder, store_of};
use crate::store::support::paths::place;

/// The file in a log's `raft-disk` with the path of the data directory that has last used it.
const OWNER: &str = "owner";

/// Locks each pinned folder of the store in `data` with `try_lock`, and adds it to `locked`.
pub(crate) fn lock_folders(
    data: &Path,
    try_lock: fn(&File) -> Result<(), TryLockError>,
    locked: &mut Vec<File>,
) -> Result<(), StoreError> {
    let names = content_of(data)?.into_iter();
    let mut folders: Vec<PathBuf> = names
        .filter(|name| is_store_folder(name) && is_pinned(&data.join(name)))
        .filter_map(|name| data.join(name).canonicalize().ok())
        .collect();
    folders.sort();
    folders.dedup();

    for folder in folders {
        // Lock the folder itself and not a file in it, so that an empty folder stays empty.
        let file = File::open(&folder).map_err(StoreError::io(place(&folder), "open"))?;
        match try_lock(&file) {
            Ok(()) => locked.push(file),
            Err(TryLockError::WouldBlock) => {
                let place = place(&folder);
                return Err(StoreError::InUse { place });
            }
            // NFS can lock only files, so continue without the lock.
            Err(TryLockError::Error(error)) => {
                tracing::debug!(%error, folder = %folder.display(), "cannot lock the folder");
            }
        }
    }
    Ok(())
}

/// Records `data` as the owner of its pinned log folder. Fails if the recorded owner is a different
/// data directory whose link or mount still leads to that folder.
pub(crate) fn claim_log(data: &Path) -> Result<(), StoreError> {
    for name in content_of(data)? {
        let log = data.join(&name);
        if store_of(&name).is_none() || !is_pinned(&log) || may_be_unmounted(data, &name)? {
            continue;
        }

        let record = log.join(OWN).join(OWNER);
        let owner = PathBuf::from(fs::read_to_string(&record).unwrap_or_default());
        if is_same(&owner, data) {
            continue;
        }
        if owner.is_absolute() && is_same(&owner.join(&name), &log) {
            return Err(belongs_to(&owner, &log));
        }

        // A full disk must not prevent the start. An outdated owner record is harmless, because the
        // data directory that it names no longer leads to this folder.
        if let Err(error) = write_owner(&log, data) {
            tracing::debug!(%error, "cannot record the owner of the log");
        }
    }
    Ok(())
}

fn write_owner(log: &Path, data: &Path) -> Result<(), StoreError> {
    let own = log.join(OWN);
    create_directory(&own)?;

    let written = data
        .canonicalize()
        .and_then(|data| fs::write(own.join(OWNER), place(&data)));
    written.map_err(StoreError::io(place(&own), "write"))
}

fn belongs_to(owner: &Path, log: &Path) -> StoreError {
    let detail = format!(
        "it leads to the log of the data directory {}, and nothing was changed: copy a data directory with `cp -RL`, and give each \
         node its own folder. If that data directory is no longer used, remove its link or mount",
        place(owner)
    );
    StoreError::misuse(place(log), &detail)
}

/// Whether both paths lead to one folder, through links or mounts.
#[cfg(unix)]
fn is_same(one: &Path, other: &Path) -> bool {
    use std::os::unix::fs::MetadataExt as _;

    let identity = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    identity(one).is_some_and(|one| Some(one) == identity(other))
}

#[cfg(not(unix))]
fn is_same(_: &Path, _: &Path) -> bool {
    false
}
