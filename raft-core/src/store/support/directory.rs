//! Directories of stores on files: durable names, and one owner at a time.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::path::Path;

use super::directory_format;
use crate::store::StoreError;

/// Makes the names in `directory` durable, for files that were created, renamed or removed there.
///
/// An fsync of a file does not make its name durable. Does nothing where directories cannot be synced (not on
/// Unix); there the file system itself orders the changes of names.
///
/// # Errors
/// [`StoreError::Io`]; final, like every failed fsync.
pub fn sync_directory(directory: &Path) -> Result<(), StoreError> {
    if !cfg!(unix) {
        return Ok(());
    }
    let place = directory.display().to_string();
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(StoreError::io(place, "fsync the directory"))
}

/// The number of bytes that this process can still write on the disk of `directory`. `None` if the system is not
/// Linux, or if the file system reports no size. Most quotas do not show in this number.
///
/// # Errors
/// [`StoreError::Io`].
pub fn free_bytes(directory: &Path) -> Result<Option<u64>, StoreError> {
    #[cfg(target_os = "linux")]
    {
        let disk = rustix::fs::statvfs(directory).map_err(io::Error::from);
        let place = directory.display().to_string();
        let disk = disk.map_err(StoreError::io(place, "measure the free space"))?;
        Ok((disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize)))
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = directory;
        Ok(None)
    }
}

/// The size of the files in `directory` and the directories within. Files that are removed meanwhile may be missing.
/// A directory that this process may not read, such as `lost+found`, is not the node's and counts as empty.
///
/// # Errors
/// [`StoreError::Io`].
pub(crate) fn stored_bytes(directory: &Path) -> Result<u64, StoreError> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    let place = directory.display().to_string();
    let listed = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => return Ok(0),
        listed => listed.map_err(StoreError::io(&place, "list"))?,
    };
    let mut bytes = 0;
    for item in listed {
        let item = item.map_err(StoreError::io(&place, "list"))?;
        bytes += match item.metadata() {
            Ok(found) if found.is_dir() => stored_bytes(&item.path())?,
            Ok(found) => file_bytes(&found),
            Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => 0,
            Err(error) => return Err(StoreError::io(&place, "measure the files")(error)),
        };
    }
    Ok(bytes)
}

/// The size of a file, or the disk space that it has taken if that is more.
pub fn file_bytes(file: &fs::Metadata) -> u64 {
    #[cfg(unix)]
    let allocated = std::os::unix::fs::MetadataExt::blocks(file).saturating_mul(512);
    #[cfg(not(unix))]
    let allocated = 0;
    file.len().max(allocated)
}

/// Puts a finished file, or a finished directory of files, in place durably: syncs `aside`, renames it to
/// `name`, and syncs the directory around it.
///
/// A crash leaves either `aside` alone, which must be ignored, or the whole under its name.
///
/// # Errors
/// [`StoreError::Io`].
pub fn publish(aside: &Path, name: &Path) -> Result<(), StoreError> {
    sync_whole(aside)?;
    let place = aside.display().to_string();
    fs::rename(aside, name).map_err(StoreError::io(place, "rename"))?;
    sync_directory(name.parent().unwrap_or(Path::new(".")))
}

/// Syncs a file, or a directory with everything in it.
fn sync_whole(path: &Path) -> Result<(), StoreError> {
    let place = path.display().to_string();
    if path.is_dir() {
        let listed = fs::read_dir(path).map_err(StoreError::io(&place, "list"))?;
        for item in listed {
            sync_whole(&item.map_err(StoreError::io(&place, "list"))?.path())?;
        }
        return sync_directory(path);
    }
    File::options()
        .write(true)
        .open(path)
        .and_then(|file| file.sync_all())
        .map_err(StoreError::io(place, "sync"))
}

/// Creates directories that only their owner can enter: on Unix, with mode 0700.
pub fn private_directory() -> DirBuilder {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "only Unix has modes"))]
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// Creates `directory` and its missing parents, and makes each new name durable. On Unix they get mode 0700, so that other
/// users cannot read the data. A directory that exists keeps its mode.
///
/// # Errors
/// [`StoreError::Io`].
pub fn create_directory(directory: &Path) -> Result<(), StoreError> {
    if directory.is_dir() {
        return Ok(());
    }
    let parent = match directory.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    create_directory(parent)?;
    let place = directory.display().to_string();
    match private_directory().create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => {}
        done => done.map_err(StoreError::io(place, "create the directory"))?,
    }
    sync_directory(parent)
}

/// Exclusive ownership of a directory, against other processes and other stores of this process. The system
/// releases it when the value is dropped or the process dies.
#[derive(Debug)]
pub struct DirectoryLock {
    file: Option<File>,
}

impl DirectoryLock {
    /// Takes the directory by locking the file `lock` in it.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if it has an owner, [`StoreError::Io`] if the file cannot be locked.
    /// [`StoreError::Format`] if a later build has recorded a format that this one cannot read; nothing is
    /// written then.
    pub fn acquire(directory: &Path) -> Result<Self, StoreError> {
        directory_format::check(directory, false)?;
        Self::take(directory)
    }

    /// A lock of nothing, for a directory within one that is locked.
    pub(crate) fn inherited() -> Self {
        Self { file: None }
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
            Ok(()) => Ok(Self { file: Some(file) }),
            Err(TryLockError::WouldBlock) => Err(StoreError::InUse {
                place: directory.display().to_string(),
            }),
            Err(TryLockError::Error(error)) => Err(StoreError::io(place, "lock")(error)),
        }
    }

    /// Keeps owners out of the directory while a tool reads it. Other tools may read it at the same time.
    /// Writes nothing: a directory without the lock file, such as a copy, has no owner to keep out.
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
                return Ok(Self { file: None });
            }
            opened => opened.map_err(StoreError::io(&place, "open the lock"))?,
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(Self { file: Some(file) }),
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
    /// The lock is released explicitly, because closing the file is not enough: a child process that
    /// another thread is just starting shares the open file until it runs its own program.
    fn drop(&mut self) {
        if let Some(Err(error)) = self.file.as_ref().map(File::unlock) {
            tracing::debug!(%error, "the lock ends with its file");
        }
    }
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_directories_are_private_and_an_existing_one_keeps_its_mode() {
        use std::os::unix::fs::PermissionsExt as _;
        let place = tempfile::tempdir().unwrap();
        let mode = |name| {
            place
                .path()
                .join(name)
                .metadata()
                .unwrap()
                .permissions()
                .mode()
                & 0o777
        };
        fs::set_permissions(&place, fs::Permissions::from_mode(0o755)).unwrap();

        create_directory(place.path()).unwrap();
        create_directory(&place.path().join("data/1")).unwrap();

        assert_eq!([".", "data", "data/1"].map(mode), [0o755, 0o700, 0o700]);
    }

    #[test]
    fn a_file_system_without_a_size_is_not_full() {
        assert_eq!(free_bytes(Path::new("/proc")).unwrap(), None);
    }

    /// For root the directory is readable, and empty.
    #[test]
    fn a_directory_of_a_different_user_does_not_hide_the_size_of_the_files() {
        use std::os::unix::fs::PermissionsExt as _;
        let data = tempfile::tempdir().unwrap();
        fs::write(data.path().join("file"), [1; 8192]).unwrap();
        let foreign = data.path().join("lost+found");
        fs::create_dir(&foreign).unwrap();
        fs::set_permissions(&foreign, fs::Permissions::from_mode(0o000)).unwrap();
        assert!(stored_bytes(data.path()).unwrap() >= 8192);
        fs::remove_dir(foreign).unwrap();
    }
}
