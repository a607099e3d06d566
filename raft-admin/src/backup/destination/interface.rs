//! The operations that the schedule and a restore need from a destination.

use std::{fmt, io};

use futures_util::future::BoxFuture;

use crate::backup::stream::{BackupStream, Pieces};

/// The end of the name of a file that is still being written, or whose writer was interrupted.
pub(crate) const INCOMPLETE: &str = ".incomplete";

pub(crate) type Pending<'a, T> = BoxFuture<'a, io::Result<T>>;

/// A flat collection of named files. Several nodes may use it at once. `Display` gives its location, without secrets.
pub(crate) trait Destination: fmt::Display + Send + Sync {
    /// The names of the files that begin with `prefix`, in any order.
    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>>;

    /// As [`Self::list`], for the folders beside those files.
    #[cfg(feature = "client")]
    fn folders<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>>;

    /// Stores a file. It is durable on return, and never visible under `name` unless it is complete. A crash may leave
    /// a file with [`INCOMPLETE`] after that name. The write must leave `reserve` bytes free on a local disk.
    fn write<'a>(&'a self, name: &'a str, file: BackupStream, reserve: u64) -> Pending<'a, ()>;

    /// The content of a file. The error is of kind `NotFound` if there is no such file.
    fn read<'a>(&'a self, name: &'a str) -> Pending<'a, Pieces>;

    /// Deletes a file, if it exists.
    fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()>;
}
