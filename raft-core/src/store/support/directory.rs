//! Directory operations for stores on files: creating and renaming durably, and measuring the free
//! space.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::path::Path;

use super::fsync_count::note_fsync;
use crate::store::StoreError;

/// Makes the names in `directory` durable, for files that were created, renamed or removed there.
///
/// An fsync of a file does not make its name durable. Does nothing where directories cannot be
/// synced (not on Unix); there the file system itself orders the changes of names.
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
        .map_err(StoreError::io(place, "fsync the directory"))?;
    note_fsync();
    Ok(())
}

/// The number of bytes that this process can still write on the disk of `directory`. `None` if the
/// system is not Linux, or if the file system reports no size. Most quotas do not show in this
/// number.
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

/// The size of a file, or the disk space that it has taken if that is more.
pub fn file_bytes(file: &fs::Metadata) -> u64 {
    #[cfg(unix)]
    let allocated = std::os::unix::fs::MetadataExt::blocks(file).saturating_mul(512);
    #[cfg(not(unix))]
    let allocated = 0;
    file.len().max(allocated)
}

/// Puts a finished file, or a finished directory of files, in place durably: syncs `aside`, renames
/// it to `name`, and syncs the directory around it.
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
pub(super) fn sync_whole(path: &Path) -> Result<(), StoreError> {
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
        .map_err(StoreError::io(place, "sync"))?;
    note_fsync();
    Ok(())
}

/// Creates directories that only their owner can enter: on Unix, with mode 0700.
pub fn private_directory() -> DirBuilder {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "only Unix has modes"))]
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// Creates `directory` and its missing parents, and makes each new name durable. On Unix they get
/// mode 0700, so that other users cannot read the data. A directory that exists keeps its mode.
///
/// # Errors
/// [`StoreError::Io`], and [`StoreError::Misuse`] for a symbolic link whose target is missing.
pub fn create_directory(directory: &Path) -> Result<(), StoreError> {
    if directory.is_dir() {
        return Ok(());
    }
    reject_dangling_link(directory)?;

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

/// Rejects a symbolic link whose target is missing. That is not corruption: the data may be intact
/// on a disk that is not mounted.
pub(super) fn reject_dangling_link(path: &Path) -> Result<(), StoreError> {
    let (Ok(target), Ok(false)) = (path.read_link(), path.try_exists()) else {
        return Ok(());
    };
    let detail = format!(
        "it is a link to {}, which does not exist: mount that disk, or create the empty folder if the disk is new",
        target.display()
    );
    Err(StoreError::misuse(path.display().to_string(), &detail))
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
}
