//! A host whose SQLite databases have a migration under two numbers, or a history from their import.
//!
//! The command and the migrations here are part of the fixture, so they must not change.

use axum::Router;
use raft_service::{EntryMeta, Groups, Service};
use raft_sqlite::include_dir::{Dir, DirEntry, File};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Error, Migrations, Options, Query as _, Sqlite};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::wiki::raftctl;
use super::{Nodes, SEVENTH};
use crate::common::{PATIENCE, succeeds};

const NAME: &str = "shop";

const ITEMS: &str = "CREATE TABLE items(price INTEGER NOT NULL)";
/// It leaves the schema as it is, so only the history tells whether it has run.
const CENTS: &str = "UPDATE items SET price = 100 * price";

type Tenants = Groups<Sqlite<AddItem>>;

#[tokio::test]
async fn each_migration_runs_once_after_a_renumbering_and_after_an_import() {
    let mut nodes = Nodes::unpacked(1, SEVENTH, NAME);

    // This baseline would skip the script in an import without a history.
    let tenants = start(&mut nodes, migrations("3_cents.sql").baseline(3)).await;
    for name in ["renumbered", "imported", "listed"] {
        assert_eq!(price(&tenants, name).await, 700, "{name}");
    }
    nodes.stop(1).await;
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(1);
    let tenants = start(&mut nodes, migrations("2_cents.sql")).await;
    create(&nodes, "renumbered").await;
    let tenant = tenants.get("renumbered").await.unwrap();
    tenant.execute(AddItem(700)).await.unwrap().unwrap();

    let tenants = start(&mut nodes, migrations("3_cents.sql").baseline(1)).await;
    assert_eq!(price(&tenants, "renumbered").await, 700);

    import(&nodes, "imported", "INSERT INTO items VALUES (7)").await;
    let of_dbmate = "INSERT INTO items VALUES (700);
        CREATE TABLE schema_migrations(version);
        INSERT INTO schema_migrations VALUES (1), (3)";
    import(&nodes, "listed", of_dbmate).await;

    nodes.stop(1).await;
    nodes.publish(NAME, &["1"]);
}

/// With its price in cents.
#[derive(Serialize, Deserialize)]
struct AddItem(i64);

impl raft_sqlite::Command for AddItem {
    type Response = usize;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<usize, Error> {
        Ok(sql.execute("INSERT INTO items VALUES (?)", [self.0])?)
    }
}

/// `second` is the name of the second file.
fn migrations(second: &str) -> Migrations {
    let files = [("1_items.sql", ITEMS), (second, CENTS)]
        .map(|(name, sql)| DirEntry::File(File::new(name, sql.as_bytes())));
    Migrations::from_folder(&Dir::new("", &files)).unwrap()
}

/// Starts the host, and waits for its cluster directory.
async fn start(nodes: &mut Nodes, migrations: Migrations) -> Tenants {
    let mut options = Options::new(NAME);
    options.migrations = migrations;
    let tenants = raft_sqlite::groups(options);
    let service = Service::many_groups(NAME, tenants.clone(), Router::new());
    nodes.start(1, service.build_id(NAME)).await.unwrap();

    let is_ready = |report: &Value| report["state"] == "ready";
    nodes.site.until(1, "/raft/directory", is_ready).await;
    tenants.with_timeout(PATIENCE)
}

async fn create(nodes: &Nodes, name: &str) {
    let new = json!({ "label": name, "replicas": 1 });
    let created = nodes.site.send(1, "/raft/directory/groups", Some(&new));
    created.await.unwrap();
}

/// Creates a tenant from a plain file that has the table, and then `script`.
async fn import(nodes: &Nodes, name: &str, script: &str) {
    let file = Connection::open(nodes.path(&format!("{name}.db"))).unwrap();
    file.execute_batch(&format!("{ITEMS}; {script}")).unwrap();
    drop(file);

    create(nodes, name).await;
    let restore = format!("restore --raw {name}.db --above 1 --group {name} --yes");
    succeeds(&raftctl(nodes, &restore).await);
}

/// That of the tenant's only item.
async fn price(tenants: &Tenants, name: &str) -> i64 {
    let tenant = tenants.get(name).await.unwrap();
    let price =
        tenant.query(|sql| Ok(sql.query_one("SELECT price FROM items", [], |row| row.get(0))?));
    price.await.unwrap()
}
