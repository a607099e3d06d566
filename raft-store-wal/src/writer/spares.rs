//! Spare files, which become the next segments: the files of purged segments, or else a
//! preallocated empty one.
//!
//! Overwriting a used file is faster than writing a new one (see `room`). A purge frees all
//! segments since the previous snapshot, and the log needs as many until the next one, so several
//! spares are kept.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use raft_core::internal::stores::is_reserve_in_use;
use raft_core::store::{StoreError, file_bytes, free_bytes};

use crate::config::WalConfig;
use crate::format::segment;
use crate::writer::synced_file::SyncedFile;

/// The name of the file that is used first. Further ones have a hyphen and their former number
/// after it.
const FIRST: &str = "spare";
/// A disk with room for fewer segments is getting full.
const FREE_SEGMENTS_MIN: u64 = 64;

/// The file for the next segment. It does not exist if there is no spare file.
pub(crate) fn next(directory: &Path) -> Result<PathBuf, StoreError> {
    let existing = list(directory)?.into_iter().next();
    Ok(existing.unwrap_or_else(|| directory.join(FIRST)))
}

/// Makes sure that the file at `path` exists, and takes disk space for `bytes` of it unless that
/// would fill the disk. A crash may undo this, so each opening does it again.
pub(crate) fn allocate(path: &Path, bytes: u64) -> Result<(), StoreError> {
    let place = path.display().to_string();
    let file = SyncedFile::open(path, true).map_err(StoreError::io(&place, "open"))?;
    let metadata = fs::metadata(path).map_err(StoreError::io(&place, "stat"))?;
    let missing = bytes.saturating_sub(file_bytes(&metadata));
    if missing == 0 {
        return Ok(());
    }
    let is_full = path
        .parent()
        .map(data_directory)
        .is_some_and(is_reserve_in_use);
    // Check first, because a failed allocation keeps all the space that it has taken.
    let allocated = match free_bytes(path)? {
        _ if is_full => Err(io::ErrorKind::StorageFull.into()),
        Some(free) if free / 2 < missing => Err(io::ErrorKind::StorageFull.into()),
        Some(_) | None => file.allocate(bytes),
    };
    allocated.map_err(StoreError::io(place, "allocate"))
}

/// Keeps the files of these segments as spare ones, and removes those beyond the limit. The caller
/// syncs the directory.
pub(crate) fn keep(
    directory: &Path,
    segments: &[u64],
    config: &WalConfig,
) -> Result<(), StoreError> {
    for number in segments {
        keep_one(directory, *number, config)?;
    }
    trim(directory, config)
}

/// Removes the spare files beyond the limit. A crash may bring them back, which does no harm.
pub(crate) fn trim(directory: &Path, config: &WalConfig) -> Result<(), StoreError> {
    // The free space is only advice, so a failure to measure it does not stop the node.
    let free = match is_reserve_in_use(data_directory(directory)) {
        true => Some(0),
        false => free_bytes(directory).ok().flatten(),
    };
    keep_first(directory, limit(config, free))
}

/// Removes the spare files after the first `count`.
pub(crate) fn keep_first(directory: &Path, count: usize) -> Result<(), StoreError> {
    for path in list(directory)?.iter().skip(count) {
        fs::remove_file(path).map_err(StoreError::io(path.display().to_string(), "remove"))?;
    }
    Ok(())
}

/// The number of files to keep on a disk with `free` bytes. A disk that is getting full gets its
/// space back.
fn limit(config: &WalConfig, free: Option<u64>) -> usize {
    match free {
        Some(free) if free / FREE_SEGMENTS_MIN < config.segment.0 => 1,
        Some(_) | None => config.spare_segments.get(),
    }
}

fn keep_one(directory: &Path, number: u64, config: &WalConfig) -> Result<(), StoreError> {
    let path = segment::path_of(directory, number);
    let place = path.display().to_string();
    let metadata = fs::metadata(&path).map_err(StoreError::io(&place, "stat"))?;
    // A commit larger than a segment makes a file that is too large to be kept.
    if metadata.len() > config.segment.0.saturating_mul(2) {
        return fs::remove_file(&path).map_err(StoreError::io(&place, "remove"));
    }
    let first_bytes = match fs::metadata(directory.join(FIRST)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        found => Some(found.map_err(StoreError::io(&place, "look for"))?.len()),
    };
    // A used file replaces one that was never written to its end.
    let name = match first_bytes.is_some_and(|bytes| bytes >= metadata.len().min(config.segment.0))
    {
        true => format!("{FIRST}-{number:016x}"),
        false => FIRST.to_owned(),
    };
    fs::rename(&path, directory.join(name)).map_err(StoreError::io(&place, "rename"))
}

/// The spare files, in the order in which they are used.
fn list(directory: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let is_number = |text: &str| u64::from_str_radix(text, 16).is_ok();
    segment::list_by(directory, |name| {
        let rest = name.strip_prefix(FIRST)?;
        let is_spare = rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number);
        is_spare.then(|| directory.join(name))
    })
}

/// The node's directory, which contains the directory `log`.
pub(crate) fn data_directory(log: &Path) -> &Path {
    log.parent().unwrap_or(log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_getting_full_keeps_one_file() {
        let free = [Some(0), Some((1 << 30) - 1), Some(1 << 30), None];
        let kept = free.map(|free| limit(&WalConfig::default(), free));
        assert_eq!(kept, [1, 1, 32, 32]);
    }
}
