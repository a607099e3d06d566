//! Loads a snapshot, a backup or an imported file beside the database.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::typed::Records;
use rusqlite::Connection;

use crate::error::Error;
use crate::files::{COMPANIONS, Files, with_suffix};
use crate::options::Options;
use crate::{check, connection, records};

const MAGIC: &[u8] = b"SQLite format 3\0";

/// A scratch file, which is removed when this is dropped.
pub(crate) struct Staged {
    pub(crate) path: PathBuf,
}

/// Shows that `from` can become the state, and leaves nothing behind.
pub(crate) fn try_out(files: &Files, options: &Options, from: &mut dyn Read) -> Result<(), Error> {
    let staged = Staged::copy(files, from)?;
    let sql = staged.load(options)?;
    check::replicable(&sql, options)
}

/// Makes a database file with the state of `from`, and these records.
pub(crate) fn prepare(
    files: &Files,
    options: &Options,
    from: &mut dyn Read,
    records: Records,
) -> Result<Staged, Error> {
    let staged = Staged::copy(files, from)?;
    let sql = staged.load(options)?;
    sql.execute_batch("BEGIN")?;
    records::write(&sql, records)?;
    sql.execute_batch("COMMIT")?;
    drop(sql);
    Ok(staged)
}

impl Staged {
    fn copy(files: &Files, from: &mut dyn Read) -> Result<Self, Error> {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let mut magic = Vec::new();
        from.take(MAGIC.len() as u64).read_to_end(&mut magic)?;
        if magic != MAGIC {
            return Err(Error::rejected(
                "it is not a SQLite database: decompress or decrypt it, and load a SQL dump with sqlite3",
            ));
        }
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let staged = Self {
            path: files.scratch().join(number.to_string()),
        };
        let copied = File::create_new(&staged.path).and_then(|file| {
            let mut file = BufWriter::with_capacity(1 << 18, file);
            io::copy(&mut MAGIC.chain(from), &mut file)?;
            file.flush()
        });
        copied.map_err(|error| Error::from(error).at(&staged.path))?;
        Ok(staged)
    }

    /// Opens and checks the file, and gives it an empty table of records.
    fn load(&self, options: &Options) -> Result<Connection, Error> {
        let sql = connection::for_writes(&self.path, options)?;
        // A crash discards this file, and it is fsynced before it counts.
        sql.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY")?;
        // SQLite would fill a partial last page with zeros.
        let page_bytes: u64 = sql.query_one("PRAGMA page_size", [], |row| row.get(0))?;
        if !fs::metadata(&self.path)?.len().is_multiple_of(page_bytes) {
            return Err(Error::rejected("it is truncated within a page"));
        }
        check::integrity(&sql)?;
        records::create(&sql)?;
        // A connection caches statistics, so after a change of them a node that has restarted would plan differently.
        sql.execute_batch("DELETE FROM _raft; DROP TABLE IF EXISTS sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4")?;
        Ok(sql)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // The next start removes whatever stays.
        let _ = fs::remove_file(&self.path);
        for suffix in COMPANIONS {
            let _ = fs::remove_file(with_suffix(&self.path, suffix));
        }
    }
}
