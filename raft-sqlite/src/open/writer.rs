//! The one connection that writes. It commits without an fsync, because the Raft log has the
//! commands, and fsyncs when the node asks. It also keeps SQLite's WAL from growing without bound.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::typed::{Batch, DurableStateMachine};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OptionalExtension as _};

use super::files::Files;
use super::frozen::{FRAME_HEADER_BYTES, Frozen, MainFile, WAL_HEADER_BYTES};
use super::pool::Pool;
use crate::command::Command;
use crate::connection::Dialect;
use crate::error::{Error, Rejection};
use crate::execution::{Effect, Executor};
use crate::options::Options;
use crate::{connection, records, statements};

/// How long a write waits for a lock, which a reader can hold for a moment.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// SQLite reads the whole WAL when it opens a database, so a longer one is checkpointed when the
/// database is closed.
const SHORT_WAL_BYTES_MAX: u64 = 256 << 10;

/// The key of the library's record that changes with every batch.
pub(super) const POSITION_KEY: u64 = 0;

/// The fields are dropped in this order.
pub(crate) struct Writer {
    sql: Executor,
    /// Opened for the first frozen state. Each has a clone.
    main: Option<MainFile>,
    /// The size of the WAL when it could not be emptied. Not every batch should wait for the same
    /// blocked read.
    stuck_wal_bytes: u64,
}

impl Writer {
    pub(super) fn open(files: &Files, options: &Options) -> Result<Self, Error> {
        Ok(Self {
            sql: Executor::new(connect(files, options, Dialect::Stamped)?, options)?,
            main: None,
            stuck_wal_bytes: 0,
        })
    }

    /// Makes an empty database, which is durable except for its name.
    pub(super) fn create(file: &Path, options: &Options) -> Result<(), Error> {
        let sql = connection::for_writes(file, options, Dialect::Stamped)?;

        // The change to a WAL writes one page. A journal for it would take three fsyncs, and have
        // no data to protect.
        Ok(sql.execute_batch(
            "PRAGMA synchronous = FULL; PRAGMA journal_mode = MEMORY; PRAGMA journal_mode = WAL",
        )?)
    }

    /// Returns whether the WAL will outlive this connection. Removing it and making it again takes
    /// four fsyncs.
    pub(super) fn keep_short_wal(&self, files: &Files) -> Result<bool, Error> {
        let bytes = fs::metadata(files.wal()).map_or(0, |wal| wal.len());
        if bytes > SHORT_WAL_BYTES_MAX {
            return Ok(false);
        }

        // The next commit must make the file grow. After a power failure, the cache could not tell
        // that it has overwritten the remains of an unfinished one.
        let page_bytes = statements::pragma(&self.sql, "page_size")?.unsigned_abs();
        let frames = self.wal_frames()?.end;
        if bytes != WAL_HEADER_BYTES + frames * (FRAME_HEADER_BYTES + page_bytes) {
            return Ok(false);
        }

        self.sql
            .set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        Ok(true)
    }

    pub(super) fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, Error> {
        records::read(self.committed()?)
    }

    pub(super) fn position(&self) -> Result<Option<Vec<u8>>, Error> {
        const SELECT: &str = "SELECT value FROM _raft WHERE key = ?";
        let position = self
            .committed()?
            .query_one(SELECT, [POSITION_KEY], |row| row.get(0));
        Ok(position.optional()?)
    }

    pub(crate) fn apply<C, M>(
        &mut self,
        batch: Batch<'_, M>,
        files: &Files,
        options: &Options,
    ) -> Result<Effect, Error>
    where
        C: Command,
        M: DurableStateMachine<Command = C, Response = Result<C::Response, Rejection>>,
    {
        self.sql
            .apply(batch, |dialect| connect(files, options, dialect))
    }

