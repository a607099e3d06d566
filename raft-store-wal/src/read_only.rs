//! Opens a lone node's directory for offline tools, without changing any byte.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{DirectoryLock, LogReader, ReadOnlySnapshots, ReadOnlyStores, StoreError};
use raft_storage_common::{Format, Paths, by_key};

use crate::directory::{Segments, snapshots_of};
use crate::reader::{SpanReader, read_range};
use crate::state::replay::replay;
use crate::state::{FIRST_GROUP, GroupLog};
use crate::wal::{check, mark_of};

/// Opens the stores in `directory` for reading. The node must be stopped, and cannot start until
/// the value is dropped. Several readers may open the stores at once.
///
/// Verifies the whole log, and shows what the node would find when it starts.
///
/// # Errors
/// [`StoreError::InUse`] if a node has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`], also if there is no log.
pub fn open_read_only(directory: impl AsRef<Path>) -> Result<ReadOnlyStores, StoreError> {
    open_group_read_only(directory, FIRST_GROUP)
}

/// As [`open_read_only`], for one group of a log that several lone nodes have shared.
///
/// # Errors
/// As [`open_read_only`], and [`StoreError::Misuse`] if the group is not in the log. The error
/// names those that are.
#[doc(hidden)]
pub fn open_group_read_only(
    directory: impl AsRef<Path>,
    group: GroupId,
) -> Result<ReadOnlyStores, StoreError> {
    let directory = directory.as_ref();
    Segments::reject_other_store(directory)?;
    let lock = DirectoryLock::share(directory)?;
    let paths = Paths::new::<Segments>(directory);

    let found = replay(&paths.main)?;
    check(&paths.main, &found.state)?;
    paths.check_watermark(mark_of(&found))?;
    if !found.state.holds(group) {
        return Err(StoreError::Misuse {
            place: paths.place(),
            detail: format!(
                "group {group} is not in this log, which holds the groups {}",
                found.state.list_groups()
            ),
        });
    }

    let log = found.state.of(group, |group| group.log.clone());
    let records = by_key(found.state.of(group, |group| group.stable.clone()));
    let snapshots = Arc::new(ReadOnlySnapshots::open(snapshots_of(directory, group))?);
    let bounds = log.bounds;

    let reader = ReadOnlyLog {
        directory: paths.main,
        log,
        spans: SpanReader::new(group),
        _lock: lock,
    };
    Ok(ReadOnlyStores::new(
        bounds,
        Box::new(reader),
        records,
        snapshots,
    ))
}

/// The log as it was found. It is never written.
struct ReadOnlyLog {
    directory: PathBuf,
    log: GroupLog,
    spans: SpanReader,
    _lock: DirectoryLock,
}

impl LogReader for ReadOnlyLog {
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
