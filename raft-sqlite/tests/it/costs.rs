//! The statements and the pages that the library adds to those of a command.

use std::cell::RefCell;

use raft_core::typed::Durable;
use raft_core::{EntryMeta, StateMachine};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use raft_sqlite::{Command, Database, Error};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::fixture::{list, options};
use crate::log::{Log, Replica};

const SCHEMA: &str = "CREATE TABLE accounts(name TEXT PRIMARY KEY, balance); INSERT INTO accounts VALUES ('cash', 10);
    CREATE TABLE payments(id INTEGER PRIMARY KEY, cents)";
const PAYMENT: &str =
    "UPDATE accounts SET balance = balance + 5; INSERT INTO payments(cents) VALUES (5)";

thread_local!(static STATEMENTS: RefCell<Vec<String>> = RefCell::default());

/// SQL, after which its connection lists all statements. Without a cache, the authorizer sees each
/// of them.
#[derive(Serialize, Deserialize)]
struct Traced(String);

impl Command for Traced {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        sql.set_prepared_statement_cache_capacity(0);
        sql.authorizer(Some(trace))?;
        Ok(sql.execute_batch(&self.0)?)
    }
}

fn trace(context: AuthContext<'_>) -> Authorization {
    let statement = match context.action {
        AuthAction::Read { .. } => return Authorization::Allow,
        AuthAction::Transaction { .. } => "transaction".to_owned(),
        AuthAction::Savepoint { .. } => "savepoint".to_owned(),
        AuthAction::Insert { table_name }
        | AuthAction::Update { table_name, .. }
        | AuthAction::Delete { table_name } => table_name.to_owned(),
        other => format!("{other:?}"),
    };

    STATEMENTS.with_borrow_mut(|statements| statements.push(statement));
    Authorization::Allow
}

struct Ledger {
    machine: Box<dyn StateMachine>,
    place: TempDir,
}

impl Ledger {
    fn after_first_payment(log: &mut Log) -> Self {
        let mut options = options();
        options.migrations = list([SCHEMA]);

        let place = raft_conformance::directory();
        let database = Database::<Traced>::open(place.path().join("db"), options).unwrap();
        let mut ledger = Self {
            machine: Box::new(Durable::open(database).unwrap()),
            place,
        };

        // A node asks for them before it applies an entry.
        ledger.machine.command_versions();
        log.propose(&mut ledger, PAYMENT).unwrap();
        STATEMENTS.take();
        ledger
    }

    fn written_pages(&self) -> u64 {
        const FRAME_BYTES: u64 = 24 + 4_096;

        self.place.path().join("db-wal").metadata().unwrap().len() / FRAME_BYTES
    }
}

impl Replica for Ledger {
    fn machine(&self) -> &dyn StateMachine {
        &*self.machine
    }

    fn machine_mut(&mut self) -> &mut dyn StateMachine {
        &mut *self.machine
    }
}

#[test]
fn the_library_adds_six_statements_and_one_page_to_a_payment() {
    let mut log = Log::new();
    let mut ledger = Ledger::after_first_payment(&mut log);
    let pages_before = ledger.written_pages();

    log.propose(&mut ledger, PAYMENT).unwrap();

    assert_eq!(
        STATEMENTS.take().join(" "),
        "transaction savepoint _raft accounts payments savepoint _raft transaction"
    );
    assert_eq!(ledger.written_pages() - pages_before, 3);
}

#[test]
fn the_library_adds_three_statements_to_a_further_command_of_a_batch() {
    let mut log = Log::new();
    let mut leader = Ledger::after_first_payment(&mut log);
    let mut follower = Ledger::after_first_payment(&mut log);

    for _ in 0..2 {
        log.propose(&mut leader, "UPDATE payments SET cents = cents + 1")
            .unwrap();
    }
    STATEMENTS.take();
    log.catch_up(&mut follower).unwrap();

    let command = "savepoint _raft payments savepoint";
    assert_eq!(
        STATEMENTS.take().join(" "),
        format!("transaction {command} {command} _raft transaction")
    );
}
