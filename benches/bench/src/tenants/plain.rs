//! The baseline: the routes and the SQL of `tenants` in one process, without replication.
//!
//! Every database stays open, and caches its statements. A payment is fsynced before it is acknowledged, as on the hosts.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{post, put};
use axum::{Json, Router};
use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};
use raft_kv::local::free_ports;
use raft_service::Problem;
use rusqlite::{Connection, OptionalExtension as _};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;

use super::server::Server;

/// A database is `None` until its first use.
#[derive(Default)]
struct Databases(Mutex<BTreeMap<u32, Arc<Mutex<Option<Connection>>>>>);

type Tenants = State<Arc<Databases>>;

#[derive(Deserialize)]
struct Payment {
    account: String,
    cents: i64,
}

const SETUP: &str = "
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    PRAGMA foreign_keys = ON;
    CREATE TABLE accounts(name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
    CREATE TABLE payments(id INTEGER PRIMARY KEY, account TEXT NOT NULL REFERENCES accounts, cents INTEGER NOT NULL);
";

/// Starts the program `bench` as this server.
pub(super) async fn start(
    bench: &std::path::Path,
    directory: &std::path::Path,
) -> Result<Server, Failure> {
    let [port] = free_ports(1)?[..] else {
        return Err(Failure::new("cannot find a free port"));
    };
    let arguments = ["tenants", "--plain-port", &port.to_string()];

    let mut server = Server::start(
        bench,
        &arguments,
        directory,
        (Ipv4Addr::LOCALHOST, port).into(),
        None,
    )?;
    server.await_port().await?;
    Ok(server)
}

/// Serves until the standard input ends.
pub(super) fn serve(port: u16) -> Result<(), Failure> {
    let cannot = || format!("cannot serve on port {port}");
    let routes = Router::new()
        .route("/tenants/t{number}", put(create).get(read))
        .route("/tenants/t{number}/payments", post(pay))
        .with_state(Arc::default());

    let runtime = Runtime::new().or_fail(cannot)?;
    let listener = runtime
        .block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port)))
        .or_fail(cannot)?;
    runtime.spawn(axum::serve(listener, routes).into_future());

    io::copy(&mut io::stdin(), &mut io::sink()).or_fail(cannot)?;
    Ok(())
}

async fn create(tenants: Tenants, Path(tenant): Path<u32>) -> Result<Json<()>, Problem> {
    tenants.run(tenant, |_| Ok(())).await
}

async fn pay(
    tenants: Tenants,
    Path(tenant): Path<u32>,
    Json(payment): Json<Payment>,
) -> Result<Json<i64>, Problem> {
    let Payment { account, cents } = payment;
    let pay = move |sql: &mut Connection| {
        let transaction = sql.transaction()?;
        let before: Option<i64> = transaction
            .prepare_cached("SELECT balance FROM accounts WHERE name = ?")?
            .query_one([&account], |row| row.get(0))
            .optional()?;
        let balance = before.unwrap_or(0).saturating_add(cents);

        transaction
            .prepare_cached(
                "INSERT INTO accounts VALUES (?1, ?2) ON CONFLICT DO UPDATE SET balance = ?2",
            )?
            .execute((&account, balance))?;
        transaction
            .prepare_cached("INSERT INTO payments(account, cents) VALUES (?, ?)")?
            .execute((&account, cents))?;

        transaction.commit()?;
        Ok(balance)
    };
    tenants.run(tenant, pay).await
}

async fn read(
    tenants: Tenants,
    Path(tenant): Path<u32>,
) -> Result<Json<BTreeMap<String, i64>>, Problem> {
    let balances = |sql: &mut Connection| {
        sql.prepare_cached("SELECT name, balance FROM accounts")?
            .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
            .collect()
    };
    tenants.run(tenant, balances).await
}

impl Databases {
    async fn run<T: Send + 'static>(
        &self,
        tenant: u32,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<Json<T>, Problem> {
        let database = Arc::clone(self.0.lock().entry(tenant).or_default());

        let done = spawn_blocking(move || {
            let mut database = database.lock();
            let sql = database.take().map_or_else(|| open(tenant), Ok)?;
            work(database.insert(sql))
        });

        let result = done.await.map_err(|error| Problem::unavailable(&error))?;
        result
            .map(Json)
            .map_err(|error| Problem::unavailable(&error))
    }
}

fn open(tenant: u32) -> rusqlite::Result<Connection> {
    let sql = Connection::open(format!("{tenant}.db"))?;
    sql.execute_batch(SETUP)?;
    Ok(sql)
}
