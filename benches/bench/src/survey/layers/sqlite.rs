//! Migrations, an import and a new member of a SQLite database, beside SQLite alone.

use std::path::{Path, PathBuf};

use axum::Router;
use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Service};
use raft_sqlite::{Command, Error, Migrations, Options, Query as _, Sqlite};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

use crate::survey::kind::{Outcome, Pair, Trial, check};
use crate::survey::nodes::{NAME, leader, settle, start};
use crate::survey::raftctl::Raftctl;

/// A command that runs any SQL.
#[derive(Deserialize, Serialize)]
struct Run(String);

type Shop = Sqlite<Run>;

const TABLES: &str = "CREATE TABLE settings(name TEXT PRIMARY KEY);
    CREATE TABLE customers(id INTEGER PRIMARY KEY, name TEXT);
    CREATE TABLE orders(id INTEGER PRIMARY KEY, uuid TEXT, customer INTEGER REFERENCES customers, note TEXT);";
/// Their keys are in a different order than the rows, which makes an integrity check slow.
const INDEXES: &str = "CREATE UNIQUE INDEX of_uuid ON orders(uuid);
    CREATE INDEX of_customer ON orders(customer);";
/// The bytes of an order, with its share of the customers.
const ORDER_BYTES: u64 = 108;
const INDEXED_ORDER_BYTES: u64 = 161;
/// A write that needs only the tables.
const USUAL_WRITE: &str = "REPLACE INTO settings(name) VALUES ('a')";

pub(super) async fn add_column(trial: &Trial) -> Outcome {
    let script = "ALTER TABLE settings ADD COLUMN note TEXT;";
    let probe = "REPLACE INTO settings(name, note) VALUES ('a', 'b')";
    migration(trial, script, probe).await
}

pub(super) async fn add_index(trial: &Trial) -> Outcome {
    let script = "CREATE INDEX of_customer ON orders(customer);";
    let probe = "UPDATE orders INDEXED BY of_customer SET note = 'sent' WHERE customer = 1";
    migration(trial, script, probe).await
}

/// A migration runs at the start of a new build, so the reference has such a start too. `probe` fails without the `script`.
async fn migration(trial: &Trial, script: &str, probe: &str) -> Outcome {
    let rows = fill((trial.size << 20) / ORDER_BYTES);
    let mut cluster = start(1, &build(&[TABLES])?, "").await?;
    execute(&cluster, &rows).await?;

    let mut deploy = async |scripts: &[&str], write: &str| {
        let build = build(scripts)?;
        cluster.stop(1).await?;
        let start = async {
            cluster.deploy(1, &build).await?;
            execute(&cluster, write).await?;
            settle(trial).await;
            Ok(())
        };
        trial.cost.of(start).await
    };
    // The first start may still have work from the filling.
    deploy(&[TABLES], USUAL_WRITE).await?;
    let usual_start = deploy(&[TABLES], USUAL_WRITE).await?;
    let ours = deploy(&[TABLES, script], probe).await?;
    cluster.shutdown().await?;

    let file = trial.path("plain.db");
    plain(&file, &format!("{TABLES} {rows} PRAGMA journal_mode = WAL"))?;
    let alone = async { plain(&file, &format!("{script} {probe}")) };
    let reference = usual_start + trial.cost.of(alone).await?;
    Ok(Pair { ours, reference })
}

pub(super) async fn import(trial: &Trial) -> Outcome {
    let raftctl = Raftctl::find(trial)?;
    let cluster = start(1, &indexed_build()?, "").await?;
    let (file, orders) = indexed_file(trial)?;

    let import = async {
        let cpu_of_raftctl = restore(&raftctl, &cluster, &file).await?;
        settle(trial).await;
        Ok(cpu_of_raftctl)
    };
    let (cpu_of_raftctl, cpu_of_node) = trial.cost.with_result(import).await?;
    check_orders(&cluster, 1, orders).await?;
    cluster.shutdown().await?;

    let verify = async {
        let verdict = Connection::open(&file)
            .and_then(|sql| sql.query_one("PRAGMA integrity_check", [], |row| row.get(0)));
        let verdict: String = verdict.or_fail(|| "the integrity check failed".into())?;
        check("the verdict of the check", &verdict.as_str(), &"ok")
    };
    Ok(Pair {
        ours: cpu_of_node + cpu_of_raftctl,
        reference: trial.cost.of(verify).await?,
    })
}

