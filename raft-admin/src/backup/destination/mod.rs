//! The destinations of scheduled backups: a directory or a bucket, behind one trait.

#[cfg(feature = "s3")]
mod bucket;
#[cfg(feature = "s3")]
mod bucket_client;
mod directory;
mod interface;

use std::io;

pub(super) use self::directory::Directory;
#[cfg(test)]
pub(super) use self::interface::Pending;
pub(super) use self::interface::{Destination, INCOMPLETE};
use super::config::{BackupConfig, ValidDestination};

/// The destination that `config` names. This does not access it yet.
pub(crate) fn open(config: &BackupConfig) -> io::Result<Box<dyn Destination>> {
    Ok(match config.place().map_err(io::Error::other)? {
        ValidDestination::Directory(path) => Box::new(Directory(path)),
        #[cfg(feature = "s3")]
        ValidDestination::Bucket(access) => Box::new(bucket::Bucket::open(access)?),
    })
}

/// Opens a folder of a destination by its name. A slash in the name leads to a subfolder.
pub(crate) type Folders = Box<dyn Fn(&str) -> Box<dyn Destination> + Send + Sync>;

/// As [`open`], for a destination that is divided into folders.
pub(crate) fn open_folders(config: &BackupConfig) -> io::Result<Folders> {
    Ok(match config.place().map_err(io::Error::other)? {
        ValidDestination::Directory(path) => {
            Box::new(move |name| Box::new(Directory(path.join(name))))
        }
        #[cfg(feature = "s3")]
        ValidDestination::Bucket(access) => {
            let bucket = bucket::Bucket::open(access)?;
            Box::new(move |name| Box::new(bucket.folder(name)))
        }
    })
}
