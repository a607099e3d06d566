//! Connects the WAL to the common rules for a data directory: names its files, creates it, and
//! opens it.

use std::collections::hash_map::RandomState;
use std::fs;
use std::hash::BuildHasher;
use std::path::{Path, PathBuf};

use raft_core::id::GroupId;
use raft_core::store::StoreError;
use raft_core::store::records::StableRecords;
use raft_storage_common::{Format, Paths};

use crate::config::WalConfig;
use crate::format::segment;
use crate::state::FIRST_GROUP;
use crate::state::replay::{replay, salvage_stable};
use crate::wal::Wal;
use crate::writer;
use crate::writer::synced_file::sync_and_evict;

/// The prefix of the snapshot directories of groups other than group 0. They exist only beside a
/// log that several lone nodes have shared.
const PREFIX: &str = "snapshots-";

pub(crate) struct Segments;

impl Format for Segments {
    const NAME: &'static str = "raft.wal";
    const NOUN: &'static str = "log";

    fn create(&self, path: &Path, stable: &StableRecords) -> Result<(), StoreError> {
        let store = RandomState::new().hash_one(path);
        writer::create(path, store, stable)
    }

    fn salvage(&self, paths: &Paths) -> Result<StableRecords, StoreError> {
        salvage_stable(&paths.main)
    }

    fn has_other_groups(directory: &Path) -> Result<bool, StoreError> {
        let place = directory.display().to_string();
        let names = fs::read_dir(directory).map_err(StoreError::io(&place, "list"))?;
        for name in names {
            let name = name.map_err(StoreError::io(&place, "list"))?.file_name();
            if name.to_string_lossy().starts_with(PREFIX) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Opens the log in `directory`, and creates it if the directory is new.
pub(crate) fn open_log(directory: &Path, config: &WalConfig) -> Result<Wal, StoreError> {
    let (paths, lock) = Segments.prepare(directory)?;
    settle_newest_segment(&paths.main)?;
    let found = replay(&paths.main)?;
    let watermark = paths.open_watermark(found.commits, &lock)?;
    Wal::open(paths.main, found, config, watermark, lock)
}

/// The directory of a group's snapshots.
pub(crate) fn snapshots_of(directory: &Path, group: GroupId) -> PathBuf {
    match group {
        FIRST_GROUP => Paths::new::<Segments>(directory).snapshots,
        other => directory.join(format!("{PREFIX}{other}")),
    }
}

/// Makes sure that the replay reads only durable commits.
///
/// The last commit may exist only in the page cache, because its process was killed before the
/// fsync, or the fsync failed. Rewriting it is not safe: it may have been acknowledged, and a torn
/// write would destroy it.
pub(crate) fn settle_newest_segment(log: &Path) -> Result<(), StoreError> {
    let Some(newest) = segment::list(log)?.pop() else {
        return Ok(()); // The replay reports it.
    };
    let path = segment::path_of(log, newest);
    sync_and_evict(&path).map_err(StoreError::io(path.display().to_string(), "sync"))
}
