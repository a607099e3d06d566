//! Translates RocksDB's errors into [`StoreError`]s. The difference that matters is corruption,
//! which starts a repair, or any other failure, which stops the node.

use std::io::{self, ErrorKind};

use raft_core::store::StoreError;

/// The reason why an access to the database failed.
#[derive(Debug)]
pub(crate) enum AccessError {
    /// RocksDB's own error.
    Rocks(rocksdb::Error),
    /// A flush or a compaction has failed, and RocksDB accepts no writes until one succeeds.
    Background,
    /// An error that needs no translation.
    Store(StoreError),
}

impl From<StoreError> for AccessError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<rocksdb::Error> for AccessError {
    fn from(error: rocksdb::Error) -> Self {
        Self::Rocks(error)
    }
}

impl AccessError {
    /// Translates the failure.
    pub(crate) fn into_store_error(self, place: &str, operation: &'static str) -> StoreError {
        match self {
            Self::Store(error) => error,
            Self::Rocks(error) => translate(&error, place, operation),
            Self::Background => StoreError::io(place, operation)(io::Error::other(
                "RocksDB could not write its table files. The disk may be full; the program's log \
                 has RocksDB's reason",
            )),
        }
    }
}

/// Runs an access to the database. `place` is its directory, and `operation` names the access in
/// errors.
pub(crate) fn guarded<T>(
    place: &str,
    operation: &'static str,
    access: impl FnOnce() -> Result<T, AccessError>,
) -> Result<T, StoreError> {
    access().map_err(|failure| failure.into_store_error(place, operation))
}

/// RocksDB distinguishes errors only partly by their kinds. The rest is in the text, which names
/// the file.
///
/// Corruption starts a repair, which discards the node's data. So an error counts as corruption
/// only if it is about the contents of the files.
fn translate(error: &rocksdb::Error, place: &str, operation: &'static str) -> StoreError {
    use rocksdb::ErrorKind as Kind;
    let text: &str = error.as_ref();
    let says = |words: &str| text.contains(words);

    // RocksDB reports each failure to open a table file as corruption, and quotes the system's
    // error in that.
    let kind = if says("IO error: ") {
        Kind::IOError
    } else {
        error.kind()
    };

    match kind {
        Kind::IOError if says("lock hold by current process") || says("While lock file") => {
            StoreError::InUse {
                place: place.to_owned(),
            }
        }
        // A missing file is one that another file names.
        Kind::IOError if says("No such file or directory") => {
            StoreError::damaged(place, "the files", &text)
        }
        Kind::IOError if says("Input/output error") && READS.into_iter().any(says) => {
            StoreError::damaged(place, "a part that the disk cannot read", &text)
        }
        Kind::Corruption => StoreError::damaged(place, "the files", &text),
        Kind::NotSupported => other_format(place, text),
        Kind::InvalidArgument if says("Column families not opened") => other_format(place, text),
        Kind::InvalidArgument if MISSING_PARTS.into_iter().any(says) => {
            StoreError::damaged(place, "the files", &text)
        }
        Kind::IOError
            if says("No space left") || says("quota exceeded") || says("Quota exceeded") =>
        {
            let source = io::Error::new(ErrorKind::StorageFull, text);
            StoreError::io(place, operation)(source)
        }
        _ => StoreError::io(place, operation)(io::Error::other(text)),
    }
}

/// The words with which RocksDB reports a database without the file `CURRENT`, or without a column
/// family. It also says the first if it may not look for that file, but
/// [`verify`](crate::verified::verify) has failed by then.
const MISSING_PARTS: [&str; 2] = ["(create_if_missing is false)", "Column family not found"];

/// The words with which RocksDB reports a failed read.
const READS: [&str; 2] = ["While pread", "While reading file"];

/// The database was written by a newer build of this crate, or of RocksDB.
fn other_format(place: &str, text: &str) -> StoreError {
    StoreError::Format {
        place: place.to_owned(),
        found: text.to_owned(),
        known: "what RocksDB 11 writes, with the column families `entries` and `records`"
            .to_owned(),
    }
}
