//! The database of one tenant: accounts, and the payments that have changed them.

use std::collections::BTreeMap;

use raft_service::EntryMeta;
use raft_sqlite::rusqlite::{Connection, OptionalExtension as _};
use raft_sqlite::{Command, Error, Migrations, Options};
use serde::{Deserialize, Serialize};

/// Commands are stored in the log: add new variants at the end, and never change old ones.
#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    Pay(Payment),
}

/// A deposit, or a withdrawal if `cents` is negative.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Payment {
    account: String,
    cents: i64,
}

const SCHEMA: &str = "
    CREATE TABLE accounts(name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
    CREATE TABLE payments(id INTEGER PRIMARY KEY, account TEXT NOT NULL REFERENCES accounts, cents INTEGER NOT NULL);
";

pub(crate) fn options() -> Options {
    // Give a new migration the next number: no database runs one twice.
    let migrations =
        Migrations::from_named([("1_ledger", SCHEMA)]).expect("each name has its own number");

    let mut options = Options::new("tenants");
    options.migrations = migrations;
    options
}

impl Command for Change {
    /// The new balance of the account, in cents. Stored data fixes this type: begin your own program with an enum, which can grow.
    type Response = i64;

    /// Runs in a transaction on every replica of the tenant, so this must be deterministic.
    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<i64, Error> {
        match self {
            Self::Pay(payment) => pay(sql, payment),
        }
    }
}

fn pay(sql: &Connection, Payment { account, cents }: &Payment) -> Result<i64, Error> {
    let select = "SELECT balance FROM accounts WHERE name = ?";
    let stored = sql
        .prepare_cached(select)?
        .query_one([account], |row| row.get(0));
    let before: i64 = stored.optional()?.unwrap_or(0);
    let Some(balance) = before.checked_add(*cents).filter(|balance| *balance >= 0) else {
        return Err(Error::rejected(format!(
            "the balance of {before} cents does not allow a payment of {cents}"
        )));
    };

    let upsert = "INSERT INTO accounts VALUES (?1, ?2) ON CONFLICT DO UPDATE SET balance = ?2";
    sql.prepare_cached(upsert)?.execute((account, balance))?;
    let insert = "INSERT INTO payments(account, cents) VALUES (?, ?)";
    sql.prepare_cached(insert)?.execute((account, cents))?;
    Ok(balance)
}

/// The balance of each account, in cents.
pub(crate) fn balances(sql: &mut Connection) -> Result<BTreeMap<String, i64>, Error> {
    let mut select = sql.prepare_cached("SELECT name, balance FROM accounts")?;
    let rows = select.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
    Ok(rows.collect::<Result<_, _>>()?)
}
