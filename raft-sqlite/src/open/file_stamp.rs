//! A fingerprint of a file's metadata, by which the cache tells that the file has not changed. A
//! different fingerprint proves nothing. It is unrelated to the stamp of a command.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileStamp {
    /// Zero on a system without inodes.
    pub(super) inode: u64,
    pub(super) bytes: u64,
    pub(super) modified: SystemTime,
}

impl FileStamp {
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

    /// `None` if there is no such file.
    pub(super) fn if_exists(path: &Path) -> io::Result<Option<Self>> {
        match Self::of(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns a new stamp of the file that has this one. Even a change within the same tick of the
    /// file system's clock differs from it, because the time of modification is moved into the
    /// previous tick.
    pub(super) fn seal(self, path: &Path) -> io::Result<Self> {
        set_modified(path, self.modified - Duration::from_nanos(1))?;
        Self::of(path)
    }
}

/// Does not open the file, because closing any descriptor of it releases SQLite's POSIX locks.
#[cfg(unix)]
fn set_modified(path: &Path, time: SystemTime) -> io::Result<()> {
    use rustix::fs::{AtFlags, CWD, Timestamps, utimensat};

    let since_epoch = time
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_err(io::Error::other)?;
    let time = since_epoch.try_into().map_err(io::Error::other)?;
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    Ok(utimensat(CWD, path, &times, AtFlags::empty())?)
}

#[cfg(not(unix))]
fn set_modified(_: &Path, _: SystemTime) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}
