//! Test fixtures: an application with its own HTTP server, and counters on disk and in memory.

use std::collections::BTreeMap;
use std::fs;
use std::future::pending;
use std::io::Read;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::routing::get;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::typed::{Batch, DurableError, Records};
use raft_core::{DurableStateMachine, SnapshotView, StateMachineError};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::Cluster;
use crate::{Embedded, EntryMeta, OnDisk, Opening, Replicated, Service};

pub(super) struct Application {
    pub(super) service: Embedded,
    http: JoinSet<()>,
}

impl Application {
    /// Stops the service, and frees its port.
    pub(super) async fn stop(mut self) {
        self.service.shutdown().await.unwrap();
        self.http.shutdown().await;
    }
}

impl Cluster {
    /// As [`Cluster::new`], for tests that need elections, and so must expect one at any time.
    pub(super) fn with_elections(nodes: usize, keys: &str) -> Self {
        let cluster = Self::new(nodes, keys);
        for id in 1..=nodes {
            cluster.edit(id, "election_timeout = '30s'", "election_timeout = '1s'");
        }
        cluster
    }

    pub(super) fn edit(&self, id: usize, from: &str, to: &str) {
        let file = fs::read_to_string(self.file(id)).unwrap();
        assert!(file.contains(from), "{file}");
        fs::write(self.file(id), file.replace(from, to)).unwrap();
    }

    pub(super) async fn embed(&self, id: usize, service: Service) -> Application {
        let service = service.start(self.file(id)).await.unwrap();
        let listener = TcpListener::bind(service.config().http.as_str()).await;
        let server = service.http_server(listener.unwrap());
        let own = Router::new().route("/own", get("mine"));
        let mut http = JoinSet::new();
        http.spawn(server.serve(own.merge(service.router()), pending()));
        Application { service, http }
    }
}

/// The same commands as [`Counter`]. Reads get the path of the file.
pub(super) type Filed = OnDisk<CounterFile, PathBuf>;

pub(super) struct CounterFile {
    path: PathBuf,
    content: Content,
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Content {
    count: u64,
    records: BTreeMap<u64, Vec<u8>>,
}

impl CounterFile {
    pub(super) fn open(replica: Opening<'_>) -> Result<(Self, PathBuf), DurableError> {
        let path = replica.directory()?.join("counter");
        if fs::read(&path).is_ok_and(|bytes| bytes.is_empty()) {
            return Err(StateMachineError::corrupt("the file is empty", [path]).into());
        }

        let machine = Self {
            path: path.clone(),
            content: content_of(&path),
        };
        Ok((machine, path))
    }

    pub(super) fn count(path: &Path) -> u64 {
        content_of(path).count
    }

    fn commit(&mut self, records: Records) -> Result<(), DurableError> {
        for (key, value) in records {
            match value {
                Some(value) => self.content.records.insert(key, value),
                None => self.content.records.remove(&key),
            };
        }
        let aside = self.path.with_extension("new");
        fs::write(&aside, serde_json::to_vec(&self.content)?)?;
        Ok(fs::rename(aside, &self.path)?)
    }
}

fn content_of(path: &Path) -> Content {
    let content = fs::read(path).map(|bytes| serde_json::from_slice(&bytes).unwrap());
    content.unwrap_or_default()
}

impl DurableStateMachine for CounterFile {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let records = batch.run(|_, amount| {
            self.content.count = self.content.count.checked_add(amount).unwrap();
            Ok(self.content.count)
        })?;
        self.commit(records)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.content.records.clone().into_iter().collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(SnapshotView::of_bytes(self.content.count.to_string()))
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(SnapshotView::placeholder())
    }

    /// Reads the file, so that a test can change the state.
    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let count = Self::count(&self.path).to_le_bytes();
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&count]))))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        self.content.count = std::io::read_to_string(from)?.parse()?;
        self.content.records.clear();
        self.commit(records)
    }
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Counter(pub(super) u64);

impl Replicated for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}
