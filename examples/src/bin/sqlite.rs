//! `sqlite`: a replicated SQLite database. `docs/state-on-disk.md` runs it, and explains this file.

use axum::{Router, http::StatusCode, routing::post};
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, StateMachineError, snapshot::SnapshotMeta};
use raft_service::{App, DurableReplica, OrFail, Problem, ReadMode, Service, config::NoSettings};
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::{Connection, Error, MAIN_DB, OpenFlags, Row, limits::Limit, types::Value as Sql};
use serde_json::{Value, json};
use std::{fs, fs::File, io, io::Read, path::Path, path::PathBuf, process::ExitCode, sync::mpsc};

type Done<T> = Result<T, DurableError>;
/// The rows of each statement as JSON, or the reason why the transaction was rejected.
type Answer = Result<String, String>;
pub(crate) struct Database(pub(crate) Connection, PathBuf);

impl DurableStateMachine for Database {
    type Command = String;
    type Response = Answer;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Done<()> {
        let (sql, mut done) = (&mut self.0, Vec::<String>::new());
        sql.execute_batch("BEGIN")?;
        let records = batch.run(|_, command| {
            let answer = transact(sql, &command)?;
            done.extend(answer.is_ok().then_some(command));
            // A timeout or an `OR ROLLBACK` has undone the whole batch.
            if sql.is_autocommit() {
                sql.execute_batch("BEGIN")?;
                for command in &done {
                    transact(sql, command)??;
                }
            }
            Ok(answer)
        })?;
        commit(sql, records)
    }

    fn records(&self) -> Done<Vec<(u64, Vec<u8>)>> {
        let mut all = self.0.prepare("SELECT key, value FROM _raft")?;
        all.query_and_then([], |row| Ok(row.try_into()?))?.collect()
    }

    fn snapshot_for_purge(&mut self) -> Done<SnapshotView> {
        let fsync = "PRAGMA synchronous=FULL; PRAGMA user_version=0; PRAGMA synchronous=NORMAL";
        self.0.execute_batch(fsync)?; // This one commit makes all earlier ones durable.
        Ok(SnapshotView::placeholder())
    }

    fn snapshot(&mut self) -> Done<SnapshotView> {
        let (frozen, copy) = (Connection::open(&self.1)?, scratch(&self.1, "out")?);
        frozen.execute_batch("BEGIN; SELECT 1 FROM _raft WHERE 0")?;
        Ok(SnapshotView::new(move |out| {
            let copied = frozen.backup(MAIN_DB, &copy, None::<fn(_)>);
            copied.map_err(StateMachineError::new)?;
            drop(frozen);
            io::copy(&mut File::open(&copy)?, out)?;
            Ok(fs::remove_file(copy)?)
        }))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read, records: Records) -> Done<()> {
        let copy = scratch(&self.1, "in")?;
        io::copy(from, &mut File::create(&copy)?)?;
        let new = Connection::open(&copy)?;
        new.execute_batch("BEGIN; DELETE FROM _raft")?;
        commit(&new, records).map(|()| drop(new))?;
        self.0.restore(MAIN_DB, &copy, None::<fn(_)>)?; // One transaction.
        Ok(fs::remove_file(copy)?)
    }
}

pub(crate) fn open(file: &Path) -> rusqlite::Result<Database> {
    const SETUP: &str = "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; PRAGMA foreign_keys=0;
        CREATE TABLE IF NOT EXISTS _raft(key INTEGER PRIMARY KEY, value BLOB)";
    const IMPURE: &str = "SELECT group_concat(name) FROM pragma_function_list WHERE type = 's'
        AND (flags & 0x800 = 0 OR name GLOB '*time*' OR name IN ('date', 'julianday', 'unixepoch'))";
    let sql = Connection::open(file)?;
    sql.execute_batch(SETUP)?;
    let impure: String = sql.query_one(IMPURE, [], |row| row.get(0))?;
    for name in impure.split(',') {
        let text = format!("{name}() differs between nodes: pass its value as a parameter");
        let fail = move || Err::<bool, _>(Error::UserFunctionError(text.clone().into()));
        sql.create_scalar_function(name, -1, Default::default(), move |_| fail())?;
    }
    Ok(Database(sql, file.to_owned()))
}

fn commit(sql: &Connection, records: Records) -> Done<()> {
    for (key, value) in records {
        let insert = "INSERT INTO _raft SELECT ?1, ?2 WHERE ?2 NOT NULL";
        sql.execute("DELETE FROM _raft WHERE key = ?", [key])?;
        sql.execute(insert, (key, value))?;
    }
    Ok(sql.execute_batch("COMMIT")?)
}

/// A file in an empty directory, because a crash may have left a journal.
fn scratch(file: &Path, name: &str) -> io::Result<PathBuf> {
    let directory = file.with_extension(name);
    let _ = fs::remove_dir_all(&directory); // If it stays, the next line fails.
    fs::create_dir(&directory).map(|()| directory.join("copy"))
}

