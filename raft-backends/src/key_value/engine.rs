//! The trait that a user implements to run Raft on a key-value database. It has only three methods,
//! because the library supplies everything that is specific to Raft.

use std::io;
use std::ops::Range;
use std::path::Path;

/// A key-value database with atomic, durable commits. [`KeyValueStore`](crate::KeyValueStore) turns
/// it into a store for lone nodes and hosts.
///
/// The library locks the data directory, verifies a checksum of every value, notices lost commits,
/// and makes no call after a failed commit. It makes one call at a time, from any thread, and every
/// call may block. Dropping the value closes the database.
///
/// Keys have at most 64 bytes. A value is never empty, and may be as large as an entry. The stored
/// bytes are a format of the library, which every later release reads.
///
/// An error of the kind [`InvalidData`](io::ErrorKind::InvalidData) reports corruption, which
/// starts a repair. Any other error stops the node. Keep the kind of a system error, because it
/// tells a full disk from a broken one.
#[expect(
    clippy::missing_errors_doc,
    reason = "the errors are the same for all methods"
)]
pub trait KeyValueEngine: Sized + Send + 'static {
    /// The engine's name: 1 to 32 lowercase letters, digits, `-` and `_`. It names the engine's
    /// folder in a data directory, so it must never change.
    const NAME: &'static str;

    /// The engine's section of the configuration file, or `()` if it has none.
    type Settings: Clone + Send + Sync + 'static;

    /// Opens the database at `path`, and creates it if nothing is there.
    ///
    /// The database may be a file or a folder, and may have further files beside it. It must still
    /// open after the folder around `path` was renamed or copied. A crash during its creation needs
    /// no care, because the library then starts over.
    fn open(path: &Path, settings: &Self::Settings) -> io::Result<Self>;

    /// The value of `key` after the latest commit, or `None` if it has none. A failed read returns
    /// its error, never `None`.
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// Applies all puts and all range deletions. A put replaces an earlier value, and a range
    /// includes its start and excludes its end.
    ///
    /// The commit must be atomic, whatever its size: a crash leaves all changes or none. It must be
    /// durable when the call returns.
    fn commit(&mut self, changes: Changes) -> io::Result<()>;
}

/// The content of one commit. No key is affected twice, so the order of the changes does not
/// matter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changes {
    /// Keys with their new values. A put replaces an earlier value.
    pub puts: Vec<(Vec<u8>, Vec<u8>)>,
    /// Ranges of keys to delete, in the lexicographic order of bytes. Each includes its start, and
    /// excludes its end.
    pub deletions: Vec<Range<Vec<u8>>>,
}
