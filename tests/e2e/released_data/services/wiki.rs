//! A host with a SQLite database for each tenant: stamps, migrations, `sqlite.cache`, and an unfinished restore.
//!
//! The command and the migrations here are part of the fixture, so they must not change.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use axum::Router;
use raft_service::{EntryMeta, Groups, Service};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Error, Migrations, Options, Query as _, Sqlite};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{FIFTH, Nodes};
use crate::common::{KV, PATIENCE, succeeds};
use crate::released_data::SIXTH;

pub(super) const NAME: &str = "wiki";
const TENANTS: [&str; 4] = ["kept", "replayed", "restored", "reserved"];
const RESTORE: &str = "restore backup --groups restored,reserved --yes";

const MIGRATIONS: [&str; 2] = [
    "CREATE TABLE pages(
        id INTEGER PRIMARY KEY AUTOINCREMENT,
        text TEXT NOT NULL,
        token TEXT NOT NULL DEFAULT (hex(randomblob(8))),
        written TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
    )",
    "CREATE VIRTUAL TABLE search USING fts5(text);
    INSERT INTO search(rowid, text) SELECT id, text FROM pages;
    CREATE TRIGGER indexed AFTER INSERT ON pages BEGIN
        INSERT INTO search(rowid, text) VALUES (new.id, new.text);
    END;
    UPDATE pages SET token = token || '/' || random() || '/' || unixepoch()",
];

type Tenants = Groups<Sqlite<AddPage>>;
/// The rows of each tenant.
type Pages = BTreeMap<String, Vec<String>>;

#[tokio::test]
async fn stamps_and_migrations_of_format_1_are_replayed_and_the_restore_continues() {
    replays_and_continues(FIFTH).await;
}

#[tokio::test]
async fn stamps_and_migrations_of_format_2_are_replayed_and_the_restore_continues() {
    replays_and_continues(SIXTH).await;
}

async fn replays_and_continues(release: &str) {
    let mut nodes = Nodes::unpacked(1, release, NAME);
    let stored = |name| fs::read(nodes.path(name)).unwrap();
    let stored_directory: Value = serde_json::from_slice(&stored("directory.json")).unwrap();
    let mut expected: Pages = serde_json::from_slice(&stored("pages.json")).unwrap();

    let tenants = start(&mut nodes, &MIGRATIONS).await;
    assert_eq!(directory(&nodes).await, stored_directory);

    // A restore that began again would undo this write.
    assert_eq!(add_page(&tenants, "restored").await, 3);
    let restored = pages(&tenants, "restored").await;
    assert_eq!(restored[..2], expected["restored"]);
    expected.insert("restored".to_owned(), restored);
    succeeds(&raftctl(&nodes, RESTORE).await);

    assert_eq!(all_pages(&tenants).await, expected);
    assert_eq!(directory(&nodes).await["restores"], json!([]));
    nodes.stop(1).await;
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(1);
    let tenants = start(&mut nodes, &MIGRATIONS[..1]).await;
    for name in TENANTS {
        let new = json!({ "label": name, "replicas": 1 });
        let created = nodes.site.send(1, "/raft/directory/groups", Some(&new));
        created.await.unwrap();
        add_page(&tenants, name).await;
    }

    let tenants = start(&mut nodes, &MIGRATIONS).await;
    for name in TENANTS {
        add_page(&tenants, name).await;
    }
    succeeds(&raftctl(&nodes, "backup backup").await);
    add_page(&tenants, "kept").await;
    let pages = serde_json::to_vec(&all_pages(&tenants).await).unwrap();
    fs::write(nodes.path("pages.json"), pages).unwrap();

    // A name stays reserved if its group does not exist, and its backup is corrupt.
    let reserved = tenants.get("reserved").await.unwrap().id();
    let backup = nodes.path(&format!("backup/g{}.backup", reserved.get()));
    let intact = fs::read(&backup).unwrap();
    tenants.destroy("reserved").await.unwrap();
    add_page(&tenants, "restored").await;
    fs::write(&backup, &intact[..intact.len() - 1]).unwrap();
    assert!(!raftctl(&nodes, RESTORE).await.status.success());
    fs::write(&backup, intact).unwrap();

    let directory = directory(&nodes).await;
    assert_eq!(directory["restores"][0]["reserved"], 1);
    fs::write(nodes.path("directory.json"), directory.to_string()).unwrap();

    let replayed = tenants.get("replayed").await.unwrap().id();
    nodes.stop(1).await;
    for file in fs::read_dir(nodes.path(&format!("1/states/{}", replayed.get()))).unwrap() {
        let file = file.unwrap().path();
        if file.is_file() {
            fs::remove_file(file).unwrap();
        }
    }

    nodes.publish(NAME, &["1", "backup", "directory.json", "pages.json"]);
}

