//! The one connection that writes: durability, the size of the WAL, and the switch to a restored state.

use std::fs::{self, File};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::checkpoint::{ScratchDirectory, ScratchFile};
use raft_core::typed::{Batch, DurableStateMachine};
use rusqlite::Connection;

use super::files::{Files, Lock};
use super::frozen::{Frozen, MainFile};
use crate::command::Command;
use crate::error::{Error, Rejection};
use crate::execution::Executor;
use crate::options::Options;
use crate::reader::Reader;
use crate::{connection, records};

/// How long a write waits for a lock, which a reader can hold for a moment.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// The fields are dropped in this order.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) files: Files,
    pub(crate) scratch: ScratchDirectory,
    pub(crate) options: Options,
    pub(crate) reader: Reader,
    sql: Executor,
    /// Each frozen state has a clone.
    main: MainFile,
    /// The size of the WAL when it could not be emptied. Not every batch should wait for the same blocked read.
    stuck_wal_bytes: u64,
    _lock: Lock,
}

impl Writer {
    pub(crate) fn open(files: Files, options: Options) -> Result<Self, Error> {
        let lock = files.lock()?;
        let scratch = ScratchDirectory::open(files.scratch())?;
        files.recover()?;
        let sql = Executor::new(connect(&files, &options)?, &options)?;
        Ok(Self {
            reader: Reader::new(files.clone(), options.clone()),
            main: Arc::new(Mutex::new(File::open(&files.main)?)),
            files,
            scratch,
            options,
            sql,
            stuck_wal_bytes: 0,
            _lock: lock,
        })
    }

    pub(crate) fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, Error> {
        records::read(&self.sql)
    }

    pub(crate) fn apply<C, M>(&mut self, batch: Batch<'_, M>) -> Result<(), Error>
    where
        C: Command,
        M: DurableStateMachine<Command = C, Response = Result<C::Response, Rejection>>,
    {
        self.reader.check_intact()?;
        self.sql.apply(batch)?;
        self.limit_wal()
    }

    /// Makes every commit durable. Unlike a checkpoint, this works whatever the readers do.
    pub(crate) fn fsync(&self) -> Result<(), Error> {
        // SQLite fsyncs only a commit that writes a page, which this pragma does even for the same value.
        let version: i32 = self
            .sql
            .query_one("PRAGMA user_version", [], |row| row.get(0))?;
        self.sql.pragma_update(None, "synchronous", "FULL")?;
        self.sql.pragma_update(None, "user_version", version)?;
        Ok(self.sql.pragma_update(None, "synchronous", "NORMAL")?)
    }

    pub(crate) fn freeze(&self) -> Result<Frozen, Error> {
        // A new connection has no cache that could hide a corrupt page.
        let sql = connection::for_reads(&self.files.main, &self.options)?;
        sql.execute_batch("BEGIN; PRAGMA schema_version")?;
        let frames = self
            .sql
            .query_one("PRAGMA wal_checkpoint(NOOP)", [], |row| {
                Ok(row.get("checkpointed")?..row.get("log")?)
            })?;
        Ok(Frozen {
            sql,
            main: Arc::clone(&self.main),
            wal: File::open(self.files.wal())?,
            frames,
        })
    }

    /// Running reads and frozen states finish on the former files.
    pub(crate) fn switch_to(&mut self, staged: &ScratchFile) -> Result<(), Error> {
        self.reader.pause();
        self.reader.disconnect();
        self.reopen(staged).inspect_err(|_| self.reader.close())?;
        self.reader.resume();
        Ok(())
    }

    fn reopen(&mut self, staged: &ScratchFile) -> Result<(), Error> {
        // The connection must close while the WAL of that name is still its own.
        self.sql = Executor::new(Connection::open_in_memory()?, &self.options)?;
        self.files.replace_by(staged.path())?;
        self.sql = Executor::new(connect(&self.files, &self.options)?, &self.options)?;
        self.main = Arc::new(Mutex::new(File::open(&self.files.main)?));
        self.stuck_wal_bytes = 0;
        Ok(())
    }

    /// SQLite reuses its WAL only at a moment without readers, which overlapping reads never leave.
    fn limit_wal(&mut self) -> Result<(), Error> {
        let bytes = fs::metadata(self.files.wal())?.len();
        if bytes < self.stuck_wal_bytes {
            self.stuck_wal_bytes = 0;
        }
        let is_frozen = Arc::strong_count(&self.main) > 1;
        if is_frozen || bytes - self.stuck_wal_bytes <= self.options.wal_bytes_max {
            return Ok(());
        }
        self.reader.pause();
        self.reader.drain();
        let emptied = self.empty_wal();
        self.reader.resume();
        if !emptied? {
            self.stuck_wal_bytes = bytes;
            tracing::warn!(
                file = %self.files.wal().display(),
                bytes,
                "cannot empty SQLite's WAL: end the read that blocks it, which may be in a different process"
            );
        }
        Ok(())
    }

    /// Returns `false` if a reader prevents it.
    fn empty_wal(&self) -> Result<bool, Error> {
        self.sql.busy_timeout(Duration::ZERO)?;
        let is_busy: bool = self
            .sql
            .query_one("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get("busy"))?;
        self.sql.busy_timeout(LOCK_TIMEOUT)?;
        Ok(!is_busy)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.reader.close();
    }
}

fn connect(files: &Files, options: &Options) -> Result<Connection, Error> {
    let sql = connection::for_writes(&files.main, options)?;
    sql.busy_timeout(LOCK_TIMEOUT)?;
    let has_schema = sql.prepare("SELECT 1 FROM sqlite_schema")?.exists([])?;
    if has_schema && !sql.table_exists(None, "_raft")? {
        return Err(Error::rejected(
            "this database is not replicated, so the other members lack its content: move it aside, and import it with \
             `raftctl restore --raw`",
        ));
    }
    let mode: String = sql.query_one("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
    if mode != "wal" {
        return Err(Error::Failed(
            "SQLite cannot use a WAL here: choose a local file system".into(),
        ));
    }
    // Commits are atomic, and not fsynced. The Raft log has every command that a power failure loses.
    sql.pragma_update(None, "synchronous", "NORMAL")?;
    sql.pragma_update(
        None,
        "journal_size_limit",
        i64::try_from(options.wal_bytes_max).unwrap_or(i64::MAX),
    )?;
    records::create(&sql)?;
    Ok(sql)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_fsync_is_one_commit_that_reaches_the_medium_and_changes_nothing() {
        let place = raft_conformance::directory();
        let files = Files::of(&place.path().join("db")).unwrap();
        let writer = Writer::open(files, Options::new("test")).unwrap();
        writer.sql.execute_batch("PRAGMA user_version = 7").unwrap();
        let wal_bytes = || writer.files.wal().metadata().unwrap().len();
        let before = wal_bytes();
        writer.fsync().unwrap();
        assert!(wal_bytes() > before);
        let pragma = |name| writer.sql.pragma_query_value(None, name, |row| row.get(0));
        assert_eq!(pragma("user_version"), Ok(7));
        assert_eq!(pragma("fullfsync"), Ok(1));
        assert_eq!(
            pragma("synchronous"),
            Ok(1),
            "later commits are not fsynced"
        );
    }
}
