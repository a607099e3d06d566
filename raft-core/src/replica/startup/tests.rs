//! The memory that a replica holds when it starts.

use std::io::Read;

use bytes::Bytes;

use super::stores::{Process, ReplicaSpec, recover};
use crate::config::Config;
use crate::consensus::Raft;
use crate::entry::Entry;
use crate::id::ChainLink;
use crate::memory::MemoryStores;
use crate::memory::fixtures::{commands, identity};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use crate::time::Timestamp;

struct Stateless;

impl StateMachine for Stateless {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(""))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }
}

/// Starts a replica, and returns the size of the entries that it has in memory.
fn cached_bytes_at_start(disk: &MemoryStores, process: Process<'_>) -> usize {
    let (own, config) = (identity(1), Config::default());
    let spec = ReplicaSpec {
        cluster: own.cluster,
        group: own.group,
        node: own.node,
        initial_membership: None,
        epoch: own.epoch,
    };
    let recovered = recover(
        &spec,
        &config,
        disk.open(),
        Box::new(Stateless),
        process,
        None,
    );
    let recovered = recovered.unwrap();

    let setup = recovered.setup(&config, 0);
    Raft::new(
        setup,
        recovered.recovery,
        recovered.applied,
        Timestamp::ZERO,
    )
    .cached_bytes()
}

/// Stores with this many commands, and the size of their log.
fn disk_with(count: usize) -> (MemoryStores, usize) {
    let disk = MemoryStores::new();
    // The first start claims the stores.
    cached_bytes_at_start(&disk, Process::Host);

    let entries = commands(ChainLink::ORIGIN, 1, count);
    let mut stores = disk.open();
    stores.log.append(&entries).unwrap();
    stores.log.sync().unwrap();

    (disk, entries.iter().map(Entry::record_bytes).sum())
}

#[test]
fn a_hosted_replica_caches_no_stored_log_but_a_tiny_one() {
    let (disk, log_bytes) = disk_with(1_000);
    assert_eq!(cached_bytes_at_start(&disk, Process::Lone(None)), log_bytes);
    assert_eq!(cached_bytes_at_start(&disk, Process::Host), 0);

    let (disk, log_bytes) = disk_with(3);
    assert_eq!(cached_bytes_at_start(&disk, Process::Host), log_bytes);
}
