//! Writes a new log beside the current one, and swaps the two in a way that survives a crash.
//! Adoption and rebuilding both use it.
//!
//! | crash | files found | the next start |
//! |---|---|---|
//! | before the current log is moved away | `raft.wal`, and `raft.wal.new` in any state | begins again |
//! | between the two renames | only `raft.wal.new`, which is complete | replaces a corrupt watermark, and renames it |
//!
//! If `raft.wal` is on a separate disk, these folders are in its `raft-disk` folder.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::mem;
use std::ops::Range;
use std::path::{Path, PathBuf};

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::{beside, holds_data, move_folder, remove_directory};
use raft_core::store::{DirectoryLock, StoreError, Watermark, create_directory, publish};
use raft_storage_common::{Paths, exists};

use super::frames::{CommitStart, Frames};
use super::watermark::read_watermark;
use crate::config::WalConfig;
use crate::writer::{Writer, create_with};

/// The new log.
pub(super) struct Rewrite {
    main: PathBuf,
    writer: Writer,
    start: CommitStart,
    commits: u64,
    /// The frames of the next commit.
    frames: Frames,
}

const COMMIT_BYTES: usize = 1 << 20;

impl Rewrite {
    /// Begins a log that will replace `main`. Its commits are numbered after `commits`, so the
    /// watermark stays valid.
    pub(super) fn begin(main: &Path, commits: u64, config: &WalConfig) -> Result<Self, StoreError> {
        let path = unfinished(main);
        path.parent().map_or(Ok(()), create_directory)?;
        remove_directory(&complete(main))?;
        let start = CommitStart {
            first_segment: 1,
            previous: Vec::new(),
        };
        let (store, commits) = (
            RandomState::new().hash_one(&path),
            commits.saturating_add(1),
        );
        let tail = create_with(&path, store, Some(commits), start.encode())?;
        Ok(Self {
            main: main.to_path_buf(),
            writer: Writer::open(&path, tail, config)?,
            start,
            commits,
            frames: Frames::default(),
        })
    }

    pub(super) fn add(
        &mut self,
        add: impl FnOnce(&mut Frames) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        add(&mut self.frames)?;
        match self.frames.len() >= COMMIT_BYTES {
            true => self.commit(),
            false => Ok(()),
        }
    }

    /// Copies the entries in `range`. `read` is a reader of the current log.
    pub(super) fn copy(
        &mut self,
        group: GroupId,
        mut range: Range<LogIndex>,
        mut read: impl FnMut(Range<LogIndex>, usize) -> Result<Vec<Entry>, StoreError>,
    ) -> Result<(), StoreError> {
        while !range.is_empty() {
            let entries = read(range.clone(), COMMIT_BYTES)?;
            range.start = entries.last().map_or(range.end, |last| last.index().next());
            self.add(|frames| frames.entries(group, None, &entries.iter().collect::<Vec<_>>()))?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        let (mut blocks, lengths) = self.start.join(&[&mem::take(&mut self.frames)])?;
        self.commits = self.commits.saturating_add(1);
        self.writer
            .write_frames(self.commits, &mut blocks, &lengths, true, None)
            .map(drop)
    }

    /// Makes the new log durable, and returns the path of the current one.
    pub(super) fn finish(mut self) -> Result<PathBuf, StoreError> {
        self.commit()?;
        // End with an empty commit, because corruption of the last commit would be mistaken for a
        // torn write.
        self.commit()?;
        drop(self.writer);
        publish(&unfinished(&self.main), &complete(&self.main))?;
        Ok(self.main)
    }
}

/// The new log, while it is written.
fn unfinished(main: &Path) -> PathBuf {
    beside(main, "raft.wal.tmp")
}

/// The new log, once it is complete.
fn complete(main: &Path) -> PathBuf {
    beside(main, "raft.wal.new")
}

/// Removes a new log that could not be completed. The cause may be a full disk, which needs the
/// space back.
pub(super) fn abandon(main: &Path) {
    // Once the current log is moved away, the complete one is the only log.
    let complete = matches!(holds_data(main), Ok(true)).then(|| complete(main));
    for path in complete.into_iter().chain([unfinished(main)]) {
        if let Err(error) = remove_directory(&path) {
            tracing::warn!(%error, "failed to remove an unfinished copy of the log");
        }
    }
}

/// Moves the log `main` to `aside`. [`finish_replacing`] comes next.
pub(super) fn set_aside(main: &Path, aside: &Path) -> Result<(), StoreError> {
    match holds_data(main)? {
        true => rename(main, aside),
        false => Ok(()),
    }
}

/// Whether the swap was interrupted: the current log is gone, and a complete new one exists.
pub(super) fn is_replacing(main: &Path) -> Result<bool, StoreError> {
    Ok(!holds_data(main)? && exists(&complete(main))?)
}

/// Renames the new log into place, if a swap is [in progress](is_replacing).
pub(super) fn finish_replacing(paths: &Paths, lock: &DirectoryLock) -> Result<(), StoreError> {
    if !is_replacing(&paths.main)? {
        return Ok(());
    }

    // A corrupt watermark must be replaced exactly here. Earlier, a crash would make the old log
    // look intact. Later, it would make the new log look corrupt.
    if read_watermark(paths).is_err_and(|error| error.is_damage()) {
        Watermark::create(&paths.watermark, lock)?;
    }
    rename(&complete(&paths.main), &paths.main)
}

/// Renames durably, and creates the directory around `to`.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    to.parent().map_or(Ok(()), create_directory)?;
    move_folder(from, to)
}
