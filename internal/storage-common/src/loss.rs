//! Decides what a rebuild keeps of each group's catalog record after corruption.
//!
//! A host's catalog says which replicas exist and which were deleted. If commits are lost, a record
//! may be out of date, and trusting it could revive a deleted replica. [`Loss`] grades how much may
//! be missing. Every store applies the same rules.

use std::fs::{self, File};
use std::path::Path;

use bytes::Bytes;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::GroupId;
use raft_core::internal::stores::{
    LOST_RECORD, host_format_files, note_unnamed_loss, read_what_is_left,
};
use raft_core::store::{StoreError, create_directory, publish, sync_directory};

use crate::directory::{WATERMARK, exists};

/// The writes that corruption may have taken from a group, or from a whole store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Loss {
    /// The newest state is intact.
    #[default]
    Nothing,
    /// Single commits or records may be missing. Creating a group and committing an entry in it
    /// takes several commits, so every group has left a trace.
    Isolated,
    /// Consecutive commits may be missing. In them, groups may have been created, or destroyed and
    /// created again.
    Extensive,
}

impl Loss {
    /// The loss of this many consecutive commits.
    pub fn of_commits(count: u64) -> Self {
        match count {
            0 => Self::Nothing,
            1 => Self::Isolated,
            _ => Self::Extensive,
        }
    }

    /// The newest intact catalog record of a group, for tools. `found` is the one that was read,
    /// and `has_data` tells whether anything is left of the group's log or stable records.
    pub fn last_record(self, group: GroupId, found: Option<&[u8]>, has_data: bool) -> Bytes {
        // Data after a tombstone belongs to a new replica.
        let is_replaced = |record| self != Self::Nothing && has_data && is_tombstone(group, record);
        let found = found.filter(|record| !is_replaced(record));
        Bytes::copy_from_slice(found.unwrap_or(LOST_RECORD))
    }

    /// The record with which a group continues after a rebuild. `last` is its
    /// [`Loss::last_record`].
    pub fn rebuilt_record(self, group: GroupId, last: &[u8]) -> &[u8] {
        match self == Self::Extensive && !is_tombstone(group, last) {
            true => LOST_RECORD,
            false => last,
        }
    }

    /// Creates the directory that receives a host's corrupt files, and marks it as a host's so that
    /// tools can read it. After an extensive loss, it also notes there that whole groups may be
    /// missing.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn prepare_aside(self, aside: &Path, reason: &str) -> Result<(), StoreError> {
        create_directory(aside)?;
        let [format, _] = host_format_files(aside);
        File::create(&format).map_err(StoreError::io(format.display().to_string(), "create"))?;
        if self == Self::Extensive {
            note_unnamed_loss(aside, reason)?;
        }
        sync_directory(aside)
    }
}

/// Whether a catalog record says that the replica is deleted.
pub fn is_tombstone(group: GroupId, record: &[u8]) -> bool {
    StoredGroup::decode(group, record).is_ok_and(|stored| stored.state != StoredState::Replica)
}

/// Copies the watermark of `directory` to `aside`, if there is one. It tells tools whether the end
/// of the corrupt log is lost.
///
/// # Errors
/// [`StoreError::Io`].
pub fn copy_watermark(directory: &Path, aside: &Path) -> Result<(), StoreError> {
    let from = directory.join(WATERMARK);
    if !exists(&from)? {
        return Ok(());
    }
    let to = aside.join(WATERMARK);
    let unfinished = to.with_extension("tmp");
    let written = fs::write(&unfinished, read_what_is_left(&from)?);
    written.map_err(StoreError::io(unfinished.display().to_string(), "write"))?;
    publish(&unfinished, &to)
}

/// The error for a group that cannot be opened, because the store at `place` is corrupt.
pub fn affected_group(place: &str, group: GroupId) -> StoreError {
    let detail = "the corruption in the store may have cost it a vote or an entry";
    StoreError::damaged(place, format!("group {group}"), &detail)
}
