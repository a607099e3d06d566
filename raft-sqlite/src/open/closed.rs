//! Closes an idle database of a host, and checks on reopening that it is still the same.
//!
//! The node continues from the applied index that it has in memory. So it would not notice that the
//! file was removed or replaced while it was closed. File metadata cannot show that either, because
//! a process that only reads the database may checkpoint it. So the applied index in the database
//! is compared with the remembered one.

use std::fs::File;

use raft_core::internal::stores::private_directory;

use super::cache::CacheEntry;
use super::files::Files;
use super::writer::{POSITION_KEY, Writer};
use crate::error::Error;
use crate::options::Options;
use crate::records;

pub(super) struct Closed {
    /// The library's record with the applied index. `None` before the first command.
    position: Option<Vec<u8>>,
    /// The database as it was closed, until it has stayed closed long enough to be worth an fsync
    /// and a place in the cache.
    pub(super) uncached: Option<CacheEntry>,
}

/// Each closing reads the records. If there are more, it is cheaper to let a start open the
/// database.
const RECORD_BYTES_MAX: usize = 64 << 10;

impl Closed {
    pub(super) fn close(writer: Writer, files: &Files) -> Result<Self, Error> {
        let position = writer.position()?;
        let records = records::read_up_to(writer.committed()?, RECORD_BYTES_MAX)?;
        let keeps_wal = writer.keep_short_wal(files)?;
        drop(writer);

        // A reader or a full disk can keep SQLite from removing a WAL.
        let uncached = records
            .and_then(|records| CacheEntry::of(files, records).ok())
            .filter(|entry| keeps_wal || entry.wal.is_none());
        Ok(Self { position, uncached })
    }

    pub(super) fn of_entry(entry: CacheEntry) -> Self {
        let position = entry
            .records
            .into_iter()
            .find(|(key, _)| *key == POSITION_KEY);

        Self {
            position: position.map(|(_, value)| value),
            uncached: None,
        }
    }

    pub(super) fn reopen(&self, files: &Files, options: &Options) -> Result<Writer, Error> {
        if !files.main.try_exists()? {
            // A repair needs a file to move aside.
            private_directory()
                .recursive(true)
                .create(&files.directory)?;
            File::create_new(&files.main)?;
            return Err(changed());
        }

        let writer = Writer::open(files, options)?;
        if writer.position()? != self.position {
            return Err(changed());
        }
        Ok(writer)
    }
}

fn changed() -> Error {
    Error::Corrupt(
        "the database is not at the entry that was last applied: it or its WAL was removed or replaced while its host was \
         running"
            .into(),
    )
}
