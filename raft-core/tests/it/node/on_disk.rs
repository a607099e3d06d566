//! State machines that store their state themselves, and may have stored less than they have applied.

use std::io::Read;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_core::id::LogId;
use raft_core::node::Node;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};

use crate::node::support::{
    Cluster, found_if_new, known_leader, lines, next_snapshot, succeeds, write,
};

/// The stored state.
#[derive(Clone, Debug, Default)]
struct ContentDigest {
    lines: Vec<String>,
    applied: Option<LogId>,
}

/// Stores lines on a disk of its own, which it syncs only on request. Clones share the disk.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    disk: Arc<Mutex<ContentDigest>>,
    memory: Arc<Mutex<ContentDigest>>,
    /// The snapshots that it was given.
    restored: Arc<Mutex<Vec<LogId>>>,
}

impl Ledger {
    /// A ledger without lines that claims to have applied an entry.
    pub(crate) fn claiming(applied: LogId) -> Self {
        let ledger = Self::default();
        ledger.memory.lock().unwrap().applied = Some(applied);
        ledger
    }

    /// Starts a node with this machine.
    pub(crate) async fn start(&self, cluster: &Cluster, id: u64) -> Node {
        cluster.builder(id, self.clone()).start().await.unwrap()
    }

    pub(crate) fn sync(&self) {
        *self.disk.lock().unwrap() = self.memory.lock().unwrap().clone();
    }

    /// The process ends. Unsynced data is lost.
    pub(crate) fn restarted(&self) -> Self {
        let disk = self.disk.lock().unwrap().clone();
        Self {
            disk: Arc::new(Mutex::new(disk.clone())),
            memory: Arc::new(Mutex::new(disk)),
            restored: Arc::default(),
        }
    }

    /// The snapshots that it was given since its start.
    pub(crate) fn restored(&self) -> Vec<LogId> {
        self.restored.lock().unwrap().clone()
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.memory.lock().unwrap().lines.clone()
    }
}

impl StateMachine for Ledger {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut memory = self.memory.lock().unwrap();
        for committed in batch {
            let line = String::from_utf8(committed.command.to_vec()).unwrap();
            memory.lines.push(line);
            memory.applied = Some(committed.id);
        }
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.lines().join("\n")))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        *self.memory.lock().unwrap() = ContentDigest {
            lines: text.lines().map(str::to_owned).collect(),
            applied: Some(meta.id()),
        };
        self.restored.lock().unwrap().push(meta.id());
        Ok(())
    }

    fn last_applied(&self) -> Option<LogId> {
        self.memory.lock().unwrap().applied
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// A single node whose log begins after its snapshots.
async fn purged() -> (Cluster, Node, Ledger) {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.snapshot_entries = 10;
    cluster.config.trailing_entries = 0;
    let ledger = Ledger::default();
    let node = start(&cluster, &ledger).await;
    (cluster, node, ledger)
}

async fn start(cluster: &Cluster, ledger: &Ledger) -> Node {
    let node = ledger.start(cluster, 1).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    node
}

/// The node was killed after it had purged more of its log than the machine had made durable (rule 107).
#[tokio::test(start_paused = true)]
async fn a_machine_behind_the_purged_log_is_restored_and_skips_nothing() {
    let (cluster, node, ledger) = purged().await;
    let mut events = node.events();
    write(&node, 0..3).await;
    ledger.sync();
    write(&node, 3..25).await;
    let taken = next_snapshot(&mut events).await;
    assert!(Some(taken.index) > ledger.disk.lock().unwrap().applied.map(|id| id.index));
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    assert_eq!(ledger.lines(), lines(0..3));
    let node = start(&cluster, &ledger).await;
    write(&node, 25..26).await;
    assert_eq!(ledger.lines(), lines(0..26));
    assert_eq!(ledger.restored.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_machine_ahead_of_its_snapshot_is_given_only_what_it_lacks() {
    let (cluster, node, ledger) = purged().await;
    write(&node, 0..25).await;
    ledger.sync();
    write(&node, 25..28).await;
    succeeds(node.snapshot()).await;
    write(&node, 28..30).await;
    ledger.sync();
    write(&node, 30..33).await;
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    let node = start(&cluster, &ledger).await;
    write(&node, 33..34).await;
    assert_eq!(ledger.lines(), lines(0..34));
    assert_eq!(*ledger.restored.lock().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_machine_whose_disk_is_new_begins_with_the_snapshot() {
    let (cluster, node, ledger) = purged().await;
    write(&node, 0..25).await;
    succeeds(node.snapshot()).await;
    succeeds(node.shutdown()).await;
    drop(ledger);
    let ledger = Ledger::default();
    let node = start(&cluster, &ledger).await;
    write(&node, 25..26).await;
    assert_eq!(ledger.lines(), lines(0..26));
}

#[tokio::test(start_paused = true)]
async fn a_machine_is_not_restored_from_a_snapshot_that_adds_only_an_election() {
    let (mut cluster, node, ledger) = purged().await;
    cluster.config.trailing_entries = 5; // The log shows that no command is missing.
    write(&node, 0..3).await;
    ledger.sync();
    succeeds(node.shutdown()).await;
    let node = start(&cluster, &ledger).await;
    let elected = node.read_barrier(raft_core::ReadMode::Linearizable);
    succeeds(elected).await;
    let snapshot = succeeds(node.snapshot()).await;
    assert!(snapshot.id().index > ledger.last_applied().unwrap().index);
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    let node = start(&cluster, &ledger).await;
    write(&node, 3..4).await;
    assert_eq!((ledger.lines(), ledger.restored()), (lines(0..4), vec![]));
}
