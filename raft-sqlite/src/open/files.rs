//! The files of a database, and their replacement by a restore.
//!
//! ```text
//! NAME, NAME-wal, NAME-shm   SQLite's files
//! NAME-lock                  held while a lone database is open
//! NAME-empty                 a new database, until it is complete and durable
//! NAME-scratch/              snapshots that are being loaded; emptied at each start
//! NAME-new                   a complete and durable state that replaces SQLite's files
//! ```
//!
//! SQLite would apply the old WAL to the new file, so one rename cannot replace a database. A
//! restore counts from the rename to `NAME-new`, and a start finishes it from there.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{self, Path, PathBuf};

use raft_core::StateMachineError;
use raft_core::store::{create_directory, publish, sync_directory};

use crate::error::Error;

/// The suffixes of the files that SQLite keeps beside a database.
const COMPANIONS: [&str; 3] = ["-wal", "-shm", "-journal"];

/// The name of a database in the directory of its group.
pub(crate) const FILE_NAME: &str = "sqlite.db";

#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) main: PathBuf,
    pub(super) directory: PathBuf,
}

/// Keeps a second state machine from the files.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Files {
    /// Creates the directory of `file` if it is missing.
    pub(crate) fn of(file: &Path) -> Result<Self, Error> {
        // SQLite follows a symbolic link, and keeps the WAL beside its target.
        let main = fs::canonicalize(file).or_else(|_| path::absolute(file))?;
        let Some(directory) = main.parent().map(Path::to_owned) else {
            return Err(Error::rejected("this is not the name of a file"));
        };
        create_directory(&directory)?;
        Ok(Self { main, directory })
    }

    /// The files in the directory of a group, if none is a symbolic link.
    pub(super) fn within(directory: PathBuf) -> Self {
        Self {
            main: directory.join(FILE_NAME),
            directory,
        }
    }

    pub(crate) fn wal(&self) -> PathBuf {
        with_suffix(&self.main, "-wal")
    }

    pub(crate) fn scratch(&self) -> PathBuf {
        with_suffix(&self.main, "-scratch")
    }

    pub(crate) fn lock(&self) -> Result<Lock, Error> {
        Lock::take(&with_suffix(&self.main, "-lock"))
    }

    /// Finishes a restore that a crash has interrupted.
    pub(crate) fn recover(&self) -> Result<(), Error> {
        if self.replacement().try_exists()? {
            // A killed process may have left the rename undone on the disk.
            sync_directory(&self.directory)?;
            self.finish_replacement()?;
        }
        Ok(())
    }

    /// If the database is missing, lets `create` make a durable one aside, and puts that in place.
    /// A power failure could otherwise leave a part of its first page, which looks like corruption.
    pub(super) fn create_if_missing(
        &self,
        create: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self.main.try_exists()? {
            return Ok(());
        }

        // SQLite would apply the WAL of a database that was removed to the new one.
        if self.wal().try_exists()? {
            self.remove_companions()?;
        }

        let aside = with_suffix(&self.main, "-empty");
        ignore_missing(fs::remove_file(&aside))?;
        create(&aside)?;
        Ok(fs::rename(aside, &self.main)?)
    }

    /// Makes `staged` the database, durably. Open connections keep the former files.
    pub(crate) fn replace_by(&self, staged: &Path) -> Result<(), Error> {
        publish(staged, &self.replacement())?;
        self.finish_replacement()
    }

    /// Names the database in an error of this node's own state. Corruption then leads to the node's
    /// repair.
    pub(crate) fn blame(&self, error: Error) -> Error {
        match error.at(&self.main) {
            Error::Corrupt(cause) => {
                let mut paths = vec![self.main.clone()];
                paths.extend(COMPANIONS.map(|suffix| with_suffix(&self.main, suffix)));
                Error::Corrupt(StateMachineError::corrupt(cause, paths).into())
            }
            other => other,
        }
    }

    fn replacement(&self) -> PathBuf {
        with_suffix(&self.main, "-new")
    }

    fn finish_replacement(&self) -> Result<(), Error> {
        self.remove_companions()?;
        Ok(publish(&self.replacement(), &self.main)?)
    }

    fn remove_companions(&self) -> Result<(), Error> {
        for suffix in COMPANIONS {
            ignore_missing(fs::remove_file(with_suffix(&self.main, suffix)))?;
        }
        Ok(sync_directory(&self.directory)?)
    }
}

impl Lock {
    pub(super) fn take(path: &Path) -> Result<Self, Error> {
        let file = File::create(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(in_use()),
            Err(TryLockError::Error(error)) => Err(error.into()),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting has the descriptor.
        let _ = self.0.unlock();
    }
}

pub(super) fn in_use() -> Error {
    Error::Failed(
        "the database is in use: stop the other node, or choose a different directory".into(),
    )
}

pub(crate) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

pub(crate) fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
