//! Emulates `diesel_manage_updated_at(table)`. Diesel defines this SQL function for its migrations,
//! so scripts written for Diesel would fail without it.

use std::sync::mpsc::{self, Receiver};

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::Null;

use crate::error::Error;
use crate::schema::tables::quote;

const NAME: &str = "diesel_manage_updated_at";

/// The function, while it is registered. It cannot use its connection, so it only collects the
/// names of the tables.
pub(super) struct ManageUpdatedAt {
    tables: Receiver<String>,
}

impl ManageUpdatedAt {
    pub(super) fn register(sql: &Connection) -> Result<Self, Error> {
        let (sender, tables) = mpsc::channel::<String>();
        let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;

        sql.create_scalar_function(NAME, 1, flags, move |call| {
            sender
                .send(call.get(0)?)
                .map_err(|error| rusqlite::Error::UserFunctionError(error.into()))?;
            Ok(Null)
        })?;
        Ok(Self { tables })
    }

    /// Gives each collected table a trigger that sets `updated_at`, unless the update has changed
    /// that column itself.
    pub(super) fn create_triggers(&self, sql: &Connection) -> Result<(), Error> {
        for table in self.tables.try_iter() {
            // A later migration may drop the trigger by the name that it has in Diesel.
            let trigger = quote(&format!("__{NAME}_{table}"));
            let table = quote(&table);

            // The schema stores this text, so it must never change.
            sql.execute_batch(&format!(
                "CREATE TRIGGER {trigger} AFTER UPDATE ON {table} WHEN new.updated_at IS old.updated_at \
                 BEGIN UPDATE {table} SET updated_at = CURRENT_TIMESTAMP WHERE rowid = new.rowid; END"
            ))?;
        }
        Ok(())
    }

    /// Commands must not find the function, because a new connection lacks it.
    pub(super) fn remove(sql: &Connection) -> Result<(), Error> {
        Ok(sql.remove_function(NAME, 1)?)
    }
}
