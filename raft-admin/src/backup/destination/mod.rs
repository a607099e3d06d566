//! The places that store scheduled backups.

#[cfg(feature = "s3")]
mod bucket;
mod directory;

use std::{fmt, io};

use futures_util::future::BoxFuture;

pub(super) use self::directory::Directory;
use super::config::{BackupConfig, Place};
use super::stream::{BackupStream, Pieces};

/// The end of the name of a file that is still being written, or whose writer was interrupted.
pub(super) const INCOMPLETE: &str = ".incomplete";

pub(super) type Pending<'a, T> = BoxFuture<'a, io::Result<T>>;

/// A flat collection of named files. Several nodes may use it at once. `Display` gives its location, without secrets.
pub(crate) trait Destination: fmt::Display + Send + Sync {
    /// The names of all files, in any order.
    fn list(&self) -> Pending<'_, Vec<String>>;

    /// Stores a file. It is durable on return, and never visible under `name` unless it is complete. A crash may leave
    /// a file with [`INCOMPLETE`] after that name. The write must leave `reserve` bytes free on a local disk.
    fn write<'a>(&'a self, name: &'a str, file: BackupStream, reserve: u64) -> Pending<'a, ()>;

    /// The content of a file. The error is of kind `NotFound` if there is no such file.
    fn read<'a>(&'a self, name: &'a str) -> Pending<'a, Pieces>;

    /// Deletes a file, if it exists.
    fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()>;
}

/// The destination that `config` names. This does not access it yet.
pub(crate) fn open(config: &BackupConfig) -> io::Result<Box<dyn Destination>> {
    Ok(match config.place().map_err(io::Error::other)? {
        Place::Directory(path) => Box::new(Directory(path)),
        #[cfg(feature = "s3")]
        Place::Bucket(access) => Box::new(bucket::Bucket::open(access)?),
    })
}
