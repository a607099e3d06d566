//! A typed state machine on disk, with sessions.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use raft_core::node::NodeEvent;
use raft_core::sessions::{SessionLimits, Sessions, execute_named};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::ClusterTime;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records, TypedNode};
use raft_core::{ReadMode, SnapshotView, codec};
use raft_test_support::{
    Cluster, cluster_test, event, found_if_new, in_memory, known_leader, soon,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Disk {
    pub(super) total: u64,
    pub(super) records: BTreeMap<u64, Vec<u8>>,
    /// The number of records that the last transaction has changed.
    changed: usize,
    pub(super) restores: u32,
    pub(super) is_busy: bool,
}

/// Sums up its commands. Clones share the disk.
#[derive(Clone, Default)]
pub(super) struct Till(Arc<Mutex<Disk>>);

/// The disk fails at this command.
const FAILS: u64 = 13;
/// The machine ignores the error of this command.
const IS_SWALLOWED: u64 = 14;

impl Till {
    pub(super) fn disk(&self) -> MutexGuard<'_, Disk> {
        self.0.lock()
    }

    pub(super) fn commit(&self, mut new: Disk, records: Records) {
        new.changed = 0;
        for (key, value) in records {
            new.changed += 1;
            match value {
                Some(value) => new.records.insert(key, value),
                None => new.records.remove(&key),
            };
        }
        *self.disk() = new;
    }
}

impl DurableStateMachine for Till {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut new = self.disk().clone();
        let records = batch.run(|_, amount| match amount {
            FAILS => Err("the disk fails".into()),
            IS_SWALLOWED => Err("ignore this".into()),
            _ => {
                new.total += amount;
                Ok(new.total)
            }
        });
        match records {
            Err(error) if error.to_string() == "ignore this" => {}
            records => self.commit(new, records?),
        }
        Ok(())
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.disk().records.clone().into_iter().collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let disk = self.disk();
        Ok(match disk.is_busy {
            true => SnapshotView::declined("it is busy"),
            false => SnapshotView::of_bytes(disk.total.to_string()),
        })
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let new = Disk {
            total: std::io::read_to_string(from)?.parse()?,
            restores: self.disk().restores + 1,
            ..Disk::default()
        };
        self.commit(new, records);
        Ok(())
    }
}

type TillNode = TypedNode<Sessions<Durable<Till>>>;

const WITHIN: Duration = Duration::from_secs(60);

/// The empty stores and the network of a node that purges its whole log at each snapshot.
fn place() -> Cluster {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.trailing_entries = 0;
    cluster.config.snapshots_retained = 1;
    cluster
}

async fn start(cluster: &Cluster, till: &Till) -> TillNode {
    let machine = Durable::open(till.clone()).unwrap();
    let node = cluster.start_typed(1, machine).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    let caught_up = node.read_barrier(ReadMode::Linearizable);
    soon(caught_up).await.unwrap();
    node
}

async fn pay_once(node: &TillNode, name: u128, amount: u64) -> u64 {
    let command = codec::encode("command", &amount).unwrap();
    let (limits, now) = (SessionLimits::default(), ClusterTime::ZERO);
    let response = execute_named(&**node, name, command, limits, now, WITHIN);
    codec::decode("response", &soon(response).await.unwrap()).unwrap()
}

#[cluster_test(start_paused = true)]
async fn a_retry_is_applied_once_after_a_restart_with_any_state_of_the_disk() {
    for (kept, has_snapshot) in (0..3).flat_map(|kept| [(kept, false), (kept, true)]) {
        let (cluster, till) = (place(), Till::default());
        let node = start(&cluster, &till).await;
        let mut disks = vec![till.disk().clone()];
        for (name, total) in [(1, 5), (2, 10)] {
            assert_eq!(pay_once(&node, name, 5).await, total);
            disks.push(till.disk().clone());
        }
        if has_snapshot {
            soon(node.snapshot()).await.unwrap();
        }
        soon(node.shutdown()).await.unwrap();
        *till.disk() = disks.remove(kept);
        for _ in 0..2 {
            let node = start(&cluster, &till).await;
            assert_eq!(pay_once(&node, 1, 5).await, 5);
            assert_eq!(pay_once(&node, 2, 5).await, 10);
            assert_eq!(till.disk().total, 10);
            soon(node.shutdown()).await.unwrap();
        }
    }
}