/// The cost of all nodes until a member with an empty disk has the database.
pub(super) async fn new_member(trial: &Trial) -> Outcome {
    const NODES: usize = 3;
    let raftctl = Raftctl::find(trial)?;
    let mut cluster = start(NODES, &indexed_build()?, "").await?;
    let (file, orders) = indexed_file(trial)?;

    // After an import the log cannot fill a member.
    restore(&raftctl, &cluster, &file).await?;
    for node in 1..=NODES {
        check_orders(&cluster, node, orders).await?;
    }
    cluster.wait_until_healthy().await?;
    let follower = leader::<Shop>(&cluster).await? % NODES + 1;
    cluster.wipe(follower).await?;
    settle(trial).await;

    let catch_up = async {
        cluster.restart(follower).await?;
        cluster.wait_until_healthy().await?;
        check_orders(&cluster, follower, orders).await?;
        settle(trial).await;
        Ok(())
    };
    let ours = trial.cost.of(catch_up).await?;
    cluster.shutdown().await?;

    let copy = async {
        let target = trial.path("copy.db");
        let copied = Connection::open(&file)
            .and_then(|sql| sql.execute("VACUUM INTO ?", [target.to_string_lossy()]));
        copied.map(drop).or_fail(|| "the copy failed".into())
    };
    let reference = trial.cost.of(copy).await?;
    Ok(Pair { ours, reference })
}

/// A release with these migrations. The first is the schema of an imported database.
fn build(scripts: &[&str]) -> Result<Build, Failure> {
    let named = (1..).zip(scripts);
    let named = named.map(|(number, script)| (format!("{number}_step_{number}"), script));
    let migrations = Migrations::from_named(named).or_fail(|| "invalid migrations".into())?;

    let mut options = Options::new(NAME);
    options.migrations = migrations.baseline(1);
    Ok(Build::new(move || {
        let shop = raft_sqlite::group::<Run>(options.clone());
        Service::one_group(NAME, shop, Router::new())
    }))
}

fn indexed_build() -> Result<Build, Failure> {
    build(&[&format!("{TABLES} {INDEXES}")])
}

/// Makes a database of the trial's size. Returns its file, and the number of its orders.
fn indexed_file(trial: &Trial) -> Result<(PathBuf, u64), Failure> {
    let file = trial.path("plain.db");
    let orders = (trial.size << 20) / INDEXED_ORDER_BYTES;
    plain(&file, &format!("{TABLES} {} {INDEXES}", fill(orders)))?;
    Ok((file, orders))
}

/// The SQL that inserts this many orders, and a customer for every four.
fn fill(orders: u64) -> String {
    let series = |last| {
        format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {last})")
    };
    let customers = orders.div_ceil(4);
    format!(
        "{} INSERT INTO customers SELECT i, 'Customer number ' || i || ', Long Street 17, Some Town' FROM n;
         {} INSERT INTO orders SELECT i, printf('%08x%024x', i * 2654435761 % 4294967296, i), 1 + i * 7919 % {customers},
             'to be delivered on a working day, in the morning' FROM n;",
        series(customers),
        series(orders),
    )
}

/// Opens a file in SQLite alone, runs the statements, and closes it.
fn plain(file: &Path, statements: &str) -> Result<(), Failure> {
    let done = Connection::open(file).and_then(|sql| sql.execute_batch(statements));
    done.or_fail(|| format!("SQLite failed on {}", file.display()))
}

async fn execute(cluster: &TestCluster, statements: &str) -> Result<(), Failure> {
    let failed = || "a command failed".to_owned();
    let shop = cluster.group::<Shop>(1)?;
    let response = shop.execute(Run(statements.to_owned())).await;
    response.or_fail(failed)?.or_fail(failed)
}

/// Imports a file. Returns the CPU time of `raftctl`.
async fn restore(raftctl: &Raftctl, cluster: &TestCluster, file: &Path) -> Result<f64, Failure> {
    let nodes = format!("{}/raft", cluster.url(1)?);
    let done = raftctl
        .run(&[
            &"restore", &file, &"--raw", &"--above", &"1", &"--yes", &"--nodes", &nodes,
        ])
        .await?;
    Ok(done.cpu_seconds)
}

/// Reads only the last order, so that it costs nothing beside the work.
async fn check_orders(cluster: &TestCluster, node: usize, orders: u64) -> Result<(), Failure> {
    let last = |sql: &mut Connection| {
        Ok(sql.query_one("SELECT max(id) FROM orders", [], |row| row.get(0))?)
    };
    let last: Result<Option<u64>, _> = cluster.group::<Shop>(node)?.query(last).await;
    let last = last.or_fail(|| format!("cannot read at node {node}"))?;
    check("the last order", &last, &Some(orders))
}

impl Command for Run {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        Ok(sql.execute_batch(&self.0)?)
    }
}
