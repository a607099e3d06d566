//! The first start on the data of a release survives a crash at any call that changes the disk.

use std::fs;
use std::io;
use std::path::Path;

use raft_backends::{OpenError, StoreConfig, StoreKind};
use raft_conformance::disk::{EVERY_CALL, lose_power_during};
use raft_core::config::Config;
use raft_core::entry::Entry;
use raft_core::memory::Network;
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{ReadOnlyStores, StoreError};
use raft_core::units::ByteSize;
use raft_core::{HardState, Identity};
use raft_test_support::sampled;

use super::{FIRST, SECOND, THIRD, assert_keys, catch_up, start, unpack};

/// A quorum. Node 2 becomes the leader, and sends node 3 the released entries that it lacks.
const NODES: [u64; 2] = [2, 3];

/// A kill is among the losses of power: it is the one in which every write has reached the disk.
#[test]
fn a_first_start_that_loses_power_keeps_all_data_and_resumes() {
    let test = concat!(
        module_path!(),
        "::a_first_start_that_loses_power_keeps_all_data_and_resumes"
    );
    let fixtures = [
        (FIRST, StoreKind::Redb),
        #[cfg(feature = "rocksdb")]
        (FIRST, StoreKind::Rocksdb),
        (SECOND, StoreKind::Wal),
        (SECOND, StoreKind::Redb),
        #[cfg(feature = "rocksdb")]
        (SECOND, StoreKind::Rocksdb),
        (THIRD, StoreKind::Wal),
        (THIRD, StoreKind::Redb),
        #[cfg(feature = "rocksdb")]
        (THIRD, StoreKind::Rocksdb),
    ];
    let prepare = |&(release, store): &(&str, StoreKind), directory: &Path| {
        unpack(release, store, directory);
        fs::remove_dir_all(directory.join("1")).unwrap();
        NODES.map(|id| Stored::read(stores(directory, id).open_read_only().unwrap()).unwrap())
    };
    let runs = sampled(2, EVERY_CALL);
    lose_power_during(test, &fixtures, prepare, serve, resumes, runs);
}

/// Starts the nodes. They vote, append entries, serve all released keys, and take a snapshot.
#[tokio::main(flavor = "current_thread")]
async fn serve(directory: &Path) {
    let (network, mut nodes, mut states) = (Network::new(), Vec::new(), Vec::new());
    let mut config = Config::default();
    // Allocating the reserve in a directory in memory is a large part of the cost of a start.
    config.disk_reserve = sampled(0, config.disk_reserve);
    for id in NODES {
        let stores = stores(directory, id).open().unwrap();
        let (node, state) = start(id, stores, &network, config.clone()).await;
        nodes.push(node);
        states.push(state);
    }
    nodes[0].campaign();
    catch_up(&nodes).await;
    for (node, state) in nodes.iter().zip(&states) {
        assert_keys(state, 40, &[("once", "first"), ("twice", "second")]);
        node.snapshot().await.unwrap();
        node.shutdown().await.unwrap();
    }
}

/// The files that a crash has left in `directory` contain all `released` data, and the nodes continue with them.
fn resumes(released: &[Stored; 2], directory: &Path) -> Result<(), StoreError> {
    for (id, released) in NODES.into_iter().zip(released) {
        let found = Stored::open(directory, id)?;
        assert_eq!(found.identity, released.identity);
        let (now, then) = (found.hard_state, released.hard_state);
        assert!(now == then || now.term > then.term, "{now} after {then}");
        assert!(found.entries.starts_with(&released.entries), "node {id}");
        assert!(found.snapshots.ends_with(&released.snapshots), "node {id}");
    }
    serve(directory);
    // Entries are equal only if their checksums are, so both nodes continue the released chain.
    let [longer, _] = released;
    for id in NODES {
        let mut entries = Stored::open(directory, id)?.entries;
        entries.retain(|entry| entry.index() >= longer.entries[0].index());
        assert!(entries.starts_with(&longer.entries), "node {id}");
        assert!(entries.len() > longer.entries.len(), "node {id}");
    }
    Ok(())
}

fn stores(directory: &Path, id: u64) -> StoreConfig {
    let mut config = StoreConfig::detect(directory.join(id.to_string())).unwrap();
    // Each crash has its own copy of every file.
    config.wal.segment = ByteSize(64 << 10);
    config
}

/// The contents of one node's stores.
struct Stored {
    identity: Identity,
    hard_state: HardState,
    entries: Vec<Entry>,
    /// The newest comes first.
    snapshots: Vec<SnapshotMeta>,
}

impl Stored {
    /// Opens the stores for writing, as a node does, so that they repair what a crash has left.
    fn open(directory: &Path, id: u64) -> Result<Self, StoreError> {
        match stores(directory, id).open() {
            Err(OpenError::Store { source, .. }) => Err(source),
            opened => Self::read(ReadOnlyStores::of(opened.unwrap())?),
        }
    }

    fn read(mut stores: ReadOnlyStores) -> Result<Self, StoreError> {
        assert!(stores.damaged_snapshots()?.is_empty());
        let snapshots = stores.snapshots()?;
        for snapshot in &snapshots {
            // Reading to the end verifies the checksum.
            let (_, mut data) = stores.open_snapshot(snapshot.id())?;
            io::copy(&mut data, &mut io::sink()).unwrap();
        }
        Ok(Self {
            identity: stores.record()?.unwrap(),
            hard_state: stores.record()?.unwrap(),
            entries: stores.read(stores.bounds().range(), usize::MAX)?,
            snapshots,
        })
    }
}
