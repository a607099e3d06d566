//! The names of the snapshot files, and the listing of their metadata.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use super::format;
use crate::id::{LogId, LogIndex, Term};
use crate::snapshot::SnapshotMeta;
use crate::store::StoreError;
use crate::store::support::lock::DirectoryLock;

/// An open directory, locked against others.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) path: PathBuf,
    _lock: DirectoryLock,
}

impl Files {
    pub(super) fn new(path: PathBuf, lock: DirectoryLock) -> Self {
        Self { path, _lock: lock }
    }

    /// A number that is unique in this process. So it also differs from the numbers of sinks that
    /// have outlived an earlier store in this directory.
    pub(super) fn next_number(&self) -> u64 {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn place(&self) -> String {
        self.path.display().to_string()
    }

    /// A path that no other unfinished snapshot uses.
    pub(super) fn unfinished_path(&self, id: LogId) -> PathBuf {
        let number = self.next_number();
        self.path.join(format!("{}.{number}{UNFINISHED}", stem(id)))
    }

    pub(super) fn finished_path(&self, id: LogId) -> PathBuf {
        self.path.join(finished_name(id))
    }

    /// The last entry of the newest finished snapshot, by the names of the files.
    pub(super) fn newest_finished(&self) -> Result<Option<LogId>, StoreError> {
        let names = self.names()?;
        let finished = names.iter().filter_map(|name| parse_name(name));
        Ok(finished.max_by_key(|id| (id.index, id.term)))
    }

    /// The names in the directory. Names that are not UTF-8 are ignored, because this store creates
    /// none.
    pub(super) fn names(&self) -> Result<Vec<String>, StoreError> {
        let failed = || StoreError::io(self.place(), "list the directory");
        let mut names = Vec::new();
        for item in fs::read_dir(&self.path).map_err(failed())? {
            let name = item.map_err(failed())?.file_name();
            names.extend(name.into_string().ok());
        }
        Ok(names)
    }

    pub(super) fn remove_unfinished(&self) -> Result<(), StoreError> {
        for name in self.names()? {
            if name.ends_with(UNFINISHED) {
                remove(&self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// The description of every finished snapshot, the newest first.
    pub(super) fn describe_all(&self) -> Result<Vec<Result<SnapshotMeta, StoreError>>, StoreError> {
        let is_gone = |name: &String| {
            let found = self.path.join(name).symlink_metadata();
            found.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
        };
        loop {
            let mut names = self.names()?;
            names.retain(|name| name.ends_with(FINISHED));
            names.sort_by(|one, other| other.cmp(one));
            let described = Vec::from_iter(names.iter().map(|name| self.describe(name)));
            // A different thread may have replaced a snapshot meanwhile by a newer one, which is
            // missing from `names`. If so, list the directory again.
            let mut results = names.iter().zip(&described);
            if !results.any(|(name, result)| result.is_err() && is_gone(name)) {
                return Ok(described);
            }
        }
    }

    pub(super) fn describe(&self, name: &str) -> Result<SnapshotMeta, StoreError> {
        let path = self.path.join(name);
        let Some(id) = parse_name(name) else {
            let place = path.display().to_string();
            let detail = "a snapshot's name is its last index and term";
            return Err(StoreError::damaged(place, "the file's name", &detail));
        };
        let (meta, _) = format::open(&path)?;
        check_name(&path, id, &meta)?;
        Ok(meta)
    }
}

pub(super) const FINISHED: &str = ".snap";
pub(super) const UNFINISHED: &str = ".tmp";

pub(super) fn stem(id: LogId) -> String {
    format!("{:020}-{:020}", id.index.get(), id.term.get())
}

pub(super) fn finished_name(id: LogId) -> String {
    format!("{}{FINISHED}", stem(id))
}

fn parse_name(name: &str) -> Option<LogId> {
    parse_stem(name.strip_suffix(FINISHED)?)
}

pub(super) fn parse_stem(text: &str) -> Option<LogId> {
    let (index, term) = text.split_once('-')?;
    let id = LogId::new(
        Term::new(term.parse().ok()?),
        LogIndex::new(index.parse().ok()?),
    );
    (stem(id) == text).then_some(id)
}

/// Rejects a file whose name does not fit its description, because it was renamed or swapped.
pub(super) fn check_name(path: &Path, named: LogId, meta: &SnapshotMeta) -> Result<(), StoreError> {
    if meta.id() == named {
        return Ok(());
    }
    let place = path.display().to_string();
    let detail = format!("the file holds {meta}");
    Err(StoreError::damaged(place, "the file's name", &detail))
}

pub(super) fn remove(path: &Path) -> Result<(), StoreError> {
    let place = path.display().to_string();
    fs::remove_file(path).map_err(StoreError::io(place, "remove"))
}
