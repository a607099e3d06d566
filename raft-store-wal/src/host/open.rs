//! Opens a host's directory: locks it, adopts a lone node's log if it finds one, verifies the log,
//! and optionally rebuilds it.

use std::path::Path;

use raft_core::internal::stores::{
    WriteSize, holds_data, lock_host_directory, remove_directory, with_reserve,
};
use raft_core::store::{DirectoryLock, StoreError, SyncCounter, Watermark, WatermarkRecord};
use raft_storage_common::{
    Format, Loss, Paths, is_of_host, mark_as_host, reject_directory_per_group,
};

use super::adopt::{adopt, replaced};
use super::files::Files;
use super::frames::CommitStart;
use super::log::Log;
use super::rebuild::rebuild;
use super::replay::{Replayed, replay};
use super::rewrite::{abandon, finish_replacing};
use super::snapshot_files::SnapshotFiles;
use super::store::WalHostStore;
use super::watermark::read_watermark;
use crate::config::WalConfig;
use crate::directory::{Segments, settle_newest_segment};
use crate::format::segment::{self, Head};
use crate::writer::Writer;

/// Opens the store of a [`Host`](raft_core::host::Host) in `directory`; creates it if it is new.
///
/// ```no_run
/// use raft_store_wal::{WalConfig, open_host};
///
/// let store = open_host("data/node-1", &WalConfig::default())?;
/// # Ok::<(), raft_core::store::StoreError>(())
/// ```
///
/// Reads and verifies the whole log. A directory created by [`open`](crate::open), or shared by
/// several lone nodes, is converted with all its groups. This adoption needs disk space for a copy
/// of their entries. **It cannot be undone:** `open` rejects the directory of a host.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a
/// file in it has changed or is missing, [`StoreError::Misuse`] if it holds a different kind of
/// store, two lone nodes of the same group, a link whose target is missing, or an empty log folder
/// whose disk may not be mounted, [`StoreError::Moved`] or [`StoreError::Unfinished`] for a lone
/// node's stores whose data was moved away or did not arrive completely, [`StoreError::Io`].
pub fn open_host(
    directory: impl AsRef<Path>,
    config: &WalConfig,
) -> Result<WalHostStore, StoreError> {
    let directory = directory.as_ref();
    with_reserve(directory, WriteSize::Small, || {
        open(directory, config, false)
    })
}

/// As [`open_host`], and rebuilds a corrupt log instead of failing.
///
/// Intact groups keep all their data. Each group that may have lost a vote or an entry gets an
/// empty log and a new incarnation, and is repaired from its other members; without them it stays
/// unavailable. The corrupt log moves to `damaged-N` in the directory. The rebuild needs disk space
/// for a copy of the intact groups.
///
/// Snapshots of more than 64 KiB are not read here. A replica verifies its own when it starts, and
/// the host [replaces](raft_core::store::HostStore::may_repair) a replica that has found
/// corruption.
///
/// # Errors
/// As [`open_host`], and [`StoreError::KeepsFailing`] if the directory was rebuilt three times. A
/// corrupt directory of lone nodes is not adopted, and stays [`StoreError::Damaged`].
pub fn open_host_or_rebuild(
    directory: impl AsRef<Path>,
    config: &WalConfig,
) -> Result<WalHostStore, StoreError> {
    let directory = directory.as_ref();
    with_reserve(directory, WriteSize::Small, || {
        open(directory, config, true)
    })
}

