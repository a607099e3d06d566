//! Finds out which store a data directory holds.

use std::path::Path;

use raft_core::internal::stores::host_format_files;
use raft_core::store::{DirectoryPerGroup, StoreError};

use super::error::OpenError;
use super::record::Record;
use crate::kinds::StoreKind;
use crate::names::StoreName;
use crate::provider::files::{
    CATALOG, FORMAT_PREFIX, GROUPS, LOCK, StoreFiles, WATERMARK, is_bookkeeping, is_common,
    names_in,
};
use crate::registry::UNNAMED;

/// The file or folder whose name records a built-in store. It is known also to a build without that store.
pub(super) const MAIN_FILES: [(StoreKind, &str); 3] = [
    (StoreKind::Redb, "raft.redb"),
    (StoreKind::Wal, "raft.wal"),
    (StoreKind::Rocksdb, "raft.rocksdb"),
];

/// The beginnings of other names that a directory may have while its built-in store is created or rebuilt.
const NEUTRAL_PREFIXES: [&str; 4] = ["lost+found", "damaged-", "beginning-anew", "host-snapshots"];

/// The store in `directory`. If there is no record and several stores own its files, `expected` is preferred.
pub(super) fn store_in(
    directory: &Path,
    expected: Option<StoreName>,
) -> Result<Option<StoreName>, OpenError> {
    let failed = |source| OpenError::of(directory, source);
    let record = Record::read(directory).map_err(failed)?;

    if let Some(record) = record.as_ref().filter(|record| record.store != UNNAMED) {
        return record
            .store
            .parse()
            .map(Some)
            .map_err(|_| OpenError::NotRegistered {
                directory: directory.to_owned(),
                found: record.store.clone(),
            });
    }

    let expected = expected.filter(|name| name.kind().is_none());
    if let Some((kind, file)) = MAIN_FILES
        .into_iter()
        .find(|(_, file)| directory.join(file).exists())
    {
        // A registered store may be a wrapper of this one.
        let wrapper =
            expected.filter(|name| name.provider().is_ok_and(|provider| provider.owns(file)));
        return Ok(Some(wrapper.unwrap_or(kind.into())));
    }

    let is_used = record.is_some() || has_unrecorded_store(directory).map_err(failed)?;
    // A copy of a store may lack the lock. Only the built-in stores have a format file.
    let is_copy = directory.join(WATERMARK).exists()
        && !host_format_files(directory)
            .iter()
            .any(|file| file.exists());
    if is_used || is_copy {
        for name in expected.into_iter().chain(StoreName::registered()) {
            if has_files(&StoreFiles::of(&name.provider()?, directory)).map_err(failed)? {
                return Ok(Some(name));
            }
        }
    }

    if is_used {
        let directory = directory.to_owned();
        return Err(OpenError::Unnamed { directory });
    }
    Ok(None)
}

/// Whether a store that is not built in has locked the directory, and has left files there. Releases before 0.1.4 wrote no
/// record. Without a lock, the files are taken for the application's.
fn has_unrecorded_store(directory: &Path) -> Result<bool, StoreError> {
    let names = names_in(directory)?;
    if !directory.join(LOCK).exists() || names.iter().any(|name| name.starts_with(FORMAT_PREFIX)) {
        return Ok(false);
    }
    if directory.join(CATALOG).is_dir() {
        return Ok(!names_in(&directory.join(GROUPS))?.is_empty());
    }

    let is_neutral = |name: &str| {
        is_common(name)
            || is_bookkeeping(name)
            || NEUTRAL_PREFIXES
                .iter()
                .any(|prefix| name.starts_with(prefix))
            || MAIN_FILES.iter().any(|(_, file)| name.starts_with(file))
    };
    Ok(!names.iter().all(|name| is_neutral(name)))
}

fn has_files(files: &StoreFiles) -> Result<bool, StoreError> {
    if !DirectoryPerGroup::is_in(&files.directory) {
        return files.has_own_file();
    }

    let groups = files.directory.join(GROUPS);
    let names = names_in(&groups)?;
    for name in &names {
        if files.at(&groups.join(name)).has_own_file()? {
            return Ok(true);
        }
    }
    // A host without groups suits every store.
    Ok(names.is_empty())
}
