//! Databases in `Opening::directory`, each of which gets a different row when it is created.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use raft_core::SnapshotView;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use raft_service::testing::{Build, TestCluster};
use raft_service::{Groups, OnDisk, Opening, Service};
use raft_test_support::until;
use serde::{Deserialize, Serialize};

use super::{TIMEOUT, group};

/// The tables as JSON in one file.
#[derive(Clone)]
struct Database(PathBuf);

#[derive(Default, Serialize, Deserialize)]
struct Tables {
    rows: Vec<u64>,
    records: BTreeMap<u64, Vec<u8>>,
}

type Rows = OnDisk<Database, Database>;

impl Database {
    fn open(opening: Opening<'_>, seed: u64) -> Result<(Self, Self), DurableError> {
        let database = Self(opening.directory()?.join("tables"));
        if !database.0.exists() {
            let tables = Tables {
                rows: vec![seed],
                ..Tables::default()
            };
            fs::write(&database.0, serde_json::to_vec(&tables)?)?;
        }
        Ok((database.clone(), database))
    }

    fn tables(&self) -> Result<Tables, DurableError> {
        Ok(serde_json::from_slice(&fs::read(&self.0)?)?)
    }

    fn commit(&self, mut tables: Tables, records: Records) -> Result<(), DurableError> {
        for (key, value) in records {
            match value {
                Some(value) => tables.records.insert(key, value),
                None => tables.records.remove(&key),
            };
        }

        let aside = self.0.with_extension("tmp");
        fs::write(&aside, serde_json::to_vec(&tables)?)?;
        Ok(fs::rename(aside, &self.0)?)
    }
}

impl DurableStateMachine for Database {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut tables = self.tables()?;
        let records = batch.run(|_, row| {
            tables.rows.push(row);
            Ok(())
        })?;
        self.commit(tables, records)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(Vec::from_iter(self.tables()?.records))
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let rows = serde_json::to_vec(&self.tables()?.rows)?;
        Ok(SnapshotView::of_bytes(rows))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let rows = serde_json::to_vec(&self.tables()?.rows)?;
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&rows]))))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let tables = Tables {
            rows: serde_json::from_reader(from)?,
            ..Tables::default()
        };
        self.commit(tables, records)
    }
}

/// The names in the folders `states` and `replaced` of all hosts.
fn files(cluster: &TestCluster) -> Vec<String> {
    let directories = (1..=3).map(|node| cluster.data_directory(node).unwrap());
    let folders = directories.flat_map(|data| ["states", "replaced"].map(|name| data.join(name)));
    let items = folders.flat_map(fs::read_dir).flatten().flatten();
    Vec::from_iter(items.map(|item| item.file_name().to_string_lossy().into_owned()))
}

fn put_file(folder: &Path, name: &str) {
    fs::create_dir_all(folder).unwrap();
    fs::write(folder.join(name), "rows").unwrap();
}

#[tokio::test]
async fn a_tenant_with_a_seeded_database_begins_and_leaves_no_copy_of_it() {
    // The seeds differ in their sizes too.
    let seeds = Arc::new(AtomicU64::new(0));
    let build = Build::new(move || {
        let seeds = Arc::clone(&seeds);
        let open = move |opening: Opening<'_>| {
            Database::open(
                opening,
                1 << (4 * seeds.fetch_add(1, Ordering::Relaxed) % 64),
            )
        };
        Service::many_groups(
            "rows",
            Groups::on_disk(open).with_timeout(TIMEOUT),
            Router::new(),
        )
    });
    let cluster = TestCluster::start(3, &build).await.unwrap();
    let tenant = group::<Rows>(&cluster, 1, true).await;
    tenant.execute(7).await.unwrap();

    let mut served = Vec::new();
    for node in 1..=3 {
        let tenant = group::<Rows>(&cluster, node, true).await;
        let read = async || {
            tenant
                .read(|database| database.tables().unwrap().rows)
                .await
                .ok()
        };
        served.extend(until(read, Option::is_some).await);
    }
    assert!(
        served.iter().all(|rows| *rows == [served[0][0], 7]),
        "{served:?}"
    );

    let id = tenant.node().await.unwrap().identity().group.get();
    let folders = files(&cluster)
        .into_iter()
        .filter(|name| *name == format!("g{id}.new"));
    assert_eq!(folders.count(), 2);

    // These copies may have the only rows.
    let lasting = [
        format!("g{id}.0123456789abcdef"),
        format!("g{id}.diverged-9.01234567"),
    ];
    for name in &lasting {
        put_file(&cluster.data_directory(1).unwrap().join("replaced"), name);
    }
    let groups = cluster.groups::<Rows>(1).unwrap();
    groups.destroy("acme").await.unwrap();

    let mut left = until(async || files(&cluster), |left| left.len() <= lasting.len()).await;
    left.sort();
    assert_eq!(left, lasting);
    cluster.shutdown().await.unwrap();
}
