//! A replicated SQLite database, beside the same SQL on SQLite alone.

use std::fs::File;
use std::path::Path;

use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::TestCluster;
use raft_service::{EntryMeta, Group};
use raft_sqlite::{Command, Error, Migrations, Options, Query as _, Sqlite};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

use super::cluster::{MEMBERS, execute, one_group, start};
use super::operator::Operator;
use super::plain::{on_each_member, read, write_durably};
use super::writers::cost_of_call;
use crate::survey::kind::{Outcome, Pair, Trial, Unmeasured, check};

#[derive(Serialize, Deserialize)]
enum Change {
    Insert { rows: u64 },
    RaiseAllPrices,
}

type Shop = Group<Sqlite<Change>>;

/// The index has random keys, as one of UUIDs has.
const SCHEMA: &str =
    "CREATE TABLE items(id INTEGER PRIMARY KEY, code TEXT, price INTEGER, description TEXT);
     CREATE INDEX items_by_code ON items(code);";
const DESCRIPTION_BYTES: usize = 150;
/// An odd number that scatters consecutive IDs.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;
const FILE_MAGIC: &[u8] = b"SQLite format 3\0";

impl Change {
    /// Returns the number of changed rows.
    fn run(&self, sql: &Connection) -> rusqlite::Result<u64> {
        match *self {
            Self::Insert { rows } => {
                let mut insert = sql.prepare("INSERT INTO items VALUES (?, ?, 1, ?)")?;
                for id in 0..rows {
                    let code = format!("{:016x}", id.wrapping_mul(SCATTER));
                    insert.execute((id, code, format!("{id:0DESCRIPTION_BYTES$}")))?;
                }
                Ok(rows)
            }
            Self::RaiseAllPrices => {
                let rows = sql.execute("UPDATE items SET price = price + 1", [])?;
                Ok(rows as u64)
            }
        }
    }
}

impl Command for Change {
    type Response = u64;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<u64, Error> {
        Ok(self.run(sql)?)
    }
}

fn shop() -> Shop {
    let mut options = Options::new("survey");
    options.migrations =
        Migrations::from_named([("1_items", SCHEMA)]).expect("the name has a number");
    raft_sqlite::group(options)
}

/// A cluster in which every node has the trial's rows.
async fn filled(trial: &Trial, nodes: usize) -> Result<TestCluster, Unmeasured> {
    let cluster = start(nodes, &one_group(shop)).await?;
    let insert = Change::Insert { rows: trial.size };
    change_all_rows(trial, &cluster.group(1)?, insert).await?;

    for node in 1..=nodes {
        query_all_rows(trial, &cluster.group(node)?).await?;
    }
    Ok(cluster)
}

async fn change_all_rows(trial: &Trial, shop: &Shop, change: Change) -> Result<(), Failure> {
    let rows = execute(shop, change).await?;
    let rows = rows.map_err(|reason| Failure::new(format!("a command is rejected: {reason}")))?;
    check("the number of changed rows", &rows, &trial.size)
}

async fn query_all_rows(trial: &Trial, shop: &Shop) -> Result<(), Failure> {
    let rows = shop.query(|sql| Ok(read_rows(sql)?)).await;
    check_rows(trial, rows.or_fail(|| "a query failed".into())?)
}

/// Reads every column of every row, and returns the number of rows.
fn read_rows(sql: &Connection) -> rusqlite::Result<u64> {
    let mut select = sql.prepare_cached("SELECT id, code, price, description FROM items")?;
    let rows = select.query_map([], |row| <(u64, String, u64, String)>::try_from(row))?;
    rows.map(|row| row.map(|_| 1)).sum()
}

fn check_rows(trial: &Trial, rows: u64) -> Result<(), Failure> {
    check("the number of rows", &rows, &trial.size)
}

/// A database with the trial's rows, whose commits are durable.
fn plain_database(trial: &Trial, file: &Path) -> Result<Connection, Failure> {
    let fill = || {
        let sql = Connection::open(file)?;
        sql.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; BEGIN")?;
        sql.execute_batch(SCHEMA)?;
        Change::Insert { rows: trial.size }.run(&sql)?;
        sql.execute_batch("COMMIT")?;
        Ok(sql)
    };
    alone(fill())
}

fn alone<T>(result: rusqlite::Result<T>) -> Result<T, Failure> {
    result.or_fail(|| "SQLite alone failed".into())
}

pub(super) async fn update(trial: &Trial) -> Outcome {
    let cluster = filled(trial, 1).await?;
    let shop = cluster.group(1)?;
    let updating = async || change_all_rows(trial, &shop, Change::RaiseAllPrices).await;
    let ours = cost_of_call(trial, updating).await?;
    cluster.shutdown().await?;

    let sql = plain_database(trial, &trial.path("plain"))?;
    let updating = async || check_rows(trial, alone(Change::RaiseAllPrices.run(&sql))?);
    let reference = cost_of_call(trial, updating).await?;
    Ok(Pair { ours, reference })
}

pub(super) async fn query(trial: &Trial) -> Outcome {
    let cluster = filled(trial, 1).await?;
    let shop = cluster.group(1)?;
    let ours = cost_of_call(trial, async || query_all_rows(trial, &shop).await).await?;
    cluster.shutdown().await?;

    let sql = plain_database(trial, &trial.path("plain"))?;
    let reading = async || check_rows(trial, alone(read_rows(&sql))?);
    let reference = cost_of_call(trial, reading).await?;
    Ok(Pair { ours, reference })
}

pub(super) async fn backup(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = filled(trial, 1).await?;
    let ours = trial.cost.of(operator.back_up(&cluster)).await?;
    cluster.shutdown().await?;
    check_backup(trial, &read(&operator.backup)?)?;

    let sql = plain_database(trial, &trial.path("plain"))?;
    let copy = trial.path("copy");
    let copying = async {
        alone(sql.execute("VACUUM INTO ?", [copy.to_string_lossy()]))?;
        let file = File::options().write(true).open(&copy);
        let synced = file.and_then(|file| file.sync_all());
        synced.or_fail(|| format!("cannot fsync {}", copy.display()))
    };
    let reference = trial.cost.of(copying).await?;
    Ok(Pair { ours, reference })
}

/// Opens the database with which a backup ends.
fn check_backup(trial: &Trial, backup: &[u8]) -> Result<(), Failure> {
    let start = backup
        .windows(FILE_MAGIC.len())
        .position(|bytes| bytes == FILE_MAGIC);
    let start = start.ok_or_else(|| Failure::new("the backup has no database"))?;
    let (_, database) = backup.split_at(start);

    let file = trial.path("exported");
    write_durably(&file, database)?;
    check_rows(trial, alone(read_rows(&alone(Connection::open(file))?))?)
}

pub(super) async fn verify(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = filled(trial, MEMBERS).await?;
    let ours = trial.cost.of(operator.verify(&cluster)).await?;
    cluster.shutdown().await?;

    let file = trial.path("plain");
    plain_database(trial, &file)?;
    let check_member = |_| {
        let sql = alone(Connection::open(&file))?;
        let verdict = sql.query_one("PRAGMA integrity_check", [], |row| row.get::<_, String>(0));
        check("the verdict of SQLite", &alone(verdict)?.as_str(), &"ok")?;
        check_rows(trial, alone(read_rows(&sql))?)
    };
    let reference = trial
        .cost
        .of(async { on_each_member(check_member) })
        .await?;
    Ok(Pair { ours, reference })
}
