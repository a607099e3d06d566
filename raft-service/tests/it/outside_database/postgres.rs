//! The same machine on PostgreSQL with its default settings. Each test starts a server on loopback from the programs in `POSTGRES_BIN`.

use std::fmt::Write as _;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use raft_core::typed::DurableError;
use tempfile::TempDir;

use super::{
    Server, Transaction, existing_rows_reach_all_members, groups_return_to_the_databases_of_a_host,
    insert, lone_nodes, rows,
};

/// Each database of the tests is a schema. Each call makes a new connection, as a pool does after an error.
struct Postgres {
    folder: TempDir,
    port: u16,
}

impl Postgres {
    fn new() -> Arc<Self> {
        let folder = tempfile::tempdir().unwrap();
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o777)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = Self { folder, port };

        let arguments = ["-D", "data", "-U", "test", "-A", "trust", "--no-sync"];
        server.run("initdb", &arguments).unwrap();
        drop(listener);
        server.start();
        Arc::new(server)
    }

    fn start(&self) {
        let options = format!("-h 127.0.0.1 -p {} -k ''", self.port);
        let arguments = ["start", "-w", "-D", "data", "-l", "log", "-o", &options];
        self.run("pg_ctl", &arguments).unwrap();
    }

    /// Ends the server without a checkpoint. It loses the commits that it has not written.
    fn crash(&self) -> Result<String, DurableError> {
        self.run("pg_ctl", &["stop", "-w", "-D", "data", "-m", "immediate"])
    }

    fn sql(&self, statements: &str) -> Result<String, DurableError> {
        let url = format!("postgresql://test@127.0.0.1:{}/postgres", self.port);
        self.run("psql", &[&url, "-XqAt", "-c", statements])
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, DurableError> {
        let programs = std::env::var("POSTGRES_BIN").expect("run scripts/long.sh postgres");
        let program = Path::new(&programs).join(program);

        // The server does not run as root.
        let mut command = if self.folder.path().metadata()?.uid() == 0 {
            let mut command = Command::new("runuser");
            command.args(["-u", "postgres", "--"]).arg(program);
            command
        } else {
            Command::new(program)
        };

        let output = command.args(arguments).current_dir(&self.folder).output()?;
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr)?.into());
        }
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Server for Postgres {
    fn create(&self, name: &str) -> Result<(), DurableError> {
        self.sql(&format!(
            "SELECT pg_advisory_xact_lock(0);
             CREATE SCHEMA IF NOT EXISTS {name};
             CREATE TABLE IF NOT EXISTS {name}.rows (value bigint);
             CREATE TABLE IF NOT EXISTS {name}.records (key bigint PRIMARY KEY, value smallint[])"
        ))?;
        Ok(())
    }

    fn rows(&self, name: &str) -> Result<Vec<u64>, DurableError> {
        let rows = self.sql(&format!("SELECT value FROM {name}.rows ORDER BY value"))?;
        rows.lines().map(|row| Ok(row.parse()?)).collect()
    }

    fn records(&self, name: &str) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        let query = format!("SELECT jsonb_build_array(key, value) FROM {name}.records");
        let records = self.sql(&query)?;
        records
            .lines()
            .map(|record| Ok(serde_json::from_str(record)?))
            .collect()
    }

    fn commit(&self, name: &str, transaction: Transaction) -> Result<(), DurableError> {
        let mut sql = format!("BEGIN; SET LOCAL search_path = {name};");
        if transaction.clears {
            sql += "DELETE FROM rows; DELETE FROM records;";
        }
        for row in transaction.rows {
            write!(sql, "INSERT INTO rows VALUES ({row});")?;
        }
        for (key, value) in transaction.records {
            write!(sql, "DELETE FROM records WHERE key = {key};")?;
            if let Some(value) = value {
                write!(sql, "INSERT INTO records VALUES ({key}, ARRAY{value:?});")?;
            }
        }

        self.sql(&(sql + "COMMIT")).map(drop)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Fails if a test has left it stopped.
        let _ = self.crash();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: scripts/long.sh postgres"]
async fn rows_from_before_the_cluster_reach_all_members() {
    existing_rows_reach_all_members(Postgres::new()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: scripts/long.sh postgres"]
async fn a_host_with_a_new_disk_gets_its_groups_back() {
    groups_return_to_the_databases_of_a_host(Postgres::new()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: scripts/long.sh postgres"]
async fn a_server_that_crashes_while_its_nodes_run_loses_no_acknowledged_write() {
    let postgres = Postgres::new();
    let server: Arc<dyn Server> = postgres.clone();
    let cluster = lone_nodes(&server).await;

    let mut expected = Vec::new();
    for row in 0..15 {
        insert(&cluster, row).await;
        expected.push(row);
        for node in 1..=3 {
            assert_eq!(rows(&cluster, node).await, expected);
        }

        if row % 5 == 3 {
            // No node is within a transaction, so none notices.
            postgres.crash().unwrap();
            postgres.start();
        }
    }
    cluster.shutdown().await.unwrap();
}
