//! Tells from its metadata that a file or a directory has not changed.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    /// Zero on a system without inodes.
    pub(super) inode: u64,
    pub(super) bytes: u64,
    pub(super) modified: SystemTime,
}

impl Stamp {
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let metadata = fs::symlink_metadata(path)?;

        #[cfg(unix)]
        let inode = std::os::unix::fs::MetadataExt::ino(&metadata);
        #[cfg(not(unix))]
        let inode = 0;

        Ok(Self {
            inode,
            bytes: metadata.len(),
            modified: metadata.modified()?,
        })
    }

    /// As [`Stamp::of`], but even a change within the same tick of the file system's clock gives a different stamp. For
    /// that, the time of modification is moved into the previous tick.
    ///
    /// SQLite must not have the file open, because closing any descriptor releases its POSIX locks.
    pub(super) fn seal(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let modified = file.metadata()?.modified()?;
        file.set_modified(modified - Duration::from_nanos(1))?;
        Self::of(path)
    }
}
