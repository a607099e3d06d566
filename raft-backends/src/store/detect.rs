//! Finds out which store a data directory holds.
//!
//! A new, empty store beside an existing one would forget the node's votes. So a changed `store`
//! key must be an error. A registered store is known by its record, and a built-in one by its main
//! file. Without either, each registered store is asked whether it owns the files.

use std::path::Path;

use raft_core::internal::stores::{
    MAIN_FILES, has_foreign_store, holds_data, host_format_files, store_of,
};
use raft_core::store::{DirectoryPerGroup, StoreError};

use super::error::OpenError;
use super::record::Record;
use crate::kinds::StoreKind;
use crate::names::StoreName;
use crate::provider::files::{GROUPS, StoreFiles, WATERMARK, content_of, names_in};
use crate::registry::UNNAMED;

/// The store in `directory`. If there is no record and several stores own its files, `expected` is
/// preferred.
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

    // The opening reports a log that cannot be read, such as one behind a dangling link.
    let has_log = |name: &str| !matches!(holds_data(&directory.join(name)), Ok(false));
    // An empty folder is unused, but it may be all that tells a tool which store has lost its log.
    let has_lost_log = |name: &str| {
        expected.is_none() && directory.join(name).exists() && directory.join(WATERMARK).exists()
    };
    let find = |test: &dyn Fn(&str) -> bool| MAIN_FILES.into_iter().find(|(_, file)| test(file));
    let main = find(&has_log).or_else(|| find(&has_lost_log));

    let is_log = |name: &String| store_of(name).is_some() && (has_log(name) || has_lost_log(name));
    let has_engine = names_in(directory).map_err(failed)?.iter().any(is_log);

    let expected = expected.filter(|name| name.kind().is_none());
    if let Some((built_in, file)) = main {
        // A registered store may be a wrapper of this one.
        let wrapper =
            expected.filter(|name| name.provider().is_ok_and(|provider| provider.owns(file)));
        let mut kinds = StoreKind::ALL.into_iter().map(StoreName::from);
        return Ok(wrapper.or_else(|| kinds.find(|name| name.as_str() == built_in)));
    }

    // A program may have opened its store by itself, with no record or with that of an unnamed
    // store.
    let is_used = record.is_some() || has_engine || has_foreign_store(directory).map_err(failed)?;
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

fn has_files(files: &StoreFiles) -> Result<bool, StoreError> {
    if !DirectoryPerGroup::is_in(&files.directory) {
        return files.has_own_file();
    }

    let groups = files.directory.join(GROUPS);
    let names = content_of(&groups)?;
    for name in &names {
        if files.at(&groups.join(name)).has_own_file()? {
            return Ok(true);
        }
    }
    // A host without groups is compatible with every store.
    Ok(names.is_empty())
}
