//! The part that the user writes.

use raft_core::EntryMeta;
use rusqlite::Connection;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// A change of the database, which every member applies. A new database is empty, so commands also create the schema.
pub trait Command: Serialize + DeserializeOwned + 'static {
    /// The result of a command that was not rejected.
    type Response: Serialize + DeserializeOwned;

    /// The latest [version](Command::version) that this program knows.
    const LATEST_VERSION: u16 = 0;

    /// Applies the command. `sql` is in a transaction, and a rejected command leaves no change behind.
    ///
    /// The effect and the response must depend only on the command, the database and `entry`, which has the time. SQL that
    /// depends on the node is rejected, such as `random()` or a temporary table. The function may be called again for a
    /// command whose transaction was rolled back, so it must have no side effects.
    ///
    /// Do not replace the authorizer or the hooks of `sql`. Limits and the progress handler are yours, until you return.
    ///
    /// # Errors
    /// [`Error::Rejected`] becomes the response, and any other error stops this node. `?` tells them apart. Never ignore an
    /// error that is not a rejection: it has not happened on the other members.
    fn apply(&self, sql: &mut Connection, entry: EntryMeta) -> Result<Self::Response, Error>;

    /// The version in which this command was added. The leader accepts a command only if every member knows its
    /// [version](raft_core::state_machine::CommandVersions).
    fn version(&self) -> u16 {
        0
    }
}