/// Runs a client's statements, all or none. An error of the SQL is an answer; one of the node is not.
fn transact(sql: &mut Connection, statements: &str) -> Done<Answer> {
    use rusqlite::ErrorCode::*;
    sql.execute_batch("SAVEPOINT client")?;
    let length = sql.set_limit(Limit::SQLITE_LIMIT_LENGTH, 1 << 20)?;
    sql.progress_handler(10_000_000, Some(|| true))?; // Counts steps, so all nodes stop alike.
    sql.authorizer(Some(authorize))?;
    let rows = run(sql, statements);
    sql.authorizer(None::<fn(AuthContext<'_>) -> _>)?;
    sql.progress_handler(0, None::<fn() -> _>)?;
    sql.set_limit(Limit::SQLITE_LIMIT_LENGTH, length)?;
    let error = rows.as_ref().err().and_then(|error| error.downcast_ref());
    match error.and_then(Error::sqlite_error_code) {
        None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig | ReadOnly) => {}
        Some(OperationInterrupted | AuthorizationForStatementDenied) => {}
        Some(_) => return rows.map(Ok),
    }
    if !sql.is_autocommit() {
        let undo = rows.as_ref().map_or("ROLLBACK TO client;", |_| "");
        sql.execute_batch(&format!("{undo} RELEASE client"))?;
    }
    Ok(rows.map_err(|error| error.to_string()))
}

/// Runs `[["SQL", parameter, ..], ..]`, and returns the rows of each. `prepare` recurses at each `;`.
fn run(sql: &mut Connection, statements: &str) -> Done<String> {
    let (mut results, (note, largest)) = (Vec::new(), mpsc::channel());
    let hook = move |_, _: &_, _: &_, rowid| _ = (rowid == i64::MAX).then(|| note.send(()));
    sql.update_hook(Some(hook))?;
    let to_json = |value| match value {
        Sql::Null => Value::Null,
        Sql::Integer(number) => json!(number),
        Sql::Real(number) => json!(number),
        Sql::Text(text) => json!(text),
        Sql::Blob(bytes) => json!(bytes),
    };
    let mut items = sql.prepare("SELECT value FROM json_each(?)")?; // Converts to SQL values.
    for list in serde_json::from_str::<Vec<Value>>(statements)? {
        let list = items.query_map([list.to_string()], |row| row.get(0))?;
        let list = list.collect::<Result<Vec<Sql>, _>>()?;
        let mut statement = match list.first() {
            Some(Sql::Text(text)) if text.matches(';').count() < 100 => sql.prepare(text)?,
            _ => Err("each list must begin with one SQL statement")?,
        };
        let columns = 0..statement.column_count();
        let row = |row: &Row<'_>| columns.clone().map(|at| row.get(at).map(to_json)).collect();
        let rows = statement.query_map(rusqlite::params_from_iter(list.iter().skip(1)), row)?;
        match rows.take(10_001).collect::<Result<Vec<Value>, _>>() {
            _ if largest.try_recv().is_ok() => Err("after the largest rowid they would be random")?,
            Ok(rows) if rows.len() > 10_000 => Err("a statement returns more than 10,000 rows")?,
            rows => results.push(rows?),
        }
    }
    Ok(json!(results).to_string())
}

/// Keeps clients from files, from the state of the connection, and from the library's records.
#[rustfmt::skip]
fn authorize(context: AuthContext<'_>) -> Authorization {
    use {AuthAction::*, Authorization::*};
    match context.action {
        Read { table_name, .. } if matches!(&*table_name.to_lowercase(), "_raft" | "dbstat") => Deny,
        Attach { .. } | Pragma { .. } | Transaction { .. } | Savepoint { .. } | Analyze { .. }
        | CreateVtable { .. } | CreateTable { table_name: "sqlite_sequence" }
        | Insert { table_name: "_raft" | "sqlite_temp_master" } | Update { table_name: "_raft", .. }
        | Delete { table_name: "_raft" } | AlterTable { table_name: "_raft", .. }
        | CreateIndex { table_name: "_raft", .. } | CreateTrigger { table_name: "_raft", .. } => Deny,
        Read { table_name: "sqlite_master", column_name: "rootpage" } => Ignore,
        _ => Allow,
    }
}

fn routes(node: DurableReplica<Database>, file: PathBuf) -> Router {
    let (reader, json) = (node.clone(), [("content-type", "application/json")]);
    let rejected = |text| Problem::new(StatusCode::BAD_REQUEST, "refused", &text);
    let respond = move |answer: Answer| answer.map(|rows| (json, rows)).map_err(rejected);
    let execute = async move |headers, body| respond(node.execute_request(&headers, &body).await?);
    let query = async move |body: String| {
        reader.read_point(ReadMode::Linearizable).await?;
        let open = || Connection::open_with_flags(&file, OpenFlags::SQLITE_OPEN_READ_ONLY);
        let answer = tokio::task::block_in_place(|| transact(&mut open()?, &body));
        respond(answer.map_err(|error| Problem::unavailable(&error))?)
    };
    let router = Router::new().route("/execute", post(execute));
    router.route("/query", post(query))
}

#[tokio::main]
async fn main() -> ExitCode {
    let service = Service::open("sqlite", |config, _: &NoSettings| {
        let file = config.raft.directory.join("sqlite.db");
        let database = open(&file).or_fail(|| format!("cannot open {}", file.display()))?;
        App::durable(database, |replica| routes(replica, file))
    });
    service.run().await
}
