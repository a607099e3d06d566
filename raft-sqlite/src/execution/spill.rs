//! Lets a migration keep its undo data and its sorts in files beside the database. It may rewrite
//! whole tables, which would not fit in memory.
//!
//! SQLite has one temporary directory for the whole process, and unlinks each file there at once.
//! So that setting names the directory of any running migration, and returns to the application's
//! value after the last one.

use std::path::Path;

use parking_lot::{Mutex, MutexGuard};
use rusqlite::{Connection, OptionalExtension as _};

use super::runner::Runner;
use crate::error::Error;
use crate::schema::tables;

/// The application's setting, and then the directory of each running migration. Empty while none
/// runs.
static DIRECTORIES: Mutex<Vec<String>> = Mutex::new(Vec::new());

const SETTING: &str = "temp_store_directory";

/// Keeps a directory in the list.
struct Listed(String);

/// Runs `work`, which must begin and end outside of a transaction unless it fails.
pub(crate) fn during<T>(
    runner: &mut Runner,
    work: impl FnOnce(&mut Runner) -> Result<T, Error>,
) -> Result<T, Error> {
    // A new database has nothing to rewrite, and the change of the setting would take a quarter of
    // its first migration.
    if tables::is_empty(&runner.sql)? {
        return work(runner);
    }

    let file = runner.sql.path().map(Path::new);
    let Some(directory) = file.and_then(Path::parent).and_then(Path::to_str) else {
        return work(runner); // The setting takes only UTF-8.
    };
    let _listed = Listed::add(directory)?;

    runner.sql.execute_batch("PRAGMA temp_store = FILE")?;
    let result = work(runner)?;

    // The change unloads the schema.
    runner.sql.execute_batch("PRAGMA temp_store = MEMORY")?;
    runner.refresh()?;
    Ok(result)
}

impl Listed {
    fn add(directory: &str) -> Result<Self, Error> {
        let sql = Connection::open_in_memory()?;
        let mut directories = lock();
        let former: Option<String> = sql
            .pragma_query_value(None, SETTING, |row| row.get(0))
            .optional()?;

        sql.pragma_update(None, SETTING, directory)
            .map_err(|error| Error::Failed(format!("{directory}: {error}").into()))?;
        if directories.is_empty() {
            directories.push(former.unwrap_or_default());
        }
        directories.push(directory.to_owned());
        Ok(Self(directory.to_owned()))
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut directories = lock();
        if let Some(own) = directories.iter().rposition(|listed| *listed == self.0) {
            directories.remove(own);
        }

        // If this fails, the setting keeps this directory. SQLite passes over one that no longer
        // exists.
        let _ = Connection::open_in_memory()
            .and_then(|sql| sql.pragma_update(None, SETTING, directories.last()));
        if directories.len() == 1 {
            directories.clear();
        }
    }
}

fn lock() -> MutexGuard<'static, Vec<String>> {
    DIRECTORIES.lock()
}
