//! Opens a directory for reading, and leaves every byte as it is.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{
    DirectoryLock, LogReader, ReadOnlySnapshots, ReadOnlyStores, StableKey, StoreError,
    WatermarkRecord,
};

use crate::open::{Paths, exists, missing_watermark};
use crate::reader::{SpanReader, read_range};
use crate::replay::replay;
use crate::state::{FIRST_GROUP, GroupLog};
use crate::wal::{check, mark_of};

/// Opens the stores in `directory` for reading. No node may have them open, or can open them before the
/// value is dropped. Several readers may open them at once.
///
/// Verifies the whole log, like every opening, and shows what a start would find.
///
/// # Errors
/// [`StoreError::InUse`] if a node has the directory open, [`StoreError::Damaged`] if a file in it has
/// changed or is missing, [`StoreError::Io`], also if there is no log.
pub fn open_read_only(directory: impl AsRef<Path>) -> Result<ReadOnlyStores, StoreError> {
    open_group_read_only(directory, FIRST_GROUP)
}

/// As [`open_read_only`], for one of the [groups](crate::WalGroups) that share the log.
///
/// # Errors
/// As [`open_read_only`], and [`StoreError::Misuse`] if the group is not in the log. The error names those that are.
pub fn open_group_read_only(
    directory: impl AsRef<Path>,
    group: GroupId,
) -> Result<ReadOnlyStores, StoreError> {
    let directory = directory.as_ref();
    let lock = DirectoryLock::share(directory)?;
    let paths = Paths::new(directory);
    let found = replay(&paths.log)?;
    check(&paths.log, &found.state)?;
    let mark = mark_of(&found);
    match exists(&paths.watermark)? {
        true => {
            WatermarkRecord::read(&paths.watermark)?
                .check(&paths.log.display().to_string(), mark)?;
        }
        false if found.commits > 0 => {
            return Err(missing_watermark(&paths.watermark, found.commits));
        }
        false => {}
    }
    if !found.state.holds(group) {
        let groups: Vec<String> = found
            .state
            .groups()
            .map(|(group, _)| group.to_string())
            .collect();
        return Err(StoreError::Misuse {
            place: paths.log.display().to_string(),
            detail: format!("group {group} is not here, but {}", groups.join(", ")),
        });
    }
    let log = found.state.of(group, |group| group.log.clone());
    let mut named = found.state.of(group, |group| group.stable.clone());
    let known = StableKey::ALL.into_iter();
    let records = known.filter_map(|key| Some((key, named.remove(key.name())?)));
    let records = records.collect();
    let snapshots = Arc::new(ReadOnlySnapshots::open(paths.snapshots_of(group))?);
    let bounds = log.bounds;
    let looking = Looking {
        directory: paths.log,
        log,
        spans: SpanReader::new(group),
        _lock: lock,
    };
    Ok(ReadOnlyStores::new(
        bounds,
        Box::new(looking),
        records,
        snapshots,
    ))
}

/// The log as it was found. It is never written.
struct Looking {
    directory: PathBuf,
    log: GroupLog,
    spans: SpanReader,
    _lock: DirectoryLock,
}

impl LogReader for Looking {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        read_range(
            &self.directory,
            &mut self.spans,
            &self.log,
            range,
            bytes_max,
        )
    }
}