/// Responds with the id of the new page.
#[derive(Serialize, Deserialize)]
pub(super) struct AddPage(String);

impl raft_sqlite::Command for AddPage {
    type Response = i64;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<i64, Error> {
        let insert =
            "INSERT INTO pages(text) VALUES (? || ' ' || random() || ' ' || strftime('%f'))";
        sql.execute(insert, [&self.0])?;
        Ok(sql.last_insert_rowid())
    }
}

/// Starts the host, and waits for its cluster directory.
async fn start(nodes: &mut Nodes, migrations: &[&str]) -> Tenants {
    let mut options = Options::new(NAME);
    // The archives have recorded these migrations without names.
    let named = ["1_pages", "2_search"].into_iter().zip(migrations);
    options.migrations = Migrations::from_named(named).unwrap();
    let tenants = raft_sqlite::groups(options);
    let service = Service::many_groups(NAME, tenants.clone(), Router::new());
    nodes.start(1, service.build_id(NAME)).await.unwrap();

    let is_ready = |report: &Value| report["state"] == "ready";
    nodes.site.until(1, "/raft/directory", is_ready).await;
    tenants.with_timeout(PATIENCE)
}

async fn add_page(tenants: &Tenants, name: &str) -> i64 {
    let tenant = tenants.get(name).await.unwrap();
    let page = AddPage(format!("page of {name}"));
    tenant.execute(page).await.unwrap().unwrap()
}

async fn all_pages(tenants: &Tenants) -> Pages {
    let mut all = Pages::new();
    for name in TENANTS {
        all.insert(name.to_owned(), pages(tenants, name).await);
    }
    all
}

/// Fails if the database lacks a migration.
async fn pages(tenants: &Tenants, name: &str) -> Vec<String> {
    const SELECT: &str = "SELECT concat_ws(' | ', id, text, token, written) FROM pages
        WHERE id IN (SELECT rowid FROM search WHERE search MATCH 'page') ORDER BY id";

    let tenant = tenants.get(name).await.unwrap();
    let pages = tenant.query(|sql| {
        let mut select = sql.prepare(SELECT)?;
        let rows = select.query_map([], |row| row.get(0))?;
        Ok(rows.collect::<Result<_, _>>()?)
    });
    pages.await.unwrap()
}

/// The facts about restores in the cluster directory. A later release may report more fields.
async fn directory(nodes: &Nodes) -> Value {
    let get = async |path| nodes.site.send(1, path, None).await.unwrap();
    let select = |list: &Value, fields: &str| -> Vec<Value> {
        let row = |item: &Value| {
            let field = |name: &str| (name.to_owned(), item.pointer(&format!("/{name}")).cloned());
            json!(fields.split(' ').map(field).collect::<BTreeMap<_, _>>())
        };
        list.as_array().unwrap().iter().map(row).collect()
    };

    let groups = select(
        &get("/raft/directory/groups").await["groups"],
        "id name state is_restoring last_restore/restore last_restore/index last_restore/backup_time",
    );
    let restores = select(
        &get("/raft/directory/restores").await,
        "id key command is_sealed done left reserved active_at",
    );
    json!({ "groups": groups, "restores": restores })
}

pub(super) async fn raftctl(nodes: &Nodes, line: &str) -> Output {
    let mut command = Command::new(Path::new(KV).with_file_name("raftctl"));
    command
        .env("RAFT_NODES", nodes.site.url(1) + "/raft")
        .current_dir(nodes.path(""))
        .args(line.split(' '));

    let output = tokio::task::spawn_blocking(move || command.output());
    output.await.unwrap().unwrap()
}
