//! The part that the user writes.

use raft_core::EntryMeta;
use rusqlite::Connection;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// A change of the database, which every member applies. [`Migrations`](crate::Migrations) create the schema.
pub trait Command: Serialize + DeserializeOwned + 'static {
    /// The result of a command that was not rejected.
    type Response: Serialize + DeserializeOwned;

    /// The latest [version](Command::version) that this program knows. Keep it below 5,536: from there on, entries have the
    /// rules of release 0.1.4. From 30,000 on, commands get no date, and the database no migrations.
    const LATEST_VERSION: u16 = 0;

    /// Applies the command. `sql` is in a transaction, and a rejected command leaves no change behind.
    ///
    /// The effect and the response must depend only on the command, the database and `entry`. SQL gets the same date and
    /// the same random numbers on every member. SQL that depends on the node is rejected, such as a temporary table. The
    /// function may be called again for a command that was rolled back, so it must have no side effects.
    ///
    /// Do not replace the authorizer or the hooks of `sql`. Limits and the progress handler are yours, until you return.
    /// Do not combine a progress handler with `prepare_cached`: SQLite also counts the steps of a statement's earlier runs.
    ///
    /// # Errors
    /// [`Error::Rejected`] becomes the response, and any other error stops this node. `?` tells them apart. Never ignore an
    /// error that is not a rejection: it has not happened on the other members. Keep SQLite's text in a rejection, because it
    /// shows when this program lacks a function that the proposer's has.
    fn apply(&self, sql: &mut Connection, entry: EntryMeta) -> Result<Self::Response, Error>;

    /// The version in which this command was added. The leader accepts a command only if every member knows its
    /// [version](raft_core::state_machine::CommandVersions).
    fn version(&self) -> u16 {
        0
    }

    /// Whether the command is not even proposed while a [migration](crate::Migrations) has failed. Return `false` for a
    /// command that corrects the rows on which a migration fails. The migration is tried again afterwards.
    fn needs_migrations(&self) -> bool {
        true
    }
}
