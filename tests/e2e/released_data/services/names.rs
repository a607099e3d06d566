//! Three nodes with a `DurableStateMachine`: the records in its databases, and the file `raft-members`.
//!
//! The types here are part of the fixture, so they must not change.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read};
use std::path::PathBuf;

use axum::Router;
use raft_core::SnapshotView;
use raft_core::snapshot::SnapshotMeta;
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use raft_service::{Failure, Group, IdempotencyKey, OnDisk, Service};
use raft_test_support::{PATIENCE, until};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Nodes;
use crate::common::mentions;

const EIGHTH: &str = "7afa7a5";
const NAME: &str = "names";
/// The first is older than the cluster, so no log has it.
const STORED: [&str; 3] = ["ann", "bob", "eve"];

#[tokio::test]
async fn the_databases_are_continued_and_a_keyed_request_is_kept() {
    let mut nodes = Nodes::unpacked(3, EIGHTH, NAME);
    let groups = start_all(&mut nodes).await;

    let retry = groups[2].execute_keyed(key(), "bob".to_owned());
    assert_eq!(retry.await.unwrap(), 2);
    assert_eq!(groups[0].execute("joe".to_owned()).await.unwrap(), 4);

    for (id, group) in (1..).zip(&groups) {
        assert_eq!(names(group).await, [&STORED[..], &["joe"]].concat());
        assert!(!nodes.path(&format!("{id}/replaced")).exists());
    }
    nodes.stop_all().await;
}

#[tokio::test]
async fn the_records_name_the_node_that_owns_the_database() {
    let mut nodes = Nodes::unpacked(3, EIGHTH, NAME);
    fs::remove_dir_all(nodes.path("1")).unwrap();
    fs::copy(nodes.path("2.json"), nodes.path("1.json")).unwrap();

    let failure = start(&mut nodes, 1).await.err().unwrap();
    mentions(&failure.to_string(), &["its database belongs to node 2"]);
}

/// The configuration of node 1 lists no other node here.
#[tokio::test]
async fn the_file_raft_members_has_the_urls_of_the_other_members() {
    let mut nodes = Nodes::unpacked(1, EIGHTH, NAME);
    let urls = fs::read(nodes.path("urls")).unwrap();
    let urls: Value = serde_json::from_slice(&urls).unwrap();
    start(&mut nodes, 1).await.unwrap();

    let has_urls = |cluster: &Value| urls_of_others(cluster) == urls;
    nodes.site.until(1, "/raft/cluster", has_urls).await;
    nodes.stop_all().await;
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(3);
    let older = Tables {
        names: vec!["ann".to_owned()],
        records: BTreeMap::new(),
    };
    for id in 1..=3 {
        let database = Database(nodes.path(&format!("{id}.json")));
        database.save(&older).unwrap();
    }

    let groups = start_all(&mut nodes).await;
    let keyed = groups[0].execute_keyed(key(), "bob".to_owned());
    keyed.await.unwrap();
    groups[0].execute("eve".to_owned()).await.unwrap();
    for group in &groups {
        assert_eq!(names(group).await, STORED);
    }

    let members = async || fs::read_to_string(nodes.path("1/raft-members")).unwrap_or_default();
    until(members, |text| text.matches("http://").count() == 2).await;
    let (_, cluster) = nodes
        .site
        .ask(&[1], "GET /raft/cluster", &Value::Null)
        .await;
    fs::write(nodes.path("urls"), urls_of_others(&cluster).to_string()).unwrap();

    nodes.stop_all().await;
    nodes.publish(NAME, &["1", "2", "3", "1.json", "2.json", "3.json", "urls"]);
}

/// The URLs of nodes 2 and 3 in a response to `GET /raft/cluster`.
fn urls_of_others(cluster: &Value) -> Value {
    Value::from_iter([1, 2].map(|index| cluster["nodes"][index]["url"].clone()))
}

fn key() -> IdempotencyKey {
    IdempotencyKey::new("once").for_request("request")
}

async fn start(nodes: &mut Nodes, id: u64) -> Result<Names, Failure> {
    let database = Database(nodes.path(&format!("{id}.json")));
    let group = Group::on_disk(move |_| Ok((database.clone(), database.clone())));

    let service = Service::one_group(NAME, group.clone(), Router::new());
    nodes.start(id, service.build_id("first")).await?;
    Ok(group.with_timeout(PATIENCE))
}

async fn start_all(nodes: &mut Nodes) -> Vec<Names> {
    let mut groups = Vec::new();
    for id in 1..=3 {
        groups.push(start(nodes, id).await.unwrap());
    }
    groups
}

async fn names(group: &Names) -> Vec<String> {
    let read = group.read(|database| database.load().unwrap().names);
    read.await.unwrap()
}

type Names = Group<OnDisk<Database, Database>>;

/// A file beside the data directory. Each command adds a name, and returns the number of names.
#[derive(Clone)]
struct Database(PathBuf);

#[derive(Default, Serialize, Deserialize)]
struct Tables {
    names: Vec<String>,
    records: BTreeMap<u64, Vec<u8>>,
}

impl Database {
    fn load(&self) -> Result<Tables, DurableError> {
        match fs::read(&self.0) {
            Ok(json) => Ok(serde_json::from_slice(&json)?),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Tables::default()),
            Err(error) => Err(error.into()),
        }
    }

    fn save(&self, tables: &Tables) -> Result<(), DurableError> {
        let new = self.0.with_extension("new");
        fs::write(&new, serde_json::to_vec(tables)?)?;
        Ok(fs::rename(new, &self.0)?)
    }

    fn commit(&self, mut tables: Tables, records: Records) -> Result<(), DurableError> {
        for (key, value) in records {
            match value {
                Some(value) => tables.records.insert(key, value),
                None => tables.records.remove(&key),
            };
        }
        self.save(&tables)
    }
}

impl DurableStateMachine for Database {
    type Command = String;
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut tables = self.load()?;
        let records = batch.run(|_, name| {
            tables.names.push(name);
            Ok(tables.names.len() as u64)
        })?;
        self.commit(tables, records)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(Vec::from_iter(self.load()?.records))
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let names = serde_json::to_vec(&self.load()?.names)?;
        Ok(SnapshotView::of_bytes(names))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let tables = Tables {
            names: serde_json::from_reader(from)?,
            records: BTreeMap::new(),
        };
        self.commit(tables, records)
    }
}
