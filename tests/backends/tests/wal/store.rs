//! This store, as the shared tests see it. Its segments are small, so that their entries fill
//! several.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::store::{HostStore, ReadOnlyStores, StoreError, Stores};

use crate::shared::files::{change, remove};
use crate::shared::rebuild::Corruption;
use crate::shared::used::Filled;
pub(crate) use crate::used::open_small as open;
use crate::used::{frames, segments, small};

pub(crate) const MAIN: &str = "raft.wal";

pub(crate) const CORRUPTIONS: &[Corruption] = &[
    (flip_in_the_last_frame, true),
    (|it| remove(&newest_file(it.path())), true),
    (|it| change(&newest_file(it.path()), Vec::clear), true),
    (overwrite_every_segment, false),
    (replace_the_log_by_a_file, false),
];

fn flip_in_the_last_frame(filled: &Filled) {
    change(&newest_file(filled.path()), |bytes| {
        let last = frames(bytes).pop().expect("a frame");
        bytes[last.start + 60] ^= 1;
    });
}

fn overwrite_every_segment(filled: &Filled) {
    for segment in segments(filled.path()) {
        fs::write(segment, "my notes\n".repeat(500)).expect("write");
    }
}

fn replace_the_log_by_a_file(filled: &Filled) {
    remove(&filled.main());
    fs::write(filled.main(), "my notes").expect("write");
}

pub(crate) fn open_host_or_rebuild(directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    let store = raft_store_wal::open_host_or_rebuild(directory, &small())?;
    Ok(Box::new(store))
}

pub(crate) fn open_read_only(directory: &Path) -> Result<ReadOnlyStores, StoreError> {
    raft_store_wal::open_read_only(directory)
}

pub(crate) fn open_or_rebuild(directory: &Path) -> Result<Stores, StoreError> {
    raft_store_wal::open_or_rebuild(directory, &small())
}

pub(crate) fn rebuild(directory: &Path, reason: &str) -> Result<Stores, StoreError> {
    raft_store_wal::rebuild(directory, &small(), reason)
}

/// The file with the newest entries.
pub(crate) fn newest_file(directory: &Path) -> PathBuf {
    segments(directory).pop().expect("a segment")
}
