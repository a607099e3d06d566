//! Databases behind the handles of `raft-service`.

use axum::http::StatusCode;
use raft_core::typed::DurableError;
use raft_service::{Group, Groups, OnDisk, Opening, Problem, ReadMode};
use rusqlite::Connection;

use crate::command::Command;
use crate::database::Database;
use crate::error::{Error, Rejection};
use crate::options::Options;
use crate::reader::{Reader, Reporter};

/// The state of a [`Group`] that is a SQLite database with commands of type `C`.
pub type Sqlite<C> = OnDisk<Database<C>, Reader>;

/// The handle for a service with one database. Its file is `states/0/sqlite.db` in the data directory.
pub fn group<C: Command>(options: Options) -> Group<Sqlite<C>> {
    Group::on_disk(move |replica| open(replica, &options))
}

/// The handle for a service with a database for each group. The file of group N is `states/N/sqlite.db` in the data directory.
/// The limits of `options` hold for each group.
pub fn groups<C: Command>(options: Options) -> Groups<Sqlite<C>> {
    Groups::on_disk(move |replica| open(replica, &options))
}

fn open<C: Command>(
    replica: Opening<'_>,
    options: &Options,
) -> Result<(Database<C>, Reader), DurableError> {
    let database = Database::open(replica.directory()?.join("sqlite.db"), options.clone())?;
    let reader = database.reader();
    Ok((database, reader))
}

/// Reads with SQL through a [`Group`].
pub trait Query {
    /// Calls `read` as [`Reader::read`] does. The read is linearizable. If it finds corruption, the replica is repaired.
    ///
    /// # Errors
    /// Those of [`Group::read`]. A [`Problem`] with the status 400 if `read` is rejected, and 503 if this node has failed.
    fn query<T, F>(&self, read: F) -> impl Future<Output = Result<T, Problem>> + Send
    where
        T: Send + 'static,
        F: FnOnce(&mut Connection) -> Result<T, Error> + Send + 'static,
    {
        self.query_with(ReadMode::Linearizable, read)
    }

    /// As [`Query::query`], with a different consistency.
    ///
    /// # Errors
    /// As [`Query::query`].
    fn query_with<T, F>(
        &self,
        mode: ReadMode,
        read: F,
    ) -> impl Future<Output = Result<T, Problem>> + Send
    where
        T: Send + 'static,
        F: FnOnce(&mut Connection) -> Result<T, Error> + Send + 'static;
}

impl<C: Command> Query for Group<Sqlite<C>> {
    async fn query_with<T, F>(&self, mode: ReadMode, read: F) -> Result<T, Problem>
    where
        T: Send + 'static,
        F: FnOnce(&mut Connection) -> Result<T, Error> + Send + 'static,
    {
        // Before the reader, so that corruption is never blamed on a replica that was repaired meanwhile.
        let node = self.node().await?;
        let reader = self.read_with(mode, |reader, _| reader.clone()).await?;
        reader
            .queue(read, Reporter::Caller)
            .await
            .map_err(|error| match error {
                Error::Rejected(reason) => reason.into(),
                Error::Failed(_) => Problem::unavailable(&error),
                Error::Corrupt(_) => {
                    let problem = Problem::unavailable(&error);
                    node.report_corruption(error.into());
                    problem
                }
            })
    }
}

/// The status is 400.
impl From<Rejection> for Problem {
    fn from(reason: Rejection) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "refused", &reason)
    }
}
