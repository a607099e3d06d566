//! Rebuilds damaged stores, and records their former owner.

use std::path::Path;

use raft_core::store::{DirectoryLock, Rebuild, StoreError, Stores, create_directory};

use crate::config::WalConfig;
use crate::open::{self, FLOOR, LOG, Paths, open_with};
use crate::replay::salvage_stable;

/// As [`open_with`], but rebuilds the stores if they are damaged: see [`rebuild`].
///
/// # Errors
/// As [`rebuild`], and [`StoreError::InUse`].
pub fn open_or_rebuild(
    directory: impl AsRef<Path>,
    config: &WalConfig,
) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    match open_with(directory, config) {
        Err(error) if error.is_damage() => rebuild(directory, config, &error.to_string()),
        opened => opened,
    }
}

/// Replaces the stores in `directory` by new ones, for `reason`, and opens them. Use this if the stores
/// were found damaged, here or by their node, or if their disk was lost.
///
/// The old files are moved into `damaged-1` (then `-2`, `-3`), and none is deleted. The new stores are
/// empty, apart from intact snapshots, and record that every former incarnation of the node is over. A node
/// that is started on them abstains from elections, gets the lost data from the leader, and becomes a voter
/// again without an operator, provided that the others are a majority without it. It never founds a group:
/// an initial membership is ignored. So do not call this if no other node has the data.
///
/// Stop the node and drop every handle to it first, because a handle keeps the snapshots open.
///
/// After a crash at any moment the next opening completes the rebuild, whichever function it calls.
///
/// # Errors
/// [`StoreError::Moved`] or [`StoreError::Unfinished`] for stores whose data was moved away, or did not
/// arrive completely; [`StoreError::KeepsFailing`] for a directory that was rebuilt three times already;
/// [`StoreError::Misuse`] for a log that [several groups](crate::WalGroups) share; [`StoreError::InUse`],
/// [`StoreError::Io`].
pub fn rebuild(
    directory: impl AsRef<Path>,
    config: &WalConfig,
    reason: &str,
) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    create_directory(directory)?;
    let lock = DirectoryLock::acquire(directory)?;
    let beginning = Rebuild::new(directory, &lock, LOG, &[FLOOR]);
    let paths = Paths::new(directory);
    if paths.have_other_groups()? {
        return Err(StoreError::Misuse {
            place: paths.log.display().to_string(),
            detail: "other groups than group zero share this log, and would forget their votes. Remove the node \
                     from all groups, and add it again with an empty directory. Keep this one until the node has caught up"
                .to_owned(),
        });
    }
    beginning.begin(reason, || salvage_stable(&paths.log))?;
    finish(&beginning, &paths)?;
    drop(lock);
    open_with(directory, config)
}

/// Completes a rebuild that was interrupted, if there is one.
pub(crate) fn finish(beginning: &Rebuild<'_>, paths: &Paths) -> Result<(), StoreError> {
    beginning.finish(|records| open::create(paths, records))
}