#[cluster_test(start_paused = true)]
async fn a_write_changes_only_the_position_and_its_own_session() {
    let (cluster, till) = (place(), Till::default());
    let node = start(&cluster, &till).await;
    for name in 0..20 {
        pay_once(&node, name, 1).await;
        assert_eq!(till.disk().changed, 2);
    }
    let session = node.open_session(SessionLimits::default(), WITHIN);
    let session = soon(session).await.unwrap();
    assert_eq!(soon(session.execute(&1, WITHIN)).await.unwrap(), 21);
    let sizes = |disk: &Disk| (disk.changed, disk.records.len());
    assert_eq!(sizes(&till.disk()), (2, 22));
    soon(session.close(WITHIN)).await.unwrap();
    assert_eq!(sizes(&till.disk()), (2, 21));
    assert_eq!(soon(node.propose(&1)).await.unwrap().1, 22);
    assert_eq!(sizes(&till.disk()), (1, 21));
}

#[cluster_test(start_paused = true)]
async fn a_node_restarts_after_the_backup_of_a_longer_log_was_restored() {
    let other = start(&place(), &Till::default()).await;
    for name in 0..20 {
        pay_once(&other, name, 1).await;
    }
    let (description, backup) = in_memory(soon(other.create_backup()).await.unwrap());

    let (cluster, till) = (place(), Till::default());
    let node = start(&cluster, &till).await;
    pay_once(&node, 100, 7).await;
    let restored = node.restore_backup(description, Cursor::new(backup));
    soon(restored).await.unwrap();
    soon(node.shutdown()).await.unwrap();
    let node = start(&cluster, &till).await;
    assert_eq!(pay_once(&node, 0, 1).await, 1, "the backup remembers it");
    assert_eq!(pay_once(&node, 100, 7).await, 27, "the backup does not");
    assert_eq!(till.disk().restores, 1);
}

#[cluster_test(start_paused = true)]
async fn an_error_stops_the_node_even_if_the_machine_ignores_it() {
    for (amount, expected) in [(FAILS, "the disk fails"), (IS_SWALLOWED, "Batch::run")] {
        let node = start(&place(), &Till::default()).await;
        soon(node.propose(&amount)).await.unwrap_err();
        let reason = soon(node.stopped()).await.to_string();
        assert!(reason.contains(expected), "{reason}");
    }
}

#[cluster_test(start_paused = true)]
async fn a_machine_that_lacks_nothing_is_not_restored_although_the_log_is_purged() {
    let (cluster, till) = (place(), Till::default());
    for round in 0..5 {
        let node = start(&cluster, &till).await;
        if round == 2 {
            pay_once(&node, 1, 5).await;
        }
        soon(node.snapshot()).await.unwrap();
        soon(node.shutdown()).await.unwrap();
    }
    let disk = till.disk();
    assert_eq!((disk.total, disk.restores), (5, 0));
}

#[cluster_test(start_paused = true)]
async fn a_node_continues_after_a_declined_snapshot_and_asks_again() {
    let (mut cluster, till) = (place(), Till::default());
    cluster.config.snapshot_entries = 10;
    till.disk().is_busy = true;
    let node = start(&cluster, &till).await;
    let mut events = node.events();
    let error = soon(node.snapshot()).await.unwrap_err().to_string();
    assert!(error.contains("declines it for now: it is busy"), "{error}");
    for name in 0..12 {
        pay_once(&node, name, 1).await;
    }
    let declined =
        |event: &NodeEvent| matches!(event, NodeEvent::SnapshotFailed { .. }).then_some(());
    event(&mut events, declined).await; // The caller's.
    event(&mut events, declined).await; // The one that was due.
    till.disk().is_busy = false;
    for name in 12..24 {
        pay_once(&node, name, 1).await;
    }
    let taken = |event: &NodeEvent| matches!(event, NodeEvent::SnapshotTaken(_)).then_some(());
    event(&mut events, taken).await;
}
