//! Notices that a file was deleted, moved or replaced while a store has it open.

use std::io;
use std::path::{Path, PathBuf};

use crate::store::StoreError;

/// The path of an open file, and the file's identity. Writes to a deleted file succeed, and are
/// lost when it is closed.
#[derive(Debug)]
pub(crate) struct OpenFile {
    path: PathBuf,
    inode: u64,
}

impl OpenFile {
    /// The file that is at `path` now. The caller keeps it open, so no other file gets its inode.
    pub(crate) fn at(path: &Path) -> Result<Self, StoreError> {
        let inode = inode(path).map_err(StoreError::io(path.display().to_string(), "look at"))?;
        let path = path.to_path_buf();
        Ok(Self { path, inode })
    }

    /// Checks that the next opening of the store would find this file.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        use io::ErrorKind::{NotADirectory, NotFound};
        let place = || self.path.display().to_string();
        let detail = match inode(&self.path) {
            Ok(found) if found == self.inode => return Ok(()),
            Ok(_) => "it was replaced while the store was open",
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => {
                "it was deleted or moved while the store was open"
            }
            Err(error) => return Err(StoreError::io(place(), "look at")(error)),
        };
        Err(StoreError::damaged(place(), "the whole file", &detail))
    }
}

#[cfg(target_os = "linux")]
fn inode(path: &Path) -> io::Result<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, stat, statx};
    // Ask only for the inode number. Querying the file's timestamps would make Linux record new
    // ones with the next write.
    match statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO) {
        Err(rustix::io::Errno::NOSYS) => Ok(stat(path)?.st_ino),
        found => Ok(found?.stx_ino),
    }
}

#[cfg(all(unix, not(target_os = "linux")))]
fn inode(path: &Path) -> io::Result<u64> {
    std::fs::metadata(path).map(|found| std::os::unix::fs::MetadataExt::ino(&found))
}

/// Returns zero for any file that exists, because these systems have no inode numbers.
#[cfg(not(unix))]
fn inode(path: &Path) -> io::Result<u64> {
    std::fs::metadata(path).map(|_| 0)
}
