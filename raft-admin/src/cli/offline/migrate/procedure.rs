//! The steps of a migration, which are the same for a lone node and a host.
//!
//! Two copies of a node must never run:
//!
//! | step | after a crash right after it |
//! |---|---|
//! | 1. the target is marked as unfinished | the node starts on the source, never on the target |
//! | 2. the store is copied into a folder of the target, and compared | as before |
//! | 3. all other files are copied there | as before |
//! | 4. the source is retired | the node starts nowhere until the migration is repeated |
//! | 5. the folder's contents move up into the target | as before |
//! | 6. the target's mark is removed | the node starts on the target, never on the source |

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{fs, io};

use raft_backends::{StoreConfig, StoreName, StoreSettings};
use raft_core::internal::stores::UNFINISHED_FILE;

use super::files;
use crate::cli::failure::{Failure, OrFail as _};

/// The folder in the target that holds the copy until it is complete. It is inside the target,
/// because the target itself may be a mount point.
const STAGING: &str = "migrating";

/// One migration. Both directories are [resolved](files::resolve), because the marker files are
/// compared with them.
pub(super) struct Migration {
    pub(super) source: StoreConfig,
    pub(super) to: PathBuf,
    pub(super) store: StoreName,
}

impl Migration {
    pub(super) fn new(
        mut source: StoreConfig,
        to: &Path,
        store: StoreName,
    ) -> Result<Self, Failure> {
        let resolve =
            |path: &Path| files::resolve(path).or_fail(|| format!("cannot use {}", path.display()));

        source.directory = resolve(&source.directory)?;
        let to = resolve(to)?;
        Ok(Self { source, to, store })
    }

    /// The new store, with its section of the node's file.
    pub(super) fn new_store_in(&self, directory: &Path) -> StoreConfig {
        StoreSettings::of(&self.source).named(self.store, directory)
    }

    /// Adds both directories to the error of a step.
    pub(super) fn attempt<T>(&self, step: Result<T, impl Error>) -> Result<T, Failure> {
        let from = self.source.directory.display();
        step.or_fail(|| format!("cannot move {from} to {}", self.to.display()))
    }

    /// Whether an attempt has done step 1, and not step 6.
    pub(super) fn is_unfinished(&self) -> Result<bool, Failure> {
        let from = &self.source.directory;
        self.attempt(files::is_marked(&self.to, UNFINISHED_FILE, from))
    }

    pub(super) fn check_target(&self) -> Result<(), Failure> {
        let from = &self.source.directory;
        let problem = if self.to.starts_with(from) {
            "is within --from"
        } else if !self.is_unfinished()? && !self.attempt(files::is_unused(&self.to))? {
            "is not empty"
        } else if from.join(STAGING).exists() {
            "needs the name `migrating`, which a file in --from has"
        } else {
            return Ok(());
        };

        Err(Failure::new(format!(
            "{} {problem}; nothing was changed. Give --to a new directory",
            self.to.display()
        )))
    }

    /// Step 1. Returns the store for step 2. The caller keeps the source open until it is retired, so that no node starts there.
    pub(super) fn begin(&self) -> Result<StoreConfig, Failure> {
        let from = &self.source.directory;
        self.attempt(files::create_like(from, &self.to))?;
        self.attempt(files::mark(&self.to, UNFINISHED_FILE, from))?;

        let staging = self.new_store_in(&self.to.join(STAGING));
        if StoreConfig::detect(&staging.directory).is_some_and(|it| it.name() != self.store) {
            // The operator has corrected --to-store.
            self.attempt(fs::remove_dir_all(&staging.directory))?;
        }
        self.attempt(files::remove_others(&staging))?;
        Ok(staging)
    }

    /// Steps 3 to 6. The store in `staging` is closed.
    pub(super) fn finish<E: Error>(
        &self,
        staging: &StoreConfig,
        retire: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), Failure> {
        self.attempt(files::copy_others(&self.source, staging, &self.to))?;
        self.attempt(retire())?;
        self.complete()
    }

    /// Steps 5 and 6, as far as they are still to be done. The source is retired.
    pub(super) fn complete(&self) -> Result<(), Failure> {
        let is_unfinished = self.is_unfinished()?;
        if is_unfinished {
            self.attempt(files::move_up(&self.to.join(STAGING), &self.to))?;
        }

        self.attempt(match StoreConfig::detect(&self.to) {
            Some(found) if found.name() != self.store => Err(io::Error::other(format!(
                "the data was moved to a {} store: name that in --to-store",
                found.name()
            ))),
            Some(_) if is_unfinished => files::unmark(&self.to, UNFINISHED_FILE),
            Some(_) => Ok(()),
            None => Err(io::Error::other(
                "the data was moved there, and that copy is gone: mount it, or replace the node",
            )),
        })
    }
}
