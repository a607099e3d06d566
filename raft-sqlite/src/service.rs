//! The integration with `raft-service`: constructors for [`Group`] and [`Groups`] handles on
//! SQLite, and the [`Query`] trait for reads.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use raft_core::Node;
use raft_core::id::GroupId;
use raft_core::internal::stamps::Stamper as _;
use raft_core::node::ProposeError;
use raft_service::{Engine, Group, Groups, OnDisk, Problem, ReadMode};
use rusqlite::Connection;

use crate::command::Command;
use crate::database::Database;
use crate::error::{Error, Rejection};
use crate::open::files::FILE_NAME;
use crate::open::host::Layout;
use crate::options::Options;
use crate::proposer::{Proposer, Reporters, migrate};
use crate::reader::{Reader, Reporter};

/// The state of a [`Group`] that is a SQLite database with commands of type `C`.
pub type Sqlite<C> = OnDisk<Database<C>, Reader>;

/// The handle for a service with one database. Its file is `states/0/sqlite.db` in the data
/// directory.
pub fn group<C: Command>(options: Options) -> Group<Sqlite<C>> {
    let engine = Engine::new(engine(), || 0).with_warnings(options.migrations.doubts());
    let status = engine.clone();

    let group = Group::on_disk(move |replica| {
        let file = replica.directory()?.join(FILE_NAME);
        let database = Database::open(file, options.clone())?;
        Ok(in_service(database, &status, replica.group().id))
    });
    group.with_engine(engine)
}

/// The handle for a service with a database for each group. The file of group N is
/// `states/N/sqlite.db` in the data directory. Only the databases in use are open: see
/// [`Options::open_files_max`].
pub fn groups<C: Command>(options: Options) -> Groups<Sqlite<C>> {
    let options = Arc::new(options);
    let limits = Arc::clone(&options);
    let engine = Engine::new(engine(), move || limits.open_files())
        .with_warnings(options.migrations.doubts());
    let status = engine.clone();

    let groups = Groups::on_disk(move |replica| {
        let layout = Layout {
            home: replica.data_directory(),
            groups: &replica.states_directory(),
        };
        let group = replica.group().id;
        let database = Database::hosted(layout, group, &options)?;
        Ok(in_service(database, &status, group))
    });
    groups.with_engine(engine)
}

/// The name and version of this program's SQLite, for `AdminOptions::engine`. [`group`] and
/// [`groups`] report it by themselves.
pub fn engine() -> String {
    format!("SQLite {}", rusqlite::version())
}

/// Connects the database to the service's status, and returns it with its reader.
fn in_service<C: Command>(
    database: Database<C>,
    engine: &Engine,
    group: GroupId,
) -> (Database<C>, Reader) {
    database.proposer.set_reporters(Some(Reporters {
        failure: engine.migration_reporter(group),
        edit: engine.edit_reporter(group),
        success: engine.success_reporter(),
    }));

    let reader = database.reader();
    (database, reader)
}

/// Reads with SQL through a [`Group`].
pub trait Query {
    /// Calls `read` as [`Reader::read`] does. The read is linearizable. If it finds corruption, the
    /// replica is repaired.
    ///
    /// The database first gets its missing [migrations](crate::Migrations), which takes a quorum
    /// and up to 10 s more.
    ///
    /// # Errors
    /// Those of [`Group::read`]. A [`Problem`] with the status 400 if `read` is rejected, and 503
    /// if a migration or this node has failed.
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
        // Before the reader, so that corruption is never blamed on a replica that was repaired
        // meanwhile.
        let node = self.node().await?;
        let reader = self.read_with(mode, |reader, _| reader.clone()).await?;

        let unprepared = Proposer::of(&node).filter(|proposer| !proposer.is_prepared());
        let migrations = unprepared.map(|proposer| proposer.options.migrations.clone());
        Box::pin(migrate_through_elections(self, &node)).await?;

        let read = move |sql: &mut Connection| {
            // While commands get no stamp, only the first command creates the tables.
            match migrations.map_or(Ok(None), |migrations| migrations.former_schema(sql))? {
                Some(schema) => read(&mut empty_database(&schema)?),
                None => read(sql),
            }
        };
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

async fn migrate_through_elections<C: Command>(
    group: &Group<Sqlite<C>>,
    node: &Node,
) -> Result<(), Problem> {
    const WITHIN: Duration = Duration::from_secs(10);
    const RETRIES_MAX: u32 = 3;

    for _ in 0..RETRIES_MAX {
        match migrate(node, WITHIN).await {
            Ok(verdict) => return verdict.map_err(|reason| Problem::unavailable(&reason)),
            Err(error @ ProposeError::TimedOut { .. }) => return Err(error.into()),
            // This waits for a leader, which then hears from the members.
            Err(_) => group.read(|_| ()).await?,
        }
    }

    let migrated = migrate(node, WITHIN).await;
    // The node also gives this error if the database cannot be read, as on a full disk.
    if matches!(migrated, Err(ProposeError::NotLeader { leader: None }))
        && let Some(proposer) = Proposer::of(node)
        && let Err(cause) = proposer.next_preparation().await
    {
        return Err(Problem::unavailable(&cause));
    }
    migrated?.map_err(|reason| Problem::unavailable(&reason))
}

fn empty_database(schema: &str) -> Result<Connection, Error> {
    let sql = Connection::open_in_memory()?;
    sql.execute_batch(schema)?;
    sql.execute_batch("PRAGMA query_only = ON")?;
    Ok(sql)
}

/// The status is 400.
impl From<Rejection> for Problem {
    fn from(reason: Rejection) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "refused", &reason)
    }
}