    /// Makes every commit durable. Unlike a checkpoint, this works whatever the readers do.
    pub(crate) fn fsync(&self) -> Result<(), Error> {
        // SQLite fsyncs only a commit that writes a page, which this pragma does even for the same
        // value.
        let version: i32 = self
            .sql
            .query_one("PRAGMA user_version", [], |row| row.get(0))?;
        self.sql.pragma_update(None, "synchronous", "FULL")?;
        self.sql.pragma_update(None, "user_version", version)?;
        Ok(self.sql.pragma_update(None, "synchronous", "NORMAL")?)
    }

    pub(super) fn freeze(&mut self, files: &Files, options: &Options) -> Result<Frozen, Error> {
        // A new connection has no cache that could hide a corrupt page.
        let sql = connection::for_reads(&files.main, options)?;
        sql.execute_batch("BEGIN; PRAGMA schema_version")?;
        let frames = self.wal_frames()?;

        let main = match self.main.take() {
            Some(main) => main,
            None => Arc::new(Mutex::new(File::open(&files.main)?)),
        };
        Ok(Frozen {
            sql,
            main: Arc::clone(self.main.insert(main)),
            wal: File::open(files.wal())?,
            frames,
            _lease: None,
        })
    }

    /// Empties the WAL if it exceeds its limit, and pauses reads for that. SQLite reuses its WAL
    /// only at a moment without readers, which overlapping reads never leave.
    pub(crate) fn limit_wal(
        &mut self,
        files: &Files,
        options: &Options,
        pool: &Pool,
    ) -> Result<(), Error> {
        let bytes = fs::metadata(files.wal())?.len();
        if bytes < self.stuck_wal_bytes {
            self.stuck_wal_bytes = 0;
        }
        let is_frozen = self
            .main
            .as_ref()
            .is_some_and(|main| Arc::strong_count(main) > 1);
        if is_frozen || bytes - self.stuck_wal_bytes <= options.wal_bytes_max {
            return Ok(());
        }
        pool.pause();
        pool.drain();
        let emptied = self.empty_wal();
        pool.resume();
        if !emptied? {
            self.stuck_wal_bytes = bytes;
            tracing::warn!(
                file = %files.wal().display(),
                bytes,
                "cannot empty SQLite's WAL: end the read that blocks it, which may be in a different process"
            );
        }
        Ok(())
    }

    /// The connection, without the changes of a batch that has failed.
    pub(crate) fn committed(&self) -> Result<&Connection, Error> {
        if !self.sql.is_autocommit() {
            self.sql.execute_batch("ROLLBACK")?;
        }
        Ok(&self.sql)
    }

    /// The committed frames that the main file may lack, counted from zero.
    fn wal_frames(&self) -> Result<Range<u64>, Error> {
        Ok(self
            .sql
            .query_one("PRAGMA wal_checkpoint(NOOP)", [], |row| {
                Ok(row.get("checkpointed")?..row.get("log")?)
            })?)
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

fn connect(files: &Files, options: &Options, dialect: Dialect) -> Result<Connection, Error> {
    let sql = connection::for_writes(&files.main, options, dialect)?;
    sql.busy_timeout(LOCK_TIMEOUT)?;
    let has_schema = sql.prepare("SELECT 1 FROM sqlite_schema")?.exists([])?;
    if has_schema && !sql.table_exists(None, "_raft")? {
        return Err(Error::rejected(
            "this database is not replicated, so the other members lack its content: copy it with `VACUUM INTO`, move it aside with its WAL, \
             and import the copy with `raftctl restore --raw`",
        ));
    }

    let mode: String = sql.query_one("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
    if mode != "wal" {
        return Err(Error::Failed(
            "SQLite cannot use a WAL here: choose a local file system".into(),
        ));
    }
    // Commits are atomic, and not fsynced. The Raft log has every command that a power failure
    // loses.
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
        let writer = Writer::open(&files, &Options::new("test")).unwrap();
        writer.sql.execute_batch("PRAGMA user_version = 7").unwrap();
        let wal_bytes = || files.wal().metadata().unwrap().len();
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
