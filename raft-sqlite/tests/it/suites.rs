//! The conformance suite and the simulator.

use std::path::Path;
use std::time::Duration;

use raft_conformance::TestedMachine;
use raft_core::typed::Durable;
use raft_sim::{Chance, Operation, Plan, Workload};
use raft_sqlite::Database;
use raft_test_support::sampled;

use crate::fixture::{Machine, encoded, list, options, stamping};

#[derive(Clone)]
struct Sqlite;

fn open(directory: &Path) -> Machine {
    let mut options = stamping();
    options.migrations = list([
        "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, n NOT NULL, at DEFAULT CURRENT_TIMESTAMP, token DEFAULT (random()))",
    ]);
    Durable::open(Database::open(directory.join("db"), options).unwrap()).unwrap()
}

impl TestedMachine for Sqlite {
    type Machine = Machine;

    fn open(&self, directory: &Path) -> Machine {
        open(directory)
    }

    fn command(&self, number: u64) -> Vec<u8> {
        let last = match number % 7 {
            1 => "CREATE INDEX by_n ON t(n)",
            2 => "INSERT INTO t(n) VALUES (NULL)",
            3 => "UPDATE t SET n = n + id WHERE id % 5 = 0",
            4 => "INSERT OR ROLLBACK INTO t(n) VALUES (NULL)",
            5 => "DELETE FROM t WHERE id = (SELECT min(id) FROM t)",
            6 => "DROP INDEX by_n",
            _ => "",
        };
        encoded(&format!("INSERT INTO t(n) VALUES ({number}); {last}"))
    }

    fn kills(&self) -> u64 {
        sampled(4, 200)
    }
}

raft_conformance::state_machine_conformance!(Sqlite);

impl Workload<Machine> for Sqlite {
    fn next(&mut self, _: u64, chance: &mut Chance) -> Operation {
        Operation::command(self.command(chance.below(1_000)))
    }
}

#[test]
fn simulated_clusters_agree() {
    for seed in sampled(0..1, 0..50) {
        let mut plan = Plan::from_seed(seed);
        plan.length = Duration::from_secs(2);
        let report = raft_sim::run_durable(&plan, open, Sqlite);
        let report = report.map_err(|violation| violation.to_string()).unwrap();
        assert!(report.writes > 0);
    }
}

struct WithoutStamps;

impl TestedMachine for WithoutStamps {
    type Machine = Machine;

    fn open(&self, directory: &Path) -> Machine {
        let mut options = options();
        options.migrations = list(["CREATE TABLE t(n)"]);
        Durable::open(Database::open(directory.join("db"), options).unwrap()).unwrap()
    }

    fn command(&self, number: u64) -> Vec<u8> {
        Sqlite.command(number)
    }
}

#[test]
#[should_panic(expected = "Options::simulate_stamps")]
fn the_conformance_suite_fails_if_the_migrations_would_never_run() {
    raft_conformance::state_machine::equal_commands_have_equal_effects_in_any_batches(
        &WithoutStamps,
    );
}

#[test]
fn the_simulator_fails_if_the_migrations_would_never_run() {
    let mut plan = Plan::from_seed(0);
    plan.length = Duration::from_secs(2);

    let report = raft_sim::run_durable(&plan, |directory| WithoutStamps.open(directory), Sqlite);
    let violation = report.unwrap_err().to_string();
    assert!(
        violation.contains("Options::simulate_stamps"),
        "{violation}"
    );
}
