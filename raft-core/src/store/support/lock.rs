//! Locks a store's directory, so that two processes never run on the same data.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

use super::directory_format;
use super::folders::moves::finish_moves;
use super::folders::owner::{claim_log, lock_folders};
use crate::store::StoreError;

/// Exclusive ownership of a directory, against other processes and other stores of this process.
/// The system releases it when the value is dropped or the process dies.
#[derive(Debug)]
pub struct DirectoryLock {
    /// The locked files: the lock file, and the store's folders that are links or mount points.
    files: Vec<File>,
}

impl DirectoryLock {
    /// Takes the directory by locking the file `lock` in it, and the folders of a store that are
    /// links or mount points.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if it has an owner, [`StoreError::Io`] if the file cannot be locked.
    /// [`StoreError::Format`] if a later build has recorded a format that this one cannot read;
    /// nothing is written then. [`StoreError::Misuse`] if its log is a link to that of a different
    /// data directory.
    pub fn acquire(directory: &Path) -> Result<Self, StoreError> {
        directory_format::check(directory, false)?;
        Self::take(directory)
    }

    /// A no-op lock, for a directory within one that is already locked.
    pub(crate) fn inherited() -> Self {
        Self { files: Vec::new() }
    }

    fn take(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("lock");
        let place = path.display().to_string();
        let mut options = File::options();
        let file = options
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(StoreError::io(&place, "open the lock"))?;
        match file.try_lock() {
            Ok(()) => {
                let mut lock = Self { files: vec![file] };
                lock_folders(directory, File::try_lock, &mut lock.files)?;
                claim_log(directory)?;

                // Complete interrupted moves first, so that the new owner never sees half of a
                // folder's content.
                finish_moves(directory)?;
                Ok(lock)
            }
            Err(TryLockError::WouldBlock) => Err(StoreError::InUse {
                place: directory.display().to_string(),
            }),
            Err(TryLockError::Error(error)) => Err(StoreError::io(place, "lock")(error)),
        }
    }

    /// Keeps owners out of the directory while a tool reads it. Other tools may read it at the same
    /// time. Writes nothing: a directory without the lock file, such as a copy, has no owner to
    /// keep out.
    ///
    /// # Errors
    /// As [`DirectoryLock::acquire`].
    pub fn share(directory: &Path) -> Result<Self, StoreError> {
        directory_format::check(directory, false)?;
        Self::take_shared(directory)
    }

    fn take_shared(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("lock");
        let place = path.display().to_string();
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self { files: Vec::new() });
            }
            opened => opened.map_err(StoreError::io(&place, "open the lock"))?,
        };
        match file.try_lock_shared() {
            Ok(()) => {
                let mut lock = Self { files: vec![file] };
                lock_folders(directory, File::try_lock_shared, &mut lock.files)?;
                Ok(lock)
            }
            Err(TryLockError::WouldBlock) => Err(StoreError::InUse {
                place: directory.display().to_string(),
            }),
            Err(TryLockError::Error(error)) => Err(StoreError::io(place, "lock")(error)),
        }
    }
}

/// As [`DirectoryLock::acquire`], and also accepts the directory of a host.
///
/// # Errors
/// As [`DirectoryLock::acquire`].
pub fn lock_host_directory(directory: &Path) -> Result<DirectoryLock, StoreError> {
    directory_format::check(directory, true)?;
    DirectoryLock::take(directory)
}

/// As [`DirectoryLock::share`], and also accepts the directory of a host.
///
/// # Errors
/// As [`DirectoryLock::acquire`].
pub fn share_host_directory(directory: &Path) -> Result<DirectoryLock, StoreError> {
    directory_format::check(directory, true)?;
    DirectoryLock::take_shared(directory)
}

impl Drop for DirectoryLock {
    /// The lock is released explicitly, because closing the file is not enough: a child process
    /// that another thread is just starting shares the open file until it runs its own program.
    fn drop(&mut self) {
        // Unlock the lock file last, so that the next owner finds the folders unlocked.
        for file in self.files.iter().rev() {
            if let Err(error) = file.unlock() {
                tracing::debug!(%error, "the lock ends with its file");
            }
        }
    }
}