fn open(
    directory: &Path,
    config: &WalConfig,
    may_rebuild: bool,
) -> Result<WalHostStore, StoreError> {
    let (paths, lock) = prepare(directory, config)?;
    let (mut found, mut corruption) = verify(&paths)?;
    if may_rebuild && let Some(error) = corruption.take() {
        rebuild(directory, &paths.main, found, &error.to_string(), config)
            .inspect_err(|_| abandon(&paths.main))?;
        finish_replacing(&paths, &lock)?;
        (found, corruption) = verify(&paths)?;
    }

    let place = paths.place();
    let (Some(tail), None) = (found.tail, &corruption) else {
        return Err(corruption
            .unwrap_or_else(|| StoreError::damaged(place, "the log", &"it has no commits")));
    };
    remove_directory(&replaced(&paths))?;

    // The watermark counts the commits that were found, so they must be durable first.
    let writer = Writer::open(&paths.main, tail, config)?;
    let mut commits =
        SyncCounter::open(&place, Watermark::open(&paths.watermark)?, mark_of(&found))?;
    commits.watch(&writer.newest_path())?;
    let groups = found.state.by_state.len();
    tracing::info!(
        place,
        commits = found.commits,
        groups,
        "verified the write-ahead log"
    );

    let start = CommitStart {
        first_segment: found.first_segment,
        previous: found.previous,
    };
    let files = Files::new(&paths.main, found.state);
    files.release_before(start.first_segment);
    let log = Log::new(files, writer, commits, start, lock);
    let snapshots = SnapshotFiles::open_all(directory)?;
    Ok(WalHostStore::new(log, snapshots, may_rebuild))
}

/// Locks the directory, and makes it that of a host.
fn prepare(directory: &Path, config: &WalConfig) -> Result<(Paths, DirectoryLock), StoreError> {
    reject_directory_per_group::<Segments>(directory)?;
    Segments::reject_other_store(directory)?;
    let paths = Paths::new::<Segments>(directory);
    let lock = match is_of_host(directory)? {
        true => lock_host_directory(directory)?,
        false => Segments.prepare(directory)?.1,
    };
    finish_replacing(&paths, &lock)?;
    let is_marked = is_of_host(directory)?;
    if newest_head(&paths.main)?.map_or(!is_marked, |head| !head.is_host) {
        settle_newest_segment(&paths.main)?;
        adopt(directory, &paths, config, &lock).inspect_err(|_| abandon(&paths.main))?;
    } else if !is_marked {
        // A copy of the directory may have omitted the empty format file. Without it, a corrupt log
        // would be mistaken for a lone node's.
        mark_as_host(directory)?;
    }
    Ok((paths, lock))
}

/// The newest intact header of a segment.
pub(super) fn newest_head(main: &Path) -> Result<Option<Head>, StoreError> {
    let numbers = if main.is_dir() {
        segment::list(main)?
    } else {
        Vec::new()
    };
    Ok(numbers
        .into_iter()
        .rev()
        .find_map(|number| Head::at(main, number).ok().flatten()))
}

/// As [`read`], after it has made the log durable.
fn verify(paths: &Paths) -> Result<(Replayed, Option<StoreError>), StoreError> {
    if paths.main.is_dir() {
        settle_newest_segment(&paths.main)?;
    }
    read(paths)
}

/// Reads the log, and compares it with the watermark. Returns what was found, and the corruption in
/// it. Changes nothing.
pub(super) fn read(paths: &Paths) -> Result<(Replayed, Option<StoreError>), StoreError> {
    let place = paths.place();
    let mut found = match paths.main.is_dir() && holds_data(&paths.main)? {
        true => replay(&paths.main)?,
        false => Replayed::default(),
    };
    match read_watermark(paths) {
        Ok(mark) if mark.commits > found.commits => {
            let detail = format!(
                "commit {} was made durable, and the log ends with commit {}",
                mark.commits, found.commits
            );
            let error = StoreError::damaged(&place, "the latest commits", &detail);
            found.lose_end(Loss::of_commits(mark.commits - found.commits), error);
            found.commits = mark.commits;
        }
        Ok(_) => {}
        // The watermark is unreadable, so the last commits may be missing. Nothing suggests a
        // larger loss.
        Err(error) if error.is_damage() => found.lose_end(Loss::Isolated, error),
        Err(error) => return Err(error),
    }
    let corruption = found.take_corruption(&place);
    Ok((found, corruption))
}

/// The watermark for the log that was found. A host's watermark only counts commits, and names no
/// entry.
fn mark_of(found: &Replayed) -> WatermarkRecord {
    WatermarkRecord {
        commits: found.commits,
        ..WatermarkRecord::default()
    }
}
