//! State machines that ignore the errors of the writer or the reader that they get.

use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::Committed;
use raft_core::store::SnapshotRead;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, StateMachine, StateMachineError, codec};
use raft_test_support::{
    Cluster, assert_says, cluster_test, fails, found_if_new, on_snapshot_open, snapshot_of,
    succeeds, with_free_bytes,
};

use super::durable::Till;

/// Large enough for the node to measure the free space while it writes a snapshot.
const STATE_BYTES: usize = 3 << 20;

/// Its state is a constant.
struct Filler;

impl StateMachine for Filler {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::new(|out| {
            let mut out = BufWriter::with_capacity(2 * STATE_BYTES, out);
            Ok(out.write_all(&vec![7; STATE_BYTES])?)
        }))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let _ = io::copy(from, &mut io::sink());
        Ok(())
    }
}

/// Restores as many digits as it can read.
struct CarelessTill(Till);

impl DurableStateMachine for CarelessTill {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut new = self.0.disk().clone();
        let records = batch.run(|_, amount| {
            new.total += amount;
            Ok(new.total)
        })?;
        self.0.commit(new, records);
        Ok(())
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        self.0.records()
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let digits = format!("{:064}", self.0.disk().total);
        Ok(SnapshotView::of_bytes(digits))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let mut digits = Vec::new();
        let _ = from.read_to_end(&mut digits);
        self.0.restore(meta, &mut digits.as_slice(), records)
    }
}

/// Fails in place of the last byte.
struct CutShort<R>(io::Take<R>);

impl<R: Read> Read for CutShort<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.0.limit() {
            0 => Err(io::Error::other("the disk has failed")),
            _ => self.0.read(into),
        }
    }
}

impl<R: Read + Send> SnapshotRead for CutShort<R> {}

/// Starts node 1 with a snapshot whose last byte cannot be read.
async fn assert_start_fails(cluster: &Cluster, machine: impl StateMachine) {
    let builder = cluster.builder(1, machine).stores(|stores| {
        on_snapshot_open(stores, |store, last| {
            let (meta, data) = store.open(last)?;
            let data = CutShort(data.take(meta.size - 1));
            Ok((meta, Box::new(data)))
        })
    });
    assert_says(fails(builder.start()).await, "the disk has failed");
}

/// Each snapshot purges the whole log, so that a start opens it without a look for a fallback.
fn forgetful_node() -> Cluster {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.trailing_entries = 0;
    cluster.config.snapshots_retained = 1;
    cluster
}

#[cluster_test(start_paused = true)]
async fn a_snapshot_whose_last_bytes_were_rejected_is_not_stored() {
    let mut cluster = Cluster::unstarted(1);
    let free = Arc::new(AtomicU64::new(u64::MAX / 2));
    let disk = Arc::clone(&free);
    let stores = move |stores| with_free_bytes(stores, &disk);
    cluster
        .start_by(1, |cluster, _| cluster.builder(1, Filler).stores(stores))
        .await;
    let node = cluster.node(1);
    found_if_new(node).await;
    succeeds(node.propose("command")).await;

    free.store(cluster.config.disk_reserve + 1, Ordering::SeqCst);
    assert_says(fails(node.snapshot()).await, "disk_reserve");
    assert_eq!(succeeds(node.status()).await.raft.snapshot, None);

    free.store(u64::MAX / 2, Ordering::SeqCst);
    assert_eq!(succeeds(node.snapshot()).await.size, STATE_BYTES as u64);
}

#[cluster_test(start_paused = true)]
async fn a_state_whose_reader_has_failed_is_not_loaded() {
    let mut cluster = forgetful_node();
    cluster
        .start_by(1, |cluster, _| cluster.builder(1, Filler))
        .await;
    found_if_new(cluster.node(1)).await;
    succeeds(cluster.node(1).propose("command")).await;
    snapshot_of(cluster.node(1)).await;
    cluster.stop_node(1).await;

    assert_start_fails(&cluster, Filler).await;
}

/// A node whose snapshot has a total of 700, and whose database is lost.
async fn node_with_a_snapshot() -> (Cluster, SnapshotMeta) {
    let mut cluster = forgetful_node();
    let machine = Durable::open(CarelessTill(Till::default())).unwrap();
    cluster
        .start_by(1, |cluster, _| cluster.builder(1, machine))
        .await;
    found_if_new(cluster.node(1)).await;

    let command = codec::encode("command", &700_u64).unwrap();
    succeeds(cluster.node(1).propose(command)).await;
    let meta = snapshot_of(cluster.node(1)).await;
    cluster.stop_node(1).await;
    (cluster, meta)
}

#[cluster_test(start_paused = true)]
async fn a_machine_on_disk_gets_no_byte_of_a_snapshot_that_cannot_be_read() {
    let (cluster, _) = node_with_a_snapshot().await;
    let till = Till::default();
    let machine = Durable::open(CarelessTill(till.clone())).unwrap();

    assert_start_fails(&cluster, machine).await;
    assert_eq!(till.disk().restores, 0);
}

#[cluster_test(start_paused = true)]
async fn a_database_that_has_committed_a_part_of_a_snapshot_is_restored_again() {
    let (mut cluster, meta) = node_with_a_snapshot().await;
    let till = Till::default();
    let mut machine = Durable::open(CarelessTill(till.clone())).unwrap();

    let digits = format!("{:064}", 700);
    let restored = machine.restore(&meta, &mut CutShort(digits.as_bytes().take(63)));
    assert_says(restored.unwrap_err(), "the disk has failed");
    assert_eq!(till.disk().total, 70);

    let machine = Durable::open(CarelessTill(till.clone())).unwrap();
    cluster
        .start_by(1, |cluster, _| cluster.builder(1, machine))
        .await;
    assert_eq!(till.disk().total, 700);
}
