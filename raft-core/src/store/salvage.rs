//! What is left of a host's corrupt store: the readable parts of each group, and a marker file if
//! whole groups may be lost.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs};

use super::error::StoreError;
use super::log::LogBounds;
use super::rebuild::names_for_damaged;
use super::snapshot::SnapshotStore;
use super::stable::StableKey;
use super::stable_record::StableRecord;
use super::support::directory::{create_directory, publish};
use crate::entry::Entry;

/// The readable parts of a replica that may have lost a vote or an entry. Any of them may be
/// outdated.
#[non_exhaustive]
pub struct Salvage {
    /// The newest bounds of the log that are known.
    pub bounds: LogBounds,
    /// The intact entries that certainly belong to the group. There may be gaps.
    pub entries: Vec<Entry>,
    /// The stable records.
    pub records: BTreeMap<StableKey, Vec<u8>>,
    /// The snapshots, for reading.
    pub snapshots: Arc<dyn SnapshotStore>,
}

impl Salvage {
    /// A replica of which only these snapshots are left.
    pub fn new(snapshots: Arc<dyn SnapshotStore>) -> Self {
        Self {
            bounds: LogBounds::default(),
            entries: Vec::new(),
            records: BTreeMap::new(),
            snapshots,
        }
    }

    /// `None` if the record is missing or corrupt.
    pub(crate) fn record<R: StableRecord>(&self) -> Result<Option<R>, StoreError> {
        match self.records.get(&R::KEY) {
            Some(stored) => unless_corrupt(R::from_record(stored)),
            None => Ok(None),
        }
    }
}

impl fmt::Debug for Salvage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Salvage")
            .field("bounds", &self.bounds)
            .finish_non_exhaustive()
    }
}

/// Turns corruption into `None`.
///
/// # Errors
/// Every other error of `result`, because its cause may be fixed.
pub fn unless_corrupt<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.is_damage() => Ok(None),
        other => other.map(Some),
    }
}

/// Durably writes a marker file into the rebuild's directory `aside`, which says that whole groups
/// may have been lost.
///
/// # Errors
/// [`StoreError::Io`].
pub fn note_unnamed_loss(aside: &Path, reason: &str) -> Result<(), StoreError> {
    create_directory(aside)?;
    let path = aside.join(NOTE);
    let unfinished = path.with_extension("tmp");
    let written = fs::write(&unfinished, format!("{reason}\n{ADVICE}\n"));
    written.map_err(StoreError::io(unfinished.display().to_string(), "write"))?;
    publish(&unfinished, &path)
}

/// The marker file of [`note_unnamed_loss`] in the host's `directory`. `None` if there is none, or
/// an operator has deleted it. Blocks.
pub fn unnamed_loss(directory: &Path) -> Option<PathBuf> {
    let mut notes = names_for_damaged().map(|name| directory.join(name).join(NOTE));
    notes.find(|note| note.exists())
}

const NOTE: &str = "lost-groups";
const ADVICE: &str = "Groups with a quorum on other hosts come back by themselves. Check that no other group is missing, \
                      recover or restore those that are, and then delete this file.";
