//! The data that a `Service` adds to its stores. The services are part of the fixtures, so they run within this test program.

mod bookings;
mod flags;
mod names;
mod network;
mod orders;
mod profiles;
#[cfg(feature = "sqlite")]
mod shop;
#[cfg(all(feature = "sqlite", unix))]
mod sqlite_cache;
#[cfg(feature = "sqlite")]
mod wiki;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use axum::Router;
use raft_backends::{StoreConfig, StoreKind, register_transport};
use raft_core::internal::cluster::EntryKind;
use raft_service::{Embedded, Failure, Group, Replicated, Service};
use raft_test_support::PATIENCE;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use self::network::InMemory;
use super::unpack;
use crate::common::succeeds;
use crate::processes::Processes;

const FIFTH: &str = "0635bc6";
const SEVENTH: &str = "ed2f9f3";

/// Nodes or hosts on the WAL. Unlike those of a `TestCluster`, they start on existing data, and keep their build ids.
struct Nodes {
    running: BTreeMap<u64, Running>,
    /// The ports and the folder.
    site: Processes,
}

struct Running {
    service: Embedded,
    http: JoinHandle<()>,
    /// The HTTP server stops when this is dropped.
    serves: oneshot::Sender<()>,
}

impl Nodes {
    fn empty(count: usize) -> Self {
        register_transport("in-memory", InMemory::default()).unwrap();

        Self {
            running: BTreeMap::new(),
            site: Processes::unstarted(count),
        }
    }

    fn unpacked(count: usize, release: &str, name: &str) -> Self {
        let nodes = Self::empty(count);
        unpack(
            &format!("{release}-{name}"),
            StoreKind::Wal,
            &nodes.path(""),
        );
        nodes
    }

    fn path(&self, name: &str) -> PathBuf {
        self.site.data_directory(1).with_file_name(name)
    }

    /// Whether the log of a stopped node has an entry of a wanted kind.
    fn has_entry(&self, node: &str, is_wanted: impl Fn(EntryKind<'_>) -> bool) -> bool {
        let config = StoreConfig::new(StoreKind::Wal, self.path(node));
        let mut stores = config.open_read_only().unwrap();
        let entries = stores.read(stores.bounds().range(), usize::MAX).unwrap();

        entries.iter().any(|entry| is_wanted(EntryKind::of(entry)))
    }

    /// Writes the file of a node that does not repair what it fails to read. Nothing listens on its Raft address.
    fn configure(&self, id: u64) -> PathBuf {
        let ports = &self.site.http_ports;
        let peer = |(id, port)| {
            format!("peers.{id} = {{ raft = '127.0.0.1:700{id}', http = '127.0.0.1:{port}' }}\n")
        };
        let peers: String = ports.iter().map(peer).collect();

        let config = format!(
            "cluster = 'fixture'
             id = {id}
             http = '127.0.0.1:{}'
             self_repair = false
             {peers}
             [raft]
             store = 'wal'
             directory = '{id}'
             transport = 'in-memory'
             in-memory = {{ network = '{}', node = {id} }}
             listen = '127.0.0.1:700{id}'
             wal.segment = '256KiB'
             tuning = {{ election_timeout = '1s', disk_stall_timeout = '60s', disk_reserve = '0B' }}",
            ports[&id],
            self.path("").display(),
        );
        let file = self.path(&format!("{id}.toml"));
        fs::write(&file, config).unwrap();
        file
    }

    /// Stops the node first, if it runs.
    async fn start(&mut self, id: u64, service: Service) -> Result<(), Failure> {
        self.stop(id).await;

        let service = service.start(self.configure(id)).await?;

        let listener = TcpListener::bind(service.config().http.as_str()).await;
        let server = service.http_server(listener.unwrap());
        let (serves, dropped) = oneshot::channel();
        let http = tokio::spawn(server.serve(service.router(), async { drop(dropped.await) }));

        let running = Running {
            service,
            http,
            serves,
        };
        self.running.insert(id, running);
        Ok(())
    }

    async fn stop(&mut self, id: u64) {
        if let Some(running) = self.running.remove(&id) {
            drop(running.serves);
            running.http.await.unwrap();
            running.service.shutdown().await.unwrap();
        }
    }

    /// Starts three lone nodes of the service `name`. Stops those that run first.
    async fn start_all<S: Replicated + Default>(
        &mut self,
        name: &'static str,
        build: &str,
    ) -> Vec<Group<S>> {
        self.stop_all().await;

        let mut groups = Vec::new();
        for id in 1..=3 {
            let group = Group::in_memory(S::default);
            let service = Service::one_group(name, group.clone(), Router::new());
            self.start(id, service.build_id(build)).await.unwrap();
            groups.push(group.with_timeout(PATIENCE));
        }
        groups
    }

    async fn stop_all(&mut self) {
        for id in 1..=3 {
            self.stop(id).await;
        }
    }

    /// Copies these files and folders to the new folder `name` in that of the variable `FIXTURES`.
    fn publish(&self, name: &str, files: &[&str]) {
        let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
        let folder = Path::new(&out).join(format!("{name}-wal"));
        fs::create_dir(&folder).unwrap();

        let copied = Command::new("cp")
            .arg("-R")
            .args(files)
            .arg(folder)
            .current_dir(self.path(""))
            .output();
        succeeds(&copied.unwrap());
    }
}

async fn catch_up<S: Replicated>(groups: &[Group<S>]) {
    for group in groups {
        group.read(|_| ()).await.unwrap();
    }
}
