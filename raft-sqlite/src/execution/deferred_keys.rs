//! Checks deferred foreign keys at the end of a command. SQLite would check them at the commit, and
//! fail the whole batch.
//!
//! A connection counts its unresolved violations, but rusqlite cannot read that counter, and
//! `PRAGMA foreign_key_check` reads whole tables. However, SQLite looks for the children of a new
//! parent row only while the counter is not zero. So this module inserts rows into a small table in
//! memory, and asks whether that has caused a scan.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use rusqlite::{Connection, StatementStatus};

use crate::error::Error;
use crate::statements::cached;

/// The name of the attached database. It is secret, because not every connection has it, so
/// commands must not find it.
static PROBE: LazyLock<String> =
    LazyLock::new(|| format!("probe_{:016x}", RandomState::new().hash_one(())));

/// Rejects the command if a commit would fail now.
pub(super) fn check(sql: &Connection) -> Result<(), Error> {
    let probe = PROBE.as_str();
    create_if_missing(sql, probe)?;

    let mut insert = cached(
        sql,
        &format!("INSERT INTO {probe}._raft(id) VALUES (1), (2), (3)"),
    )?;
    insert.execute([])?;
    let scanned_rows = insert.reset_status(StatementStatus::FullscanStep);
    cached(sql, &format!("DELETE FROM {probe}._raft"))?.execute([])?;

    if scanned_rows > 0 {
        return Err(Error::rejected("FOREIGN KEY constraint failed"));
    }
    Ok(())
}

/// A rollback may remove the table, but the database stays attached.
fn create_if_missing(sql: &Connection, probe: &str) -> Result<(), Error> {
    let is_attached = sql.is_readonly(probe).is_ok();
    if !is_attached {
        sql.execute_batch(&format!("ATTACH ':memory:' AS {probe}"))?;
    }

    // The main database's table of the same name hides this one.
    if !sql.table_exists(Some(probe), "_raft")? {
        sql.execute_batch(&format!(
            "CREATE TABLE {probe}._raft(id INTEGER PRIMARY KEY, parent REFERENCES _raft DEFERRABLE INITIALLY DEFERRED)"
        ))?;
    }
    Ok(())
}
